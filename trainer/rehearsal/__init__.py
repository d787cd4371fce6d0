"""Takes one trial through everything that can fail late. `sweeps.rehearsal` plans this, and reports the results.

`stages.py` is the place to start reading.
"""

"""Takes one trial through everything that can fail late. `extras.rehearsal` plans this, and reports it.

`stages.py` is the place to start reading.
"""

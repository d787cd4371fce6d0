"""Reads runs of other tools as a study file describes them.

`description` checks the file. `rows` turns the files that it names into tables, and `reader` gives each value its key.
These modules guess nothing, and import nothing that does. `study` checks the runs like those of any other reading.
`proposal` and `paths` write a description of what `analysis.imports` has detected.
"""

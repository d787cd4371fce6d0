"""Reads runs of other tools as a study file describes them. It guesses nothing, and must not import `detection`.

`description` parses and checks the file, and `templates` its placeholders and formulas. `rows` opens the files that it
names, and `table` joins their rows. `reader` gives each value its run, metric, step and problem. `study` passes the
runs to the same checks that detected runs get.
"""

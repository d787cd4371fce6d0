"""Reads files that have no study file, by the names of their columns and paths. docs/reference/import.md has the rules.

A layout that these rules do not cover needs a study file, and no further rule. If the files allow two readings, a step
records an `ImportDoubt`, which makes the study a draft.

1. `sources` finds and reads the files. `roles` and `tables` split each table into pieces of runs.
2. `families` groups files of one form. `labelling` and `names` give each piece its variant and seed.
3. `joining` joins the pieces of each run, and `assemble` makes the study.
4. `doubts` collects the open questions, `report` describes the reading, and `proposal` writes it as a study file.
"""

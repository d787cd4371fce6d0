"""Proposes a study file for files that have none, by the names of their columns and paths. It gives a study no value.

docs/reference/import.md has the rules. A layout that they do not cover needs a study file, and no further rule. If the
files allow two readings, a step records an `ImportDoubt`, which makes the study a draft.

1. `sources` finds the files. `roles` and `tables` give their columns roles, and find the runs in each table.
2. `families` groups files of one form. `labelling` and `names` give each run its variant and seed.
3. `proposal` writes this down, and `detect` has `study_file` read it.
4. `doubts` and `name_doubts` collect the open questions, and `report` describes the reading.
"""

"""Finds out how to read files that have no study file. docs/reference/import.md has the rules.

`sources` finds and reads the files. Each gives pieces of runs, by way of `tables` if it has rows. `families` groups
files of one form, `names` reads variants and seeds from their paths, `joining` joins the pieces of each run, and
`assemble` makes the study. `doubts` collects the open questions, and `proposal` writes the result as a study file.
"""

"""Writes results as tables, pages and files. It formats numbers from `compare` and `claims`, and defines no tests.

`publication` has the table, the methods paragraph and the summary of one comparison. `figure_folder` writes the folder
of `minrl figures`. `tables` has the other tables of runs, and `verdicts` the output of claims.
"""

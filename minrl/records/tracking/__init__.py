"""Writes to MLflow, and repairs what it lacks.

- An older server is recognised by what it rejects, and not by its version.
- A sweep is its name and its id. Only `sweep_choice` decides what a name alone means.
- Only `run_state` marks retired and replaced runs.
- No result is read from what `run_page` adds to a run.
"""

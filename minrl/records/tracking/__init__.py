"""Writes to MLflow, and repairs what it lacks.

- An older server is recognised by what it rejects, and not by its version.
- A sweep is its name and its id. Only `sweep_choice` decides what a name alone means.
- Only `run_state` marks retired and replaced runs.
- No result is read from what `run_page` adds to a run.

MLflow is a copy, which can be filled again from the folders, without double points. Once a trial runs, no error of
MLflow or of its file store can stop it. Each tracker follows the trial's folder, and the trainer sends nothing. Logs
and code leave the machine only on request. minrl does not patch MLflow's pages.
"""

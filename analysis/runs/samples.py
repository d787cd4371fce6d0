"""Reads the responses of models in evaluations and in training, and which problems they solved, as data frames."""

from collections.abc import Collection, Sequence

import pandas as pd

from minrl.analysis.runs import Runs
from minrl.analysis.runs.step_tables import StepSelector, read_step_tables

# Folders of a run's artifacts.
SAMPLES_FOLDER, SOLVED_FOLDER, FINAL_FOLDER, AVERAGED_FOLDER = ("samples", "eval", "final", "averaged")
GROUPS_FOLDER = "groups"
RESPONSE_FOLDERS = (SAMPLES_FOLDER, GROUPS_FOLDER)  # archives have these only on request


def read_samples(
    sources: Sequence[Runs], seeds: Collection[int] | None = None, step: StepSelector = "last"
) -> pd.DataFrame:
    """One row per recorded response, with the columns of `records.samples.SampleRow`.

    The arguments, the first columns and the errors are those of `read_step_tables`.
    """
    return read_step_tables(SAMPLES_FOLDER, "samples", sources, seeds, step)


def read_training_groups(
    sources: Sequence[Runs], seeds: Collection[int] | None = None, step: StepSelector = "last"
) -> pd.DataFrame:
    """Like `read_samples`, for training responses, with the columns of `records.samples.GroupRow`."""
    return read_step_tables(GROUPS_FOLDER, "training responses", sources, seeds, step)


def read_solved_problems(sources: Sequence[Runs], step: StepSelector = "last") -> pd.DataFrame:
    """One row per held-out problem of a run: problem_id, split_set, difficulty, correct and responses (their numbers).

    The rest is as in `read_step_tables`. Runs of earlier versions have no such rows.
    """
    return read_step_tables(SOLVED_FOLDER, "record of the problems that it solved", sources, step=step)

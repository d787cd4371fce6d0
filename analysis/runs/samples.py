"""Reads the responses of models in evaluations and in training, and which problems they solved, as data frames."""

from collections.abc import Collection, Sequence

import pandas as pd

from minrl.analysis.runs import Runs
from minrl.analysis.runs.evaluations import list_evaluation_names
from minrl.analysis.runs.step_tables import StepSelector, read_step_tables
from minrl.core import keys
from minrl.core.errors import ConfigError, did_you_mean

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


def read_benchmark_responses(
    sources: Sequence[Runs], benchmark: str, seeds: Collection[int] | None = None
) -> pd.DataFrame:
    """Like `read_samples`, for an evaluation after training, with the columns of `records.samples.ResponseRow`.

    benchmark: a name from `list_response_folders`, perhaps with a part of it, as in ``final/math500``.
    """
    name, _, part = benchmark.partition("/")
    folders = {known: folder for runs in sources for known, folder in list_response_folders(runs).items()}
    if name not in folders:
        raise ConfigError(f"unknown benchmark {name!r}{did_you_mean(name, list(folders))}: write {', '.join(folders)}")
    table = read_step_tables(folders[name], f"responses on {name}", sources, seeds)
    parts = table["benchmark"].map(keys.task_set_name)
    if part and part not in set(parts):
        raise ConfigError(f"{name} has no benchmark {part!r}: it has {', '.join(dict.fromkeys(parts))}")
    return table[parts == part].reset_index(drop=True) if part else table


def list_response_folders(runs: Runs) -> dict[str, str]:
    """Where the responses of each evaluation after training are, by its name. The planned one is "final"."""
    named = {name: keys.evaluation_key(name, keys.RESPONSES_FOLDER) for name in list_evaluation_names(runs)}
    planned = keys.PLANNED_EVALUATION
    return {f"({planned})" if planned in named else planned: keys.RESPONSES_FOLDER, **named}


def read_solved_problems(sources: Sequence[Runs], step: StepSelector = "last") -> pd.DataFrame:
    """One row per held-out problem of a run: problem_id, split_set, difficulty, correct and responses (their numbers).

    The rest is as in `read_step_tables`. Runs of earlier versions have no such rows.
    """
    return read_step_tables(SOLVED_FOLDER, "record of the problems that it solved", sources, step=step)

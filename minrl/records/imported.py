"""The fields that describe a study which another tool has logged. Its archive stores them in place of a plan."""

from collections.abc import Mapping, Sequence
from typing import Any, NotRequired, TypedDict

from minrl.records.plan import StoredDisplayNames


class StatedMetric(TypedDict):
    unit: str
    better: int  # 1 or -1 if higher or lower values are better; 0 if that is unknown


class StoredDoubt(TypedDict):
    """An open question: the files allow more than one reading."""

    question: str
    variants: Sequence[str]  # those whose results depend on it; empty for all
    axis: NotRequired[str]  # it only asks whether to average over this axis. Absent: it asks more
    is_of_headline: NotRequired[bool]  # it only asks which metric is the main result. Absent: it asks more
    ambiguous: NotRequired[Sequence[str]]  # names of metrics that do not answer it. Absent: none


class StoredDraft(TypedDict):
    doubts: list[StoredDoubt]
    description: str  # the proposed study file; empty if there is none
    command: str  # the command that writes it


class ImportMetadata(TypedDict, total=False):
    """What the files of a study declare about its runs. What they do not give is absent, and counts as empty."""

    # Metrics
    names: Mapping[str, str]  # minrl's name for a metric, by the name that its trainer used
    benchmarks: Mapping[str, str]  # the metric of each benchmark, by its name
    only_benchmark: str  # the name of the benchmark if there is only one, so that the names of metrics lack it
    main: str  # the metric of the main result
    minor: Sequence[str]  # those that cannot be it, because few variants have them
    filtered: Sequence[str]  # accuracies and rewards that leave out the groups that a trainer's filter has dropped
    stated: Mapping[str, StatedMetric]

    # Variants
    base: str  # the one that is the untrained model
    baseline: str  # the one to compare with
    display_names: StoredDisplayNames  # for variants and benchmarks, as in a plan
    guessed_axes: Sequence[str]  # the axes that only tell rows apart. Nothing shows that such rows are different runs
    luck: Mapping[str, Mapping[str, float]]  # by variant and endpoint, how much the choice of its values has added

    # Runs, by run_id
    has_seeds: bool  # whether any has a recorded seed. Absent: yes
    without_seed: Sequence[str]  # those whose seed only numbers them
    reported: Mapping[str, str]  # a status such as "failed" of a run that has all steps
    averaged: Sequence[str]  # those with several values at one step, whose mean counts

    # Evaluations
    settings: Mapping[str, str]  # those of all runs
    evaluations: Mapping[str, Mapping[str, str]]  # further ones, by run_id
    problem_sets: Mapping[str, Mapping[str, Mapping[str, Sequence[int]]]]  # by run_id and metric, the steps of each set
    problem_ids: Mapping[str, Sequence[str]]  # the hashed ids in each of these sets
    had_training_logs: bool  # the original logs of a baseline file had more than the results of finished models

    # The reading
    study_files: Sequence[Mapping[str, Any]]  # the contents of those that describe it
    warnings: Sequence[str]  # those that apply to every result
    choices: Sequence[Mapping[str, Any]]  # what the import chose by itself, and the arguments for an alternative
    draft: StoredDraft  # absent: the reading has no open questions, or the user has accepted it

"""What the files of a study declare about its runs, besides their metrics and settings.

Importers store these facts in the plan, under the names of the fields. A sweep declares none, so it has the defaults.
Comparisons and views read `Runs.declared`, and treat all runs alike.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, fields
from typing import Any

# These hold for all runs of their source, but not for those that are pooled with it.
_ABOUT_ONE_SOURCE = ("only_benchmark", "has_seeds", "settings", "had_training_logs")


@dataclass(frozen=True)
class Declarations:
    """The facts about a study. Those that its files do not give are empty.

    About metrics:
        names: minrl's name for a metric, by the name that its trainer used.
        benchmarks: the metric of each benchmark, by its name.
        only_benchmark: the name of the benchmark if there is only one, so that the names of metrics lack it.
        main: the metric of the main result. minor: those that cannot be it, because few variants have them.
        filtered: the accuracies and rewards that leave out the groups that a trainer's filter has dropped.
        stated: by metric, its "unit", and as "better" 1 or -1 if higher or lower values are better.
    About variants:
        base: the one that is the untrained model. baseline: the one to compare with.
        guessed_axes: the axes that only tell rows apart. Nothing shows that such rows are different runs.
    About runs, by run_id:
        has_seeds: whether any has a recorded seed. without_seed: those whose seed only numbers them.
        reported: a status such as "failed" of a run that has all steps.
        averaged: those with several values at one step, whose mean counts.
    About evaluations:
        settings: those of all runs. evaluations: further ones, by run_id.
        problem_sets: by run_id and metric, the steps at which each set of problems was used.
        problem_ids: the hashed ids in each of these sets.
        had_training_logs: the original logs of a baseline file had more than the results of finished models.
    About the reading:
        study_files: the contents of those that describe it. warnings: those that apply to every result.
    """

    names: Mapping[str, str] = field(default_factory=dict)
    benchmarks: Mapping[str, str] = field(default_factory=dict)
    only_benchmark: str = ""
    main: str = ""
    minor: Sequence[str] = ()
    filtered: Sequence[str] = ()
    stated: Mapping[str, Mapping[str, Any]] = field(default_factory=dict)
    base: str = ""
    baseline: str = ""
    guessed_axes: Sequence[str] = ()
    has_seeds: bool = True
    without_seed: Sequence[str] = ()
    reported: Mapping[str, str] = field(default_factory=dict)
    averaged: Sequence[str] = ()
    settings: Mapping[str, str] = field(default_factory=dict)
    evaluations: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    problem_sets: Mapping[str, Mapping[str, Mapping[str, Sequence[int]]]] = field(default_factory=dict)
    problem_ids: Mapping[str, Sequence[str]] = field(default_factory=dict)
    had_training_logs: bool = False
    study_files: Sequence[Mapping[str, Any]] = ()
    warnings: Sequence[str] = ()

    @property
    def chosen_baseline(self) -> str:
        """The baseline that the user has named in a study file; "" if it was only found by its name."""
        return self.baseline if self.study_files else ""


def parse_declarations(stored: Mapping[str, Any]) -> Declarations:
    """The facts among the entries that an importer has stored."""
    names = (attribute.name for attribute in fields(Declarations))
    return Declarations(**{name: stored[name] for name in names if stored.get(name) is not None})


def merge_declarations(parts: Sequence[Declarations]) -> dict[str, Any]:
    """What to store for pooled studies: all entries of lists and mappings, and the first of single values."""
    merged: dict[str, Any] = {}
    for name in (attribute.name for attribute in fields(Declarations) if attribute.name not in _ABOUT_ONE_SOURCE):
        values = [value for part in parts if (value := getattr(part, name))]
        if not values:
            continue
        if isinstance(values[0], Mapping):
            merged[name] = {key: entry for value in values for key, entry in value.items()}
        elif isinstance(values[0], list | tuple):
            entries = [entry for value in values for entry in value]
            merged[name] = entries if name == "study_files" else list(dict.fromkeys(entries))
        else:
            merged[name] = values[0]
    return merged

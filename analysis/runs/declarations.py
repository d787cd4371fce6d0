"""What the files of a study declare about its runs, besides their metrics and settings.

Importers store these facts as `ImportMetadata`. A sweep declares none, so it has the defaults.
Comparisons and views read `Runs.declared`, and treat all runs alike.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, fields
from typing import Any, cast

from minrl.records.imported import ImportMetadata, StatedMetric

# These hold for all runs of their source, but not for those that are pooled with it.
_ABOUT_ONE_SOURCE = ("only_benchmark", "has_seeds", "settings", "had_training_logs")


@dataclass(frozen=True)
class Declarations:
    """The facts about a study, with the meanings that `ImportMetadata` gives. Those that its files lack are empty."""

    names: Mapping[str, str] = field(default_factory=dict)
    benchmarks: Mapping[str, str] = field(default_factory=dict)
    only_benchmark: str = ""
    main: str = ""
    minor: Sequence[str] = ()
    filtered: Sequence[str] = ()
    stated: Mapping[str, StatedMetric] = field(default_factory=dict)
    base: str = ""
    baseline: str = ""
    guessed_axes: Sequence[str] = ()
    luck: Mapping[str, Mapping[str, float]] = field(default_factory=dict)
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
        return self.baseline if any(content.get("baseline") for content in self.study_files) else ""


def parse_declarations(stored: ImportMetadata) -> Declarations:
    """The facts among the entries that an importer has stored."""
    names = {attribute.name for attribute in fields(Declarations)}
    given: dict[str, Any] = {name: value for name, value in stored.items() if name in names and value is not None}
    return Declarations(**given)


def merge_declarations(parts: Sequence[Declarations]) -> ImportMetadata:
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
    return cast(ImportMetadata, merged)

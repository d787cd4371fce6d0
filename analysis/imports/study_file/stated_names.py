"""Names the metrics that a study file states, and records its main result and their units."""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple

from minrl.analysis.imports.groups import group_into_sets
from minrl.analysis.imports.metric_names import list_metric_name_warnings, map_to_minrl_metric_names
from minrl.analysis.imports.pieces import RunPiece
from minrl.analysis.imports.study import StudyCell
from minrl.analysis.imports.study_file.description import UNIT_PERCENT, UNIT_SHARE, StudyFileMetric
from minrl.analysis.imports.study_file.stated_values import StatedValues
from minrl.analysis.measures.benchmarks import BENCHMARK_MEAN
from minrl.analysis.measures.endpoints import SHARE as OF_SHARES
from minrl.core import keys
from minrl.core.errors import ConfigError
from minrl.core.terminal import escape_unprintable
from minrl.core.values import join_truncated
from minrl.records.imported import ImportMetadata, StatedMetric


class MetricKey(NamedTuple):
    """Identifies a metric within a run. split, part: the split and the benchmark of its piece."""

    name: str
    split: str
    part: str


def build_metric_names(pieces: Sequence[RunPiece]) -> dict[MetricKey, str]:
    """The name of each metric. It has its benchmark or condition in front only if there are several."""
    metric_keys = sorted(
        {MetricKey(name, piece.split, piece.benchmark) for piece in pieces for name in piece.run.metrics}
    )
    parts = group_into_sets(((key.name, key.split), key.part) for key in metric_keys)
    names = {}
    for key in metric_keys:
        part = key.part if len(parts[key.name, key.split]) > 1 else ""
        names[key] = escape_unprintable("/".join(filter(None, (key.split, part, key.name))))
    return names


def name_stated_metrics(
    cells: Sequence[StudyCell], loaded: StatedValues, logged: Mapping[MetricKey, str]
) -> tuple[dict[str, str], ImportMetadata]:
    """minrl's names for the accuracy and for the metrics that a ``*`` has chosen, and what the study file states."""
    wildcard_runs = [
        replace(cell.run, metrics={key: cell.run.metrics[key] for key in cell.run.metrics if key in loaded.by_wildcard})
        for cell in cells
    ]
    held_out = {
        name: _make_accuracy_key(key) for key, name in logged.items() if _is_accuracy(key, loaded.metrics[key.name])
    }
    taken = {*logged.values(), *held_out.values()}
    translated = map_to_minrl_metric_names(wildcard_runs) if loaded.by_wildcard else {}
    names = {name: minrl_name for name, minrl_name in translated.items() if minrl_name not in taken} | held_out
    metadata = _build_metric_metadata(loaded, {key: names.get(name, name) for key, name in logged.items()})
    return names, metadata | {"warnings": list_metric_name_warnings(wildcard_runs)}


def describe_stated_headline(first: StudyFileMetric, metadata: ImportMetadata) -> str:
    origin = first.formula.removeprefix("{").removesuffix("}") if first.formula.count("{") == 1 else first.formula
    headline = f"headline: {first.name}"
    if origin != first.name:
        headline += f" (from {origin})"
    if "benchmarks" in metadata:
        headline += f", the mean over {join_truncated(list(metadata['benchmarks']), 8)}"
    return headline


def _is_accuracy(key: MetricKey, metric: StudyFileMetric) -> bool:
    return key.name == "accuracy" and not key.split and metric.unit in (UNIT_SHARE, UNIT_PERCENT) and metric.better >= 0


def _make_accuracy_key(key: MetricKey) -> str:
    return keys.val_key(
        keys.task_set_name(escape_unprintable(key.part).replace("/", "_")) if key.part else keys.VAL_ALL,
        keys.average_at(1),
    )


def _build_metric_metadata(loaded: StatedValues, names: Mapping[MetricKey, str]) -> ImportMetadata:
    """The main metric or its benchmarks, and the unit and direction of each metric."""
    first = next(iter(loaded.metrics))
    main = {key.part: name for key, name in names.items() if key.name == first and not key.split}
    if not main or (len(main) > 1 and "" in main):
        raise ConfigError(
            f"the main metric {first} needs held-out values, either all with a benchmark or all "
            "without: name another one first, or rename it in one of the sources"
        )

    def get_unit_and_direction(metric: StudyFileMetric) -> StatedMetric:
        return {
            "unit": OF_SHARES if metric.unit in (UNIT_SHARE, UNIT_PERCENT) else metric.unit,
            "better": metric.better,
        }

    by_name = {name: get_unit_and_direction(loaded.metrics[key.name]) for key, name in names.items()}
    if len(main) > 1:
        by_name[BENCHMARK_MEAN] = get_unit_and_direction(loaded.metrics[first])
    main_entry: ImportMetadata = (
        {"benchmarks": {escape_unprintable(part): name for part, name in main.items()}}
        if len(main) > 1
        else {"main": min(main.values())}
    )
    if len(main) == 1 and min(main):
        main_entry["only_benchmark"] = escape_unprintable(min(main))
    return main_entry | {"stated": {name: metadata for name, metadata in by_name.items() if any(metadata.values())}}

"""Makes a study of what the reader has loaded. It gets the same checks as runs that minrl has detected."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

from minrl.analysis.imports import FileProgress, LoggedRun
from minrl.analysis.imports.endings import is_end_state_setting
from minrl.analysis.imports.finishing import JoinedRun, finalize_runs, run_import_checks
from minrl.analysis.imports.formats.sheet import format_relative_path
from minrl.analysis.imports.groups import group_into_lists, group_into_sets
from minrl.analysis.imports.labels import normalize_axis_values, to_unreserved_axis_name
from minrl.analysis.imports.metric_names import list_metric_name_warnings, map_to_minrl_metric_names
from minrl.analysis.imports.numbers import is_number
from minrl.analysis.imports.pieces import ImportNote
from minrl.analysis.imports.study import ImportedStudy, ImportResult, build_imported_study
from minrl.analysis.imports.study_file.description import UNIT_PERCENT, UNIT_SHARE, StudyDescription, StudyFileMetric
from minrl.analysis.imports.study_file.reader import LoadedRun, LoadedStudyData, MetricKey, RunKey, load_study_data
from minrl.analysis.imports.study_file.rows import UNMATCHED, ImportCounts
from minrl.analysis.imports.summary import format_import_summary
from minrl.analysis.measures.benchmarks import BENCHMARK_MEAN
from minrl.analysis.measures.endpoints import SHARE as OF_SHARES
from minrl.analysis.measures.evaluation_settings import (
    is_numeric_eval_setting,
    is_problem_count,
    is_training_length,
    may_affect_score,
)
from minrl.analysis.measures.variant_names import sanitize_label
from minrl.core import keys
from minrl.core.errors import ConfigError, did_you_mean
from minrl.core.terminal import escape_unprintable
from minrl.core.values import join_truncated, pluralize
from minrl.records.imported import ImportMetadata, StatedMetric

_MAX_LISTED = 12


def read_described_study(
    description: StudyDescription, name: str, progress: FileProgress | None = None
) -> ImportResult:
    """Reads the study that a study file describes. Raises `ConfigError` if the files do not fit it."""
    loaded = load_study_data(description, _is_comparability_setting, progress)
    _check_loaded_runs(description, loaded)
    logged = _build_metric_names(loaded)
    runs, notes, study_warnings = _build_joined_runs(loaded, logged), list[ImportNote](), list[str]()
    untrained = description.untrained and sanitize_label(description.untrained)
    is_exact = sum(entry.variant == untrained for entry in runs) == 1
    cells = finalize_runs(runs, untrained if is_exact else None, notes, study_warnings)
    metadata, settings, warnings = run_import_checks(cells, is_cut=description.until is not None, is_described=True)
    wildcard_runs = [
        replace(
            cell.run, metrics={key: series for key, series in cell.run.metrics.items() if key in loaded.by_wildcard}
        )
        for cell in cells
    ]
    names = _map_to_minrl_names(loaded, logged, wildcard_runs)
    metadata |= {
        **_build_metric_metadata(description, loaded, {key: names.get(text, text) for key, text in logged.items()}),
        "study_files": list(description.contents),
        "has_seeds": any(cell.has_seed for cell in cells),
        "warnings": [*study_warnings, *metadata["warnings"], *list_metric_name_warnings(wildcard_runs)],
    }
    if untrained is not None:
        metadata["base"] = untrained
    if description.baseline is not None:
        metadata["baseline"] = description.baseline and sanitize_label(description.baseline)
    study = build_imported_study(name, cells, settings, names, metadata)
    details = [*_describe_import(study, description, loaded), *(note.text for note in notes)]
    return ImportResult(study, format_import_summary(study, details), warnings)


def _map_to_minrl_names(
    loaded: LoadedStudyData, logged: Mapping[MetricKey, str], wildcard_runs: Sequence[LoggedRun]
) -> dict[str, str]:
    """minrl's names for the accuracy, and for the metrics that a ``*`` has chosen, which `wildcard_runs` have."""
    accuracies = [key for key in logged if _is_accuracy(key, loaded.metrics[key.name])]
    held_out = {logged[key]: _make_accuracy_key(key) for key in accuracies}
    taken = {*logged.values(), *held_out.values()}
    translated = map_to_minrl_metric_names(wildcard_runs) if loaded.by_wildcard else {}
    return {
        logged_name: minrl_name for logged_name, minrl_name in translated.items() if minrl_name not in taken
    } | held_out


def _is_comparability_setting(name: str) -> bool:
    """Whether the conditions of a comparison read this setting. It can prevent a test, and changes no value."""
    tests = (may_affect_score, is_training_length, is_problem_count, is_numeric_eval_setting, is_end_state_setting)
    return name == "max_steps" or any(test(name) for test in tests)


def _select_run_settings(loaded_run: LoadedRun) -> dict[str, str]:
    """The run's settings, without results such as ``eval_loss``.

    A number counts only if its name is certainly that of a setting, such as ``max_steps``.
    """

    def is_setting(name: str, value: str) -> bool:
        if not is_number(value):
            return not name.startswith("accuracy.")  # a tool's choice, which the study file replaces
        is_exact = any(
            test(name) for test in (is_training_length, is_problem_count, is_numeric_eval_setting, is_end_state_setting)
        )
        return is_exact or name.partition(".")[0] in ("max_steps", "shots", "limit")

    return {
        escape_unprintable(name): escape_unprintable(value)
        for name, value in loaded_run.settings.items()
        if is_setting(name, value)
    }


def _check_loaded_runs(description: StudyDescription, loaded: LoadedStudyData) -> None:
    variants = list(dict.fromkeys(key.variant for key in loaded.runs))
    for key in ("baseline", "untrained"):
        if (name := getattr(description, key)) not in (None, *variants):
            hint = f"{did_you_mean(name, variants)}; there are {join_truncated(variants, _MAX_LISTED)}"
            raise ConfigError(f"{description.file}: {key}: no run has the variant {name!r}{hint}")
    forms = group_into_sets((run.variant, (run.seed is not None, run.repeat is not None)) for run in loaded.runs)
    if mixed := next((name for name, kinds in forms.items() if len(kinds) > 1 or (True, True) in kinds), None):
        raise ConfigError(
            f"{description.file}: the runs of {mixed} must all have a seed, or all a repeat, or neither: name the same "
            "one in each source, and fill in or exclude empty cells"
        )
    if len({tuple(name for name, _ in run.axes) for run in loaded.runs}) > 1:
        raise ConfigError(f"{description.file}: all sources must have the same axis: use `set` where files lack it")
    for run, loaded_run in loaded.runs.items():
        if run.variant == description.untrained and any(len(steps) > 1 for steps, _ in loaded_run.curves.values()):
            raise ConfigError(
                f"{description.file}: untrained: {run.variant} has values at several steps: remove this key"
            )


def _build_metric_names(loaded: LoadedStudyData) -> dict[MetricKey, str]:
    """The name of each metric. It has its benchmark or condition in front only if there are several."""
    metric_keys = sorted({key for run in loaded.runs.values() for key in (*run.curves, *run.finals)})
    parts = group_into_sets(((key.name, key.split), key.part) for key in metric_keys)
    names = {}
    for key in metric_keys:
        part = key.part if len(parts[key.name, key.split]) > 1 else ""
        names[key] = escape_unprintable("/".join(filter(None, (key.split, part, key.name))))
    return names


def _is_accuracy(key: MetricKey, metric: StudyFileMetric) -> bool:
    return key.name == "accuracy" and not key.split and metric.unit in (UNIT_SHARE, UNIT_PERCENT) and metric.better >= 0


def _make_accuracy_key(key: MetricKey) -> str:
    return keys.val_key(
        keys.task_set_name(escape_unprintable(key.part).replace("/", "_")) if key.part else keys.VAL_ALL,
        keys.average_at(1),
    )


def _build_joined_runs(loaded: LoadedStudyData, logged: Mapping[MetricKey, str]) -> list[JoinedRun]:
    """Converts the loaded runs. Repeats are numbered in the order of their names."""
    repeats = group_into_sets((key.variant, key.repeat or "") for key in loaded.runs)
    numbers = {
        name: {repeat: index for index, repeat in enumerate(sorted(names, key=lambda repeat: (len(repeat), repeat)))}
        for name, names in repeats.items()
    }
    texts = normalize_axis_values(value for key in loaded.runs for _, value in key.axes)

    def build_run(key: RunKey, loaded_run: LoadedRun) -> JoinedRun:
        settings = _select_run_settings(loaded_run)
        run = LoggedRun(
            sanitize_label(key.variant),
            format_relative_path(loaded_run.file),
            settings,
            {logged[metric]: value for metric, value in loaded_run.curves.items()},
        )
        return JoinedRun(
            sanitize_label(key.variant),
            key.seed if key.repeat is None else numbers[key.variant][key.repeat],
            {to_unreserved_axis_name(name): texts[value] for name, value in key.axes},
            run,
            {logged[metric]: value for metric, value in loaded_run.finals.items()},
            {
                logged[metric]: frozenset(list(by_step.values())[-1].ids)
                for metric, by_step in loaded_run.scores.items()
            },
            {logged[metric]: by_step for metric, by_step in loaded_run.scores.items()},
            is_numbered=key.repeat is not None,
        )

    runs = [build_run(key, loaded_run) for key, loaded_run in loaded.runs.items()]
    if len({(entry.variant, entry.seed, *entry.axes.values()) for entry in runs}) < len(runs):
        raise ConfigError("two runs differ only in the spelling of a variant or an axis: give them one with `rename`")
    return runs


def _build_metric_metadata(
    description: StudyDescription, loaded: LoadedStudyData, names: Mapping[MetricKey, str]
) -> ImportMetadata:
    """The main metric or its benchmarks, and the unit and direction of each metric."""
    first = next(iter(loaded.metrics))
    main = {key.part: name for key, name in names.items() if key.name == first and not key.split}
    if not main or (len(main) > 1 and "" in main):
        raise ConfigError(
            f"{description.file}: the main metric {first} needs held-out values, either all with a benchmark or all "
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


def _describe_import(study: ImportedStudy, description: StudyDescription, loaded: LoadedStudyData) -> Iterator[str]:
    metadata = study.metadata
    first = next(iter(loaded.metrics.values()))
    counts = loaded.ledger
    origin = first.formula.removeprefix("{").removesuffix("}") if first.formula.count("{") == 1 else first.formula
    headline = f"headline: {first.name}"
    if origin != first.name:
        headline += f" (from {origin})"
    if "benchmarks" in metadata:
        headline += f", the mean over {join_truncated(list(metadata['benchmarks']), 8)}"
    yield headline
    excluded = "".join(f"; {count:,} excluded by {key}" for key, count in counts.excluded.items())
    files = pluralize(len(counts.read), "file")
    yield f"as {description.file} describes: {files} with {counts.rows:,} rows, {counts.used:,} used{excluded}"
    yield from _describe_skipped_files(counts)


def _describe_skipped_files(counts: ImportCounts) -> Iterator[str]:
    """Lists files with the same ending as the used ones first, because `files` may have missed them by mistake."""
    suffixes = {file.suffix for file in counts.read}
    unread = ((key, file) for file, key in counts.skipped.items() if file not in counts.read and file.stem != "study")
    for key, files in group_into_lists(unread).items():
        names = list(map(format_relative_path, sorted(files, key=lambda file: file.suffix not in suffixes)[:3]))
        reason = "not matched by files" if key == UNMATCHED else f"excluded by {key}"
        if len(files) > len(names):
            names.append("...")
        yield f"{pluralize(len(files), 'other file')} {reason}: {', '.join(names)}"

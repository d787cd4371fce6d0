"""Makes a study of joined runs: gives each a seed and a state, places values without a step, and checks it."""

import re
from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace

import numpy as np

from minrl.analysis.imports import LoggedRun
from minrl.analysis.imports.detection.joining import JoinedRuns
from minrl.analysis.imports.endings import mark_diverged_runs
from minrl.analysis.imports.finishing import JoinedRun, finalize_runs, run_import_checks
from minrl.analysis.imports.groups import group_into_lists, group_into_sets
from minrl.analysis.imports.metric_names import (
    list_metric_name_warnings,
    list_post_filter_results,
    map_to_minrl_metric_names,
)
from minrl.analysis.imports.pieces import ImportNote
from minrl.analysis.imports.scores import ScoresByStep
from minrl.analysis.imports.study import ImportedStudy, StudyCell, build_imported_study
from minrl.analysis.measures.evaluation_settings import is_training_length
from minrl.analysis.measures.headlines import MetricCategory, prefer_held_out
from minrl.analysis.measures.name_words import (
    BENCHMARK_NAME,
    SETTING_NAME,
    UNTRAINED_WORDS,
    get_metric_priority,
    is_method_name,
    is_result_metric,
)
from minrl.analysis.measures.variant_names import find_shared_words, strip_shared_words
from minrl.core import keys
from minrl.core.errors import ConfigError
from minrl.core.values import join_truncated
from minrl.records.imported import ImportMetadata

# Runs with the same number of points count steps in different units if their last steps differ by this factor.
_UNIT_FACTOR = 8.0
_MIN_CURVE_LENGTH = 5  # shorter curves are not checked for units
_REFERENCE_NAMES = ("baseline", "sft", "baseline sft", "sft baseline")
_HEADLINE_SHARE = 0.5  # a headline needs this share of the variants that the most widely logged result has


def assemble_study(
    name: str, joined: JoinedRuns, until: int | None = None, axes: Collection[str] = ()
) -> tuple[ImportedStudy, list[str], list[ImportNote]]:
    """The study, the import warnings, and notes. axes: those that the user has named.

    Raises `ConfigError` if the runs do not form a study.
    """
    study_warnings, notes = list(joined.study_warnings), list[ImportNote]()
    runs = _drop_empty_runs(list(joined.runs.values()), study_warnings)
    if until is not None:
        runs = [_truncate_run(entry, until, notes) for entry in runs]
    base = _find_untrained_variant(runs)
    with_steps = [entry for entry in runs if entry.run.metrics]
    for entry, run in zip(with_steps, mark_diverged_runs([entry.run for entry in with_steps]), strict=True):
        entry.run = run
    # In a table of final results, a variant with several seeds may be the usual configuration, and trained.
    base_seeds = {entry.seed for entry in runs if entry.variant == base}
    is_untrained = len(base_seeds) == 1 or not all(map(_has_one_step, runs))
    cells = finalize_runs(
        runs, (base if is_untrained else None) or _find_reference_variant(runs), notes, study_warnings
    )
    _check_step_units(cells)
    evidence, settings, import_warnings = run_import_checks(cells, is_cut=until is not None)
    logged = [cell.run for cell in cells]
    names, benchmarks = _map_metrics_and_benchmarks(
        cells, joined.measured, map_to_minrl_metric_names(_drop_training_accuracy(logged))
    )
    metadata = ImportMetadata()
    if not any(entry.has_seed for entry in runs):
        metadata["has_seeds"] = False
    if base is not None:
        metadata["base" if is_untrained else "baseline"] = base
    if benchmarks:
        metadata["benchmarks"] = benchmarks
    if joined.only_benchmark:
        metadata["only_benchmark"] = joined.only_benchmark
    if minor := _list_minor_metrics(cells, names):
        metadata["minor"] = minor
    if filtered := list_post_filter_results(logged):
        metadata["filtered"] = filtered
    if averaged := [cell.run_id for cell in cells if cell.run.is_averaged]:
        metadata["averaged"] = averaged
    if guessed_axes := _list_guessed_axes(cells, axes):
        metadata["guessed_axes"] = guessed_axes
    metadata |= evidence | {"warnings": [*study_warnings, *evidence["warnings"], *list_metric_name_warnings(logged)]}
    return (
        build_imported_study(name, cells, settings, names, metadata),
        [*joined.warnings, *import_warnings],
        list(dict.fromkeys(notes)),
    )


def _drop_empty_runs(runs: Sequence[JoinedRun], study_warnings: list[str]) -> list[JoinedRun]:
    """Leaves out runs without a seed whose variant has no values. Raises `ConfigError` if no run has any."""
    measured = {entry.variant for entry in runs if entry.keys}
    if not measured:
        subject = f"{runs[0].run.source}: the run {runs[0].run.name!r} has" if len(runs) == 1 else "all runs have"
        raise ConfigError(f"{subject} no metric: there is nothing to compare")
    empty = [entry for entry in runs if entry.variant not in measured and entry.seed is None and not entry.run.unused]
    if empty:
        study_warnings.append(
            f"left out runs without any metric: {join_truncated([entry.run.name for entry in empty], 12)}"
        )
    return [entry for entry in runs if not any(entry is other for other in empty)]


def _list_guessed_axes(cells: Sequence[StudyCell], user_axes: Collection[str]) -> list[str]:
    """The axes that the user has not named, and that are no known settings."""
    spellings = {form for axis in user_axes for form in (axis, f"{axis}_name")}
    return sorted({axis for cell in cells for axis in cell.axes if not SETTING_NAME.search(axis)} - spellings)


def _list_minor_metrics(cells: Sequence[StudyCell], names: Mapping[str, str]) -> list[str]:
    """The accuracies and rewards that must not be the main result, because few variants have them."""
    results = ((key, cell.variant) for cell in cells for key in filter(is_result_metric, cell.run.metrics))
    variants_by_key = group_into_sets((names.get(key, key), variant) for key, variant in results)
    max_variants = max(map(len, variants_by_key.values()), default=0)
    min_variants = max(min(2, max_variants), _HEADLINE_SHARE * max_variants)
    return sorted(key for key, variants in variants_by_key.items() if len(variants) < min_variants)


def _truncate_run(entry: JoinedRun, until: int, notes: list[ImportNote]) -> JoinedRun:
    """The run up to this step, without the final results of a longer one."""
    run = entry.run
    metrics = {
        key: (steps[steps <= until], values[steps <= until])
        for key, (steps, values) in run.metrics.items()
        if steps[0] <= until
    }
    if run.metrics and not metrics:
        raise ConfigError(f"--until {until}: the run {run.name!r} begins later, at step {run.first_step}")
    if entry.finals and run.last_step > until:
        notes.append(ImportNote(f"final results of runs that are longer than {until} steps are left out"))
    if run.last_step <= until:
        return entry
    scores: dict[str, ScoresByStep] = {
        key: {step: result for step, result in by_step.items() if step is not None}
        for key, by_step in entry.scores.items()
    }
    return replace(entry, run=replace(run, metrics=metrics), finals={}, scores=scores)


def _has_one_step(entry: JoinedRun) -> bool:
    return len({int(step) for steps, _ in entry.run.metrics.values() for step in steps[:2]}) <= 1


def _is_trained(entry: JoinedRun) -> bool:
    """Whether the run has a curve, or records that it has taken steps."""
    lengths = {**entry.run.settings, **{key: f"{value:g}" for key, value in entry.finals.items()}}
    return not _has_one_step(entry) or any(
        is_training_length(key) and text.strip("0.") for key, text in lengths.items()
    )


def _find_untrained_variant(runs: Sequence[JoinedRun]) -> str | None:
    """The variant that is the model before training, by its name and because it has no curves."""
    variants = {entry.variant for entry in runs}
    shared = find_shared_words(variants)
    trained = {entry.variant for entry in runs if _is_trained(entry)}
    words = {name: _extract_model_words(name, shared) for name in variants - trained}
    candidates = [
        name
        for name in words
        if words[name] & UNTRAINED_WORDS and not any(map(is_method_name, words[name] - UNTRAINED_WORDS))
    ]
    candidates = [name for name in candidates if words[name] <= UNTRAINED_WORDS] or candidates
    return candidates[0] if len(candidates) == 1 < len(variants) else None


def _extract_model_words(name: str, shared: Collection[str]) -> set[str]:
    return {
        word
        for word in strip_shared_words(name, shared).split()
        if not BENCHMARK_NAME.fullmatch(word) and word != "model"
    }


def _find_reference_variant(runs: Sequence[JoinedRun]) -> str | None:
    """A variant such as ``sft`` that has one value, although the others have curves or seeds."""
    variants = {entry.variant for entry in runs}
    shared = find_shared_words(variants)
    for name in sorted(name for name in variants if strip_shared_words(name, shared) in _REFERENCE_NAMES):
        variant_runs = [entry for entry in runs if entry.variant == name]
        if all(entry.seed is None and entry.keys and not entry.run.last_step for entry in variant_runs):
            return name
    return None


def _check_step_units(cells: Sequence[StudyCell]) -> None:
    """Raises `ConfigError` if runs count steps in different units (updates, samples or tokens).

    Such runs have equally many points, but very different last steps.
    """
    for length, equally_long in group_into_lists((_max_curve_length(cell.run), cell) for cell in cells).items():
        low, high = (pick(equally_long, key=lambda cell: cell.run.last_step) for pick in (min, max))
        if length >= _MIN_CURVE_LENGTH and high.run.last_step >= _UNIT_FACTOR * max(low.run.last_step, 1):
            raise ConfigError(
                f"the runs count steps in different units: {low.label} has {length} points up to step "
                f"{low.run.last_step}, {high.label} as many up to step {high.run.last_step}. Log both by the same "
                "counter, or count the rows with `--step row`"
            )


def _max_curve_length(run: LoggedRun) -> int:
    return max((len(steps) for steps, _ in run.metrics.values()), default=0)


# --- benchmarks -------------------------------------------------------------------------------------------------------
# Finds the main metric of each benchmark, and the accuracy among means over problems.


_ACCURACY = re.compile(r"(?i)((eval|val|test)[/_])?(acc|accuracy|(is_?)?(correct|passed|success|solved|matched))")
_GENERIC_SCORE = re.compile(r"value|overall|score|", re.IGNORECASE)
_MINRL_ACCURACY = re.compile(rf"val/[^/]+/{keys.AVERAGE_AT}\d+")


def _drop_training_accuracy(runs: Sequence[LoggedRun]) -> list[LoggedRun]:
    """Drops ``accuracy`` if it is logged at all steps of ``val_accuracy``, so that it is not named as held out."""
    training_keys = set()
    for run in runs:
        for key in (key for key in run.metrics if key.lower() in ("acc", "accuracy")):
            held_out = prefer_held_out(key, run.metrics)
            steps = run.metrics[held_out][0]
            if held_out != key and np.isin(steps[steps > 0], run.metrics[key][0]).all():
                training_keys.add(key)
    return [
        replace(run, metrics={key: series for key, series in run.metrics.items() if key not in training_keys})
        for run in runs
    ]


def _map_metrics_and_benchmarks(
    cells: Sequence[StudyCell], measured: Mapping[str, tuple[str, str]], names: Mapping[str, str]
) -> tuple[dict[str, str], dict[str, str]]:
    """minrl's names of metrics, with those added here, and the metric of each benchmark if there are several.

    measured: benchmark and metric for the keys whose benchmark a column or a file has named.
    """
    runs = [cell.run for cell in cells]
    variants_by_key = group_into_sets((key, cell.variant) for cell in cells for key in cell.run.metrics)
    logged = list(variants_by_key)
    counts = {key: len(variants) for key, variants in variants_by_key.items()}
    main_keys = _pick_metric_per_benchmark(
        {key: parts for key, parts in measured.items() if key in counts}, counts, True
    )
    names = dict(names)
    for benchmark, key in main_keys.items():
        minrl_name = keys.val_key(keys.task_set_name(benchmark.replace("/", "_")), keys.average_at(1))
        if _is_accuracy(runs, key, measured[key][1]) and minrl_name not in (*logged, *names.values()):
            names[key] = minrl_name
    if not any(_MINRL_ACCURACY.fullmatch(names.get(key, key)) for key in logged):
        main_keys = main_keys or _pick_metric_per_benchmark(_split_benchmark_from_keys(logged), counts, False)
        accuracies = [key for key in logged if _is_accuracy(runs, key, key)]
        if accuracies and not main_keys:
            names[max(accuracies, key=counts.__getitem__)] = keys.val_key(keys.VAL_ALL, keys.average_at(1))
    main_keys = main_keys if _variants_share_metrics(cells, main_keys.values()) else {}
    return names, {benchmark: names.get(key, key) for benchmark, key in main_keys.items()}


def _variants_share_metrics(cells: Sequence[StudyCell], metrics: Collection[str]) -> bool:
    """Whether several variants have all of these metrics. Otherwise there are no two means to compare."""
    return len({cell.variant for cell in cells if cell.run.metrics.keys() >= set(metrics)}) > 1


def _split_benchmark_from_keys(logged: Sequence[str]) -> dict[str, tuple[str, str]]:
    """Benchmark and metric of columns such as ``GSM8K`` or ``eval/aime24/pass@1``."""
    matches = {key: match for key in logged if (match := BENCHMARK_NAME.search(key))}
    return {
        key: (match[0], re.sub(r"^[\W_]+|[\W_]+$", "", key[: match.start()] + key[match.end() :]))
        for key, match in matches.items()
    }


def _pick_metric_per_benchmark(
    measured: Mapping[str, tuple[str, str]], counts: Mapping[str, int], is_named: bool
) -> dict[str, str]:
    """For each benchmark, the key of the best metric that several benchmarks have.

    counts: the number of variants with each key. A benchmark needs more than half as many as the most common one.
    is_named: a column or file has named the benchmarks, so a single unknown metric is accepted, too.
    """
    by_metric: dict[str, dict[str, str]] = defaultdict(dict)
    for key, (benchmark, metric) in measured.items():
        by_metric[metric].setdefault(benchmark, key)
    for metric, by_benchmark in by_metric.items():
        max_variants = max(counts[key] for key in by_benchmark.values())
        by_metric[metric] = {
            benchmark: key for benchmark, key in by_benchmark.items() if 2 * counts[key] > max_variants
        }

    def sort_key(metric: str) -> tuple[object, ...]:
        meaning = MetricCategory.held_out_reward if _GENERIC_SCORE.fullmatch(metric) else get_metric_priority(metric)
        return meaning, -len(by_metric[metric]), not _ACCURACY.fullmatch(metric), len(metric), metric

    shared_metrics = sorted(
        (metric for metric, by_benchmark in by_metric.items() if len(by_benchmark) > 1), key=sort_key
    )
    is_main = shared_metrics and (
        sort_key(shared_metrics[0])[0] != MetricCategory.unknown or (is_named and len(shared_metrics) == 1)
    )
    return by_metric[shared_metrics[0]] if is_main else {}


def _is_accuracy(runs: Sequence[LoggedRun], key: str, metric: str) -> bool:
    """Whether `metric`, the key without its benchmark, names an accuracy, and all values are between 0 and 1."""
    logged = (run.metrics[key][1] for run in runs if key in run.metrics)
    return bool(_ACCURACY.fullmatch(metric)) and not any(np.any((values < 0) | (values > 1)) for values in logged)

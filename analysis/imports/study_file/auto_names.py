"""Finds out by their names what the metrics and variants of a study with ``metrics: auto`` mean."""

import re
from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace

import numpy as np

from minrl.analysis.imports import LoggedRun
from minrl.analysis.imports.finishing import JoinedRun
from minrl.analysis.imports.groups import group_into_lists, group_into_sets
from minrl.analysis.imports.metric_names import (
    list_metric_name_warnings,
    list_post_filter_results,
    map_to_minrl_metric_names,
)
from minrl.analysis.imports.pieces import RunPiece
from minrl.analysis.imports.study import StudyCell
from minrl.analysis.measures.evaluation_settings import PROBLEM_SET_WORDS, is_training_length
from minrl.analysis.measures.headlines import MetricCategory, prefer_held_out
from minrl.analysis.measures.name_words import (
    BENCHMARK_NAME,
    HELD_OUT_WORDS,
    TRAINING_WORDS,
    UNTRAINED_WORDS,
    get_metric_priority,
    has_word,
    is_accuracy_metric,
    is_method_name,
    is_one_try_accuracy,
    is_result_metric,
    join_with_slashes,
    split_benchmark_name,
)
from minrl.analysis.measures.variant_names import find_shared_words, strip_shared_words
from minrl.core import keys
from minrl.core.terminal import escape_unprintable
from minrl.records.imported import ImportMetadata

_REFERENCE_NAMES = ("baseline", "sft", "baseline sft", "sft baseline")
_SPLIT_ACCURACY = re.compile(r"(val|test)[/_]acc(?:uracy)?", re.IGNORECASE)
_HEADLINE_SHARE = 0.5  # a headline needs this share of the variants that the most widely logged result has


class MetricNamer:
    """Names each metric of these pieces. It has its split and its benchmark in front only if that is needed.

    measured: benchmark and metric of each name so far that has a benchmark.
    """

    def __init__(self, pieces: Sequence[RunPiece]) -> None:
        self.measured: dict[str, tuple[str, str]] = {}
        with_split = {metric for piece in pieces if piece.split for metric in piece.run.metrics}
        logged = [(metric, piece) for piece in pieces for metric in piece.run.metrics if metric in with_split]
        named = group_into_sets((metric, piece.split) for metric, piece in logged if piece.split)
        by_run = group_into_sets(((metric, piece.run_key, piece.has_steps), piece.split) for metric, piece in logged)
        self._of_several_splits = {
            metric for (metric, *_), splits in by_run.items() if len(splits) > 1 or len(named[metric]) > 1
        }

    def __call__(self, piece: RunPiece, metric: str) -> str:
        split = piece.split if metric in self._of_several_splits else ""
        if piece.split.lower() in TRAINING_WORDS and _is_bare_accuracy(metric):
            split = "train"
        key = escape_unprintable(join_with_slashes(split, piece.benchmark, metric))
        if piece.benchmark:
            self.measured[key] = (
                escape_unprintable(piece.benchmark),
                escape_unprintable(join_with_slashes(split, metric)),
            )
        return key


def _is_bare_accuracy(metric: str) -> bool:
    """Whether it is an accuracy whose name does not show that its problems are held out."""
    return is_accuracy_metric(metric) and not has_word(metric, HELD_OUT_WORDS) and not BENCHMARK_NAME.search(metric)


def has_several_benchmarks(pieces: Sequence[RunPiece]) -> bool:
    """Whether a run has several. Otherwise, a dataset that differs between runs is a setting."""
    by_run = group_into_sets((piece.run_key, piece.benchmark) for piece in pieces if piece.benchmark)
    by_form = group_into_sets(
        ((piece.run_key, piece.has_steps, metric), piece.benchmark)
        for piece in pieces
        if piece.run_key in by_run
        for metric in piece.run.metrics
    )
    return any(len(benchmarks) > 1 for benchmarks in (*by_run.values(), *by_form.values()))


def move_benchmarks_to_settings(pieces: Sequence[RunPiece]) -> list[RunPiece]:
    """For runs with one benchmark each. If these differ, the setting prevents a comparison."""
    differ = len({piece.benchmark.lower() for piece in pieces} - {""}) > 1
    moved = []
    for piece in pieces:
        stated = (text for name, text in piece.run.settings.items() if has_word(name, PROBLEM_SET_WORDS))
        is_needed = differ and piece.benchmark and piece.benchmark not in stated
        settings = {**piece.run.settings, "benchmark": piece.benchmark} if is_needed else piece.run.settings
        moved.append(replace(piece, run=replace(piece.run, settings=settings), benchmark=""))
    return moved


def record_differing_splits(runs: Sequence[JoinedRun]) -> None:
    """Adds the setting ``split`` if some runs have only ``val_acc`` and others ``test_acc``, which get one name."""
    splits = [{match[1].lower() for match in map(_SPLIT_ACCURACY.fullmatch, entry.keys) if match} for entry in runs]
    if {"val"} in splits and {"test"} in splits:
        for entry, found in zip(runs, splits, strict=True):
            if len(found) == 1:
                entry.run = replace(entry.run, settings={"split": min(found), **entry.run.settings})


def find_reference(runs: Sequence[JoinedRun], untrained: str | None) -> tuple[str | None, ImportMetadata]:
    """The variant whose result applies to every seed and step, and what the study stores about it."""
    base = untrained or _find_untrained_variant(runs)
    if base is None:
        return _find_reference_variant(runs), {}
    # In a table of final results, a variant with several seeds may be the usual configuration, and trained.
    if (
        untrained
        or len({entry.seed for entry in runs if entry.variant == base}) == 1
        or not all(map(_has_one_step, runs))
    ):
        return base, {"base": base}
    return _find_reference_variant(runs), {"baseline": base}


def name_auto_metrics(
    cells: Sequence[StudyCell], measured: Mapping[str, tuple[str, str]]
) -> tuple[dict[str, str], ImportMetadata]:
    """minrl's names of the metrics, and which of them may be the main result. measured: of the `MetricNamer`."""
    logged = [cell.run for cell in cells]
    known = map_to_minrl_metric_names(_drop_training_accuracy(logged))
    names, benchmarks = _map_metrics_and_benchmarks(cells, measured, known)
    metadata = ImportMetadata(warnings=list_metric_name_warnings(logged))
    if benchmarks:
        metadata["benchmarks"] = benchmarks
    if minor := _list_minor_metrics(cells, names):
        metadata["minor"] = minor
    if filtered := list_post_filter_results(logged):
        metadata["filtered"] = filtered
    return names, metadata


def _list_minor_metrics(cells: Sequence[StudyCell], names: Mapping[str, str]) -> list[str]:
    """The accuracies and rewards that must not be the main result, because few variants have them."""
    results = ((key, cell.variant) for cell in cells for key in filter(is_result_metric, cell.run.metrics))
    variants_by_key = group_into_sets((names.get(key, key), variant) for key, variant in results)
    max_variants = max(map(len, variants_by_key.values()), default=0)
    min_variants = max(min(2, max_variants), _HEADLINE_SHARE * max_variants)
    return sorted(key for key, variants in variants_by_key.items() if len(variants) < min_variants)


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
        in_names = {key: parts for key in logged if (parts := split_benchmark_name(key))}
        main_keys = main_keys or _pick_metric_per_benchmark(in_names, counts, False)
        accuracies = [key for key in logged if _is_accuracy(runs, key, key)]
        if accuracies and not main_keys:
            names[max(accuracies, key=counts.__getitem__)] = keys.val_key(keys.VAL_ALL, keys.average_at(1))
    main_keys = main_keys if _variants_share_metrics(cells, main_keys.values()) else {}
    return names, {benchmark: names.get(key, key) for benchmark, key in main_keys.items()}


def _variants_share_metrics(cells: Sequence[StudyCell], metrics: Collection[str]) -> bool:
    """Whether several variants have all of these metrics. Otherwise there are no two means to compare."""
    return len({cell.variant for cell in cells if cell.run.metrics.keys() >= set(metrics)}) > 1


def _pick_metric_per_benchmark(
    measured: Mapping[str, tuple[str, str]], counts: Mapping[str, int], is_named: bool
) -> dict[str, str]:
    """For each benchmark, the key of the best metric that several benchmarks have, or of an accuracy like it.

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
    main_keys = by_metric[shared_metrics[0]] if is_main else {}
    if is_main and not is_one_try_accuracy(shared_metrics[0]):
        return main_keys
    return _add_other_accuracies(main_keys, measured, counts)


def _add_other_accuracies(
    main_keys: Mapping[str, str], measured: Mapping[str, tuple[str, str]], counts: Mapping[str, int]
) -> dict[str, str]:
    """Adds each benchmark that has one accuracy under another name, such as ``avg@32`` next to ``pass@1``."""
    accuracies = {key: benchmark for key, (benchmark, metric) in measured.items() if is_one_try_accuracy(metric)}
    max_variants = max((counts[key] for key in main_keys.values() or accuracies), default=0)
    by_benchmark = group_into_lists((name, key) for key, name in accuracies.items() if 2 * counts[key] > max_variants)
    covered = set(map(str.lower, main_keys))
    added = {name: found[0] for name, found in by_benchmark.items() if len(found) == 1 and name.lower() not in covered}
    return {**main_keys, **added} if len(covered | set(map(str.lower, added))) > 1 else {}


def _is_accuracy(runs: Sequence[LoggedRun], key: str, metric: str) -> bool:
    """Whether `metric`, the key without its benchmark, names an accuracy, and all values are between 0 and 1."""
    logged = (run.metrics[key][1] for run in runs if key in run.metrics)
    return bool(_ACCURACY.fullmatch(metric)) and not any(np.any((values < 0) | (values > 1)) for values in logged)

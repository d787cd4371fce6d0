"""Finds mistakes that would make a comparison of logged runs wrong."""

import hashlib
import re
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from itertools import pairwise

import numpy as np

from minrl.analysis.imports import LoggedRun
from minrl.analysis.imports.endings import UNFINISHED_STATES, find_reported_failure
from minrl.analysis.imports.formats.evaluations import select_accuracy_metrics
from minrl.analysis.imports.formats.sheet import SkipReason
from minrl.analysis.imports.groups import group_into_lists
from minrl.analysis.imports.study import StudyCell
from minrl.analysis.measures.metric_aliases import is_time_metric
from minrl.analysis.measures.name_words import is_accuracy_metric, is_result_metric, split_words
from minrl.analysis.runs.replicates import format_seed_ranges
from minrl.core.values import join_truncated

_PERFORMANCE_METRIC = re.compile(r"_per_|throughput|memory|duration|mfu|perf/", re.IGNORECASE)
# Settings that differ between all runs: the run's name, folder and state in W&B and Hugging Face.
_PER_RUN_SETTING = re.compile(
    r"(^|[./])(name|run_name|state|status|notes|user|tags|created|sweep|group|hostname|output_dir|logging_dir|\w*experiment_name"
    r"|default_local_dir|label|run|experiment|description|(\w+_)?(id|dir|file|time|timestamp|date|at|sha|commit|note)"
    r"|(\w+_)?(checkpoint|ckpt|adapter)(_?path)?|\w+_path)$",
    re.IGNORECASE,
)
_SEED = re.compile(r"seed$", re.IGNORECASE)
_DATA_SEED = re.compile(r"data\w*[./_]?\w*seed$|shuffle_seed$|sampler_seed$", re.IGNORECASE)
_MIN_VALUES = 10  # fewer equal values may be chance
_MAX_VALUE_CHARS = 60  # characters; a longer value is a description
MAX_LISTED_NAMES, _MAX_LISTED_VALUES = 6, 3


def check_imported_runs(cells: Sequence[StudyCell]) -> tuple[list[str], list[str], list[str]]:
    """Returns three lists: study warnings, import warnings, and the names of settings for the run table.

    The study stores its warnings and repeats them with every result. Import warnings appear only when files are read.
    The run table gets the settings that have one value in each variant.
    """
    variant_settings, setting_warnings = _check_settings(cells)
    trained = [cell for cell in cells if not cell.is_reference]
    checks = (
        _check_unfinished_runs,
        _check_unused_columns,
        _check_problem_sets,
        _check_mixed_units,
        _check_accuracy_rankings,
    )
    study_warnings = [*_check_identical_runs(trained), *_check_late_starts(trained)]
    study_warnings += [warning for check in checks for warning in check(cells)] + setting_warnings
    return (
        study_warnings,
        [*_check_short_runs(trained), *_check_repeated_steps(cells), *_check_data_seeds(cells)],
        variant_settings,
    )


def _check_identical_runs(cells: Sequence[StudyCell]) -> Iterable[str]:
    """Reports runs that logged exactly the same values."""
    by_hash = group_into_lists((digest, cell) for cell in cells if (digest := _hash_metrics(cell.run)) is not None)
    for copies in by_hash.values():
        if len(copies) > 1:
            variants = {cell.variant for cell in copies}
            cause = "the seed" if len(variants) == 1 else "the variant"
            yield (
                f"{format_run_list(copies)} logged identical values: {cause} changed nothing, or these are copies of "
                "one run"
            )


def _hash_metrics(run: LoggedRun) -> str | None:
    """A hash of the metrics that vary, without timings. None if there are too few values to show a copy."""
    digest = hashlib.sha256()
    count = 0
    for key in sorted(run.metrics):
        steps, values = run.metrics[key]
        if not (is_time_metric(key) or _PERFORMANCE_METRIC.search(key)) and len(set(values[:50].tolist())) > 1:
            digest.update(key.encode() + steps.tobytes() + values.tobytes())
            count += len(values)
    return digest.hexdigest() if count >= _MIN_VALUES else None


def _check_short_runs(cells: Sequence[StudyCell]) -> Iterable[str]:
    short = [cell for cell in cells if cell.state == "interrupted" and cell.run.last_step != 1]
    if short:
        ends = sorted({cell.run.last_step for cell in short})
        steps_text = f"step {ends[0]}" if len(ends) == 1 else f"steps {ends[0]} to {ends[-1]}"
        can_cut = 0 < ends[0] >= max(cell.run.first_step for cell in cells)
        advice = f"; `--until {ends[0]}` compares all runs up to there" if can_cut else ""
        runs = format_run_list(short)
        yield f"{runs} ended at {steps_text}, long before the others. Comparisons count such runs as failed{advice}"


def _check_late_starts(cells: Sequence[StudyCell]) -> Iterable[str]:
    """Reports logs that begin after others have ended, as that of a resumed run may."""
    curves = [cell for cell in cells if cell.run.has_curves]
    end = min((cell.run.last_step for cell in curves if cell.state == "done"), default=0)
    if late := [cell for cell in curves if cell.run.first_step > end > 0]:
        yield (
            f"the logs of {format_run_list(late)} begin after step {end}, where another run ends: compare them with "
            "--of"
        )


def _check_problem_sets(cells: Sequence[StudyCell]) -> Iterable[str]:
    """Reports runs that were evaluated on different problems."""
    for key in dict.fromkeys(key for cell in cells for key in cell.problems if is_result_metric(key)):
        sets = {cell.problems[key]: cell for cell in reversed(cells) if key in cell.problems}
        if len(sets) > 1:
            sizes = join_truncated(
                [f"{format_run_list([cell])}: {len(ids)}" for ids, cell in sets.items()], MAX_LISTED_NAMES
            )
            yield f"{key} is a mean over different problems ({sizes}): a difference may come from there"
            return


def _check_mixed_units(cells: Sequence[StudyCell]) -> Iterable[str]:
    """Reports an accuracy that some runs have as a share and others in percent."""
    for key in filter(is_accuracy_metric, dict.fromkeys(key for cell in cells for key in cell.run.metrics)):
        highest = [(float(cell.run.metrics[key][1].max()), cell) for cell in cells if key in cell.run.metrics]
        shares = [cell for value, cell in highest if 0 < value <= 1]
        percentages = [cell for value, cell in highest if 5 < value <= 100]
        if shares and percentages:
            yield (
                f"{key} is at most 1 for {format_run_list(shares)}, and may be in percent for the others: use one unit"
            )
            return


def _check_accuracy_rankings(cells: Sequence[StudyCell]) -> Iterable[str]:
    """Reports an evaluation's further accuracies that put the variants in another order than its main one."""
    last_values: dict[tuple[str, str], dict[str, list[tuple[float, float]]]] = defaultdict(lambda: defaultdict(list))
    for cell in cells:
        metrics = cell.run.metrics
        for setting, name in cell.run.settings.items():
            prefix = "" if name in metrics else f"{setting.removeprefix('accuracy.')}/"
            if setting.startswith("accuracy.") and (main := prefix + name) in metrics:
                for other in select_accuracy_metrics(
                    [key.removeprefix(prefix) for key in metrics if key.startswith(prefix)]
                ):
                    pair = metrics[main][1][-1], metrics[prefix + other][1][-1]
                    last_values[main, prefix + other][cell.point].append(pair)
    for (main, other), by_variant in last_values.items():
        means = sorted(tuple(np.mean(pairs, axis=0).round(6)) for pairs in by_variant.values())
        if any(first[1] > second[1] for first, second in pairwise(means)):
            yield f"{other} ranks the variants differently from {main}, which is used as accuracy: choose with --metric"


def _check_unfinished_runs(cells: Sequence[StudyCell]) -> Iterable[str]:
    """Reports unfinished runs that have only final values. Without a curve, nothing else shows the early end."""
    reported = [(cell, find_reported_failure(cell)) for cell in cells if not cell.run.has_curves]
    for state in UNFINISHED_STATES:
        stopped = [cell for cell, run_state in reported if run_state == state]
        if stopped:
            verb = "is" if len(stopped) == 1 else "are"
            yield f"{format_run_list(stopped)} {verb} marked as {state}: comparisons leave out such early values"


def _check_unused_columns(cells: Sequence[StudyCell]) -> Iterable[str]:
    """Reports columns with cells that are not numbers, and columns that are empty in all runs."""
    logged = {key for cell in cells for key in cell.run.metrics}
    reasons = {name: reason for cell in cells for name, reason in cell.run.unused.items()}
    by_reason = group_into_lists(
        (reason, name) for name, reason in reasons.items() if reason != SkipReason.EMPTY or name not in logged
    )
    unlisted: list[str] = []
    for reason, names in by_reason.items():
        if reason == SkipReason.EMPTY:
            noun = "columns" if len(names) > 1 else "column"
            yield f"left out the {noun} {join_truncated(names, 12)}: {reason}"
        elif len(by_reason) < MAX_LISTED_NAMES or any(map(is_result_metric, names)):
            yield f"{reason}: such cells count as missing"
        else:
            unlisted += names
    if unlisted:
        yield f"cells that are no numbers count as missing in {join_truncated(unlisted, MAX_LISTED_NAMES)}"


def _check_repeated_steps(cells: Sequence[StudyCell]) -> Iterable[str]:
    repeating = [cell for cell in cells if cell.run.repeated]
    if repeating:
        yield (
            f"{format_run_list(repeating)} logged steps twice: after a resume the later value counts, and otherwise "
            "the mean"
        )


def _check_settings(cells: Sequence[StudyCell]) -> tuple[list[str], list[str]]:
    """The settings with one value in each variant, and warnings on settings that may confound a comparison."""
    variant_settings, between_variants, within_variant = [], [], []
    variants, seeds = [cell.variant for cell in cells], [cell.seed for cell in cells]
    for name, values in _iter_configured_settings(cells):
        if _is_determined_by(values, variants):
            variant_settings.append(name)
            by_variant = {variant: value for variant, value in zip(variants, values, strict=True) if value}
            is_short = max(map(len, values)) <= _MAX_VALUE_CHARS
            if is_short and len(set(by_variant.values())) > 1 and not _values_match_variant_names(by_variant):
                listed = join_truncated(
                    [f"{variant} {value}" for variant, value in by_variant.items()], _MAX_LISTED_VALUES
                )
                between_variants.append(f"{name} ({listed})")
        elif len(set(values)) < len(values) and not _is_one_to_one_with_seeds(values, seeds):
            within_variant.append(f"{name} ({join_truncated(sorted(set(values)), MAX_LISTED_NAMES)})")
    warnings = []
    if within_variant:
        listed = join_truncated(within_variant, MAX_LISTED_NAMES, "; ")
        warnings.append(f"runs of one variant differ in {listed}: compare runs that differ in the seed alone")
    if between_variants:
        listed = join_truncated(between_variants, MAX_LISTED_NAMES, "; ")
        warnings.append(f"the variants also differ in {listed}: a difference may come from there")
    return variant_settings, warnings


def _is_one_to_one_with_seeds(values: Sequence[str], seeds: Sequence[object]) -> bool:
    """Whether each seed has its own value, as with the seed of the data. A value of several seeds groups them."""
    return _is_determined_by(values, seeds) and _is_determined_by(seeds, values)


def _iter_configured_settings(cells: Sequence[StudyCell]) -> Iterable[tuple[str, list[str]]]:
    """Each setting with its value in each run, except those that name runs or were measured."""
    for name in dict.fromkeys(key for cell in cells for key in cell.run.settings):
        if (
            name == "variant"
            or _SEED.search(name)
            or _PER_RUN_SETTING.search(name)
            or any(name in cell.axes for cell in cells)
        ):
            continue
        absent = "none" if name.startswith("limit.") else ""  # of the problems that an evaluation tool has used
        values = [cell.run.settings.get(name, absent) for cell in cells]
        if not any(re.fullmatch(r"\d+\.\d{8,}", value) for value in values):
            yield name, values


def _is_determined_by(values: Sequence[object], keys: Sequence[object]) -> bool:
    """Whether equal keys always have equal values."""
    return len(set(zip(keys, values, strict=True))) == len(set(keys))


def _values_match_variant_names(by_variant: Mapping[str, str]) -> bool:
    """Whether the setting is the variant itself, or gives it its name."""
    words = [(set(split_words(value)), set(split_words(variant))) for variant, value in by_variant.items()]
    are_distinct = len(set(by_variant.values())) == len(by_variant)
    return all(value and (value <= variant or (are_distinct and variant <= value)) for value, variant in words)


def _check_data_seeds(cells: Sequence[StudyCell]) -> Iterable[str]:
    """Reports a data seed that differs between runs."""
    names = dict.fromkeys(key for cell in cells for key in cell.run.settings if _DATA_SEED.search(key))
    for name in names:
        values = [cell.run.settings.get(name) for cell in cells]
        if len(set(values)) > 1:
            if not _is_determined_by(values, [cell.seed for cell in cells]):
                yield f"runs of one seed have different {name}: their data order differs, so pairing helps less"
            else:
                yield f"{name} changes with the seed: the spread over seeds includes the order of the data"


def format_run_list(cells: Sequence[StudyCell]) -> str:
    """Names the runs for a message: ``grpo seeds 0-2, raft seed 1``."""
    by_variant = group_into_lists((cell.variant, cell.seed) for cell in cells)
    if all(cell.is_alone for cell in cells):
        return join_truncated(list(by_variant), MAX_LISTED_NAMES)
    parts = [
        f"{name} seed{'s' if len(seeds) > 1 else ''} {format_seed_ranges(seeds)}" for name, seeds in by_variant.items()
    ]
    return join_truncated(parts, MAX_LISTED_NAMES)

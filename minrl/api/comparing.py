"""The methods of `Study` that compare variants."""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pandas as pd

from minrl.analysis.compare.baseline_table import list_compared_variants
from minrl.analysis.compare.comparisons import Comparisons, PairedDifference, Side, compare_variants, list_side_variants
from minrl.analysis.compare.user_names import find_side, select_present_variants
from minrl.analysis.figures.differences import choose_baseline
from minrl.analysis.measures.x_axis import parse_budget
from minrl.analysis.publication.tables import views
from minrl.analysis.publication.tables.benchmarks import build_benchmark_frame
from minrl.analysis.runs import Runs, slices
from minrl.analysis.runs.axis_labels import any_name_has_axis_value, label_by_axes, varies_only_axes
from minrl.analysis.runs.axis_rules import list_best_axes
from minrl.analysis.runs.drafts import require_no_open_questions
from minrl.analysis.runs.tuning import describe_tuned_settings
from minrl.api.arguments import PathLike, as_string_list
from minrl.api.differences import DifferenceTable, check_no_contrast
from minrl.api.sources import is_baseline_file
from minrl.api.study_runs import StudyRuns
from minrl.core.errors import ConfigError
from minrl.core.files import parse_user_path
from minrl.extras.gate import baselines
from minrl.extras.gate.requirements import evaluate_requirements, parse_requirement
from minrl.extras.gate.result import Gate, require_single_candidate

if TYPE_CHECKING:
    from minrl.api.publication import Publication


def compare(
    study: StudyRuns,
    of: str | Sequence[str],
    against: str | Sequence[str],
    endpoint: str = "steady_score",
    at: Mapping[str, Any] | None = None,
    accept_differences: bool = False,
    budget: str = "step",
    unpaired: bool = False,
) -> PairedDifference:
    """Estimates the difference between two variants in one endpoint.

    Runs are paired by seed and base model if possible. To compare all variants, use `Study.table`. With an axis over
    the learning rate, each variant is at its best value. ``at={AXIS: "mean"}`` or ``"best"`` chooses for any axis.

    Args:
        of: A variant, or several for a contrast, which uses their mean in each seed. A label such as ``"grpo, n=8"``
            names a variant at one value of an axis.
        against: The baseline, in the same form.
        endpoint: An endpoint or a logged metric. "steady_score" is the held-out accuracy, of the averaged weights
            if all runs have them. "end_score" is that of the last policy. Others include "accuracy_late",
            "entropy_late" and "kl_late" (in nats, tested as a ratio). A metric is compared by its mean over the last
            quarter of the steps.
        at: Selects runs by the values of axes, such as ``{"rollout.n": 4}``.
        accept_differences: Allows runs that differ in their evaluation, or in settings that the sweep does not vary.
        budget: "step", "generated_tokens", "trained_tokens", "samples" or "time". Each pair of runs is compared at the
            largest amount that both have reached.
        unpaired: Whether to use Welch's test instead of pairing the runs.

    Returns:
        The mean of ``of`` minus ``against`` in the endpoint's unit, with its 95% interval and p-value.

    Raises:
        ConfigError: If a variant or endpoint is unknown, no runs can be compared, or runs differ in other settings.

    Example:
        >>> difference = study.compare("raftpp", "grpo")
        >>> round(difference.effect, 3), round(difference.p, 3)
        (0.035, 0.003)
    """
    study = _with_axis_labels(study, of, against)
    sides = find_side(study._sources, of), find_side(study._sources, against)
    difference = compare_variants(
        study._sources, *sides, endpoint, at, accept_differences, parse_budget(budget), unpaired
    )
    variants = [variant for side in sides for variant in list_side_variants(side)]
    if (runs := select_present_variants(slices.select_by_settings(study._pooled, at or {}), variants)) is not None:
        best_axes = list_best_axes(runs)
        _report_axes_and_tuning(study, replace(runs, axes=tuple(axis for axis in runs.axes if axis not in best_axes)))
    return difference


def table(
    study: StudyRuns,
    against: str | Sequence[str] | None = None,
    *,
    of: str | Sequence[str] | None = None,
    metrics: str | Sequence[str] = (),
    at: Mapping[str, Any] | None = None,
    accept_differences: bool = False,
    budget: str = "step",
    unpaired: bool = False,
) -> DifferenceTable:
    """Compares all variants with a baseline, like ``minrl compare``.

    Args:
        against: The baseline. Defaults to grpo, or else the first variant of the sweep file.
        of: The only variant to compare, or several for a contrast. By default, each variant gets a row.
        metrics: The metrics to compare, with the main one first.
        at: Selects runs by the values of axes, such as ``{"rollout.n": 4}``.
        accept_differences: Allows runs that differ in their evaluation, or in settings that the sweep does not vary.
        budget: What compared runs must have spent equally, as in `Study.compare`.
        unpaired: Whether to use Welch's test instead of pairing the runs.

    Returns:
        The differences. Print them for a summary, or read `DifferenceTable.frame`.

    Raises:
        ConfigError: As in `Study.compare`.

    Example:
        >>> study.table("grpo")
        reinforce and raftpp are better than grpo by 3.5 to 3.7 points at the tuned values (10 seeds).
        ...
    """
    study = _with_axis_labels(study, of, against)
    side, baseline = _resolve_side_names(study, of, against)
    if side is not None and baseline is None:
        baseline = choose_baseline(slices.select_by_settings(study._pooled, at or {}))
    variants = None if baseline is None else list_compared_variants(study._sources, side, baseline)
    main_metric = next(iter(as_string_list(metrics)), None)
    estimator, warnings = comparisons(study, variants, at, accept_differences, budget, unpaired, main_metric)
    baseline = baseline or choose_baseline(estimator.runs)
    return DifferenceTable(estimator, side, baseline, as_string_list(metrics), warnings, study, accept_differences)


def gate(
    study: StudyRuns,
    requirements: str | Sequence[str],
    of: str | Sequence[str] | None = None,
    against: str | Sequence[str] | None = None,
    at: Mapping[str, Any] | None = None,
    accept_differences: bool = False,
    budget: str = "step",
    unpaired: bool = False,
    expect_runs: int | None = None,
) -> Gate:
    """Tests requirements on a variant's difference from a baseline, like ``minrl compare --require``.

    Args:
        requirements: One or more bounds on ``of`` minus ``against``, such as ``"accuracy >= -0.01"``.
        of: The variant to test. Defaults to the only one besides the baseline.
        against: The baseline. Defaults to that of the study file, if there is one.
        at: Selects runs by the values of axes, such as ``{"rollout.n": 4}``.
        accept_differences: Allows runs that differ in their evaluation, or in settings that the sweep does not vary.
        budget: What compared runs must have spent equally, as in `Study.compare`.
        unpaired: Whether to use Welch's test instead of pairing the runs.
        expect_runs: The number of runs that the tested variant must have.

    Returns:
        A result that is true only if all requirements are shown.

    Raises:
        ConfigError: If a requirement is invalid, there is no baseline, or a side has several variants. The errors of
            `Study.compare` also apply.

    Example:
        >>> assert study.require("accuracy >= -0.01", of="raftpp", against="grpo")
    """
    parsed = [parse_requirement(text) for text in as_string_list(requirements)]
    study = _with_axis_labels(study, of, against or _find_study_file_baseline(study))
    side, baseline = _resolve_side_names(study, of, against or _find_study_file_baseline(study))
    if not parsed or baseline is None:
        raise ConfigError("name a requirement and a baseline, as in require('accuracy >= -0.01', against='grpo')")
    check_no_contrast(side, baseline)
    baseline_name = str(baseline)
    variant_name = str(side or require_single_candidate(study._sources, baseline_name))
    settled_study = _require_unambiguous_runs(
        study, "a gate", [variant_name, baseline_name], [requirement.metric for requirement in parsed]
    )
    estimator, warnings = comparisons(
        settled_study, [variant_name, baseline_name], at, accept_differences, budget, unpaired, parsed[0].metric
    )
    return Gate(
        estimator,
        baseline_name,
        evaluate_requirements(estimator, variant_name, baseline_name, parsed, expect_runs),
        warnings,
    )


def publication(
    study: StudyRuns,
    against: str | None = None,
    *,
    of: str | None = None,
    metrics: str | Sequence[str] = (),
    at: Mapping[str, Any] | None = None,
    accept_differences: bool = False,
    budget: str = "step",
    unpaired: bool = False,
    details: bool = False,
    require: str | Sequence[str] = (),
    expect_runs: int | None = None,
) -> Publication:
    """Formats a comparison for a paper or a pull request.

    The texts are those of ``minrl compare`` with ``--table``, ``--methods`` and ``--summary``.

    Args:
        against: The baseline. Defaults to grpo, or else the first variant of the sweep file.
        of: The only variant to compare. Defaults to all.
        metrics: The table's columns, with the main one first. Defaults to the benchmarks.
        at: Selects runs by the values of axes, such as ``{"rollout.n": 4}``.
        accept_differences: Allows runs that differ in their evaluation, or in settings that the sweep does not vary.
        budget: What compared runs must have spent equally, as in `Study.compare`.
        unpaired: Whether to use Welch's test instead of pairing the runs.
        details: Adds greedy accuracy, pass@k and the measures of training to the table.
        require: Requirements, as in `Study.require`. The result then has a ``gate``, and only a summary.
        expect_runs: As in `Study.require`.

    Returns:
        An object whose methods ``table()``, ``methods()`` and ``summary()`` return the texts. Its method
        ``save(table=..., methods=..., summary=...)`` writes them.

    Raises:
        ConfigError: If the study is a draft. The errors of `Study.compare` also apply.

    Example:
        >>> study.publication("grpo").save(table="results.tex")[0].name
        'results.tex'
    """
    from minrl.api.publication import Publication  # only here, so that commands start faster

    if require or expect_runs is not None:
        return Publication(gate(study, require, of, against, at, accept_differences, budget, unpaired, expect_runs))
    return table(
        study,
        against,
        of=of,
        metrics=metrics,
        at=at,
        accept_differences=accept_differences,
        budget=budget,
        unpaired=unpaired,
    ).publication(details)


def save_baseline(
    study: StudyRuns,
    path: PathLike,
    of: str | Sequence[str] | None = None,
    metrics: str | Sequence[str] = (),
    at: Mapping[str, Any] | None = None,
    accept_differences: bool = False,
    budget: str = "step",
) -> list[str]:
    """Writes one variant's results to a small JSON file, which `open_study` reads.

    Args:
        path: The file to write.
        of: The variant. It is optional if the study has only one.
        metrics: Metrics to store besides the main result.
        at: Selects runs by the values of axes, such as ``{"rollout.n": 4}``.
        accept_differences: Allows runs that differ in their evaluation, or in settings that the sweep does not vary.
        budget: What compared runs must have spent equally, as in `Study.compare`.

    Returns:
        Lines of advice on the margins that suit this baseline.

    Raises:
        ConfigError: If the variant has fewer than two complete runs.

    Example:
        >>> advice = study.save_baseline("main.json", "grpo")
    """
    side, _ = _resolve_side_names(study, of, None)
    check_no_contrast(side)
    variant = str(side or require_single_candidate(study._sources, None, "--save-baseline stores"))
    estimator, _ = comparisons(
        _require_unambiguous_runs(study, "a baseline file", [variant], as_string_list(metrics)),
        [variant],
        at,
        accept_differences,
        budget,
    )
    return baselines.save_baseline(
        estimator, variant, parse_user_path(os.fspath(path), "path"), as_string_list(metrics)
    )


def view(study: StudyRuns, name: str, metric: str | None = None, at: Mapping[str, Any] | None = None) -> views.View:
    """Builds one of the tables of ``minrl compare --view``.

    Args:
        name: "gain", "conditions", "best" or "weights".
        metric: The metric to show. Defaults to the main one.
        at: Selects runs by the values of axes, such as ``{"rollout.n": 4}``.

    Returns:
        A printable table. Its attribute ``frame`` has the numbers.

    Raises:
        ConfigError: If the name is unknown, or the runs lack what the table needs.
    """
    estimator = Comparisons(study._sources, at=at, warns=True)
    return views.build_table_view(estimator if name == "weights" else estimator.at_all_values(), name, metric)


def benchmarks(
    study: StudyRuns, against: str | None = None, at: Mapping[str, Any] | None = None, accept_differences: bool = False
) -> pd.DataFrame:
    """Compares the variants on each benchmark, and on the mean of the benchmarks.

    Args:
        against: The baseline. Defaults to grpo, or else the first variant of the sweep file.
        at: Selects runs by the values of axes, such as ``{"rollout.n": 4}``.
        accept_differences: Allows runs that differ in their evaluation, or in settings that the sweep does not vary.

    Returns:
        One row per variant and benchmark or mean, with the columns of final.csv and the difference from the baseline.

    Raises:
        ConfigError: If there are fewer than two benchmarks. The errors of `Study.compare` also apply.
    """
    return build_benchmark_frame(study._sources, against, at, accept_differences)


def comparisons(
    study: StudyRuns,
    variants: Sequence[str] | None,
    at: Mapping[str, Any] | None,
    accept_differences: bool,
    budget: str,
    unpaired: bool = False,
    choose_by: str | None = None,
) -> tuple[Comparisons, list[str]]:
    """Returns the estimator behind `Study.table` for these variants, and the warnings about its results."""
    estimator = Comparisons(
        study._sources, variants, at, accept_differences, parse_budget(budget), unpaired=unpaired, choose_by=choose_by
    )
    return estimator, [*study.warnings, *_report_axes_and_tuning(study, estimator.runs)]


def _report_axes_and_tuning(study: StudyRuns, runs: Runs) -> list[str]:
    """Notes and returns which axes the differences are averaged over, and which settings were tuned."""
    lines = [line for line in (slices.describe_averaged_axes(runs), describe_tuned_settings(runs)) if line]
    for line in lines:
        study._notes.add(line)
    return lines


def _with_axis_labels(study: StudyRuns, *sides: str | Sequence[str] | None) -> StudyRuns:
    """The study with a variant for each value of its axes, if a side names one, or if nothing else varies."""
    names = [name for side in sides if side for name in as_string_list(side)]
    if not (any_name_has_axis_value(study._sources, names) if names else varies_only_axes(study._sources)):
        return study
    sources = list(map(label_by_axes, study._sources))
    return StudyRuns(sources, study.reading, study.warnings, named=study._named, notes=study._notes, seeds=study._seeds)


def _resolve_side_names(
    study: StudyRuns, of: str | Sequence[str] | None, against: str | Sequence[str] | None
) -> tuple[Side | None, Side | None]:
    """Resolves both sides to variant names. Raises `ConfigError` for a baseline file that was not opened."""
    side, baseline = (find_side(study._sources, names) if names else None for names in (of, against))
    if not isinstance(baseline, str) or not baseline.lower().endswith(".json"):
        return side, baseline
    if any(baseline in runs.variants for runs in study._sources):
        return side, baseline
    if is_baseline_file(baseline):
        name = Path(baseline).stem
        raise ConfigError(f"{baseline} is a file: add it to the sources of open_study, and write against={name!r}")
    cause = "is not a baseline file" if Path(baseline).exists() else "not found"
    raise ConfigError(f"--against {baseline} {cause}: write one with `minrl compare SOURCE --save-baseline FILE`")


def _find_study_file_baseline(study: StudyRuns) -> str | None:
    return next(filter(None, (runs.declared.chosen_baseline for runs in study._sources)), None)


def _require_unambiguous_runs(
    study: StudyRuns, purpose: str, variants: Sequence[str], metrics: Sequence[str]
) -> StudyRuns:
    """Returns the runs without their draft mark. Raises `ConfigError` if an ambiguity could change the result."""
    sources = require_no_open_questions(study._sources, purpose, variants, metrics)
    return StudyRuns(sources, study.reading, study.warnings, named=study._named, notes=study._notes)

"""The methods of `Study` that compare variants."""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pandas as pd

from minrl.analysis.compare import baselines
from minrl.analysis.compare.beside import compared
from minrl.analysis.compare.brief import Brief
from minrl.analysis.compare.comparisons import Comparisons, PairedDifference, Side, variants_of
from minrl.analysis.compare.comparisons import compare as compare_sides
from minrl.analysis.compare.gate import Gate, only_other
from minrl.analysis.compare.require import judge, parse
from minrl.analysis.compare.user_names import find_side, of_variants
from minrl.analysis.figures.differences import reference
from minrl.analysis.imports.opening import is_baseline_file
from minrl.analysis.measures.x_axis import budget_named
from minrl.analysis.publication.tables import views
from minrl.analysis.publication.tables.benchmarks import benchmark_frame
from minrl.analysis.runs import Runs, imported_plan, slices
from minrl.analysis.runs.axis_labels import label_by_axes, names_axis_values, varies_only_axes
from minrl.analysis.runs.drafts import settled
from minrl.analysis.runs.tuning import tuned
from minrl.api.arguments import PathLike, several
from minrl.api.differences import DifferenceTable, check_no_contrast
from minrl.api.study_runs import StudyRuns
from minrl.core.errors import ConfigError
from minrl.core.files import local_path

if TYPE_CHECKING:
    from minrl.analysis.publication.publication import Publication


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
    """The mean difference `of` minus `against`, with its 95% interval and p, in the endpoint's unit.

    of, against: a variant, or several for a contrast. A side is then their mean in each seed.
    A label such as ``"grpo, n=8"`` names a variant at one value of an axis.
    endpoint: a name from `analysis.measures.endpoints.ENDPOINTS`, such as steady_score (held-out accuracy at the
    end, of the averaged weights if all runs have them), end_score (of the last policy), accuracy_late, entropy_late
    or kl_late (nats; tested as a ratio). Any other metric is compared by its mean over the last quarter of steps.
    at: only runs at these values of axes.
    accept_differences: allows runs that differ in settings that their sweep does not vary, or in their evaluation.
    budget: step, generated_tokens, trained_tokens, samples or time. Each pair of runs is compared at the largest
    amount that both have reached.

    Runs are paired by seed and base model if possible, unless `unpaired` is set. The result's `runs` lists each.

    Raises `ConfigError` for an unknown variant or endpoint, if no runs can be compared, and for runs that differ in
    other settings.
    """
    study = _with_axis_labels(study, of, against)
    sides = find_side(study._sources, of), find_side(study._sources, against)
    difference = compare_sides(study._sources, *sides, endpoint, at, accept_differences, budget_named(budget), unpaired)
    variants = [variant for side in sides for variant in variants_of(side)]
    if (runs := of_variants(slices.at(study._pooled, at or {}), variants)) is not None:
        _note_scope(study, runs)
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
    """The result of `minrl compare`, with `frame`, `brief`, `record` and `publication()`. `save_json` writes it.

    against: by default grpo, or else the first variant of the sweep file. of: only this side; by default all variants.
    metrics: the main one first. The other arguments and the errors are as in `compare`.
    """
    study = _with_axis_labels(study, of, against)
    side, baseline = _find_sides(study, of, against)
    if side is not None and baseline is None:
        baseline = reference(slices.at(study._pooled, at or {}))
    variants = None if baseline is None else compared(study._sources, side, baseline)
    estimator, warnings = comparisons(study, variants, at, accept_differences, budget, unpaired)
    baseline = baseline or reference(estimator.runs)
    return DifferenceTable(estimator, side, baseline, several(metrics), warnings, study, accept_differences)


def compare_all(
    study: StudyRuns,
    against: str | None = None,
    at: Mapping[str, Any] | None = None,
    accept_differences: bool = False,
    unpaired: bool = False,
) -> pd.DataFrame:
    """Compares every variant with a baseline late in training: one row per endpoint and variant, largest first.

    Columns: endpoint, of, against (text), effect, low, high (the 95% interval, in unit), unit (text), p (corrected
    for the number of variants, Holm), n (pairs of runs), significant (bool), runs (those that are not complete or
    not used, such as "2 diverged"), notes (text), method, n_of, n_against, repeat_range, problems_low,
    problems_high, without_collapsed (as in `PairedDifference`), verdict (better, worse, higher, lower or ""),
    ratio, ratio_low and ratio_high (for KL). A variant that cannot be compared has n = 0.

    The baseline `against` is by default grpo, or else the first variant of the sweep file. `at`, `unpaired` and
    `accept_differences` are as in `compare`. Raises `ConfigError` like it, and if no variant can be compared.
    """
    return table(study, against, at=at, accept_differences=accept_differences, unpaired=unpaired).frame


def brief(
    study: StudyRuns,
    against: str | Sequence[str] | None = None,
    *,
    of: str | Sequence[str] | None = None,
    metrics: str | Sequence[str] = (),
    at: Mapping[str, Any] | None = None,
    accept_differences: bool = False,
    budget: str = "step",
    unpaired: bool = False,
) -> Brief:
    """What `minrl compare` prints, with the fields answer, table, caveats and next_step.

    The arguments and the errors are as in `table`.
    """
    return table(
        study,
        against,
        of=of,
        metrics=metrics,
        at=at,
        accept_differences=accept_differences,
        budget=budget,
        unpaired=unpaired,
    ).brief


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
    """Tests requirements such as ``"accuracy >= -0.01"`` on `of` minus `against`, like `minrl compare --require`.

    of: by default the only other variant. expect_runs: how many runs it must have.
    against: by default the baseline of the study file, if there is one. Each side must be one variant.
    The other arguments and the errors are as in `compare`.
    """
    parsed = [parse(each) for each in several(requirements)]
    study = _with_axis_labels(study, of, against or _stated_baseline(study))
    side, baseline = _find_sides(study, of, against or _stated_baseline(study))
    if not parsed or baseline is None:
        raise ConfigError("name a requirement and a baseline, as in require('accuracy >= -0.01', against='grpo')")
    check_no_contrast(side, baseline)
    old = str(baseline)
    new = str(side or only_other(study._sources, old))
    settled_study = _settled(study, "a gate", [new, old], [each.metric for each in parsed])
    estimator, warnings = comparisons(settled_study, [new, old], at, accept_differences, budget, unpaired)
    return Gate(estimator, old, judge(estimator, new, old, parsed, expect_runs), warnings)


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
    require: str | Sequence[str] = (),
    expect_runs: int | None = None,
) -> Publication:
    """A comparison for a paper or a pull request, with `table()`, `methods()`, `summary()` and `save(...)`.

    They are the texts of `minrl compare` with `--table`, `--methods` and `--summary`.

    of: only this variant. metrics: the columns, the main one first; by default the benchmarks, or the endpoints.
    require, expect_runs: as in `require`. The result then has a `gate`, and only a summary.
    The other arguments and the errors are as in `table`.
    """
    from minrl.analysis.publication.publication import Publication  # only here, so that commands start faster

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
    ).publication()


def save_baseline(
    study: StudyRuns,
    path: PathLike,
    of: str | Sequence[str] | None = None,
    metrics: str | Sequence[str] = (),
    at: Mapping[str, Any] | None = None,
    accept_differences: bool = False,
    budget: str = "step",
) -> list[str]:
    """Stores the main result and `metrics` of one variant in a small JSON file, which `open_study` reads.

    Returns lines on the margins that suit it. Raises `ConfigError` unless `of` has two or more complete runs.
    """
    side, _ = _find_sides(study, of, None)
    check_no_contrast(side)
    variant = str(side or only_other(study._sources, None, "--save-baseline stores"))
    estimator, _ = comparisons(
        _settled(study, "a baseline file", [variant], several(metrics)), [variant], at, accept_differences, budget
    )
    return baselines.save_baseline(estimator, variant, local_path(os.fspath(path), "path"), several(metrics))


def view(study: StudyRuns, name: str, metric: str | None = None, at: Mapping[str, Any] | None = None) -> views.View:
    """The table of `minrl compare --view`: gain, conditions or best. Its `frame` has the numbers.

    metric: by default the main one. Raises `ConfigError` for an unknown name, and if the runs lack what it needs.
    """
    return views.view(Comparisons(study._sources, at=at, warns=True), name, metric)


def benchmarks(
    study: StudyRuns, against: str | None = None, at: Mapping[str, Any] | None = None, accept_differences: bool = False
) -> pd.DataFrame:
    """One row per variant and benchmark or mean, with the columns of final.csv and the difference from `against`.

    The arguments are as in `compare_all`. Raises `ConfigError` like it, and without two benchmarks.
    """
    return benchmark_frame(study._sources, against, at, accept_differences)


def comparisons(
    study: StudyRuns,
    variants: Sequence[str] | None,
    at: Mapping[str, Any] | None,
    accept_differences: bool,
    budget: str,
    unpaired: bool = False,
) -> tuple[Comparisons, list[str]]:
    """The estimator for these variants, and all warnings that apply to its results."""
    estimator = Comparisons(study._sources, variants, at, accept_differences, budget_named(budget), unpaired=unpaired)
    return estimator, [*study.warnings, *_note_scope(study, estimator.runs)]


def _note_scope(study: StudyRuns, runs: Runs) -> list[str]:
    """Notes and returns which axes the differences are averaged over, and which settings were tuned."""
    lines = [line for line in (slices.averaged(runs), tuned(runs)) if line]
    for line in lines:
        study._notes.add(line)
    return lines


def _with_axis_labels(study: StudyRuns, *sides: str | Sequence[str] | None) -> StudyRuns:
    """The study with a variant for each value of its axes, if a side names one, or if nothing else varies."""
    names = [name for side in sides if side for name in several(side)]
    if not (names_axis_values(study._sources, names) if names else varies_only_axes(study._sources)):
        return study
    sources = list(map(label_by_axes, study._sources))
    return StudyRuns(sources, study.reading, study.warnings, named=study._named, notes=study._notes, seeds=study._seeds)


def _find_sides(
    study: StudyRuns, of: str | Sequence[str] | None, against: str | Sequence[str] | None
) -> tuple[Side | None, Side | None]:
    """Both sides by the runs' names. Raises `ConfigError` for a baseline file that is not among the sources."""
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


def _stated_baseline(study: StudyRuns) -> str | None:
    plans = map(imported_plan, study._sources)
    return next((str(plan["baseline"]) for plan in plans if "study_files" in plan and plan.get("baseline")), None)


def _settled(study: StudyRuns, what: str, variants: Sequence[str], metrics: Sequence[str]) -> StudyRuns:
    """The same runs, which are no draft for these variants. Raises `ConfigError` if a doubt can change `what`."""
    sources = settled(study._sources, what, variants, metrics)
    return StudyRuns(sources, study.reading, study.warnings, named=study._named, notes=study._notes)

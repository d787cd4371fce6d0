"""The Python API for notebooks and scripts: opens runs, and returns data frames, figures, comparisons and verdicts."""

from __future__ import annotations

import logging
import os
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from html import escape, unescape
from pathlib import Path
from typing import Any, NoReturn

import pandas as pd
import plotly.graph_objects as go

from minrl.analysis.claims.catalogue import Catalogue
from minrl.analysis.claims.reading import find_claims, load_claims
from minrl.analysis.claims.verdicts import ClaimVerdict
from minrl.analysis.compare.beside import beside, beside_frame, everyone
from minrl.analysis.compare.comparisons import Comparisons, PairedDifference, compare
from minrl.analysis.figures import SUMMARIES, figures_against
from minrl.analysis.figures.differences import reference
from minrl.analysis.figures.metrics import metric_panels
from minrl.analysis.figures.needs import Figure, Summary
from minrl.analysis.figures.style import is_built_in
from minrl.analysis.judging.judge import verdicts_on
from minrl.analysis.measures.curves import curves
from minrl.analysis.measures.x_axis import XAxis, budget_named
from minrl.analysis.opening import PYTHON, ReadOptions, as_argument, find_sources, lasting_warnings
from minrl.analysis.report.files import verdict_frame
from minrl.analysis.report.page import fragment
from minrl.analysis.runs import Runs, slices
from minrl.analysis.runs.archive import BUILT_IN
from minrl.analysis.runs.completeness import completeness
from minrl.analysis.runs.pool import pool
from minrl.analysis.runs.recorded import Step
from minrl.analysis.runs.replicates import seed_range
from minrl.analysis.runs.samples import read_samples
from minrl.analysis.selection import find_variant, find_variants, logged_metric, narrowed, of_variants
from minrl.analysis.tables.benchmarks import benchmark_frame
from minrl.core.errors import ConfigError
from minrl.trainer.config import defaults

SHIPPED = BUILT_IN / "tiny.zip"

log = logging.getLogger(__name__)


class Study:
    """Sweeps that were opened together. Several are pooled, and a trial that is in two of them counts once.

    `open_study` creates it. Everything is read at this time, except samples.

    reading: lines on how files of other tools were read. warnings: about these files and imported studies.
    """

    def __init__(self, sources: Sequence[Runs], reading: Sequence[str] = (), warnings: Sequence[str] = ()) -> None:
        """sources: one for each sweep. Raises `ConfigError` if they cannot be pooled."""
        self._sources, self.reading, self.warnings = tuple(sources), tuple(reading), tuple(warnings)
        self._pooled = pool(sources, accept=True)  # different models only cause a warning here; `compare` rejects them
        # The last verdicts, with the arguments of that call.
        self._verdicts: tuple[tuple[Catalogue, bool], list[ClaimVerdict]] | None = None

    @property
    def runs(self) -> pd.DataFrame:
        """One row per run, sorted by point and seed.

        Columns: run_id, trial_id, sweep, variant, point, scale, state, finish_reason, git_commit, code_hash, hardware
        (text), model, task (text: descriptions), heldout (number of held-out problems; NaN if unknown), seed (int),
        git_dirty (bool), started (time, UTC), and one for each configuration key with its dotted name
        (``algorithm.clip_ratio_high``), as a number, bool or text. A point is a variant at one value of each axis.
        Raises nothing.
        """
        return self._pooled.runs

    @property
    def metrics(self) -> pd.DataFrame:
        """One row per logged value, sorted by point, seed, key and step. No (run_id, key, step) occurs twice.

        Columns: run_id, variant, point, key (categories of text), one for each axis, seed, step (int), value (float, in
        the unit that `core.keys` gives for its key: shares, nats, tokens, seconds), timestamp (time, UTC). Raises
        nothing.
        """
        return self._pooled.metrics

    def curves(self, metric: str, x: str = "step", window: int = 1) -> pd.DataFrame:
        """The numbers behind a metric's curves: one row for each point and x.

        Columns: point, key (text), x (steps, tokens or seconds), mean, low, high (mean, lowest and highest value over
        seeds, in the metric's unit), seeds (number of runs in this row).

        metric: any logged metric.
        x: step, generated_tokens, trained_tokens or wall_time.
        window: the number of steps for a centred running mean.

        Raises `ConfigError` for an unknown metric or x.
        """
        return curves(self._pooled, logged_metric(self._pooled, metric), _x_axis(x), window)

    def figure(
        self,
        name: str,
        variants: str | Collection[str] | None = None,
        x: str = "step",
        at: Mapping[str, Any] | None = None,
        against: str | None = None,
    ) -> go.Figure | Html:
        """A figure of `minrl figures`, or the curves of any logged metric, with mean and range over seeds.

        name: the figure or metric.
        variants: only these variants; by default all.
        x: as in `curves`.
        at: only runs at these values of axes, such as ``{"rollout.n": 4}``.
        against: the baseline of the figure "differences"; by default grpo, or else the first variant of the sweep file.

        Returns a plotly figure, with axes in the metric's unit. So that a notebook also runs with other runs, it only
        warns about built-in variants and axes that the runs lack. If they lack what the figure needs, it returns a line
        with the reason, whose `write_html` and `show` raise `ConfigError`.

        Raises `ConfigError` for an unknown name, variant, setting, x or baseline, and if `against` is given for another
        figure.
        """
        against = against and find_variant(self._sources, against)
        drawn = figures_against(against)
        known: dict[str, Figure | Summary] = {**drawn, **SUMMARIES}
        if name not in known:
            name = logged_metric(self._pooled, name, list(known))
        if against is not None and name != "differences":
            raise ConfigError(f"against={against!r} is for the figure 'differences', not for {name!r}: leave it out")
        axis = _x_axis(x)
        asked = find_variants(self._sources, variants)
        self._pooled.check([label for label in asked or () if not is_built_in(label)])
        slices.check_settings(self._pooled, [key for key in at or () if key not in defaults()])
        try:
            runs = narrowed(self._pooled, asked and [*asked, *([against] if against else [])], at or {})
        except ConfigError as error:
            return NoFigure(escape(f"No {name}: {error}.", quote=False))
        if name not in known:
            return metric_panels(runs, axis, [name]).figure
        drawing = drawn[name](runs, axis) if name in drawn else SUMMARIES[name](runs)
        if drawing is None:
            return NoFigure(escape(f"No {name}: {known[name].missing(runs)}.", quote=False))
        return drawing.figure

    def compare(
        self,
        of: str,
        against: str,
        endpoint: str = "steady_score",
        at: Mapping[str, Any] | None = None,
        accept_differences: bool = False,
        budget: str = "step",
        unpaired: bool = False,
    ) -> PairedDifference:
        """The mean difference `of` minus `against`, with its 95% interval and p, in the endpoint's unit.

        endpoint: a name from `analysis.measures.endpoints.ENDPOINTS`, such as steady_score (held-out accuracy at the
        end, of the averaged weights if all runs have them), end_score (of the last policy), accuracy_late, entropy_late
        or kl_late (nats). Any logged metric is compared by its mean over the last quarter of the steps.
        at: only runs at these values of axes.
        accept_differences: allows runs that differ in settings that their sweep files do not vary.
        budget: step, generated_tokens, trained_tokens, samples or time. Each pair of runs is compared at the largest
        amount that both have reached.

        Runs are paired by seed and base model if possible, unless `unpaired` is set. The result's `runs` lists each.

        Raises `ConfigError` for an unknown variant or endpoint, if no runs can be compared, and for runs that differ in
        other settings.
        """
        of, against = find_variant(self._sources, of), find_variant(self._sources, against)
        return compare(self._sources, of, against, endpoint, at, accept_differences, budget_named(budget), unpaired)

    def beside(
        self,
        against: str | None = None,
        at: Mapping[str, Any] | None = None,
        accept_differences: bool = False,
        unpaired: bool = False,
    ) -> pd.DataFrame:
        """Compares every variant with a baseline late in training: one row per endpoint and variant, largest first.

        Columns: endpoint, of, against (text), effect, low, high (the 95% interval, in unit), unit (text), p (corrected
        for the number of variants, Holm), n (pairs of runs), significant (bool), runs (those that are not complete or
        not used, such as "2 diverged"), notes (text), method, n_of, n_against, repeat_range, problems_low,
        problems_high, without_collapsed (as in `PairedDifference`). A variant that cannot be compared has n = 0.

        The baseline `against` is by default grpo, or else the first variant of the sweep file. `at`, `unpaired` and
        `accept_differences` are as in `compare`. Raises `ConfigError` like it, and if no variant can be compared.
        """
        against = find_variant(self._sources, against) if against else reference(self._pooled)
        variants = everyone(self._sources, against)
        return beside_frame(
            beside(Comparisons(self._sources, variants, at, accept_differences, unpaired=unpaired), against)
        )

    def benchmarks(
        self, against: str | None = None, at: Mapping[str, Any] | None = None, accept_differences: bool = False
    ) -> pd.DataFrame:
        """One row per variant and benchmark or mean, with the columns of final.csv and the difference from `against`.

        `at` and `accept_differences` are as in `beside`. Raises `ConfigError` like it, and without two benchmarks."""
        return benchmark_frame(self._sources, against, at, accept_differences)

    def verdicts(
        self,
        ids: Collection[int] | None = None,
        claims: str | Path | None = None,
        accept_differences: bool = False,
        budget: str = "step",
    ) -> pd.DataFrame:
        """The verdicts on claims, one row per claim.

        claims: a claims file, or the name of a built-in one, as in `minrl claims`.
        accept_differences: allows runs that differ in more settings than a claim names.
        budget: as in `compare`, for all tests that name none.

        Columns: claim (int), statement, verdict (supported, contradicted, no relevant difference, does not fully hold,
        undecided, not tested), sentence (text). The next ones are those of the deciding test: comparison (text),
        effect, low, high (in unit), unit (text), n (pairs of runs), about (bases: these base models, or recipe: all
        that are trained the same way). Then p_corrected (corrected for all claims of the question, even if only some
        are requested), p_holm (its former name), units_needed and units_needed_at_most (to find the relevant
        difference; NA above 10,000), label, shown, chance_3, chance_5, chance_10, seeds_advised and next_step.

        Raises `ConfigError` for an unknown claim, and for runs that differ in more settings than a claim names.
        """
        return verdict_frame(self._judged(ids, claims, accept_differences, budget))

    def claims(
        self, ids: Collection[int] | None = None, claims: str | Path | None = None, budget: str = "step"
    ) -> Html:
        """The verdicts as a page for notebooks: a summary, then all tests of each claim.

        `claims` and `budget` are as in `verdicts`. Raises `ConfigError` like `verdicts`.
        """
        return Html(fragment(self._judged(ids, claims, budget=budget)))

    def samples(
        self, variants: str | Collection[str] | None = None, seeds: Collection[int] | None = None, step: Step = "last"
    ) -> pd.DataFrame:
        """The responses of models in evaluations, one row per response. They are read from the store in this call.

        Columns: sweep, variant (text), one for each axis, base, seed (int), run_id, problem_id (text), step,
        sample_index (int), prompt, response, answer, verdict (correct, wrong, unparsable, timed_out), finish_reason
        (text), reward, advantage (floats; NaN if the algorithm rejects the response), kept (bool), token_ids, logprobs,
        entropies (arrays [tokens]; nats).

        step: a recorded step, "last" for the last one of each run, or "all".

        Raises `ConfigError` for an archive without samples, for an unknown variant, and if none were recorded.
        """
        sources = self._sources
        if variants is not None:
            wanted = find_variants(self._sources, variants) or []
            self._pooled.select(wanted)
            sources = tuple(each for source in sources if (each := of_variants(source, wanted)) is not None)
        return read_samples(sources, seeds, step)

    def standings(self) -> Html:
        """How many trials of each sweep are done, missing, failed or diverged: one line per sweep. Raises nothing."""
        counted = {runs.sweep: completeness(runs)["standing"].value_counts().to_dict() for runs in self._sources}
        rows = [
            f"{sweep}: " + ", ".join(f"{n} {standing}" for standing, n in c.items()) for sweep, c in counted.items()
        ]
        return Html("<br>".join(rows))

    def _judged(
        self,
        ids: Collection[int] | None,
        claims: str | Path | None,
        accept_differences: bool = False,
        budget: str = "step",
    ) -> list[ClaimVerdict]:
        """The verdicts on these claims, corrected for all claims of their question, even if only some are requested."""
        sweeps = [source.sweep for source in self._sources]
        asked = load_claims(find_claims(claims, sweeps)).at_budget(budget_named(budget)), accept_differences
        if self._verdicts is None or self._verdicts[0] != asked:
            self._verdicts = asked, verdicts_on(self._sources, *asked)
        _, verdicts = self._verdicts
        known = [verdict.claim.id for verdict in verdicts]
        unknown = [number for number in ids or () if number not in known]
        if unknown:
            raise ConfigError(f"no claim {unknown[0]}: there are {seed_range(known)}")
        return [verdict for verdict in verdicts if ids is None or verdict.claim.id in ids]


def open_study(
    sweeps: str | os.PathLike[str] | Sequence[str | os.PathLike[str]],
    runs_dir: str | Path | None = None,
    tracking_uri: str | None = None,
    *,
    variant: str | None = None,
    seed: str | None = None,
    pattern: str | None = None,
    axis: str | Sequence[str] = (),
    step: str | None = None,
    until: int | None = None,
    newest: bool = False,
    experiment: str | None = None,
    kind: str | None = None,
) -> Study:
    """Opens runs like `minrl compare`, and logs how files were read. ``"shipped"`` opens minrl's own runs.

    sweeps: one or several files, folders, addresses, names of sweeps or imported studies, sweep files or archives.
    runs_dir: the runs folder; by default MINRL_RUNS_DIR or ``runs``.
    tracking_uri: the MLflow store; by default MLFLOW_TRACKING_URI, or mlflow.db in the runs folder.
    `variant`, `seed`, `pattern`, `axis`, `step`, `until`, `newest`, `experiment`, `kind`: how to read runs of other
    tools, like the options of `minrl import`.

    Raises `ConfigError` if a source is not found or cannot be read, and if the sources cannot be pooled.
    """
    named = [sweeps] if isinstance(sweeps, str | os.PathLike) else list(sweeps)
    if not named:
        raise ConfigError("no sweep is named: give the name of one, a file, a folder, or 'shipped'")
    given = [str(SHIPPED) if each == "shipped" else as_argument(each) for each in named]
    axes = (axis,) if isinstance(axis, str) else tuple(axis)
    options = ReadOptions(variant, seed, pattern, axes, step, until, newest, experiment, kind)
    folder = Path(runs_dir or os.environ.get("MINRL_RUNS_DIR", "runs"))
    sources = find_sources(given, folder, tracking_uri or os.environ.get("MLFLOW_TRACKING_URI"), options, PYTHON)
    found = sources.runs()
    warnings = [*sources.warnings, *lasting_warnings(found)]
    for line in (*sources.lines, *warnings):
        log.warning("%s", line)  # Python hides lower levels by default
    return Study(found, sources.lines, warnings)


def _x_axis(name: str) -> XAxis:
    if name not in list(XAxis):
        raise ConfigError(f"x={name!r} is none of {', '.join(XAxis)}")
    return XAxis(name)


# --- shown ------------------------------------------------------------------------------------------------------------
# Results that notebooks show as HTML.


@dataclass(frozen=True)
class Html:
    """A result that notebooks show as HTML."""

    html: str

    def _repr_html_(self) -> str:
        return self.html


@dataclass(frozen=True)
class NoFigure(Html):
    """Stands in for a figure that these runs cannot show. A notebook shows the reason, and continues."""

    def _raise(self, *_: object, **__: object) -> NoReturn:
        raise ConfigError(unescape(self.html))

    show = write_html = write_image = write_json = to_html = to_image = to_json = update_layout = _raise

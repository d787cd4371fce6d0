"""`Study`: runs as data frames, with their comparisons, verdicts, figures and files."""

from __future__ import annotations

import logging
import os
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from functools import cached_property
from html import escape
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pandas as pd
import plotly.graph_objects as go

from minrl.analysis.compare.baselines import save_baseline
from minrl.analysis.compare.beside import beside, beside_frame, compared, everyone
from minrl.analysis.compare.brief import Brief, brief
from minrl.analysis.compare.comparisons import Comparisons, PairedDifference, compare
from minrl.analysis.compare.gate import Gate, only_other
from minrl.analysis.compare.require import judge, parse
from minrl.analysis.compare.user_names import (
    find_side,
    find_variant,
    find_variants,
    logged_metric,
    narrowed,
    of_variants,
    only_seeds,
)
from minrl.analysis.figures import WITH_BASELINE, all_figures
from minrl.analysis.figures.differences import reference
from minrl.analysis.figures.metrics import metric_panels
from minrl.analysis.figures.needs import Figure
from minrl.analysis.figures.printing import check_width
from minrl.analysis.figures.style import is_built_in
from minrl.analysis.imports.opening import Sources
from minrl.analysis.measures.curves import curves
from minrl.analysis.measures.x_axis import budget_named
from minrl.analysis.publication.figure_folder import FORMATS, draw, folders_of, write
from minrl.analysis.publication.tables.benchmarks import benchmark_frame
from minrl.analysis.publication.tables.views import View, view
from minrl.analysis.runs import Runs, slices
from minrl.analysis.runs.archive import ENDING
from minrl.analysis.runs.archiving import write_archive
from minrl.analysis.runs.completeness import completeness
from minrl.analysis.runs.drafts import settled
from minrl.analysis.runs.pool import pool as pool_runs
from minrl.analysis.runs.pool import with_one_seed
from minrl.analysis.runs.recorded import Step
from minrl.analysis.runs.replicates import seed_range
from minrl.analysis.runs.samples import read_samples
from minrl.analysis.runs.tuning import tuned
from minrl.api.arguments import PathLike, as_text, optional_path, runs_folder, several, x_axis_named
from minrl.api.shown import Html, NoFigure
from minrl.core import former
from minrl.core.errors import ConfigError
from minrl.core.files import local_path
from minrl.core.values import few, plural
from minrl.trainer.config import defaults

if TYPE_CHECKING:
    from minrl.analysis.claims.verdicts import ClaimVerdict
    from minrl.analysis.publication.publication import Publication

log = logging.getLogger(__name__)


def _log(line: str) -> None:
    log.warning("%s", line)  # Python hides lower levels by default


class Study:
    """Sweeps that were opened together. Several are pooled, and a trial that is in two of them counts once.

    `open_study` creates it. Everything is read at this time, except samples.

    reading: lines on how files of other tools were read. warnings: about these files and imported studies.
    """

    def __init__(
        self,
        sources: Sequence[Runs],
        reading: Sequence[str] = (),
        warnings: Sequence[str] = (),
        *,
        named: Sources | None = None,
        note: Callable[[str], object] = _log,
        seeds: str | None = None,
    ) -> None:
        """sources: one for each sweep. named: where they come from. note: receives lines that a reader should see.

        seeds: those that the user has selected, if the sources had more.
        """
        self._sources, self.reading, self.warnings = tuple(sources), tuple(reading), tuple(warnings)
        self._named = named or Sources((), runs_folder(None), baselines=self._sources)
        self._note, self._seeds = note, seeds
        self._verdicts: tuple[tuple[Any, ...], list[ClaimVerdict]] | None = None  # the last ones, with their arguments

    @cached_property
    def _pooled(self) -> Runs:
        return pool_runs(
            self._sources, accept=True
        )  # different models only cause a warning here; `compare` rejects them

    def __repr__(self) -> str:
        runs, names = self.runs, ", ".join(source.sweep for source in self._sources)
        return f"<Study {names}: {plural(len(runs), 'run')} of {few(list(dict.fromkeys(runs['variant'])), 8)}>"

    @property
    def runs(self) -> pd.DataFrame:
        """One row per run, sorted by point and seed.

        Columns: run_id, trial_id, sweep, variant, point, scale, state, finish_reason, git_commit, code_hash, hardware
        (text), model, task (text: descriptions), heldout (number of held-out problems; NaN if unknown), seed (int),
        git_dirty (bool), started (time, UTC), and one for each configuration key with its dotted name
        (``algorithm.clip_ratio_high``), as a number, bool or text. A point is a variant at one value of each axis.
        Copy the table before you change it.
        """
        return self._pooled.runs

    @property
    def metrics(self) -> pd.DataFrame:
        """One row per logged value, sorted by point, seed, key and step. No (run_id, key, step) occurs twice.

        Columns: run_id, variant, point, key (categories of text), one for each axis, seed, step (int), value (float, in
        the unit that `core.keys` gives for its key: shares, nats, tokens, seconds), timestamp (time, UTC).
        Copy the table before you change it.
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
        return curves(self._pooled, logged_metric(self._pooled, metric), x_axis_named(x), window)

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
        against: the baseline of "result", "differences", "scores" and "difficulty"; by default grpo, or else the first
        variant.

        Returns a plotly figure, with axes in the metric's unit. So that a notebook also runs with other runs, it only
        warns about built-in variants and axes that the runs lack. If they lack what the figure needs, it returns a line
        with the reason, whose `write_html` and `show` raise `ConfigError`.

        Raises `ConfigError` for an unknown name, variant, setting, x or baseline, and if `against` is given for another
        figure.
        """
        against = against and find_variant(self._sources, against)
        known = all_figures(against)
        if name not in known:
            name = logged_metric(self._pooled, name, list(known))
        if against is not None and name not in WITH_BASELINE:
            raise ConfigError(f"against={against!r} is for {', '.join(WITH_BASELINE)}, not for {name!r}: leave it out")
        axis = x_axis_named(x)
        asked = find_variants(self._sources, variants)
        self._pooled.check([label for label in asked or () if not is_built_in(label)])
        slices.check_settings(self._pooled, [key for key in at or () if key not in defaults()])
        try:
            runs = narrowed(self._pooled, asked and [*asked, *([against] if against else [])], at or {})
        except ConfigError as error:
            return NoFigure(escape(f"No {name}: {error}.", quote=False))
        if name not in known:
            return metric_panels(runs, axis, [name]).figure
        drawing = chosen(runs, axis) if isinstance(chosen := known[name], Figure) else chosen(runs)
        if drawing is None:
            return NoFigure(escape(f"No {name}: {known[name].missing(runs)}.", quote=False))
        return drawing.figure

    def compare(
        self,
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
        sides = find_side(self._sources, of), find_side(self._sources, against)
        return compare(self._sources, *sides, endpoint, at, accept_differences, budget_named(budget), unpaired)

    def compare_all(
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
        problems_high, without_collapsed (as in `PairedDifference`), verdict (better, worse, higher, lower or ""),
        ratio, ratio_low and ratio_high (for KL). A variant that cannot be compared has n = 0.

        The baseline `against` is by default grpo, or else the first variant of the sweep file. `at`, `unpaired` and
        `accept_differences` are as in `compare`. Raises `ConfigError` like it, and if no variant can be compared.
        """
        against = find_variant(self._sources, against) if against else reference(self._pooled)
        variants = everyone(self._sources, against)
        return beside_frame(
            beside(Comparisons(self._sources, variants, at, accept_differences, unpaired=unpaired), against)
        )

    beside = compare_all

    def brief(
        self,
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

        of: only this side. metrics: the main one first. The other arguments and the errors are as in `compare_all`.
        """
        baseline = find_side(self._sources, against) if against else reference(slices.at(self._pooled, at or {}))
        side = find_side(self._sources, of) if of else None
        found, _ = self.comparisons(compared(self._sources, side, baseline), at, accept_differences, budget, unpaired)
        return brief(found, beside(found, baseline, several(metrics), side))

    def require(
        self,
        requirements: str | Sequence[str],
        of: str | None = None,
        against: str | None = None,
        at: Mapping[str, Any] | None = None,
        accept_differences: bool = False,
        budget: str = "step",
        unpaired: bool = False,
        expect_runs: int | None = None,
    ) -> Gate:
        """Tests requirements such as ``"accuracy >= -0.01"`` on `of` minus `against`, like `minrl compare --require`.

        of: by default the only other variant. expect_runs: how many runs it must have.
        The other arguments and the errors are as in `compare`.
        """
        asked = [parse(each) for each in several(requirements)]
        if not asked or against is None:
            raise ConfigError("name a requirement and a baseline, as in require('accuracy >= -0.01', against='grpo')")
        against = find_variant(self._sources, against)
        of = find_variant(self._sources, of) if of else only_other(self._sources, against)
        study = self._settled("a gate", [of, against])
        comparisons, warnings = study.comparisons([of, against], at, accept_differences, budget, unpaired)
        return Gate(comparisons, against, judge(comparisons, of, against, asked, expect_runs), warnings)

    def publication(
        self,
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
        The other arguments and the errors are as in `compare_all` and `compare`.
        """
        from minrl.analysis.publication.publication import Publication
        from minrl.analysis.publication.results import Results

        if require or expect_runs is not None:
            gate = self.require(require, of, against, at, accept_differences, budget, unpaired, expect_runs)
            return Publication(gate)
        against = find_variant(self._sources, against) if against else reference(slices.at(self._pooled, at or {}))
        variants = [find_variant(self._sources, of), against] if of else everyone(self._sources, against)
        found, _ = self._settled("a text for a paper").comparisons(variants, at, accept_differences, budget, unpaired)
        return Publication(Results(found, against, several(metrics), self.warnings, self._seeds, accept_differences))

    def save_baseline(
        self,
        path: PathLike,
        of: str | None = None,
        metrics: str | Sequence[str] = (),
        at: Mapping[str, Any] | None = None,
        accept_differences: bool = False,
        budget: str = "step",
    ) -> list[str]:
        """Stores the main result and `metrics` of one variant in a small JSON file, which `open_study` reads.

        Returns lines on the margins that suit it. Raises `ConfigError` unless `of` has two or more complete runs.
        """
        of = find_variant(self._sources, of) if of else only_other(self._sources, None, "--save-baseline stores")
        comparisons, _ = self._settled("a baseline file", [of]).comparisons([of], at, accept_differences, budget)
        return save_baseline(comparisons, of, local_path(os.fspath(path), "path"), several(metrics))

    def comparisons(
        self,
        variants: Sequence[str] | None,
        at: Mapping[str, Any] | None,
        accept_differences: bool,
        budget: str,
        unpaired: bool = False,
    ) -> tuple[Comparisons, list[str]]:
        """For commands: the estimator for these variants, and all warnings that apply to its results."""
        found = Comparisons(self._sources, variants, at, accept_differences, budget_named(budget), unpaired=unpaired)
        notes = [line for line in (slices.averaged(found.runs), tuned(found.runs)) if line]
        for line in notes:
            self._note(line)
        return found, [*self.warnings, *notes]

    def view(self, name: str, metric: str | None = None, at: Mapping[str, Any] | None = None) -> View:
        """The table of `minrl compare --view`: gain, conditions or best. Its `frame` has the numbers.

        metric: by default the main one. Raises `ConfigError` for an unknown name, and if the runs lack what it needs.
        """
        return view(Comparisons(self._sources, at=at, warns=True), name, metric)

    def benchmarks(
        self, against: str | None = None, at: Mapping[str, Any] | None = None, accept_differences: bool = False
    ) -> pd.DataFrame:
        """One row per variant and benchmark or mean, with the columns of final.csv and the difference from `against`.

        The arguments are as in `compare_all`. Raises `ConfigError` like it, and without two benchmarks.
        """
        return benchmark_frame(self._sources, against, at, accept_differences)

    def verdicts(
        self,
        ids: Collection[int] | None = None,
        claims: str | Path | None = None,
        accept_differences: bool = False,
        budget: str = "step",
        *,
        about: str | None = None,
        confirm: Collection[int] | None = None,
        unpaired: bool = False,
    ) -> pd.DataFrame:
        """The verdicts on claims, one row per claim.

        claims: a claims file, or the name of a built-in one, as in `minrl claims`.
        accept_differences: allows runs that differ in more settings than a claim names.
        budget, unpaired: as in `compare`. A test that names its own budget keeps it.
        about: bases or recipe; by default recipe if there are enough base models.
        confirm: tests only these claims, without correction for others. Valid only if you chose them before training.

        Columns: claim (int), statement, verdict (supported, contradicted, no relevant difference, does not fully hold,
        undecided, not tested), sentence (text). The next ones are those of the deciding test: comparison (text),
        effect, low, high (in unit), unit (text), n (pairs of runs), about (bases: these base models, or recipe: all
        that are trained the same way). Then p_corrected (corrected for all claims of the question, even if only some
        are requested), p_holm (its former name), units_needed and units_needed_at_most (to find the relevant
        difference; NA above 10,000), label, shown, chance_3, chance_5, chance_10 (the power of so many new seeds at
        stated_difference), seeds_advised, next_step, stated_difference (the relevant difference of the weakest test),
        and half_width_3, half_width_5 and half_width_10 (of the 95% interval that new seeds would give for that test).

        Raises `ConfigError` for an unknown claim, and for runs that differ in more settings than a claim names.
        """
        from minrl.analysis.publication.verdicts.files import verdict_frame  # as in `_judged`

        return verdict_frame(self._judged(ids, claims, accept_differences, budget, about, confirm, unpaired))

    def claims(
        self, ids: Collection[int] | None = None, claims: str | Path | None = None, budget: str = "step"
    ) -> Html:
        """The verdicts as a page for notebooks: a summary, then all tests of each claim.

        `claims` and `budget` are as in `verdicts`. Raises `ConfigError` like `verdicts`. But so that a notebook also
        runs with other runs, it only warns about `ids` that the claims file lacks, if it has one of them.
        """
        from minrl.analysis.publication.verdicts.page import fragment  # as in `_judged`

        known = {verdict.claim.id for verdict in self._judged(None, claims, budget=budget)}
        if ids is not None and known & {*ids} and (lacking := {*ids} - known):
            log.warning("the claims file has no claim %s, so the page shows the others", seed_range(sorted(lacking)))
            ids = known & {*ids}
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

    def status(self) -> pd.DataFrame:
        """One row per planned trial, then trials that are not in the plan.

        Columns: sweep, variant, point, trial_id, state (such as done, missing, failed or diverged), reason (text), one
        for each axis, seed, step (the last logged one), steps (planned), last_point (time).
        """
        tables = [completeness(runs).rename(columns={"standing": "state"}) for runs in self._sources]
        named = [table.assign(sweep=runs.sweep) for runs, table in zip(self._sources, tables, strict=True)]
        found = pd.concat(named, ignore_index=True)
        return found[["sweep", *found.columns.drop("sweep")]].astype({"state": str})

    def standings(self) -> Html:
        """How many trials of each sweep are in each state of `status`: one line per sweep."""
        states = self.status().groupby("sweep", sort=False)["state"]
        counted = {sweep: [f"{n} {state}" for state, n in each.value_counts().items()] for sweep, each in states}
        return Html("<br>".join(escape(f"{sweep!s}: {', '.join(parts)}") for sweep, parts in counted.items()))

    def with_seeds(self, seeds: str | Iterable[int]) -> Study:
        """The runs of these seeds, such as ``"10-19"`` or ``range(10, 20)``. Raises `ConfigError` if there are none."""
        found, lost = only_seeds(self._sources, chosen := as_text(seeds))
        if lost:
            self._note(f"these seeds have no run of {', '.join(lost)}")
        named = Sources((), self._named.runs_dir, self._named.tracking_uri, baselines=tuple(found))
        return Study(found, self.reading, self.warnings, named=named, note=self._note, seeds=chosen)

    def figures(
        self,
        *,
        variants: str | Sequence[str] | None = None,
        against: str | None = None,
        x: str = "step",
        at: Mapping[str, Any] | None = None,
        metrics: str | Sequence[str] = (),
        accept_differences: bool = False,
    ) -> dict[str, go.Figure]:
        """All figures that these runs allow, by name. Logs which are left out.

        metrics: adds the figure "metrics" with their curves. The first is the main result.
        The other arguments are as in `figure` and `compare`.
        Raises `ConfigError` for an unknown name, and for runs that differ in more than their variants.
        """
        runs, chosen = pool_runs(self._sources, accept_differences), None if variants is None else several(variants)
        drawn = draw(runs, chosen, against, x_axis_named(x), at or {}, several(metrics), accept_differences)
        if drawn.left_out:
            self._note(f"no {', '.join(drawn.left_out)}: figure(NAME) gives the reason")
        return {drawing.name: drawing.figure for drawing in drawn.drawings}

    def save_figures(
        self,
        out: PathLike | None = None,
        *,
        variants: str | Sequence[str] | None = None,
        against: str | None = None,
        x: str = "step",
        at: Mapping[str, Any] | None = None,
        metrics: str | Sequence[str] = (),
        accept_differences: bool = False,
        pool: bool = False,
        formats: str | Sequence[str] = (),
        width: int | str | None = None,
    ) -> list[dict[str, Any]]:
        """Writes the figures as HTML and CSV, with tables and index.html, like `minrl figures`.

        out: by default figures/ in the sweep's folder. Each sweep gets its own folder, unless `pool` is set.
        formats: any of png, svg and pdf. They need Chrome or Chromium.
        width: in pixels; or "column" (3.25 in) or "page" (6.75 in), which writes PDF files for a paper.
        The other arguments and the errors are as in `figures`.

        Returns for each folder: sweep, page, figures, findings, pictures (the formats written), files, notes,
        left_out.
        """
        formats, chosen = several(formats), None if variants is None else several(variants)
        if isinstance(width, str):
            check_width(width)
            settled(self._sources, "a figure for a paper")
        if unknown := [each for each in formats if each not in FORMATS]:
            raise ConfigError(f"unknown format {unknown[0]!r}: choose from {', '.join(FORMATS)}")
        sweeps = [pool_runs(self._sources, accept_differences)] if pool else [*map(with_one_seed, self._sources)]
        # All are drawn before the first file is written, so that an unknown variant or metric leaves no files.
        drawn = [
            draw(it, chosen, against, x_axis_named(x), at or {}, several(metrics), accept_differences) for it in sweeps
        ]
        folders = folders_of(sweeps, self._named.runs_dir, optional_path(out))
        return [write(each, folder, formats, width) for each, folder in zip(drawn, folders, strict=True)]

    def report(
        self,
        out: PathLike | None = None,
        accept_differences: bool = False,
        *,
        against: str | None = None,
        metrics: str | Sequence[str] = (),
    ) -> Path:
        """Writes the dashboard as one HTML file, like `minrl report`, and returns its path.

        out: by default in reports/ of the runs folder. A running sweep is read again.
        against, metrics: the baseline, and the metrics to compare with the main one first.
        """
        from minrl.dashboards.documents.session import Session  # only here, because they take a second to import
        from minrl.dashboards.report import report_file, write_page

        shown = Session(
            self._named, self._named.runs_dir, self._named.tracking_uri, accept_differences, against, several(metrics)
        )
        write_page(shown, file := report_file(shown, optional_path(out)))
        return file

    def export(
        self, path: PathLike, keys: str | Sequence[str] | None = None, samples: bool = False, force: bool = False
    ) -> dict[str, Any]:
        """Writes the runs to an archive NAME.zip, like `minrl export`, and returns its manifest.

        keys: patterns of the metrics to include, such as ``"rollout/*"``; by default all but ``timing_s/*``.
        samples: includes the responses. force: replaces an existing file, which otherwise raises `ConfigError`.
        """
        check_archive(target := local_path(os.fspath(path), "path"), force)
        patterns = None if keys is None else [former.metric(each) for each in several(keys)]
        return write_archive(target, self._sources, patterns, samples, force)

    def _settled(self, what: str, variants: Sequence[str] | None = None) -> Study:
        return Study(settled(self._sources, what, variants), self.reading, self.warnings, note=self._note)

    def _judged(
        self,
        ids: Collection[int] | None,
        claims: str | Path | None,
        accept_differences: bool = False,
        budget: str = "step",
        about: str | None = None,
        confirm: Collection[int] | None = None,
        unpaired: bool = False,
    ) -> list[ClaimVerdict]:
        """The verdicts on these claims, corrected for all claims of their question, even if only some are requested."""
        # Imported here, because `minrl compare` and `minrl figures` start faster without them.
        from minrl.analysis.claims.judge import scope_named, verdicts_on
        from minrl.analysis.claims.reading import find_claims, load_claims

        sweeps = [source.sweep for source in self._sources]
        catalogue = load_claims(find_claims(claims, sweeps)).at_budget(budget_named(budget))
        asked = catalogue, accept_differences, scope_named(about), None if confirm is None else tuple(confirm), unpaired
        if self._verdicts is None or self._verdicts[0] != asked:
            self._verdicts = asked, verdicts_on(self._sources, *asked)
        _, verdicts = self._verdicts
        known = [verdict.claim.id for verdict in verdicts]
        unknown = [number for number in ids or () if number not in known]
        if unknown:
            raise ConfigError(f"no claim {unknown[0]}: there are {seed_range(known)}")
        return [verdict for verdict in verdicts if ids is None or verdict.claim.id in ids]


def check_archive(path: Path, force: bool) -> None:
    """Raises `ConfigError` if an archive may not be written to `path`."""
    if path.suffix != ENDING:
        raise ConfigError(f"{path} must end in {ENDING}")
    if path.exists() and not force:
        raise ConfigError(f"{path} exists: give --force to replace it, or another name")

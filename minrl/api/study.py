"""`Study`: runs as data frames, with their comparisons, verdicts, figures and files.

Its methods that compare, test claims and draw are the functions of `comparing`, `claim_tests` and `drawing`.
"""

from __future__ import annotations

import os
from collections.abc import Collection, Iterable, Sequence
from html import escape
from pathlib import Path
from typing import Any

import pandas as pd

from minrl.analysis.compare.user_names import find_variants, of_variants
from minrl.analysis.imports.opening import Sources
from minrl.analysis.runs.archive import ENDING
from minrl.analysis.runs.archiving import write_archive
from minrl.analysis.runs.completeness import completeness
from minrl.analysis.runs.recorded import Step
from minrl.analysis.runs.samples import read_samples
from minrl.api import claim_tests, comparing, drawing
from minrl.api.arguments import PathLike, as_text, optional_path, several
from minrl.api.runs_request import with_seeds
from minrl.api.shown import Html
from minrl.api.study_runs import StudyRuns
from minrl.core import former
from minrl.core.errors import ConfigError
from minrl.core.files import local_path
from minrl.core.values import few, plural


class Study(StudyRuns):
    """Sweeps that were opened together. Several are pooled, and a trial that is in two of them counts once.

    `open_study` creates it. Everything is read at this time, except samples.

    reading: lines on how files of other tools were read. warnings: about these files and imported studies.
    """

    compare = comparing.compare
    compare_all = comparing.compare_all
    beside = comparing.compare_all  # its former name
    table = comparing.table
    brief = comparing.brief
    require = comparing.gate
    publication = comparing.publication
    save_baseline = comparing.save_baseline
    view = comparing.view
    benchmarks = comparing.benchmarks
    comparisons = comparing.comparisons

    test_claims = claim_tests.claim_results
    verdicts = claim_tests.verdicts
    claims = claim_tests.claims
    answer = claim_tests.answer_question

    curves = drawing.curves
    figure = drawing.figure
    figures = drawing.figures
    save_figures = drawing.save_figures

    def __repr__(self) -> str:
        runs = self.runs
        names = ", ".join(source.sweep for source in self._sources)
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
        trials = pd.concat(named, ignore_index=True)
        return trials[["sweep", *trials.columns.drop("sweep")]].astype({"state": str})

    def standings(self) -> Html:
        """How many trials of each sweep are in each state of `status`: one line per sweep."""
        states = self.status().groupby("sweep", sort=False)["state"]
        counted = {sweep: [f"{n} {state}" for state, n in each.value_counts().items()] for sweep, each in states}
        return Html("<br>".join(escape(f"{sweep!s}: {', '.join(parts)}") for sweep, parts in counted.items()))

    def with_seeds(self, seeds: str | Iterable[int]) -> Study:
        """The runs of these seeds, such as ``"10-19"`` or ``range(10, 20)``. Raises `ConfigError` if there are none."""
        selected = with_seeds(self._sources, text := as_text(seeds), self._notes)
        return Study(selected, self.reading, self.warnings, named=self._named, notes=self._notes, seeds=text)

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

        named = self._named
        if self._seeds is not None:  # reading the sources again would bring back the other seeds
            named = Sources((), named.runs_dir, named.tracking_uri, baselines=self._sources)
        session = Session(named, named.runs_dir, named.tracking_uri, accept_differences, against, several(metrics))
        write_page(session, file := report_file(session, optional_path(out)))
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


def check_archive(path: Path, force: bool) -> None:
    """Raises `ConfigError` if an archive may not be written to `path`."""
    if path.suffix != ENDING:
        raise ConfigError(f"{path} must end in {ENDING}")
    if path.exists() and not force:
        raise ConfigError(f"{path} exists: give --force to replace it, or another name")

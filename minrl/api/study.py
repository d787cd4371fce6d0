"""`Study`: runs as data frames, with their comparisons, verdicts, figures and files.

Its methods that compare, test claims and draw are in `comparing`, `claim_tests`, `drawing` and `figure_sets`.
"""

import os
from collections.abc import Collection, Iterable, Sequence
from html import escape
from pathlib import Path
from typing import Any

import pandas as pd

from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.compare.user_names import find_variants, select_present_variants
from minrl.analysis.measures.run_scores import add_score_columns
from minrl.analysis.runs import Runs
from minrl.analysis.runs.archive import ARCHIVE_SUFFIX
from minrl.analysis.runs.archive_writer import write_archive
from minrl.analysis.runs.completeness import get_trial_states
from minrl.analysis.runs.methods import find_methods
from minrl.analysis.runs.resolved_sources import ResolvedSources
from minrl.analysis.runs.samples import read_benchmark_responses, read_samples, read_training_groups
from minrl.analysis.runs.step_tables import StepSelector
from minrl.api import claim_tests, comparing, drawing, figure_sets
from minrl.api.arguments import PathLike, as_string_list, format_number_list, optional_output_path
from minrl.api.runs_request import filter_runs_by_seeds
from minrl.api.shown import Html
from minrl.api.study_runs import StudyRuns
from minrl.core.errors import ConfigError
from minrl.core.files import parse_user_path
from minrl.core.values import join_truncated, pluralize


class Study(StudyRuns):
    """The runs of one or more sweeps, with methods to compare, plot and export them.

    `open_study` creates it, and reads everything except the responses. Several sweeps are pooled. A trial that is in
    two of them counts once.

    Attributes:
        reading (tuple[str, ...]): Lines that describe how the files of other tools were read.
        warnings (tuple[str, ...]): Warnings about these files and about imported studies.

    Example:
        >>> study = minrl.open_study("word_problems.zip")
        >>> len(study.runs)
        50
        >>> study.compare("raftpp", "grpo")
        raftpp - grpo, final held-out accuracy: +0.0347 share correct ...
    """

    compare = comparing.compare
    table = comparing.table
    require = comparing.gate
    publication = comparing.publication
    save_baseline = comparing.save_baseline
    view = comparing.view
    benchmarks = comparing.benchmarks

    test_claims = claim_tests.claim_results
    verdicts = claim_tests.verdicts
    claims = claim_tests.claims
    answer = claim_tests.answer_question

    curves = drawing.curves
    figure = drawing.figure
    figures = figure_sets.figures
    save_figures = figure_sets.save_figures

    def __repr__(self) -> str:
        runs = self._pooled.runs
        names = ", ".join(source.sweep for source in self._sources)
        return (
            f"<Study {names}: {pluralize(len(runs), 'run')} of "
            f"{join_truncated(list(dict.fromkeys(runs['variant'])), 8)}>"
        )

    @property
    def runs(self) -> pd.DataFrame:
        """A table with one row per run, sorted by point and seed.

        Copy it before you change it. Its columns are:

        - run_id, trial_id, sweep, variant, scale, state, finish_reason, git_commit, code_hash, hardware: strings.
        - point: the variant with its values of the axes.
        - model, task: descriptions.
        - heldout: the number of held-out problems, or NaN if it is unknown.
        - seed (int), git_dirty (bool), started (UTC).
        - One column per setting, such as ``algorithm.clip_ratio_high``, with numbers, bools or strings.
        - score: the run's held-out accuracy, as a share. NaN if the run has not finished or was not evaluated. The best
          of several runs overstates its score, because the choice favours lucky evaluations.
        - score_key: the metric of ``score``. For a curve, ``val/...``, the score is its mean over the last quarter.
          If a custom trainer has no overall accuracy, it is the first main result, in the trainer's unit.
        - weights: the folder of the model that earned ``score``. It is missing if the model is not in the runs folder,
          and if the score comes from a curve. Both are of the run's last end. ``view("weights")`` has them as they are
          compared.
        """
        return self._pooled.cached(add_score_columns, lambda: add_score_columns(self._pooled))

    @property
    def metrics(self) -> pd.DataFrame:
        """A table with one row per logged value, sorted by point, seed, key and step.

        No (run_id, key, step) occurs twice. Copy the table before you change it. Its columns are:

        - run_id, variant, point, key: categorical.
        - One column per axis, seed, step (int), timestamp (UTC).
        - value: a float in the metric's unit, which docs/reference/metrics.md lists.
        """
        return self._pooled.metrics

    def samples(
        self,
        variants: str | Collection[str] | None = None,
        seeds: Collection[int] | None = None,
        step: StepSelector = "last",
        *,
        training: bool = False,
        benchmark: str | None = None,
    ) -> pd.DataFrame:
        """Reads the responses that trials have saved.

        Args:
            variants: The variants to include. Defaults to all.
            seeds: The seeds to include. Defaults to all.
            step: A recorded step, "last" for the last one of each run, or "all".
            training: Reads the groups of training steps instead of the responses of evaluations.
            benchmark: Reads the responses on this benchmark after training, of each run and of its base model.
                "final" is the planned evaluation.

        Returns:
            One row per response, with these columns.

            - sweep, variant, one column per axis, base, seed, run_id: the run.
            - problem_id, step, sample_index, prompt, response, answer, finish_reason: the response.
            - verdict: correct, wrong, unparsable or timed_out.
            - reward, advantage, kept: the advantage is NaN if the algorithm rejects the response.
            - token_ids, logprobs, entropies: in evaluations, arrays [T] for T tokens. The last two are in nats.
            - tokens, advantage_min, advantage_max: in training, T and the extremes of the tokens' advantages.
            - token_weights, token_ratios, pieces: in training, each token's weight, importance ratio and text.
            - weights, greedy, benchmark, tokens: on a benchmark, instead of the four lines above. ``weights`` is
              averaged, last or base.

        Raises:
            ConfigError: If a variant or the benchmark is unknown, or the runs or the archive have no responses.

        Example:
            >>> samples = study.samples("grpo", seeds=[0], step=10)
            >>> samples[["response", "verdict"]].head(2)
                   response  verdict
            0  10 + 7 = 17.    wrong
            1   10 - 7 = 3.  correct
        """
        sources = self._sources
        if variants is not None:
            variant_names = find_variants(self._sources, variants) or []
            self._pooled.select(variant_names)
            sources = tuple(
                selected
                for source in sources
                if (selected := select_present_variants(source, variant_names)) is not None
            )
        if benchmark is not None:
            if training or step != "last":
                raise ConfigError("a benchmark has responses only after training: leave out step and training")
            return read_benchmark_responses(sources, benchmark, seeds)
        if training:
            return read_training_groups(sources, seeds, step)
        return read_samples(sources, seeds, step)

    def status(self) -> pd.DataFrame:
        """Lists the state of every trial.

        Returns:
            One row per planned trial, followed by trials that are not in the plan, with these columns.

            - sweep, variant, point, trial_id, one column per axis, seed: the trial.
            - state, reason: a state such as done, missing, failed or diverged, and its cause.
            - step, steps: the last logged step, and the planned number of steps.
            - last_point: the time of the last logged value.

        Example:
            >>> study.status()["state"].value_counts().to_dict()
            {'done': 50}
        """
        tables = [get_trial_states(runs).rename(columns={"standing": "state"}) for runs in self._sources]
        sweep_tables = [table.assign(sweep=runs.sweep) for runs, table in zip(self._sources, tables, strict=True)]
        trials = pd.concat(sweep_tables, ignore_index=True)
        return trials[["sweep", *trials.columns.drop("sweep")]].astype({"state": str})

    def standings(self) -> Html:
        """Counts the trials in each state for a notebook, with one line per sweep.

        Returns:
            An object that notebooks display. Its attribute ``html`` has the markup.
        """
        states = self.status().groupby("sweep", sort=False)["state"]
        counts = {
            sweep: [f"{n} {state}" for state, n in sweep_states.value_counts().items()]
            for sweep, sweep_states in states
        }
        return Html("<br>".join(escape(f"{sweep!s}: {', '.join(parts)}") for sweep, parts in counts.items()))

    def with_seeds(self, seeds: str | Iterable[int]) -> Study:
        """Selects runs by their seed.

        Args:
            seeds: The seeds to keep, such as ``"10-19"`` or ``range(10, 20)``.

        Returns:
            A new study with these runs.

        Raises:
            ConfigError: If no run has one of the seeds.

        Example:
            >>> len(study.with_seeds(range(3)).runs)
            15
        """
        selected = filter_runs_by_seeds(self._sources, text := format_number_list(seeds), self._notes)
        return Study(selected, self.reading, self.warnings, named=self._named, notes=self._notes, seeds=text)

    def with_variants(self, variants: str | Collection[str]) -> Study:
        """Selects runs by their variant, for example to choose among several variants that fit one method.

        Args:
            variants: The labels of the variants to keep.

        Returns:
            A new study with these runs.

        Raises:
            ConfigError: If a variant is unknown, or none is named.

        Example:
            >>> len(study.with_variants(["grpo", "raftpp"]).runs)
            20
        """
        labels = find_variants(self._sources, variants)
        if not labels:
            raise ConfigError("with_variants needs at least one variant")
        self._pooled.check_variants(labels)
        selected = tuple(filter(None, (select_present_variants(source, labels) for source in self._sources)))
        named = ResolvedSources((), self._named.runs_dir, self._named.tracking_uri, baselines=selected)
        return Study(selected, self.reading, self.warnings, named=named, notes=self._notes)

    def find_methods(self, methods: str | Sequence[str]) -> dict[str, str]:
        """Finds the variants that train these methods by their recorded settings, under any label.

        It logs the lines that add the missing methods to the sweep file, and how to choose if several variants fit.

        Args:
            methods: Names of algorithm presets, such as "grpo". Any other name is a variant's label.

        Returns:
            The label of each method that the runs have, in the same order.

        Example:
            >>> study.find_methods(["grpo", "raftpp"])
            {'grpo': 'grpo', 'raftpp': 'raftpp'}
        """
        matches = find_methods(self._pooled, as_string_list(methods))
        for note in (*matches.questions.values(), *matches.caveats.values()):
            self._notes.warn(note)
        if matches.absent:
            lines = "".join(f"\n  {line}" for line in matches.lines_to_add)
            self._notes.warn(f"the runs lack {', '.join(matches.absent)}. Add to the sweep's variants:{lines}")
        return dict(matches.labels)

    def report(
        self,
        out: PathLike | None = None,
        accept_differences: bool = False,
        *,
        against: str | None = None,
        metrics: str | Sequence[str] = (),
    ) -> Path:
        """Writes the dashboard as one HTML file, like ``minrl report``. A running sweep is read again.

        Args:
            out: The file to write. Defaults to one under reports/ in the runs folder.
            accept_differences: Allows runs that differ in their evaluation, or in settings that the sweep does not
                vary.
            against: The baseline. Defaults to grpo, or else the first variant of the sweep file.
            metrics: The metrics to compare, with the main one first.

        Returns:
            The path of the file.
        """
        # Imported here, because they take a second to import.
        from minrl.dashboards.documents.session import DashboardSession
        from minrl.dashboards.report import choose_report_path, write_html_report

        sources = self._named
        if self._seeds is not None:  # reading the sources again would bring back the other seeds
            sources = ResolvedSources((), sources.runs_dir, sources.tracking_uri, baselines=self._sources)
        session = DashboardSession(
            sources, sources.runs_dir, sources.tracking_uri, accept_differences, against, as_string_list(metrics)
        )
        write_html_report(session, file := choose_report_path(session, optional_output_path(out)))
        return file

    def export(
        self,
        path: PathLike,
        keys: str | Sequence[str] | None = None,
        samples: bool = False,
        force: bool = False,
        logs: bool = False,
        code: bool = False,
        weights: bool = False,
    ) -> dict[str, Any]:
        """Writes the runs to an archive, like ``minrl export``.

        Args:
            path: The file to write. It must end in .zip.
            keys: Patterns of the metrics to include, such as ``"rollout/*"``. Defaults to all but ``timing_s/*``.
            samples: Whether to include the responses.
            force: Whether to replace an existing file.
            logs: Whether to include the logs of the trials, which may hold secrets.
            code: Whether to include the submitted code, which may hold secrets.
            weights: Whether to include the models of the compared trials, so that others can evaluate them. With an
                axis over the learning rate, these are the trials at each variant's best value.

        Returns:
            The archive's manifest.

        Raises:
            ConfigError: If the path does not end in .zip, or the file exists and ``force`` is not set.

        Example:
            >>> manifest = study.export("rollouts.zip", keys="rollout/*")
        """
        check_archive_path(target := parse_user_path(os.fspath(path), "path"), force)
        patterns = None if keys is None else as_string_list(keys)
        compared = _list_compared_runs(self._sources) if weights else None
        return dict(write_archive(target, self._sources, patterns, samples, force, logs, code, compared))


def _list_compared_runs(sources: Sequence[Runs]) -> dict[str, int | None]:
    """The ids of the finished runs that each sweep's comparison uses, with the step of its earlier end."""
    compared = (Comparisons([source], checks=False).runs for source in sources)
    return {
        run_id: runs.until
        for runs in compared
        for run_id, state in zip(runs.read_column("run_id"), runs.read_column("state"), strict=True)
        if state in ("done", "stopped")
    }


def check_archive_path(path: Path, force: bool) -> None:
    """Raises `ConfigError` if an archive may not be written to `path`."""
    if path.suffix != ARCHIVE_SUFFIX:
        raise ConfigError(f"{path} must end in {ARCHIVE_SUFFIX}")
    if path.exists() and not force:
        raise ConfigError(f"{path} exists: give --force to replace it, or another name")

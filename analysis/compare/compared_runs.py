"""The runs behind one difference, with what they record about their scores. Conditions and notes use them."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property

import numpy as np

from minrl.analysis.compare.provenance import REEVALUATED, Provenance, read_provenance
from minrl.analysis.measures.endpoints import Endpoint
from minrl.analysis.measures.headlines import MetricCategory, classify_metric, infer_better_direction, is_accuracy
from minrl.analysis.measures.histories import RunHistories, complete_metric_key
from minrl.analysis.measures.metric_aliases import split_into_word_set
from minrl.analysis.measures.shared_steps import RunMeasurement
from minrl.analysis.runs import UNTRAINED_SUFFIX, Runs
from minrl.config.measurement import NOT_SET, TOOL_PARAMS_PREFIX
from minrl.core import keys
from minrl.core.values import join_truncated

_MAX_LISTED_SETTINGS = 6  # in a message, which counts the others
_MAX_GROUP_SIZE = 64  # responses to one problem
_TRAINING_WORDS = {"loss", "lr", "learning", "kl", "grad", "train", "training", "epoch", "epochs"}


@dataclass(frozen=True)
class ComparedRuns:
    """The runs behind a difference.

    variants, sides: the names, and the ids of the used runs, of `of` and of `against`. groups: the runs that are
    subtracted from each other. measurements: at equal steps, those of the complete runs.
    """

    histories: RunHistories
    endpoint: Endpoint
    variants: tuple[tuple[str, ...], tuple[str, ...]]
    sides: tuple[Sequence[str], Sequence[str]]
    groups: Sequence[Sequence[str]]
    measurements: Mapping[str, RunMeasurement]

    @property
    def names(self) -> tuple[str, str]:
        """What notes call both sides. Commands need `variants`."""
        of, against = (" and ".join(self.histories.runs.display_names.name_variants(side)) for side in self.variants)
        return of, against

    @property
    def all_variants(self) -> tuple[str, ...]:
        return self.variants[0] + self.variants[1]

    @cached_property
    def are_evaluations(self) -> bool:
        """Whether the files hold only results of finished models, and nothing about their training."""
        pool = self.histories.runs
        if self.are_planned or self.has_standard_settings or has_training_logs(pool):
            return False
        return not any(run.had_training_logs for side in (0, 1) for run in self.provenances(side))

    @cached_property
    def metrics(self) -> list[str]:
        return [complete_metric_key(part.key, self.histories.runs.logged) for part in self.endpoint.part_endpoints]

    @cached_property
    def is_held_out(self) -> bool:
        """Whether it is a score, and not known to be one of training."""
        training_categories = (
            MetricCategory.training_accuracy,
            MetricCategory.mean_reward,
            MetricCategory.other_accuracy,
        )
        return (
            bool(infer_better_direction(self.endpoint))
            and classify_metric(self.endpoint.key) not in training_categories
        )

    def provenances(self, side: int) -> Sequence[Provenance]:
        """The provenance of each used run of a side: 0 for `of`, 1 for `against`.

        Its settings are those with which the compared metric was measured.
        """
        return self._provenances_by_side[side]

    @cached_property
    def _provenances_by_side(self) -> list[list[Provenance]]:
        by_run = read_provenance(self.histories.runs)
        return [[self._apply_evaluation(run, by_run[run]) for run in side if run in by_run] for side in self.sides]

    def _apply_evaluation(self, run: str, recorded: Provenance) -> Provenance:
        planned = {name: value for name, value in recorded.settings.items() if not name.startswith(REEVALUATED)}
        return recorded._replace(settings=planned | self.changed_evaluation_settings.get(run, {}))

    @cached_property
    def uses_final_evaluation(self) -> bool:
        return any(key.startswith(keys.AFTER_TRAINING) for key in self.metrics)

    @cached_property
    def evaluation(self) -> str | None:
        """The named evaluation that the compared metric is from."""
        return keys.split_evaluation_key(self.endpoint.key)[0]

    @cached_property
    def changed_evaluation_settings(self) -> dict[str, dict[str, str]]:
        """What the compared metric's evaluation has changed, by run_id. Empty for metrics of training.

        A base model was evaluated with the run that it is a copy of.
        """
        if not self.uses_final_evaluation:
            return {}
        by_run = read_provenance(self.histories.runs)
        originals = (run.removesuffix(UNTRAINED_SUFFIX) for side in self.sides for run in side)
        return {run: by_run[run].select_evaluation_settings(self.evaluation) for run in originals if run in by_run}

    def curves(self, key: str) -> dict[str, list[float]]:
        """All values of this metric, for each used run that has any."""

        def read() -> dict[str, list[float]]:
            rows = zip(self.histories.run_ids, self.histories.logged(key, whole=True).values, strict=True)
            return {run: row[~np.isnan(row)].tolist() for run, row in rows}

        by_run = self.histories.cached((ComparedRuns.curves, key), read)
        return {run: by_run[run] for side in self.sides for run in side if by_run[run]}

    def is_group_size(self, name: str) -> bool:
        """Whether a column such as ``n`` or ``k`` can be neither the number of problems nor the k of pass@k."""
        if name.lower() not in ("n", "n_samples", "num_samples", "k"):
            return False
        if name.lower() == "k":
            return not any(split_into_word_set(key) & {"k", "pass", "maj", "best", "top"} for key in self.metrics)
        sizes, scores = self.read_counts(name), self.curves(self.metrics[0])
        if not sizes or max(sizes.values()) > _MAX_GROUP_SIZE:
            return False
        solved = [scores[run][-1] / self.max_score * size for run, size in sizes.items() if run in scores]
        return any(abs(count - round(count)) > 0.1 for count in solved)

    @cached_property
    def max_score(self) -> float:
        """100 if the values are above 1, as percentages are; otherwise 1."""
        return 100.0 if any(max(curve) > 1 for key in self.metrics for curve in self.curves(key).values()) else 1.0

    @cached_property
    def is_accuracy(self) -> bool:
        """Whether the result on each problem is between 0 and `max_score`."""
        if self.endpoint.is_mean_score:
            return False
        return self.endpoint.is_share or all(is_accuracy(classify_metric(key)) for key in self.metrics)

    def read_counts(self, name: str) -> dict[str, float]:
        """A count of each run that has it, from a column of numbers or from a setting."""
        if name in self.histories.runs.logged:
            return {run: values[-1] for run, values in self.curves(name).items()}
        by_run = read_provenance(self.histories.runs)
        texts = {run: by_run[run].settings.get(name, "") for side in self.sides for run in side if run in by_run}
        return {run: float(text) for run, text in texts.items() if text.isdecimal()}

    def recorded_by_all(self, name: str) -> bool:
        return all(name in run.settings for side in (0, 1) for run in self.provenances(side))

    def format_by_side(self, of: Iterable[object], against: Iterable[object]) -> str:
        """The values of both sides as text: ``new: 30; old: 200``."""
        values = (join_truncated(list(map(str, dict.fromkeys(side))), 3) for side in (of, against))
        return "; ".join(f"{name}: {text}" for name, text in zip(self.names, values, strict=True))

    def describe_setting_mismatch(self, is_relevant: Callable[[str], bool]) -> str | None:
        """Describes the relevant settings that both sides record with other values: ``shots (new: 5; old: 0)``."""
        sides = self.provenances(0), self.provenances(1)
        texts = []
        for name in filter(is_relevant, self.varying_settings):
            absent = (
                NOT_SET if self.has_standard_settings and name.startswith(("task.params.", TOOL_PARAMS_PREFIX)) else ""
            )
            of, against = (sorted({run.settings.get(name, absent) for run in side} - {""}) for side in sides)
            # A value that differs for every run, such as the path of its checkpoint, is a name and not a setting.
            is_name = len({*of, *against}) == len(sides[0]) + len(sides[1]) > 2
            is_name |= bool(split_into_word_set(name) & {"checkpoint", "ckpt"}) and any(
                "/" in value for value in (*of, *against)
            )
            if (
                of
                and against
                and not is_name
                and set(map(_normalize_setting, of)) != set(map(_normalize_setting, against))
            ):
                texts.append(f"{name} ({self.format_by_side(of, against)})")
        return join_truncated(texts, _MAX_LISTED_SETTINGS) or None

    @cached_property
    def varying_settings(self) -> list[str]:
        """The settings that do not have one value in all runs."""

        def find() -> list[str]:
            recorded = [run.settings for run in read_provenance(self.histories.runs).values()]
            names = dict.fromkeys(name for settings in recorded for name in settings)
            varying = (name for name in names if len({settings.get(name) for settings in recorded}) > 1)
            return list(
                dict.fromkeys(name.rpartition(":")[2] if name.startswith(REEVALUATED) else name for name in varying)
            )

        return self.histories.runs.cached(ComparedRuns, find)

    def describe_numeric_mismatch(self, names: Iterable[str]) -> str | None:
        """Like `describe_setting_mismatch`, for settings that were imported as metrics because their columns hold
        numbers.
        """
        texts = []
        for name in names:
            if name not in self.metrics:
                last = {run: f"{values[-1]:g}" for run, values in self.curves(name).items()}
                if any(len({last[run] for run in group if run in last}) > 1 for group in self.groups):
                    by_side = ([last[run] for run in side if run in last] for side in self.sides)
                    texts.append(f"{name} ({self.format_by_side(*by_side)})")
        return join_truncated(texts, _MAX_LISTED_SETTINGS) or None

    @cached_property
    def are_planned(self) -> bool:
        """Whether all runs are trials. Their sweep files then vary every setting in which they may differ."""
        return all(run.is_planned for side in (0, 1) for run in self.provenances(side))

    @cached_property
    def has_standard_settings(self) -> bool:
        return all(run.has_standard_settings for side in (0, 1) for run in self.provenances(side))


def has_training_logs(runs: Runs) -> bool:
    """Whether the runs have curves, or a metric or setting of training."""
    return not runs.has_one_step or any(
        split_into_word_set(name) & _TRAINING_WORDS for name in (*runs.logged, *runs.runs.columns)
    )


def _normalize_setting(value: str) -> str:
    """A setting without its letter case. Of an absolute path, only the end is the same on other machines."""
    parts = value.casefold().split("/")
    return "/".join(parts[-2:] if value.startswith("/") else parts)

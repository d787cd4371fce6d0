"""The rows, columns and cells of a result, as plain text. Views lay them out, and format no number themselves."""

from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from math import isfinite
from typing import Literal

from minrl.analysis.compare import run_usage
from minrl.analysis.compare.difference import (
    PLUS_MINUS,
    TIMES,
    PairedDifference,
    fallback_interval_kind,
    format_ratio_and_interval,
)
from minrl.analysis.compare.percentage_points import NumberFormat, choose_number_format
from minrl.analysis.compare.ranking import AdjustedDifference
from minrl.analysis.runs import UNTRAINED_SUFFIX, Runs
from minrl.analysis.runs.completeness import RunState, name_run_state
from minrl.core.values import pluralize
from minrl.records.display_names import DisplayNames
from minrl.records.plan import EMPTY_PLAN

NOT_COMPARED = "-"
RATIO = "ratio"  # the unit of a column whose effects are ratios
PLANNED = "planned"  # the state of a trial that waits while others run
NOISE_LEGEND = {  # by the first word of `ResultCell.noise`
    "repeats": "Repeats: 95% of the repeats of one variant differ by less than this",
    "problems": "Problems: half of the 95% interval over problems, for these two models",
}

ColumnRole = Literal["main", "side", "evaluation", "training", "other"]


@dataclass(frozen=True)
class ResultCell:
    """One variant in one column. What is not known is "".

    mean, spread, before: the mean of its runs, their standard deviation, and the mean of their base models.
    value: the mean in the metric's own unit. count: the seeds in the mean.
    effect, interval: its difference from the baseline, or its ratio, with the 95% interval of the test.
    noise: what stands in for this interval without a test, such as ``repeats ± 3.1``.
    verdict: better, worse, higher, lower, unclear, ``depends on ...``, ``no verdict`` or ``not compared``.
    remark: the verdict or what there is in place of a test, and what is special about the runs.
    """

    mean: str = ""
    spread: str = ""
    before: str = ""
    value: float | None = None
    count: int = 0
    effect: str = ""
    interval: str = ""
    noise: str = ""
    verdict: str = ""
    is_significant: bool = False
    remark: str = ""

    @property
    def text(self) -> str:
        """``+3.5 ± 2.0 *``, with a star if it is significant."""
        parts = (self.effect, self.interval, self.noise and f"({self.noise})", "*" if self.is_significant else "")
        return " ".join(filter(None, parts))


@dataclass(frozen=True)
class ResultColumn:
    """One measure, with a cell for the variant of each row.

    role: "main" has the verdict. "side" is from the same evaluation: greedy, pass@k, or responses that are cut off.
    "evaluation" is the result of a named evaluation, "training" is entropy or KL, and "other" is the rest.
    heading, name: a short and a complete description. unit: that of the effects. mean_unit: that of the means.
    title: a line that explains the effects.
    """

    endpoint: str
    role: ColumnRole
    heading: str
    name: str
    unit: str
    mean_unit: str
    cells: Mapping[str, ResultCell]
    title: str = ""
    notes: Sequence[str] = ()


@dataclass(frozen=True)
class ResultRow:
    """One variant, or one side of a contrast.

    variant: the key of its cells. name: what views print. counts: its trials by state, each trial once.
    issues: what is special about the runs that are done, such as ``1 of 5 collapsed``.
    """

    variant: str
    name: str
    counts: Mapping[str, int]
    issues: str = ""
    is_baseline: bool = False
    is_control: bool = False

    @property
    def runs(self) -> str:
        """``5 runs done``, or ``3 of 5 runs done (1 without a partner), 2 failed``."""
        done, total = self.counts.get(RunState.done, 0), sum(self.counts.values())
        if not total:
            return self.issues
        text = f"{'' if done == total else f'{done} of '}{pluralize(total, 'run')} done"
        others = [f"{count} {state}" for state, count in self.counts.items() if state != RunState.done]
        return ", ".join([f"{text} ({self.issues})" if self.issues else text, *others])


def describe_difference(
    result: PairedDifference | AdjustedDifference, numbers: NumberFormat | None = None, as_ratio: bool | None = None
) -> ResultCell:
    """A cell without means. Only a difference that was corrected for others (`AdjustedDifference`) gets a verdict.

    numbers, as_ratio: the format of the column. By default they follow this difference.
    """
    difference = result.difference if isinstance(result, AdjustedDifference) else result
    verdict = _choose_verdict(result) if isinstance(result, AdjustedDifference) else ""
    if not difference.has_numbers:
        return ResultCell(effect=NOT_COMPARED, verdict=verdict)
    is_significant = isinstance(result, AdjustedDifference) and result.is_clear
    if difference.ratio is not None and as_ratio is not False:
        effect, interval = format_ratio_and_interval(difference)
        return ResultCell(effect=effect, interval=interval, verdict=verdict, is_significant=is_significant)
    numbers = numbers or choose_number_format([difference])
    margin = f"{PLUS_MINUS} {numbers.number(difference.half_width)}" if isfinite(difference.half_width) else ""
    return ResultCell(
        effect=numbers.number(difference.effect, "+"),
        interval=margin if difference.has_interval else "",
        noise=f"{fallback_interval_kind(difference)} {margin}" if margin and not difference.has_interval else "",
        verdict=verdict,
        is_significant=is_significant,
    )


def format_effect_with_unit(difference: PairedDifference) -> str:
    """The text of its cell for a sentence: ``+1.8 ± 0.8 points``. Other units follow from the metric's name."""
    is_in_points = difference.ratio is None and choose_number_format([difference]).point_size
    return describe_difference(difference).text + (" points" if is_in_points else "")


def _choose_verdict(result: AdjustedDifference) -> str:
    difference = result.difference
    if not difference.n or difference.failure:
        return "no verdict" if difference.has_numbers else "not compared"
    if not difference.is_tested:
        return ""
    return result.verdict or (f"depends on {difference.doubt}" if result.is_in_doubt else "unclear")


def describe_untested_columns(columns: Sequence[ResultColumn]) -> str:
    """Which differences have no star because they get no verdict; "" if there are none."""
    side = [
        column.heading
        for column in columns
        if column.role == "side" and any(cell.effect for cell in column.cells.values())
    ]
    if not side:
        return ""
    headings, verb = run_usage.join_with_conjunction(side), "is" if len(side) == 1 else "are"
    return f"{headings[0].upper()}{headings[1:]} {verb} from the main result's evaluation, without a verdict."


def explain_cell_notation(columns: Sequence[ResultColumn]) -> list[str]:
    """What a ratio, and what stands in for an interval, mean in these columns."""
    kinds = {cell.noise.partition(" ")[0] for column in columns for cell in column.cells.values()}
    sentences = [f"{text}." for kind, text in NOISE_LEGEND.items() if kind in kinds]
    if any(column.unit == RATIO for column in columns):
        sentences.append(f"{TIMES}: a ratio of geometric means instead of a difference.")
    return sentences


def format_side(variants: Sequence[str], names: DisplayNames) -> str:
    """``GRPO``, or ``the mean of RAFT and RAFT++``."""
    listed = run_usage.join_with_conjunction(names.name_variants(variants))
    return listed if len(variants) == 1 else f"the mean of {listed}"


def describe_rows(runs: Runs, variants: Collection[str], ranked: Sequence[AdjustedDifference]) -> list[ResultRow]:
    """The baseline and the sides of `ranked`. Without any differences, a row for each of `variants`."""
    states, names = _count_trial_states(runs), runs.display_names
    if not ranked:
        return [ResultRow(variant, names.name_variant(variant), dict(states.get(variant, {}))) for variant in variants]
    ids_and_states = zip(runs.read_column("run_id"), runs.read_column("state"), strict=True)
    done = {run_id for run_id, state in ids_and_states if state == RunState.done}

    def describe_row(result: AdjustedDifference, is_baseline: bool) -> ResultRow:
        difference = result.difference
        side = difference.sides[is_baseline]
        accounts = [run for run in run_usage.drop_pending_runs(difference.accounts) if run.run_id in done]
        issues = (run_usage.summarize_run_issues(accounts, variant, partners=not is_baseline) for variant in side)
        return ResultRow(
            variant=difference.against if is_baseline else difference.of,
            name=format_side(side, names),
            counts=dict(sum((states.get(variant, Counter()) for variant in side), Counter[str]())),
            issues=", ".join(filter(None, issues)),
            is_baseline=is_baseline,
            is_control=result.is_control and not is_baseline,
        )

    return [describe_row(ranked[0], True), *(describe_row(result, False) for result in ranked)]


def _count_trial_states(runs: Runs) -> dict[str, Counter[str]]:
    """The states of all planned trials, by variant. While trials are running, those without a run are waiting."""
    stopped = {trial["trial_id"] for trial in (runs.plan or EMPTY_PLAN).get("trials", ()) if "stop_reason" in trial}
    counts: dict[str, Counter[str]] = {}
    for run_id, trial_id, variant, state, reason in zip(
        *map(runs.read_column, ("run_id", "trial_id", "variant", "state", "finish_reason")), strict=True
    ):
        if not run_id.endswith(UNTRAINED_SUFFIX):
            is_stopped = trial_id in stopped and state in (RunState.interrupted, RunState.failed)
            counts.setdefault(variant, Counter())[
                name_run_state(RunState.stopped if is_stopped else state, reason)
            ] += 1
    waiting = PLANNED if any(RunState.running in states for states in counts.values()) else str(RunState.missing)
    for trial in runs.missing:
        counts.setdefault(str(trial["variant"]), Counter())[waiting] += 1
    return counts

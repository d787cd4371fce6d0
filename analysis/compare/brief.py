"""The short form of a comparison: the answer, tables of the main result and named metrics, caveats, the next step."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from math import isfinite

from minrl.analysis.compare import accounts
from minrl.analysis.compare.ablation import measure_ablation
from minrl.analysis.compare.accounts import listed
from minrl.analysis.compare.advice import most_useful
from minrl.analysis.compare.beside import NO_HEADLINE, Column
from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.compare.dependence import caveat, rank_costly_at_equal_tokens
from minrl.analysis.compare.difference import PLUS_MINUS, PairedDifference, endpoint_words, ratio_text
from minrl.analysis.compare.estimator import Method
from minrl.analysis.compare.notes import ABOUT_RUNS, Note, NoteKind, other_than
from minrl.analysis.compare.points import in_points, unit_of
from minrl.analysis.compare.ranking import Ranked, are_single
from minrl.analysis.measures.endpoints import AVERAGED, KL_TO_BASE, METRIC
from minrl.analysis.measures.statuses import Status
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import drafts
from minrl.analysis.statistics.means import LEAST
from minrl.core.text_table import aligned
from minrl.core.values import few, plural

AFTER_TRAINING = "The evaluation after training uses weights averaged over the late steps, to lower the noise."
_NAMED = 3  # variants in the answer
_ROWS, _DRAFTED = 20, 8  # rows of the table, and of a draft's table
_SIDES = (("higher", True), ("lower", False))


@dataclass(frozen=True, repr=False)
class Brief:
    """answer: one sentence. table: the lines of all tables. caveats: only those that these runs cause.

    parts: the lines of the ablation table, if the study changes one part at a time.
    """

    answer: str
    table: Sequence[str]
    caveats: Sequence[str]
    next_step: str | None
    parts: Sequence[str] = ()

    @property
    def body(self) -> list[str]:
        """The lines between the answer and the next step."""
        parts = [line for line in self.parts if line not in self.caveats]
        return [*self.table, *(["", *parts] if parts else []), "", *self.caveats]

    def __repr__(self) -> str:
        lines = [self.answer, "", *self.body]
        if self.next_step:
            lines.append(f"Next: {self.next_step}")
        return "\n".join(lines).strip()


def brief(comparisons: Comparisons, columns: Sequence[Column], are_named: bool = False) -> Brief:
    """Summarises the table `columns`. Headlines get a table, and significant differences elsewhere get one line.

    are_named: the user has chosen the columns, so each gets a table.
    """
    main = [column for column in columns if column.is_headline] or [columns[0]]
    ranked = [result for column in main for result in column.ranked]
    requested_columns = columns[1:] if are_named else []
    if drafts.list_open_questions([comparisons.runs], are_named):
        return _draft(comparisons, [main[0], *requested_columns])
    shown = [*main, *requested_columns]
    answer = _answer(main) if columns[0].is_headline else NO_HEADLINE
    obstacle = _obstacle(_deciding(main)) if columns[0].is_headline else None
    stated_reason = obstacle.untested if obstacle else None
    names = {variant: variant for variant in comparisons.variants}
    has_single_variant_sides = all(len(side) == 1 for result in ranked for side in result.difference.sides)
    token_caveat = caveat(comparisons, ranked[0].difference.against, names) if has_single_variant_sides else None
    caveats = list(_caveats(main, stated_reason))
    caveats += [line for column in requested_columns for line in _own_caveats(column, stated_reason, caveats)]
    remarks = [
        *caveats,
        token_caveat,
        _untested_cost(comparisons, main[0]),
        _other_metrics([column for column in columns if column not in shown]),
    ]
    if any(column.definition.key == AVERAGED for column in shown):
        remarks.append(AFTER_TRAINING)
    step = most_useful(comparisons, ranked)
    table = [line for column in shown for line in ("", *_table(column))][1:]
    ablation = measure_ablation(comparisons, main[0])
    parts = ablation.lines if ablation and ablation.is_systematic else ()
    return Brief(answer, table, list(dict.fromkeys(filter(None, remarks))), step.text if step else None, parts)


def _draft(comparisons: Comparisons, columns: Sequence[Column]) -> Brief:
    """For files that allow several readings: the open questions, the assumed reading, and untested differences."""
    sources = comparisons.sources
    table = [
        *drafts.format_draft_study_files(sources),
        *(line for column in columns for line in ("", *_draft_table(column))),
    ]
    return Brief("\n".join(drafts.format_draft_heading(sources)), table, [], f"{drafts.format_draft_advice(sources)}.")


def _draft_table(column: Column) -> list[str]:
    differences = [result.difference for result in column.ranked]
    first = next((difference for difference in differences if difference.n), differences[0])
    level = _level(column, first)
    rows = []
    for difference in differences[:_DRAFTED]:
        effect = in_points(difference, difference.effect) if difference.n else "-"
        rows.append([difference.of, effect, plural(difference.counts[0], "run")])
    if len(differences) > _DRAFTED:
        rows.append([f"({len(differences) - _DRAFTED} more)", "", ""])
    relation = _subtraction_words(first)
    title = f"{_as_title(column.words, first)}, {relation} {first.against}{level}, not tested"
    return [title, *aligned(rows, "lrl")]


# --- the answer -------------------------------------------------------------------------------------------------------


def _deciding(main: Sequence[Column]) -> Column:
    """The first main result with a clear difference, or else the first."""
    return next((column for column in main if any(result.is_clear for result in column.ranked)), main[0])


def _obstacle(column: Column) -> PairedDifference | None:
    """If no variant can be compared, the difference whose reason the answer states."""
    differences = [result.difference for result in column.ranked]
    if any(difference.n and not difference.failure for difference in differences):
        return None
    return next((difference for difference in differences if difference.failure), differences[0])


def _answer(main: Sequence[Column]) -> str:
    """One sentence. If there are several main results, it is about the first with a clear difference."""
    column = _deciding(main)
    ranked = column.ranked
    endpoint_suffix = f" in {ranked[0].difference.endpoint}" if len(main) > 1 else ""
    compared = [result.difference for result in ranked if result.difference.n and not result.difference.failure]
    if (first := _obstacle(column)) is not None:
        return f"{_name(first, 0)} cannot be compared with {_name(first, 1)}, because {first.untested}."
    against = _name(compared[0], 1)
    if clear := [result for result in ranked if result.is_clear]:
        verdicts = dict.fromkeys(result.verdict for result in clear)
        parts = [_clear_result([result for result in clear if result.verdict == word], against) for word in verdicts]
        return f"{'; '.join(parts)}{endpoint_suffix} ({_runs([result.difference for result in clear])})."
    if doubted := [result.difference for result in ranked if result.is_in_doubt]:
        return f"The difference of {_names(doubted)} from {against}{endpoint_suffix} depends on {doubted[0].doubt}."
    if tested := [difference for difference in compared if difference.is_tested]:
        subject = _name(tested[0], 0) if len(ranked) == 1 else "any variant"
        widest = max(tested, key=lambda difference: max(-difference.low, difference.high))
        max_difference = f"{in_points(widest, max(-widest.low, widest.high), '')}{_unit(widest)}"
        allowed = f"; differences of up to {max_difference} remain possible" if widest.low < 0 < widest.high else ""
        return f"{_runs(tested)} cannot tell {subject} from {against}{endpoint_suffix}{allowed}."
    if are_single(ranked):
        subject = "the difference" if len(ranked) == 1 else "any of these differences"
        return f"With one run each, {subject} may be chance."
    if any(min(difference.counts) < LEAST for difference in compared):
        return f"{_runs(compared)} are too few for a test."
    return "These runs have too few base models for a test."


def _clear_result(ranked: Sequence[Ranked], against: str) -> str:
    """``a and b are better than grpo by 3.5 to 3.7 points``."""
    differences = sorted((result.difference for result in ranked), key=lambda difference: abs(difference.effect))
    if all(difference.ratio for difference in differences):
        factors = sorted(max(ratio.value, 1 / ratio.value) for difference in differences if (ratio := difference.ratio))
        size = f"a factor of {' to '.join(dict.fromkeys(f'{factor:.2f}' for factor in (factors[0], factors[-1])))}"
    else:
        ends = dict.fromkeys(
            in_points(difference, abs(difference.effect), "") for difference in (differences[0], differences[-1])
        )
        size = " to ".join(ends) + _unit(differences[0])
    names = _names([result.difference for result in ranked])
    return f"{names} {'is' if len(differences) == 1 else 'are'} {ranked[0].verdict} than {against} by {size}"


def _name(difference: PairedDifference, side: int) -> str:
    variants = difference.sides[side]
    return variants[0] if len(variants) == 1 else f"the mean of {listed(variants)}"


def _names(differences: Sequence[PairedDifference]) -> str:
    count = len(differences)
    return listed(_name(difference, 0) for difference in differences) if count <= _NAMED else plural(count, "variant")


def _unit(difference: PairedDifference) -> str:
    return f" {unit}" if (unit := unit_of(difference)) else ""


def _runs(differences: Sequence[PairedDifference]) -> str:
    """``10 seeds``, or ``3 to 5 runs`` without pairs, with the number of collapses if there are any."""
    counts = sorted({count for difference in differences for count in difference.counts})
    are_pairs = all(
        difference.method is not Method.welch and len(set(difference.counts)) == 1 for difference in differences
    )
    span = f"{counts[0]} to {counts[-1]}" if len(counts) > 1 else str(counts[0])
    text = f"{span} seeds" if are_pairs else f"{span} runs"
    collapsed = len({run.run_id for difference in differences for run in difference.accounts if run.collapse})
    if collapsed:
        text += f" with {plural(collapsed, 'collapse')}"
    ends = [difference.until for difference in differences if difference.until is not None]
    if not ends:
        return text
    if len(ends) < len(differences):
        text += ", some"
    return f"{text} up to step {min(ends)}"


# --- the table --------------------------------------------------------------------------------------------------------


def _table(column: Column) -> list[str]:
    differences = [result.difference for result in column.ranked]
    first = next((difference for difference in differences if difference.n), differences[0])
    is_ratio = (
        all(difference.ratio for difference in differences if difference.n and not difference.failure)
        and first.ratio is not None
    )
    title = _title(column, first, is_ratio)
    shown = column.ranked
    if len(shown) > _ROWS + 1:
        shown = [*shown[: _ROWS // 2], *shown[-_ROWS // 2 :]]
    rows = [
        [_name(result.difference, 0), *_size(result.difference, is_ratio), _remark(result, column)] for result in shown
    ]
    if len(shown) < len(column.ranked):
        rows.insert(_ROWS // 2, [f"({len(column.ranked) - _ROWS} more)", "", "", ""])
    return [title, *aligned(rows, "lrll")]


def _title(column: Column, first: PairedDifference, is_ratio: bool) -> str:
    words = column.definition.timed_subject + first.budget.at_equal
    if column.definition.key == AVERAGED:  # `AFTER_TRAINING` explains it below the table
        words = "held-out accuracy after training"
    relation = "times that of" if is_ratio else _subtraction_words(first)
    title = f"{_as_title(words, first)}, {relation} {_name(first, 1)}"
    if first.ratio is None:
        title += _level(column, first)
    if any(result.difference.is_tested for result in column.ranked):
        title += ", 95% interval" if is_ratio else f", {PLUS_MINUS} 95%"
    if first.direction < 0:
        title += "; lower is better"
    return title


def _subtraction_words(difference: PairedDifference) -> str:
    """``points above``, or ``minus`` for a metric without a unit."""
    unit = unit_of(difference)
    return f"{unit} above" if unit else "minus"


def _level(column: Column, first: PairedDifference) -> str:
    """The baseline's mean, unless the rows are compared with it at different steps."""
    ends = {result.difference.until for result in column.ranked if result.difference.n}
    return f" ({in_points(first, column.level, '')})" if isfinite(column.level) and len(ends) < 2 else ""


def _as_title(words: str, difference: PairedDifference) -> str:
    """Capitalises the first letter, unless the text starts with the name of a metric."""
    return words if words.startswith(difference.metric.removeprefix(METRIC)) else words[:1].upper() + words[1:]


def _size(difference: PairedDifference, is_ratio: bool) -> tuple[str, str]:
    """The difference and its interval."""
    if not difference.n or difference.failure:
        return "-", ""
    if is_ratio and difference.ratio is not None:
        return ratio_text(difference)
    interval = ""
    if difference.is_tested:
        interval = f"{PLUS_MINUS} {in_points(difference, difference.half_width, '')}"
    return in_points(difference, difference.effect), interval


def _remark(ranked: Ranked, column: Column) -> str:
    """The verdict, or what there is in place of a test, and what is special about the row's runs."""
    difference = ranked.difference
    if not difference.n or difference.failure:
        verdict = "not compared"
    elif difference.is_tested:
        verdict = ranked.verdict or (f"depends on {difference.doubt}" if ranked.is_in_doubt else "unclear")
    elif difference.n > 1 and difference.has_pairs:
        verdict = f"by seed: {few([in_points(difference, value) for value in difference.units['difference']], LEAST)}"
    elif isfinite(difference.half_width):
        noise_source = "other problems" if difference.over_problems else f"repeats of {difference.repeated}"
        verdict = f"no test; {noise_source} could move it by {in_points(difference, difference.half_width, '')}"
    else:
        verdict = ""
    has_other_endpoint = difference.n and endpoint_words(difference) != column.words
    cost = str(difference.cost) if difference.cost and difference.cost.is_large else ""
    return "; ".join(
        filter(None, (verdict, cost, difference.mark, f"in {difference.endpoint}" if has_other_endpoint else ""))
    )


# --- caveats ----------------------------------------------------------------------------------------------------------


def _caveats(main: Sequence[Column], stated_reason: str | None) -> Iterator[str]:
    """Yields the caveats of these columns, except `stated_reason`, which the answer already gives."""
    differences = [result.difference for column in main for result in column.ranked]
    for difference in differences:
        if difference.untested not in (None, stated_reason):
            yield f"{_name(difference, 0)} is not compared, because {difference.untested}."
    for difference in (
        result.difference for result in main[0].ranked if result.difference.without_collapsed is not None
    ):
        yield _collapses(difference)
    rows_by_note: dict[Note, dict[str, None]] = {}
    for difference in differences:
        if difference.n:
            for note in other_than(difference.notes, NoteKind.not_tested, NoteKind.cost):  # rows show the cost
                rows_by_note.setdefault(note, {})[difference.of] = None
    for note, rows in rows_by_note.items():
        names_its_variants = note.kind in ABOUT_RUNS or not note.label
        if names_its_variants or len(rows) == len({difference.of for difference in differences}):
            yield f"{note.capitalized}."
        else:
            yield f"{few(list(rows), _NAMED)}: {note}."
    if any(map(_has_spare_runs, differences)):
        yield "--unpaired also uses the runs without a partner."


def _untested_cost(comparisons: Comparisons, main: Column) -> str | None:
    """Why a variant with a much higher or lower cost has no test at equal tokens."""
    differences = [ranked.difference for ranked in main.ranked if ranked.difference.is_tested]
    for ranked in rank_costly_at_equal_tokens(comparisons, differences, main.endpoint).values():
        if ranked.difference.failure:
            return f"There is no test at equal tokens, because {ranked.difference.untested}."
    return None


def _has_spare_runs(difference: PairedDifference) -> bool:
    """Whether a paired test leaves out seeds that only one side has trained."""
    return difference.is_tested and any(run.condition is Status.not_run for run in difference.accounts)


def _own_caveats(column: Column, stated_reason: str | None, main_caveats: Sequence[str]) -> list[str]:
    """The caveats of a further metric that the main result does not have, each with the metric's name."""
    words = _as_title(column.definition.timed_subject, column.ranked[0].difference)
    return [f"{words}: {line}" for line in _caveats([column], stated_reason) if line not in main_caveats]


def _collapses(difference: PairedDifference) -> str:
    """A sentence on how many runs collapsed, and on the difference without them."""
    rest = difference.without_collapsed
    assert rest is not None
    counts = [
        f"{name}: {count}"
        for side in difference.sides
        for name in side
        if (count := accounts.collapse_count(difference.accounts, name))
    ]
    size = " ".join(filter(None, _size(rest, rest.ratio is not None)))
    name = _name(difference, 0)
    return f"Without collapsed runs ({'; '.join(counts)}), {name} has {size}. The table has the mean of all."


def _other_metrics(columns: Sequence[Column]) -> str | None:
    """The other metrics in which variants clearly differ."""
    parts = []
    for column in columns:
        clear = [result for result in column.ranked if result.is_clear and result.difference.budget is XAxis.step]
        sides = {
            word: [result.difference for result in clear if (result.difference.effect > 0) == is_higher]
            for word, is_higher in _SIDES
        }
        if phrases := [word + _for_variants(side, len(column.ranked)) for word, side in sides.items() if side]:
            name = "KL" if column.definition.subject == KL_TO_BASE else column.definition.curve_words
            parts.append(f"{name} is {listed(phrases)}")
    return f"Also: {few(parts, _NAMED, '; ')}." if parts else None


def _for_variants(differences: Sequence[PairedDifference], rows: int) -> str:
    variants = _names(differences) if len(differences) == 1 else plural(len(differences), "variant")
    return "" if rows == 1 else f" for {variants}"

"""The one description of a result: the answer, its rows and columns, caveats, and the next step.

The terminal, a sweep's summary, MLflow, notebooks, the dashboard and tables for papers only lay it out.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace

from minrl.analysis.compare.ablation import measure_ablation
from minrl.analysis.compare.advice import choose_most_urgent_step
from minrl.analysis.compare.baseline_table import (
    NO_HEADLINE,
    EndpointColumn,
    choose_default_endpoints,
    compare_named_evaluations,
    compare_with_baseline,
)
from minrl.analysis.compare.best_value_tables import format_best_values
from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.compare.dependence import format_equal_token_caveat, rank_costly_at_equal_tokens
from minrl.analysis.compare.difference import PairedDifference
from minrl.analysis.compare.estimator import ComparisonMethod
from minrl.analysis.compare.notes import RUN_NOTE_KINDS, ComparisonNote, NoteKind, exclude_note_kinds
from minrl.analysis.compare.percentage_points import format_in_points, get_display_unit
from minrl.analysis.compare.ranking import AdjustedDifference, are_single_runs, exclude_controls
from minrl.analysis.compare.result_columns import (
    TRAINING_HEADINGS,
    capitalize_title,
    describe_compared_column,
    describe_mean_column,
    describe_side_columns,
    format_baseline_mean,
    hide_pending_runs,
    name_evaluation_column,
)
from minrl.analysis.compare.result_lines import format_main_table, format_other_measures
from minrl.analysis.compare.result_table import (
    ColumnRole,
    ResultColumn,
    ResultRow,
    describe_difference,
    describe_rows,
    describe_untested_columns,
    explain_cell_notation,
    format_side,
)
from minrl.analysis.compare.run_usage import join_with_conjunction
from minrl.analysis.compare.score_remarks import list_score_remarks
from minrl.analysis.compare.unanswered import describe_unanswered
from minrl.analysis.measures.headlines import is_higher_better
from minrl.analysis.measures.named_evaluations import list_evaluation_columns
from minrl.analysis.measures.statuses import CompletionStatus
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import drafts
from minrl.analysis.runs.slices import describe_averaged_axes
from minrl.analysis.runs.tuning import describe_tuned_settings
from minrl.analysis.statistics.means import ALPHA, MIN_UNITS
from minrl.core.errors import ConfigError
from minrl.core.text_table import align_columns
from minrl.core.values import join_truncated, pluralize

_MAX_NAMED = 3  # variants in the answer
_MAX_DRAFT_ROWS = 8
_DIRECTIONS = (("higher", True), ("lower", False))


@dataclass(frozen=True, repr=False)
class Brief:
    """A result as plain data. It prints like ``minrl compare``.

    answer: one sentence. rows: the baseline, then the largest gain first. columns: the main result first.
    against: the baseline's row. None if nothing is compared; the columns then have only means, and `answer` says why.
    caveats: only those that these runs cause. is_tested: there are enough runs for intervals.
    parts: the lines of the ablation table, if the study changes one part at a time.
    best_values: the lines with the score by the value of an axis, and with the differences at the best values.
    draft: for files that allow several readings, the lines that stand in for the tables. There are no columns then.
    """

    answer: str
    rows: Sequence[ResultRow] = ()
    columns: Sequence[ResultColumn] = ()
    against: str | None = None
    caveats: Sequence[str] = ()
    next_step: str | None = None
    is_tested: bool = False
    parts: Sequence[str] = ()
    draft: Sequence[str] = ()
    best_values: Sequence[str] = ()

    @property
    def main(self) -> ResultColumn:
        """The first column."""
        return self.columns[0]

    def select_columns(self, *roles: ColumnRole) -> list[ResultColumn]:
        """The columns with these roles, in their order."""
        return [column for column in self.columns if column.role in roles]

    @property
    def table(self) -> Sequence[str]:
        """The lines of a table for each main result."""
        columns = self.select_columns("main") if self.against else []
        return self.draft or [line for column in columns for line in ("", *format_main_table(self.rows, column))][1:]

    @property
    def other_measures(self) -> Sequence[str]:
        """The lines of the table with greedy accuracy, pass@k, entropy and KL."""
        return format_other_measures(self.rows, self.columns) if self.against else []

    @property
    def legend(self) -> str:
        """What a table with stars must add about its columns."""
        others = [column for column in self.columns if column.role != "main"]
        return " ".join([describe_untested_columns(others), *explain_cell_notation(others)]).strip()

    @property
    def body(self) -> list[str]:
        """The lines between the answer and the next step."""
        parts = [line for line in self.parts if line not in self.caveats]
        tables = (self.table, self.best_values, self.other_measures, parts)
        return [*(line for table in tables if table for line in (*table, "")), *self.caveats]

    def __repr__(self) -> str:
        lines = [self.answer, "", *self.body]
        if self.next_step:
            lines.append(f"Next: {self.next_step}")
        return "\n".join(lines).strip()


def describe_result(comparisons: Comparisons, against: str) -> Brief:
    """All variants compared with `against`. If none can be compared, their means, and the reason.

    The caveats end with the averaged axes and the tuned settings, which `Study.table` reports as notes.
    """
    if len(comparisons.variants) < 2:
        return describe_means(comparisons)
    try:
        result = build_brief(comparisons, compare_with_baseline(comparisons, against))
    except ConfigError as error:
        return describe_means(comparisons, f"No verdict: {str(error).splitlines()[0].removesuffix('.')}.")
    notes = (describe_averaged_axes(comparisons.runs), describe_tuned_settings(comparisons.runs))
    return replace(result, caveats=[*result.caveats, *filter(None, notes)])


def describe_means(comparisons: Comparisons, answer: str = "") -> Brief:
    """The means of all variants, without any comparison. It has no columns if the runs have logged nothing to show."""
    rows = describe_rows(comparisons.runs, comparisons.variants, [])
    endpoints = choose_default_endpoints(comparisons.runs)
    if not endpoints:
        return Brief(answer, rows)
    main = describe_mean_column(comparisons, endpoints[0], "main")
    side = describe_side_columns(comparisons, main, comparisons.endpoints.define(main.endpoint), [])
    evaluations = [
        name_evaluation_column(describe_mean_column(comparisons, evaluation.endpoint, "evaluation"), evaluation)
        for evaluation in list_evaluation_columns(comparisons.runs)
    ]
    described = {column.endpoint for column in (main, *evaluations)}
    others = [
        describe_mean_column(comparisons, endpoint, _choose_role(endpoint))
        for endpoint in endpoints[1:]
        if comparisons.endpoints.resolve(endpoint) not in described
    ]
    notes = dict.fromkeys(note for column in evaluations for note in column.notes)
    caveats = [*notes, *_explain_low_scores(comparisons, [main, *evaluations], None)]
    return Brief(answer, rows, [main, *side, *evaluations, *others], caveats=caveats)


def _choose_role(endpoint: str) -> ColumnRole:
    return "training" if endpoint in TRAINING_HEADINGS else "other"


def build_brief(
    comparisons: Comparisons, columns: Sequence[EndpointColumn], are_named: bool = False, is_detailed: bool = False
) -> Brief:
    """Summarises the table `columns`. Each headline gets a table, and the usual other measures share one.

    Significant differences in further metrics get one line.

    are_named: the user has chosen the columns, so each gets a table.
    is_detailed: for one table of all columns. The answer names its endpoint, and a draft has columns, too.
    """
    main = [column for column in columns if column.is_headline] or [columns[0]]
    ranked = [result for column in main for result in column.ranked]
    requested_columns = columns[1:] if are_named else []
    if not is_detailed and drafts.list_open_questions([comparisons.runs], are_named):
        return _build_draft_brief(comparisons, [main[0], *requested_columns])
    shown = [*main, *requested_columns]
    obstacle = _find_blocked_comparison(_find_deciding_column(main)) if columns[0].is_headline else None
    stated_reason = obstacle.untested if obstacle else None
    has_single_variant_sides = all(len(side) == 1 for result in ranked for side in result.difference.sides)
    against = ranked[0].difference.against
    token_caveat = format_equal_token_caveat(comparisons, against) if has_single_variant_sides else None
    caveats = list(_list_caveats(main, stated_reason))
    evaluations = compare_named_evaluations(comparisons, main[0])
    caveats += [f"{evaluation.note}." for evaluation in evaluations if evaluation.note]
    endpoints = [column.endpoint for column in shown]
    evaluations = {evaluation: column for evaluation, column in evaluations.items() if column.endpoint not in endpoints}
    extra = [*requested_columns, *evaluations.values()]
    caveats += [line for column in extra for line in _list_extra_caveats(column, stated_reason, caveats)]
    endpoints += [evaluation.endpoint for evaluation in evaluations]
    others = [column for column in columns if column.endpoint not in endpoints]
    remarks = [
        *caveats,
        _explain_unclear_intervals(main),
        _describe_other_lengths(main),
        token_caveat,
        *_explain_missing_token_tests(comparisons, main[0]),
        _summarize_other_metrics([column for column in others if column.endpoint not in TRAINING_HEADINGS], main[0]),
    ]
    step = choose_most_urgent_step(comparisons, ranked)
    ablation = measure_ablation(comparisons, main[0])
    differences = [result.difference for result in main[0].ranked]
    described = [describe_compared_column(comparisons, column, "main") for column in shown]
    described += describe_side_columns(comparisons, described[0], main[0].definition, differences)
    described += [
        name_evaluation_column(describe_compared_column(comparisons, column, "evaluation"), evaluation)
        for evaluation, column in evaluations.items()
    ]
    described += [describe_compared_column(comparisons, column, _choose_role(column.endpoint)) for column in others]
    remarks += _explain_low_scores(comparisons, described, against)
    return Brief(
        describe_answer(columns, names_endpoint=is_detailed),
        rows=describe_rows(comparisons.runs, comparisons.variants, main[0].ranked),
        columns=described,
        against=against,
        caveats=list(dict.fromkeys(filter(None, remarks))),
        next_step=step.text if step else None,
        is_tested=all(difference.has_interval for difference in differences if difference.n),
        parts=ablation.lines if ablation and ablation.is_systematic else (),
        best_values=format_best_values(comparisons, main[0]),
    )


def _build_draft_brief(comparisons: Comparisons, columns: Sequence[EndpointColumn]) -> Brief:
    """For files that allow several readings: the open questions, the assumed reading, and untested differences."""
    sources = comparisons.sources
    table = [
        *drafts.format_draft_study_files(sources),
        *(line for column in columns for line in ("", *_format_draft_table(column))),
    ]
    heading = "\n".join(drafts.format_draft_heading(sources))
    return Brief(heading, next_step=f"{drafts.format_draft_advice(sources)}.", draft=table)


def _format_draft_table(column: EndpointColumn) -> list[str]:
    differences = [result.difference for result in column.ranked]
    first = next((difference for difference in differences if difference.n), differences[0])
    numbers = column.numbers
    rows = []
    for difference in differences[:_MAX_DRAFT_ROWS]:
        effect = numbers.number(difference.effect, "+") if difference.n else "-"
        rows.append([difference.names[0], effect, pluralize(difference.counts[0], "run")])
    if len(differences) > _MAX_DRAFT_ROWS:
        rows.append([f"({len(differences) - _MAX_DRAFT_ROWS} more)", "", ""])
    level = format_baseline_mean(column)
    title = f"{capitalize_title(column.words, first)}, {numbers.subtraction} {first.names[1]}{level}, not tested"
    return [title, *align_columns(rows, "lrl")]


# --- the answer -------------------------------------------------------------------------------------------------------


def _find_deciding_column(main: Sequence[EndpointColumn]) -> EndpointColumn:
    """The first main result with a clear difference, or else the first."""
    decided = (column for column in main if any(result.is_clear for result in exclude_controls(column.ranked)))
    return next(decided, main[0])


def _find_blocked_comparison(column: EndpointColumn) -> PairedDifference | None:
    """If no variant can be compared, the difference whose reason the answer states."""
    differences = [result.difference for result in exclude_controls(column.ranked)]
    if any(difference.n and not difference.failure for difference in differences):
        return None
    return next((difference for difference in differences if difference.failure), differences[0])


def describe_answer(columns: Sequence[EndpointColumn], names_endpoint: bool = False) -> str:
    """The result in one sentence. If there are several main results, it is about the first with a clear difference.

    names_endpoint: also names a single main result, for a sentence that no title of a table follows.
    """
    if not columns[0].is_headline:
        return NO_HEADLINE
    main = [column for column in columns if column.is_headline]
    column = _find_deciding_column(main)
    competing = exclude_controls(column.ranked)
    ranked = _select_equal_lengths(competing)
    endpoint_suffix = f" in {ranked[0].difference.label}" if names_endpoint or len(main) > 1 else ""
    if holds_at := next((result.difference.holds_at for result in ranked if result.difference.holds_at), ""):
        endpoint_suffix += f" {holds_at}"
    compared = [result.difference for result in ranked if result.difference.n and not result.difference.failure]
    if (first := _find_blocked_comparison(column)) is not None:
        if first.has_numbers:
            return _explain_missing_verdict(first)
        return (
            f"{_format_side_name(first, 0)} cannot be compared with {_format_side_name(first, 1)}, because "
            f"{first.untested}."
        )
    against = _format_side_name(compared[0], 1)
    if clear := [result for result in ranked if result.is_clear]:
        verdicts = dict.fromkeys(result.verdict for result in clear)
        parts = [
            _describe_significant([result for result in clear if result.verdict == word], against) for word in verdicts
        ]
        size = _describe_sample_size([result.difference for result in clear])
        luck = ", corrected for luck" if any(result.difference.is_corrected for result in clear) else ""
        return f"{'; '.join(parts)}{endpoint_suffix} ({size}{luck})."
    if doubted := [result.difference for result in ranked if result.is_in_doubt]:
        return (
            f"The difference of {_format_variant_names(doubted)} from {against}{endpoint_suffix} depends on "
            f"{doubted[0].doubt}."
        )
    if tested := [difference for difference in compared if difference.is_tested]:
        subject = "any variant" if len(tested) == len(ranked) else "any tested variant"
        if len(tested) == 1:
            subject = _format_side_name(tested[0], 0)
        elif len(ranked) < len(competing):
            subject += " with as many steps"
        widest = max(tested, key=lambda difference: max(-difference.low, difference.high))
        max_difference = f"{format_in_points(widest, max(-widest.low, widest.high), '')}{_format_unit_suffix(widest)}"
        allowed = f"; differences of up to {max_difference} remain possible" if widest.low < 0 < widest.high else ""
        return f"{_describe_sample_size(tested)} cannot tell {subject} from {against}{endpoint_suffix}{allowed}."
    if are_single_runs(ranked):
        subject = "the difference" if len(ranked) == 1 else "any of these differences"
        return f"With one run each, {subject} may be chance."
    if any(min(difference.counts) < MIN_UNITS for difference in compared):
        verb = "is" if all(difference.counts == (1, 1) for difference in compared) else "are"
        return f"{_describe_sample_size(compared)} {verb} too few for a test."
    return "These runs have too few base models for a test."


def _select_equal_lengths(ranked: Sequence[AdjustedDifference]) -> Sequence[AdjustedDifference]:
    """The variants that have trained as long as the baseline, or all if none of these can be compared."""

    def has_equal_lengths(difference: PairedDifference) -> bool:
        lengths = {run.length for run in difference.accounts if run.used and run.is_planned and not run.is_untrained}
        return len(lengths) < 2 or difference.until is not None or difference.budget is not XAxis.step

    equal = [result for result in ranked if has_equal_lengths(result.difference)]
    return equal if any(result.difference.n and not result.difference.failure for result in equal) else ranked


def _describe_other_lengths(main: Sequence[EndpointColumn]) -> str | None:
    competing = exclude_controls(_find_deciding_column(main).ranked)
    equal = {result.difference.of for result in _select_equal_lengths(competing)}
    if others := [result.difference.names[0] for result in competing if result.difference.of not in equal]:
        names = join_truncated(others, _MAX_NAMED)
        return f"The first sentence leaves out variants with another number of steps than the baseline: {names}."
    return None


def _explain_missing_verdict(difference: PairedDifference) -> str:
    return f"{_format_side_name(difference, 0)} gets no verdict, because {difference.untested}."


def _describe_significant(ranked: Sequence[AdjustedDifference], against: str) -> str:
    """``a and b are better than grpo by 3.5 to 3.7 points``."""
    differences = sorted((result.difference for result in ranked), key=lambda difference: abs(difference.effect))
    if all(difference.ratio for difference in differences):
        factors = sorted(max(ratio.value, 1 / ratio.value) for difference in differences if (ratio := difference.ratio))
        size = f"a factor of {' to '.join(dict.fromkeys(f'{factor:.2f}' for factor in (factors[0], factors[-1])))}"
    else:
        ends = dict.fromkeys(
            format_in_points(difference, abs(difference.effect), "") for difference in (differences[0], differences[-1])
        )
        size = " to ".join(ends) + _format_unit_suffix(differences[0])
    names = _format_variant_names([result.difference for result in ranked])
    return f"{names} {'is' if len(differences) == 1 else 'are'} {ranked[0].verdict} than {against} by {size}"


def _format_side_name(difference: PairedDifference, side: int) -> str:
    return format_side(difference.sides[side], difference.display_names)


def _format_variant_names(differences: Sequence[PairedDifference]) -> str:
    count = len(differences)
    return (
        join_with_conjunction(_format_side_name(difference, 0) for difference in differences)
        if count <= _MAX_NAMED
        else pluralize(count, "variant")
    )


def _format_unit_suffix(difference: PairedDifference) -> str:
    return f" {unit}" if (unit := get_display_unit(difference)) else ""


def _describe_sample_size(differences: Sequence[PairedDifference]) -> str:
    """``10 seeds``, or ``3 to 5 runs`` without pairs, with the number of collapses if there are any."""
    counts = sorted({count for difference in differences for count in difference.counts})
    are_pairs = all(
        difference.method is not ComparisonMethod.welch and len(set(difference.counts)) == 1
        for difference in differences
    )
    unit = "seed" if are_pairs else "run"
    text = f"{counts[0]} to {counts[-1]} {unit}s" if len(counts) > 1 else pluralize(counts[0], unit)
    collapsed = len({run.run_id for difference in differences for run in difference.accounts if run.collapse})
    if collapsed:
        text += f" with {pluralize(collapsed, 'collapse')}"
    ends = [difference.until for difference in differences if difference.until is not None]
    if not ends:
        return text
    if len(ends) < len(differences):
        text += ", some"
    return f"{text} up to step {min(ends)}"


# --- caveats ----------------------------------------------------------------------------------------------------------


def _list_caveats(main: Sequence[EndpointColumn], stated_reason: str | None) -> Iterator[str]:
    """Yields the caveats of these columns, except `stated_reason`, which the answer already gives."""
    differences = [hide_pending_runs(result.difference) for column in main for result in column.ranked]
    for difference in differences:
        if difference.untested in (None, stated_reason):
            continue
        if difference.has_numbers:
            yield _explain_missing_verdict(difference)
        else:
            yield f"{_format_side_name(difference, 0)} is not compared, because {difference.untested}."
    for result in exclude_controls(main[0].ranked):
        if result.difference.without_collapsed is not None:
            yield _describe_without_collapsed(result.difference)
    controls = {result.difference.of for result in main[0].ranked if result.is_control}
    rows_by_note: dict[ComparisonNote, dict[str, None]] = {}
    for difference in differences:
        if difference.n:
            for note in exclude_note_kinds(difference.notes, NoteKind.not_tested, NoteKind.cost):  # rows show the cost
                if note.kind is not NoteKind.collapsed or not controls.issuperset(note.variants):  # its row counts them
                    rows_by_note.setdefault(note, {})[difference.names[0]] = None
    for note in exclude_note_kinds(rows_by_note, NoteKind.skipped_updates):  # a part of the method, for the details
        rows = rows_by_note[note]
        names_its_variants = note.kind in RUN_NOTE_KINDS or not note.label
        if names_its_variants or len(rows) == len({difference.of for difference in differences}):
            yield f"{note.capitalized}."
        else:
            yield f"{join_truncated(list(rows), _MAX_NAMED)}: {note}."
    if any(map(_has_unpaired_seeds, differences)):
        yield "--unpaired also uses the runs without a partner."


def _explain_unclear_intervals(main: Sequence[EndpointColumn]) -> str | None:
    """Why rows are unclear, although their intervals exclude 0."""
    unclear = [
        result
        for column in main
        for result in column.ranked
        if result.difference.is_tested and not (result.is_clear or result.is_in_doubt or result.difference.ratio)
        if result.difference.low > 0 or result.difference.high < 0
    ]
    if not unclear:
        return None
    first = min(unclear, key=lambda result: result.p)
    kinds = {note.kind for note in first.difference.notes}
    if first.difference.p < ALPHA or NoteKind.tries in kinds:
        cause = f"the correction for {first.num_tests} comparisons"
    elif NoteKind.earlier_looks in kinds:
        cause = "the correction for earlier tests"
    elif first.difference.doubt is not None:
        cause = f"allowing for {first.difference.doubt}"
    else:
        return None
    names = _format_variant_names(list({result.difference.of: result.difference for result in unclear}.values()))
    limit = "" if len(unclear) == 1 else "at least "
    return f"Unclear although the interval excludes 0: {names}. After {cause}, p is {limit}{first.p:.2g}."


def _explain_low_scores(comparisons: Comparisons, columns: Sequence[ResultColumn], against: str | None) -> list[str]:
    results = (column for column in columns if column.role in ("main", "evaluation"))
    unanswered = filter(None, (describe_unanswered(comparisons, column, against) for column in results))
    return [*unanswered, *list_score_remarks(comparisons, columns)]


def _explain_missing_token_tests(comparisons: Comparisons, main: EndpointColumn) -> Iterator[str]:
    """Why each variant with a much higher or lower cost has no test at equal tokens."""
    differences = [ranked.difference for ranked in main.ranked if ranked.difference.is_tested]
    for ranked in rank_costly_at_equal_tokens(comparisons, differences, main.endpoint).values():
        if ranked.difference.failure:
            name = _format_side_name(ranked.difference, 0)
            yield f"{name} has no test at equal tokens, because {ranked.difference.untested}."


def _has_unpaired_seeds(difference: PairedDifference) -> bool:
    """Whether a paired test leaves out seeds that only one side has trained."""
    return difference.is_tested and any(run.condition is CompletionStatus.not_run for run in difference.accounts)


def _list_extra_caveats(column: EndpointColumn, stated_reason: str | None, main_caveats: Sequence[str]) -> list[str]:
    """The caveats of a further metric that the main result does not have, each with the metric's name."""
    words = capitalize_title(column.definition.timed_subject, column.ranked[0].difference)
    return [f"{words}: {line}" for line in _list_caveats([column], stated_reason) if line not in main_caveats]


def _describe_without_collapsed(difference: PairedDifference) -> str:
    rest = difference.without_collapsed
    assert rest is not None
    cell = describe_difference(rest)
    size = f"{cell.effect} {cell.interval}".strip()
    return f"Without collapsed runs, {_format_side_name(difference, 0)} has {size}. The table has the mean of all."


def _summarize_other_metrics(columns: Sequence[EndpointColumn], main: EndpointColumn) -> str | None:
    """The other metrics in which variants clearly differ. A score that only repeats the main verdict is left out."""
    main_verdicts = {result.difference.of: result.verdict for result in main.ranked}
    parts = []
    for column in columns:
        clear = [
            result.difference
            for result in exclude_controls(column.ranked)
            if result.is_clear
            and result.difference.budget is XAxis.step
            and not (is_higher_better(column.definition) and result.verdict == main_verdicts[result.difference.of])
        ]
        phrases = []
        for word, is_higher in _DIRECTIONS:
            if side := [difference for difference in clear if (difference.effect > 0) == is_higher]:
                phrases.append(word if len(column.ranked) == 1 else f"{word} for {_format_variant_names(side)}")
        if phrases:
            parts.append(f"{column.definition.curve_words} is {', and '.join(phrases)}")
    return f"Also: {join_truncated(parts, _MAX_NAMED, '; ')}." if parts else None

"""Renders verdicts for the terminal: the short form, and the table with a row for each test of each claim."""

from collections.abc import Iterator, Sequence
from textwrap import wrap

from rich.console import Group, RenderableType
from rich.padding import Padding
from rich.rule import Rule
from rich.table import Table
from rich.text import Text

from minrl.analysis.claims import brief, outlook
from minrl.analysis.claims.budgets import describe_budget_verdicts
from minrl.analysis.claims.decision import ClaimStatus
from minrl.analysis.claims.gain import describe_gain
from minrl.analysis.claims.joint_evidence import format_verdict_headline, list_joint_evidence
from minrl.analysis.claims.sentences import (
    describe_inference_scope,
    format_corrected_p,
    format_finding_interval,
    format_finding_value,
    format_p_value,
    format_verdicts_preface,
    list_verdict_cautions,
    name_test_methods,
)
from minrl.analysis.claims.verdicts import (
    ClaimFinding,
    ClaimVerdict,
    describe_tested_runs,
    format_verdict_counts,
    verdict_column_heading,
)
from minrl.analysis.compare.notes import ComparisonNote
from minrl.analysis.compare.run_usage import merge_endpoint_notes
from minrl.core.text_table import align_columns
from minrl.core.values import pluralize

MIN_WIDTH_FOR_P = 120  # columns of a terminal that leave space for p-values
INDENT = 4
STATUS_COLOURS = {
    ClaimStatus.supported: "green",
    ClaimStatus.contradicted: "red",
    ClaimStatus.irrelevant: "cyan",
    ClaimStatus.partial: "cyan",
    ClaimStatus.undecided: "yellow",
    ClaimStatus.not_tested: "dim",
}
STATUS_SYMBOLS = {
    ClaimStatus.supported: "\N{CHECK MARK}",
    ClaimStatus.contradicted: "\N{BALLOT X}",
    ClaimStatus.irrelevant: "\N{ALMOST EQUAL TO}",
    ClaimStatus.undecided: "?",
}
LEGEND_NOTE = (
    "If no run collapses, the chance of any wrong verdict in one question is at most 5% (Bonferroni). effect: mean "
    "difference between runs, with its 95% interval. n: pairs of runs, or runs on the smaller side. "
    f"{' '.join(STATUS_SYMBOLS.values())}: this test alone holds, fails, finds no relevant difference, or is "
    "undecided. The row of a test is not corrected for the number of claims, and its p is two-sided. Intervals in "
    "sentences are joint: all of one question hold together with 95%."
)

# Headings and widths of the columns after a test. The text before them gets the remaining width.
_TEST_COLUMNS = (("holds if", 14), ("effect", 8), ("95% interval", 19), ("n", 3))
_P_COLUMN = ("p", 7)
_MIN_STATEMENT_WIDTH = 30  # columns for a statement
Columns = Sequence[tuple[str, int]]


def render_verdict_overview(verdicts: Sequence[ClaimVerdict], width: int) -> Text:
    """The answer, a row for each tested claim, and the caveats. Print it with ``soft_wrap=True``."""
    tested = brief.select_tested_verdicts(verdicts)
    cells = [
        [brief.format_yes_no_unclear(verdict), str(verdict.claim.id), "", brief.format_finding_effect(verdict.deciding)]
        for verdict in tested
    ]
    statement_width = max(width - max(map(len, align_columns(cells, "lrll")), default=0) - 2, _MIN_STATEMENT_WIDTH)
    rows, styles = [], []
    for verdict, (word, claim, _, difference) in zip(tested, cells, strict=True):
        first, *others = wrap(brief.format_claim_statement(verdict), statement_width, break_on_hyphens=False) or [""]
        rows += [[word, claim, first, difference], *(["", "", line, ""] for line in others)]
        styles += [STATUS_COLOURS[verdict.status]] * (1 + len(others))
    table = [Text(line) for line in align_columns(rows, "lrll")]
    for line, row, style in zip(table, rows, styles, strict=True):
        line.stylize(style, 0, len(row[0]))
    gain = [Text(text)] if (text := describe_gain(verdicts)) else []
    return Text("\n").join(
        [
            *gain,
            Text(brief.summarize_verdicts(verdicts), "bold"),
            *table,
            *map(Text, brief.list_claim_caveats(verdicts)),
            *(_render_lines_to_add(verdicts) if brief.lists_needed_runs(verdicts) else ()),
        ]
    )


def _render_lines_to_add(verdicts: Sequence[ClaimVerdict]) -> list[Text]:
    lines = dict.fromkeys(line for verdict in verdicts for line in verdict.lines_to_add)
    heading = Text("These lines add the missing variants to a sweep file:")
    return [heading, *(Text(f"  {line}") for line in lines)] if lines else []


def render_next_step(verdicts: Sequence[ClaimVerdict], more: str = "") -> Text:
    """Renders the next step, `more`, and each command on one line for copying. Print it with ``soft_wrap=True``."""
    step, commands = brief.suggest_study_next_step(verdicts)
    lines = [Text(" ".join(filter(None, (step and f"Next: {step}", more))))]
    lines += [
        Text.assemble("  ", (command, "bold"), (f"  # {time}" if time else "", "dim")) for command, time in commands
    ]
    return Text("\n").join(lines)


def format_verdict_legend(verdicts: Sequence[ClaimVerdict]) -> str:
    """The lines below `render_verdict_table`."""
    return f"{tests}. {LEGEND_NOTE}" if (tests := name_test_methods(verdicts)) else LEGEND_NOTE


def render_verdict_table(verdicts: Sequence[ClaimVerdict], width: int) -> Group:
    """All claims with their tests in `width` columns, at least 80. p-values are shown if they fit."""
    is_wide = width >= MIN_WIDTH_FOR_P
    columns = _claim_columns(verdicts, is_wide)
    names = [Text(name, style="bold") for name, _ in _test_columns(is_wide)]
    parts = [
        *_render_preface(verdicts),
        _render_header_row(columns),
        _render_row(Text("test", style="bold"), names, _test_columns(is_wide), INDENT),
    ]
    parts.append(Rule(style="dim"))
    for verdict in verdicts:
        parts += [*_render_claim_details(verdict, columns, is_wide), ""]
    if lines := _render_lines_to_add(verdicts):
        parts += [*lines, ""]
    return Group(*parts, _render_verdict_counts(verdicts))


def _render_preface(verdicts: Sequence[ClaimVerdict]) -> list[RenderableType]:
    description = describe_tested_runs(verdicts)
    lines = [
        Text(line, style="italic")
        for line in (description and f"Runs of {description}", format_verdicts_preface(verdicts))
        if line
    ]
    return [*lines, ""] if lines else []


def _render_header_row(columns: Columns) -> RenderableType:
    names = [Text(name, style="bold") for name, _ in columns]
    return _render_row(Text("#".rjust(INDENT - 2) + "  claim", style="bold"), names, columns, 0)


def _render_verdict_counts(verdicts: Sequence[ClaimVerdict]) -> Text:
    counts = [Text(text, style=STATUS_COLOURS[status]) for status, text in format_verdict_counts(verdicts)]
    return Text.assemble(f"{pluralize(len(verdicts), 'claim')}: ", Text(", ").join(counts))


def _claim_columns(verdicts: Sequence[ClaimVerdict], is_wide: bool) -> Columns:
    """Headings and widths of the columns after a claim."""
    name = verdict_column_heading(verdicts)
    results = (name, max(len(text) for text in (name, *map(format_verdict_headline, verdicts))))
    return (results, ("p corr.", _P_COLUMN[1])) if is_wide else (results,)


def _test_columns(is_wide: bool) -> Columns:
    return (*_TEST_COLUMNS, _P_COLUMN) if is_wide else _TEST_COLUMNS


def _render_claim_row(verdict: ClaimVerdict, columns: Columns) -> RenderableType:
    claim = verdict.claim
    cells = [
        Text(format_verdict_headline(verdict), style=STATUS_COLOURS[verdict.status]),
        Text(format_corrected_p(verdict)),
    ][: len(columns)]
    return _render_row(
        Text(claim.statement, style="bold"), cells, columns, INDENT, Text(f"{claim.id:>{INDENT - 2}}", "bold")
    )


def _render_claim_details(verdict: ClaimVerdict, columns: Columns, is_wide: bool) -> Iterator[RenderableType]:
    tested = verdict.status is not ClaimStatus.not_tested
    yield _render_claim_row(verdict, columns)
    pictured = [finding for finding in verdict.beside if finding.request.picture]
    for finding in (*verdict.findings, *pictured):
        if finding.n:
            yield _render_test_row(finding, is_wide)
            if finding.bases_differ:
                yield Padding(_render_indented_note(_describe_effects_by_base(finding), "magenta"), (0, 0, 0, 2))
    if not tested:
        yield _render_indented_note(f"{'; '.join(verdict.missing)}: run {verdict.to_run}", "dim")
    yield from (
        _render_indented_note(f"{STATUS_SYMBOLS[evidence.joint.status]} {evidence.text}.", "")
        for evidence in list_joint_evidence(verdict)
    )
    if tested and verdict.marks:
        yield _render_indented_note(verdict.marks, "magenta")
    for note in _list_verdict_notes(verdict):
        yield _render_indented_note(note, "magenta")


def _render_test_row(finding: ClaimFinding, is_wide: bool) -> RenderableType:
    comparison = finding.request
    text = f"{comparison.endpoint_words}: {comparison.pair}"
    if comparison.picture:
        text = f"the picture: {text}"
    cells = [
        Text(f"{comparison.wanted} {STATUS_SYMBOLS[finding.status]}", style="dim"),
        Text(format_finding_value(finding.effect, finding, signed=True)),
        Text(format_finding_interval(finding)),
        Text(str(finding.n)),
    ]
    if is_wide:
        cells.append(Text(format_p_value(finding.p_two_sided)))
    return _render_row(Text(text, style="dim"), cells, _test_columns(is_wide), INDENT)


def _render_row(
    text: Text, cells: Sequence[Text], columns: Sequence[tuple[str, int]], indent: int, lead: Text | None = None
) -> RenderableType:
    """A row with `text` at column `indent`, `lead` before them, and the cells at the right edge."""
    row = Table.grid(padding=(0, 1, 0, 0), expand=True)
    if indent:
        row.add_column(width=indent - 1, no_wrap=True)
    row.add_column(ratio=1, overflow="fold")
    for index, (_, width) in enumerate(columns):
        row.add_column(width=width, justify="left" if index == 0 else "right", no_wrap=True)
    if indent:
        row.add_row(lead or "", text, *cells)
    else:
        row.add_row(text, *cells)
    return row


def _render_indented_note(text: str, style: str) -> RenderableType:
    return Padding(Text(text, style=style), (0, 0, 0, INDENT))


def _describe_effects_by_base(finding: ClaimFinding) -> str:
    means = ", ".join(
        f"{format_finding_value(mean, finding, True)} on base {base}" for base, mean in finding.pairs.by_base.items()
    )
    return f"the bases differ: {means}"


def _list_verdict_notes(verdict: ClaimVerdict) -> list[str]:
    """What readers must know about a verdict, one line each."""
    if verdict.status is ClaimStatus.not_tested:
        return []
    lines = [f"shown {describe_inference_scope(verdict.deciding)}"] if len(verdict.deciding.pairs.by_base) > 1 else []
    lines += list_verdict_cautions(verdict)
    lines += filter(None, [outlook.describe_claim_next_step(verdict), *describe_budget_verdicts(verdict)])
    by_endpoint: dict[str, list[ComparisonNote]] = {}
    for finding in verdict.findings:
        by_endpoint.setdefault(finding.request.measured.words, []).extend(finding.pairs.notes)
    return [*lines, *merge_endpoint_notes(by_endpoint)]

"""Renders the claims table for the terminal: each claim on a full line, with a row for each of its tests below."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from itertools import chain

from rich.console import Group, RenderableType
from rich.padding import Padding
from rich.rule import Rule
from rich.table import Table
from rich.text import Text

from minrl.analysis.claims import chances
from minrl.analysis.claims.budgets import at_other_budgets
from minrl.analysis.claims.catalogue import Comparison
from minrl.analysis.claims.decision import ClaimStatus
from minrl.analysis.claims.outlook import Outlook
from minrl.analysis.claims.sentences import (
    cautions,
    confirming,
    corrected_p,
    doubted,
    interval,
    method,
    number,
    p_value,
    subject,
    unusual,
)
from minrl.analysis.claims.shown import headline, shown
from minrl.analysis.claims.verdicts import ClaimVerdict, Finding, all_of, counted, heading
from minrl.analysis.compare.accounts import merged
from minrl.analysis.runs.replicates import seed_range
from minrl.core.durations import rough_duration
from minrl.core.text_table import TextTable
from minrl.core.values import plural

WIDE = 120  # columns of a terminal that leave space for p-values
INDENT = 4
COLOURS = {
    ClaimStatus.supported: "green",
    ClaimStatus.contradicted: "red",
    ClaimStatus.irrelevant: "cyan",
    ClaimStatus.partial: "cyan",
    ClaimStatus.undecided: "yellow",
    ClaimStatus.not_tested: "dim",
}
MARKS = {
    ClaimStatus.supported: "\N{CHECK MARK}",
    ClaimStatus.contradicted: "\N{BALLOT X}",
    ClaimStatus.irrelevant: "\N{ALMOST EQUAL TO}",
    ClaimStatus.undecided: "?",
}
NOTE = (
    "If no run collapses, the chance of any wrong verdict in one question is at most 5% (Bonferroni). effect: mean "
    "difference between runs, with its 95% interval. n: pairs of runs, or runs on the smaller side. "
    f"{' '.join(MARKS.values())}: this test alone holds, fails, finds no relevant difference, or is undecided. "
    "The row of a test is not corrected for the number of claims, and its p is two-sided. Intervals in sentences are "
    "joint: all of one question hold together with 95%."
)

# Headings and widths of the columns after a test. The text before them gets the remaining width.
_OF_TEST = (("holds if", 14), ("effect", 8), ("95% interval", 19), ("n", 3))
_P = ("p", 7)
_FEW_SWEEPS = 2
_CELL = 9  # width of a claim's column in the table of chances
Columns = Sequence[tuple[str, int]]


def overview(verdicts: Sequence[ClaimVerdict], width: int) -> Group:
    """Each tested claim with what it shows, the counts, and what more seeds would add. Print it with ``crop=False``.

    The sweeps that would test the others are named if they are few, or if no claim is tested.
    """
    tested = [verdict for verdict in verdicts if verdict.status is not ClaimStatus.not_tested]
    parts, columns = _above(verdicts), _of_claim(verdicts, width >= WIDE)
    if tested:
        parts += [_head(columns), Rule(style="dim"), *(line for each in tested for line in _marked(each, columns)), ""]
    by_sweep: dict[str, list[int]] = {}
    for verdict in verdicts:
        if verdict.status is ClaimStatus.not_tested:
            by_sweep.setdefault(f"run {verdict.to_run}", []).append(verdict.claim.id)
    if tested and len(by_sweep) > _FEW_SWEEPS:
        by_sweep = {"--details says what to run": [*chain(*by_sweep.values())]}
    untested = [Text(f"not tested: {seed_range(ids)} ({to_run})", style="dim") for to_run, ids in by_sweep.items()]
    return Group(*parts, _counts(verdicts), *untested, *_next_steps(tested, width))


def footer(verdicts: Sequence[ClaimVerdict]) -> str:
    """The line below the `overview`."""
    tests = method(verdicts)
    return (f"{tests}, joint 95% intervals for each question. " if tests else "") + "--details prints more."


def _marked(verdict: ClaimVerdict, columns: Columns) -> Iterator[RenderableType]:
    yield _claim_line(verdict, columns)
    yield from _shown(verdict)
    if told := "; ".join(filter(None, (verdict.marks, verdict.doubt and doubted(verdict)))):
        yield _note(told, "magenta")
    yield from (_note(sentence, "magenta") for sentence in (*unusual(verdict), *at_other_budgets(verdict)))


def _shown(verdict: ClaimVerdict) -> Iterator[RenderableType]:
    """A line for each test. Those without a result are dim."""
    for each in shown(verdict):
        mark = Text(" " * INDENT + MARKS[each.joint.status], COLOURS[each.joint.status])
        yield _line(Text(each.text, "" if each.joint.has_result else "dim"), [], (), INDENT + 2, mark)


def _next_steps(verdicts: Sequence[ClaimVerdict], width: int) -> Iterator[RenderableType]:
    """The step that must come first, or else the confirmation with the most claims. Then the chances of the others."""
    hopeful = {each.claim.id: each for each in verdicts if each.outlook and each.outlook.claims}
    first = next((each for each in verdicts if each.claim.id not in hopeful and chances.next_step(each)), None)
    if first is not None:
        yield Text(f"\nClaim {first.claim.id}: {chances.next_step(first).partition(' `')[0]}")
        yield from _commands(first)
        return
    if not hopeful:
        return
    outlooks = {n: each.outlook for n, each in hopeful.items() if each.outlook}
    last = {n: max(each.chances.values()) for n, each in outlooks.items()}
    best = max(outlooks, key=lambda n: (outlooks[n].seeds is not None, len(outlooks[n].claims), last[n]))
    outlook, advised = outlooks[best], hopeful[best]
    listed = outlook.claims if outlook.seeds else (best,)
    yield Text("\nChance of a verdict from new runs alone:")
    per_table = max(1, (width - 3 * _CELL) // _CELL)
    for start in range(0, len(listed), per_table):
        yield _chances({n: outlooks[n] for n in listed[start : start + per_table]}, chances.units(advised))
    if others := [f"claim {n} ({chances.percent(last[n])})" for n in outlooks if n not in listed]:
        yield Text(f"Others, with {max(outlook.chances)} {chances.units(advised)}: {', '.join(others)}.")
    if outlook.seeds is None:
        yield Text("A verdict is unlikely. Differences outside the intervals above are already excluded.")
    else:
        yield Text(f"{chances.confirmation(advised)}:")
        yield from _commands(advised)


def _chances(outlooks: Mapping[int, Outlook], units: str) -> RenderableType:
    """One row for each number of new seeds, and one column for each claim."""
    first = next(iter(outlooks.values()))
    head = [units, *(["time"] if first.seconds else []), *(f"claim {n}" for n in outlooks)]
    rows = []
    for more in first.chances:
        time = [rough_duration(first.seconds * more)] if first.seconds else []
        rows.append([str(more), *time, *(chances.percent(each.chances[more]) for each in outlooks.values())])
    return Padding.indent(TextTable(head, rows, "r"), 2)


def _commands(verdict: ClaimVerdict) -> Iterator[RenderableType]:
    """Each command on one line, so that it can be copied."""
    for command, time in chances.commands(verdict):
        after = f"  # {time}" if time else ""
        yield Text.assemble("  ", (command, "bold"), (after, "dim"), no_wrap=True, overflow="ignore")


def terminal_table(verdicts: Sequence[ClaimVerdict], width: int) -> Group:
    """All claims with their tests in `width` columns, at least 80. p-values are shown if they fit."""
    wide = width >= WIDE
    columns, names = _of_claim(verdicts, wide), [Text(name, style="bold") for name, _ in _of_test(wide)]
    parts = [*_above(verdicts), _head(columns), _line(Text("test", style="bold"), names, _of_test(wide), INDENT)]
    parts.append(Rule(style="dim"))
    for verdict in verdicts:
        parts += [*_lines(verdict, columns, wide), ""]
    return Group(*parts, _counts(verdicts))


def _above(verdicts: Sequence[ClaimVerdict]) -> list[RenderableType]:
    of = all_of(verdicts)
    lines = [Text(line, style="italic") for line in (of and f"Runs of {of}", confirming(verdicts)) if line]
    return [*lines, ""] if lines else []


def _head(columns: Columns) -> RenderableType:
    names = [Text(name, style="bold") for name, _ in columns]
    return _line(Text("#".rjust(INDENT - 2) + "  claim", style="bold"), names, columns, 0)


def _counts(verdicts: Sequence[ClaimVerdict]) -> Text:
    told = [Text(text, style=COLOURS[status]) for status, text in counted(verdicts)]
    return Text.assemble(f"{plural(len(verdicts), 'claim')}: ", Text(", ").join(told))


def _of_claim(verdicts: Sequence[ClaimVerdict], wide: bool) -> Columns:
    """Headings and widths of the columns after a claim."""
    name = heading(verdicts)
    results = (name, max(len(text) for text in (name, *map(headline, verdicts))))
    return (results, ("p corr.", _P[1])) if wide else (results,)


def _of_test(wide: bool) -> Columns:
    return (*_OF_TEST, _P) if wide else _OF_TEST


def _claim_line(verdict: ClaimVerdict, columns: Columns) -> RenderableType:
    claim = verdict.claim
    cells = [Text(headline(verdict), style=COLOURS[verdict.status]), Text(corrected_p(verdict))][: len(columns)]
    return _line(Text(claim.statement, style="bold"), cells, columns, INDENT, Text(f"{claim.id:>{INDENT - 2}}", "bold"))


def _lines(verdict: ClaimVerdict, columns: Columns, wide: bool) -> Iterator[RenderableType]:
    tested = verdict.status is not ClaimStatus.not_tested
    yield _claim_line(verdict, columns)
    pictured = [finding for finding in verdict.beside if finding.comparison.picture]
    for finding in (*verdict.findings, *pictured):
        if finding.n:
            yield _test_line(finding, wide)
            if finding.bases_differ:
                yield Padding(_note(_by_base(finding), "magenta"), (0, 0, 0, 2))
    if not tested:
        yield _note(f"{'; '.join(verdict.missing)}: run {verdict.to_run}", "dim")
    if verdict.status is ClaimStatus.undecided:
        yield from (_note(f"{each.text}.", "") for each in shown(verdict))
    for note in notes(verdict):
        yield _note(note, "magenta")


def _test_line(finding: Finding, wide: bool) -> RenderableType:
    comparison = finding.comparison
    words = ("the picture: " if comparison.picture else "") + _compared(comparison)
    cells = [
        Text(f"{comparison.wanted} {MARKS[finding.status]}", style="dim"),
        Text(number(finding.effect, finding, signed=True)),
        Text(interval(finding)),
        Text(str(finding.n)),
        *([Text(p_value(finding.p_two_sided))] if wide else []),
    ]
    return _line(Text(words, style="dim"), cells, _of_test(wide), INDENT)


def _line(
    words: Text, cells: Sequence[Text], columns: Sequence[tuple[str, int]], indent: int, lead: Text | None = None
) -> RenderableType:
    """A row with `words` at column `indent`, `lead` before them, and the cells at the right edge."""
    row = Table.grid(padding=(0, 1, 0, 0), expand=True)
    if indent:
        row.add_column(width=indent - 1, no_wrap=True)
    row.add_column(ratio=1, overflow="fold")
    for place, (_, width) in enumerate(columns):
        row.add_column(width=width, justify="left" if place == 0 else "right", no_wrap=True)
    row.add_row(*([lead or ""] if indent else []), words, *cells)
    return row


def _note(words: str, style: str) -> RenderableType:
    return Padding(Text(words, style=style), (0, 0, 0, INDENT))


def _compared(comparison: Comparison) -> str:
    return comparison.words.removesuffix(comparison.wanted).strip()


def _by_base(finding: Finding) -> str:
    means = ", ".join(f"{number(mean, finding, True)} on base {base}" for base, mean in finding.pairs.by_base.items())
    return f"the bases differ: {means}"


def notes(verdict: ClaimVerdict) -> list[str]:
    """What readers must know about a verdict, one line each."""
    if verdict.status is ClaimStatus.not_tested:
        return []
    found = [f"shown {subject(verdict.deciding)}"] if len(verdict.deciding.pairs.by_base) > 1 else []
    found += cautions(verdict)
    found += filter(None, [chances.next_step(verdict), *at_other_budgets(verdict)])
    if verdict.without_carrying is not None:
        found.append(
            f"depends on runs that ended early: with accuracy 0 after their end it is {verdict.without_carrying}"
        )
    by_endpoint: dict[str, list[str]] = {}
    for finding in verdict.findings:
        by_endpoint.setdefault(finding.comparison.measured.words, []).extend(finding.pairs.notes)
    return found + merged(by_endpoint)

"""Renders the claims table for the terminal: each claim on a full line, with a row for each of its tests below."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import chain

from rich.console import Group, RenderableType
from rich.padding import Padding
from rich.rule import Rule
from rich.table import Table
from rich.text import Text

from analysis.claims.catalogue import Comparison
from analysis.claims.decision import Status, label
from analysis.claims.sentences import (
    cautions,
    corrected_p,
    doubted,
    interval,
    needed,
    next_step,
    number,
    p_value,
    subject,
)
from analysis.claims.verdicts import Finding, Verdict, all_of, heading
from analysis.compare.accounts import merged
from analysis.runs.replicates import seed_range
from trainer.values import plural

WIDE = 120  # columns of a terminal that leave space for p-values
INDENT = 4
COLOURS = {
    Status.supported: "green",
    Status.contradicted: "red",
    Status.irrelevant: "cyan",
    Status.partial: "cyan",
    Status.undecided: "yellow",
    Status.not_tested: "dim",
}
MARKS = {
    Status.supported: "\N{CHECK MARK}",
    Status.contradicted: "\N{BALLOT X}",
    Status.irrelevant: "\N{ALMOST EQUAL TO}",
    Status.undecided: "?",
}
NOTE = (
    "If no run collapses, the chance of any wrong verdict in one question is at most 5% (Bonferroni). needed: pairs of "
    "runs in a new study that would decide the claim. effect: mean difference between paired runs, with its 95% "
    "interval. n: pairs of runs. "
    f"{' '.join(MARKS.values())}: this test alone holds, fails, finds no relevant difference, or is undecided. "
    "Intervals, marks and the p of a test (two-sided) are not corrected for the number of claims."
)

OVERVIEW = (
    "needed: pairs of runs in a new study that would decide the claim. --details prints the tests behind each verdict."
)

# Headings and widths of the columns after a claim and after a test. The text before them gets the remaining width.
_OF_CLAIM = (("on these runs", 22), ("needed", 12))
_OF_TEST = (("holds if", 14), ("effect", 8), ("95% interval", 19), ("n", 3))
_P = ("p", 7)
_FEW_SWEEPS = 2
_COMMAND = re.compile(r"`([^`]+)`(?: for (about [^,]+))?")


def overview(verdicts: Sequence[Verdict], width: int) -> Group:
    """One line per tested claim, then the counts and the next step. Print it with ``crop=False``.

    The sweeps that would test the others are named if they are few, or if no claim is tested.
    """
    wide = width >= WIDE
    of = all_of(verdicts)
    names = [heading(verdicts), *(name for name, _ in _of_claim(wide)[1:])]
    parts: list[RenderableType] = [Text(f"Runs of {of}", style="italic"), ""] if of else []
    head = [Text(name, style="bold") for name in names]
    tested = [verdict for verdict in verdicts if verdict.status is not Status.not_tested]
    if tested:
        parts += [_line(Text("#".rjust(INDENT - 2) + "  claim", style="bold"), head, _of_claim(wide), 0)]
        parts += [Rule(style="dim"), *(line for verdict in tested for line in _marked(verdict, wide)), ""]
    by_sweep: dict[str, list[int]] = {}
    for verdict in verdicts:
        if verdict.status is Status.not_tested:
            by_sweep.setdefault(f"run {verdict.to_run}", []).append(verdict.claim.id)
    if tested and len(by_sweep) > _FEW_SWEEPS:
        by_sweep = {"--details names the sweeps that test them": [*chain(*by_sweep.values())]}
    untested = [Text(f"not tested: {seed_range(ids)} ({to_run})", style="dim") for to_run, ids in by_sweep.items()]
    return Group(*parts, _counts(verdicts), *untested, *_cheapest(tested))


def _marked(verdict: Verdict, wide: bool) -> Iterator[RenderableType]:
    yield _claim_line(verdict, wide)
    if told := "; ".join(filter(None, (verdict.marks, verdict.doubt and doubted(verdict)))):
        yield _note(told, "magenta")


def _cheapest(verdicts: Sequence[Verdict]) -> Iterator[RenderableType]:
    """How to decide the claim that needs the fewest new seeds. A first test needs the fewest."""
    open_ones = [verdict for verdict in verdicts if verdict.more_seeds]
    if open_ones:
        verdict = min(open_ones, key=lambda each: each.planned or (each.needed or (0,))[0])
        yield Text(f"\nclaim {verdict.claim.id}, {next_step(verdict).partition(' `')[0]}")
        for command, time in _COMMAND.findall(verdict.more_seeds or ""):  # each on one line, so that it can be copied
            after = f"  # {time}" if time else ""
            yield Text.assemble("  ", (command, "bold"), (after, "dim"), no_wrap=True, overflow="ignore")


def terminal_table(verdicts: Sequence[Verdict], width: int) -> Group:
    """All claims with their tests in `width` columns, at least 80. p-values are shown if they fit."""
    wide = width >= WIDE
    first = Text("#".rjust(INDENT - 2) + "  claim", style="bold")
    of = all_of(verdicts)
    names = [heading(verdicts), *(name for name, _ in _of_claim(wide)[1:])]
    heading_of: list[RenderableType] = [Text(f"Runs of {of}", style="italic"), ""] if of else []
    parts: list[RenderableType] = [
        *heading_of,
        _line(first, [Text(name, style="bold") for name in names], _of_claim(wide), 0),
        _line(
            Text("test", style="bold"), [Text(name, style="bold") for name, _ in _of_test(wide)], _of_test(wide), INDENT
        ),
        Rule(style="dim"),
    ]
    for verdict in verdicts:
        parts += [*_lines(verdict, wide), ""]
    return Group(*parts, _counts(verdicts))


def _counts(verdicts: Sequence[Verdict]) -> Text:
    counted = Counter((verdict.status, label(verdict.status, verdict.claim)) for verdict in verdicts)
    order = [*Status]
    shown = sorted(counted, key=lambda each: order.index(each[0]))
    told = [Text(f"{counted[each]} {each[1]}", style=COLOURS[each[0]]) for each in shown]
    return Text.assemble(f"{plural(len(verdicts), 'claim')}: ", Text(", ").join(told))


def _of_claim(wide: bool) -> tuple[tuple[str, int], ...]:
    return (_OF_CLAIM[0], ("p corr.", _P[1]), _OF_CLAIM[1]) if wide else _OF_CLAIM


def _of_test(wide: bool) -> tuple[tuple[str, int], ...]:
    return (*_OF_TEST, _P) if wide else _OF_TEST


def _claim_line(verdict: Verdict, wide: bool) -> RenderableType:
    claim = verdict.claim
    cells = [
        Text(label(verdict.status, claim), style=COLOURS[verdict.status]),
        *([Text(corrected_p(verdict))] if wide else []),
        Text(needed(verdict)),
    ]
    number = Text(f"{claim.id:>{INDENT - 2}}", "bold")
    return _line(Text(claim.statement, style="bold"), cells, _of_claim(wide), INDENT, number)


def _lines(verdict: Verdict, wide: bool) -> Iterator[RenderableType]:
    tested = verdict.status is not Status.not_tested
    yield _claim_line(verdict, wide)
    pictured = [finding for finding in verdict.beside if finding.comparison.picture]
    for finding in (*verdict.findings, *pictured):
        if finding.n:
            yield _test_line(finding, wide)
            if finding.bases_differ:
                yield Padding(_note(_by_base(finding), "magenta"), (0, 0, 0, 2))
    if not tested:
        yield _note(f"{'; '.join(verdict.missing)}: run {verdict.to_run}", "dim")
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


def notes(verdict: Verdict) -> list[str]:
    """What readers must know about a verdict, one line each."""
    if verdict.status is Status.not_tested:
        return []
    found = [f"shown {subject(verdict.deciding)}"] if len(verdict.deciding.pairs.by_base) > 1 else []
    found += cautions(verdict)
    found += [next_step(verdict)] if verdict.more_seeds else []
    if verdict.without_carrying is not None:
        found.append(
            f"depends on runs that ended early: with accuracy 0 after their end it is {verdict.without_carrying}"
        )
    by_endpoint: dict[str, list[str]] = {}
    for finding in verdict.findings:
        by_endpoint.setdefault(finding.comparison.measured.words, []).extend(finding.pairs.notes)
    return found + merged(by_endpoint)

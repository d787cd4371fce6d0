"""Renders the page of `minrl literature` as HTML and Markdown."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from html import escape

from minrl.analysis.claims.claims_file import claims_option
from minrl.analysis.claims.literature import PaperVerdicts, Statement, disagreements
from minrl.analysis.claims.verdicts import all_of, heading
from minrl.analysis.publication.verdicts.files import with_commands
from minrl.analysis.publication.verdicts.page import badge, count_verdicts, document, prose
from minrl.analysis.runs.tuning import TUNED
from minrl.core.text_table import Cell, Styled, TextTable

TITLE = "Papers' claims, and these runs"
_STYLE = "table { table-layout: fixed; } th.v { width: 19em; } code { font-size: 12px; }"
DISAGREE = "Where papers disagree"


def literature_html(papers: Mapping[str, PaperVerdicts]) -> str:
    column = _heading(papers)
    body = [f"<h1>{TITLE}</h1>", f"<p>{escape(_introduction(papers))}</p>", f"<h2>{DISAGREE}</h2>"]
    for question, statements in disagreements(papers).items():
        body.append(f"<section><h3>{escape(question)}</h3>{_short_table(statements, column)}</section>")
    for each in papers.values():
        title = escape(each.catalogue.title)
        paper = escape(each.catalogue.claims[0].paper)
        body.append(f"<section><h2>{title}</h2><p class=faint>{paper}</p>")
        commands = "".join(f"<p><code>{escape(line)}</code></p>" for line in _commands(each))
        body.append(f"{_table(each.statements.values(), column)}{commands}</section>")
    return document(TITLE, body, _STYLE)


def literature_markdown(papers: Mapping[str, PaperVerdicts]) -> str:
    column = _heading(papers).capitalize()
    lines = [f"# {TITLE}", "", _introduction(papers), "", f"## {DISAGREE}"]
    for question, statements in disagreements(papers).items():
        rows: list[list[Cell]] = [
            [s.claim.statement, s.claim.paper, f"{s.label}{_progress(s)}{_tuned_mark(s)}"] for s in statements
        ]
        lines += ["", f"### {question}", "", TextTable(["Claim", "Paper", column], rows).markdown()]
    for each in papers.values():
        lines += ["", f"## {each.catalogue.title}", "", each.catalogue.claims[0].paper, ""]
        rows = [
            [
                f"{s.claim.statement} ({s.claim.where})",
                (Styled(s.label, "bold"), _progress(s), _tuned_mark(s)),
                with_commands(s.explanation_text),
            ]
            for s in each.statements.values()
        ]
        lines.append(TextTable(["Claim", column, "Difference"], rows).markdown())
        lines += [line for commands in _commands(each) for line in ("", f"`{commands}`")]
    return "\n".join(lines) + "\n"


def _heading(papers: Mapping[str, PaperVerdicts]) -> str:
    return heading([verdict for each in papers.values() for verdict in each.verdicts])


def _introduction(papers: Mapping[str, PaperVerdicts]) -> str:
    verdicts = [verdict for each in papers.values() for verdict in each.verdicts]
    counted = f"Of {len(verdicts)} claims: {count_verdicts(verdicts)}."
    text = f"Runs of {all_of(verdicts)}. {counted} Runs are compared at equal steps, unless a row names another budget."
    if tuned := sum(bool(verdict.tuned) for verdict in verdicts):
        text += f' In the {tuned} marked "tuned", each variant has its own best settings.'
    return text


def _progress(statement: Statement) -> str:
    return f", {statement.progress}" if statement.progress else ""


def _tuned_mark(statement: Statement) -> str:
    return " (tuned)" if statement.is_tuned else ""


def _commands(paper: PaperVerdicts) -> list[str]:
    """The commands that reproduce these results: a line for the built-in sweeps, then one for tuned or custom ones."""
    runs = [f"minrl sweep {sweep}" for sweep in paper.sweeps]
    lines = [" && ".join([*runs, f"minrl claims {' '.join(paper.sweeps)}"])]
    others = (verdict for verdict in paper.verdicts if not set(verdict.sweeps) <= set(paper.sweeps))
    for sweeps in dict.fromkeys(verdict.sweeps for verdict in others):
        tuned = [sweep for sweep in sweeps if sweep.endswith(TUNED)]
        runs = [f"minrl tune {sweep.removesuffix(TUNED)} && minrl sweep {sweep}.yaml" for sweep in tuned]
        claims = claims_option(paper.catalogue.file, sweeps)
        lines.append(" && ".join([*runs, f"minrl claims {' '.join(sweeps)}{claims}"]))
    return lines


def _short_table(statements: Iterable[Statement], column: str) -> str:
    rows = "".join(
        f"<tr><td>{escape(each.claim.statement)}<td>{escape(each.claim.paper)}<td>"
        f"{badge(each.status, each.label, each.progress)}{_tuned_mark(each)}</tr>"
        for each in statements
    )
    return f"<table><thead><tr><th>claim<th>paper<th class=v>{column}</tr></thead><tbody>{rows}</tbody></table>"


def _table(statements: Iterable[Statement], column: str) -> str:
    rows = "".join(
        f"<tr><td>{escape(each.claim.statement)}<br><span class=faint>{escape(each.claim.where)}</span>"
        f"<td>{badge(each.status, each.label, each.progress)}{_tuned_mark(each)}<td>{prose(each.explanation_text)}</tr>"
        for each in statements
    )
    return f"<table><thead><tr><th>claim<th class=v>{column}<th>difference</tr></thead><tbody>{rows}</tbody></table>"

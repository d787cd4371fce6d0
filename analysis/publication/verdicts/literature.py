"""Renders the page of `minrl literature` as HTML and Markdown."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from html import escape

from minrl.analysis.claims.claims_file import format_claims_option
from minrl.analysis.claims.literature import PaperStatement, PaperVerdicts, load_disagreements
from minrl.analysis.claims.verdicts import describe_tested_runs, verdict_column_heading
from minrl.analysis.publication.verdicts.files import style_commands_as_code
from minrl.analysis.publication.verdicts.page import (
    describe_verdict_counts,
    render_badge,
    render_html_document,
    sentence_to_html,
)
from minrl.analysis.runs.tuning import TUNED_SUFFIX
from minrl.core.text_table import Cell, StyledText, TextTable

TITLE = "Papers' claims, and these runs"
_STYLE = "table { table-layout: fixed; } th.v { width: 19em; } code { font-size: 12px; }"
DISAGREEMENT_HEADING = "Where papers disagree"


def render_literature_html(papers: Mapping[str, PaperVerdicts]) -> str:
    verdict_heading = _choose_verdict_heading(papers)
    body = [f"<h1>{TITLE}</h1>", f"<p>{escape(_format_introduction(papers))}</p>", f"<h2>{DISAGREEMENT_HEADING}</h2>"]
    for question, statements in load_disagreements(papers).items():
        body.append(
            f"<section><h3>{escape(question)}</h3>{_render_disagreement_table(statements, verdict_heading)}</section>"
        )
    for paper in papers.values():
        title = escape(paper.catalogue.title)
        citation = escape(paper.catalogue.claims[0].paper)
        body.append(f"<section><h2>{title}</h2><p class=faint>{citation}</p>")
        commands = "".join(f"<p><code>{escape(line)}</code></p>" for line in _list_reproduction_commands(paper))
        body.append(f"{_render_claims_table(paper.statements.values(), verdict_heading)}{commands}</section>")
    return render_html_document(TITLE, body, _STYLE)


def render_literature_markdown(papers: Mapping[str, PaperVerdicts]) -> str:
    verdict_heading = _choose_verdict_heading(papers).capitalize()
    lines = [f"# {TITLE}", "", _format_introduction(papers), "", f"## {DISAGREEMENT_HEADING}"]
    for question, statements in load_disagreements(papers).items():
        rows: list[list[Cell]] = [
            [
                statement.claim.statement,
                statement.claim.paper,
                f"{statement.label}{_format_progress_suffix(statement)}{_format_tuned_suffix(statement)}",
            ]
            for statement in statements
        ]
        lines += ["", f"### {question}", "", TextTable(["Claim", "Paper", verdict_heading], rows).markdown()]
    for paper in papers.values():
        lines += ["", f"## {paper.catalogue.title}", "", paper.catalogue.claims[0].paper, ""]
        rows = [
            [
                f"{statement.claim.statement} ({statement.claim.where})",
                (
                    StyledText(statement.label, "bold"),
                    _format_progress_suffix(statement),
                    _format_tuned_suffix(statement),
                ),
                style_commands_as_code(statement.explanation_text),
            ]
            for statement in paper.statements.values()
        ]
        lines.append(TextTable(["Claim", verdict_heading, "Difference"], rows).markdown())
        lines += [line for commands in _list_reproduction_commands(paper) for line in ("", f"`{commands}`")]
    return "\n".join(lines) + "\n"


def _choose_verdict_heading(papers: Mapping[str, PaperVerdicts]) -> str:
    return verdict_column_heading([verdict for paper in papers.values() for verdict in paper.verdicts])


def _format_introduction(papers: Mapping[str, PaperVerdicts]) -> str:
    verdicts = [verdict for paper in papers.values() for verdict in paper.verdicts]
    counted = f"Of {len(verdicts)} claims: {describe_verdict_counts(verdicts)}."
    text = (
        f"Runs of {describe_tested_runs(verdicts)}. {counted} Runs are compared at equal steps, unless a row names "
        "another budget."
    )
    if tuned := sum(bool(verdict.tuned) for verdict in verdicts):
        text += f' In the {tuned} marked "tuned", each variant has its own best settings.'
    return text


def _format_progress_suffix(statement: PaperStatement) -> str:
    return f", {statement.progress}" if statement.progress else ""


def _format_tuned_suffix(statement: PaperStatement) -> str:
    return " (tuned)" if statement.is_tuned else ""


def _list_reproduction_commands(paper: PaperVerdicts) -> list[str]:
    """The commands that reproduce these results: a line for the built-in sweeps, then one for tuned or custom ones."""
    runs = [f"minrl sweep {sweep}" for sweep in paper.sweeps]
    lines = [" && ".join([*runs, f"minrl claims {' '.join(paper.sweeps)}"])]
    others = (verdict for verdict in paper.verdicts if not set(verdict.sweeps) <= set(paper.sweeps))
    for sweeps in dict.fromkeys(verdict.sweeps for verdict in others):
        tuned = [sweep for sweep in sweeps if sweep.endswith(TUNED_SUFFIX)]
        runs = [f"minrl tune {sweep.removesuffix(TUNED_SUFFIX)} && minrl sweep {sweep}.yaml" for sweep in tuned]
        claims = format_claims_option(paper.catalogue.file, sweeps)
        lines.append(" && ".join([*runs, f"minrl claims {' '.join(sweeps)}{claims}"]))
    return lines


def _render_disagreement_table(statements: Iterable[PaperStatement], verdict_heading: str) -> str:
    rows = "".join(
        f"<tr><td>{escape(statement.claim.statement)}<td>{escape(statement.claim.paper)}<td>"
        f"{render_badge(statement.status, statement.label, statement.progress)}{_format_tuned_suffix(statement)}</tr>"
        for statement in statements
    )
    return (
        f"<table><thead><tr><th>claim<th>paper<th class=v>{verdict_heading}</tr></thead><tbody>{rows}</tbody></table>"
    )


def _render_claims_table(statements: Iterable[PaperStatement], heading: str) -> str:
    rows = "".join(
        f"<tr><td>{escape(statement.claim.statement)}<br><span class=faint>{escape(statement.claim.where)}</span>"
        f"<td>{render_badge(statement.status, statement.label, statement.progress)}{_format_tuned_suffix(statement)}"
        f"<td>{sentence_to_html(statement.explanation_text)}</tr>"
        for statement in statements
    )
    return f"<table><thead><tr><th>claim<th class=v>{heading}<th>difference</tr></thead><tbody>{rows}</tbody></table>"

"""Renders the page of `minrl literature` as HTML and Markdown."""

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from minrl.analysis.claims.claims_file import format_claims_option
from minrl.analysis.claims.literature import PaperStatement, PaperVerdicts, load_disagreements
from minrl.analysis.claims.verdicts import describe_tested_runs, verdict_column_heading
from minrl.analysis.figures.html_templates import render_template
from minrl.analysis.publication.verdicts.files import style_commands_as_code
from minrl.analysis.publication.verdicts.page import (
    describe_verdict_counts,
)
from minrl.analysis.runs.tuning import TUNED_SUFFIX
from minrl.core.text_table import Cell, StyledText, TextTable

TITLE = "Papers' claims, and these runs"


class _Section(NamedTuple):
    """A table of statements under a heading, with the commands that test them."""

    heading: str
    statements: Sequence[PaperStatement]
    commands: Sequence[str] = ()


def render_literature_html(papers: Mapping[str, PaperVerdicts]) -> str:
    return render_template(
        "literature.html",
        title=TITLE,
        introduction=_format_introduction(papers),
        verdict_heading=_choose_verdict_heading(papers),
        sections=_list_sections(papers),
    )


def render_literature_markdown(papers: Mapping[str, PaperVerdicts]) -> str:
    head = ["Claim", _choose_verdict_heading(papers).capitalize(), "Difference"]
    paragraphs = [f"# {TITLE}", _format_introduction(papers)]
    for section in _list_sections(papers):
        rows: list[list[Cell]] = [
            [
                f"{statement.claim.statement} ({statement.source})",
                (
                    StyledText(", ".join(filter(None, (statement.label, statement.progress))), "bold"),
                    _format_tuned_suffix(statement),
                ),
                style_commands_as_code(statement.explanation_text),
            ]
            for statement in section.statements
        ]
        paragraphs += [f"## {section.heading}", TextTable(head, rows).markdown()]
        paragraphs += [f"`{line}`" for line in section.commands]
    return "\n\n".join(paragraphs) + "\n"


def _list_sections(papers: Mapping[str, PaperVerdicts]) -> Iterator[_Section]:
    """The questions on which papers disagree, and then each paper."""
    for question, statements in load_disagreements(papers).items():
        yield _Section(f"Papers disagree: {question}", statements)
    for paper in papers.values():
        yield _Section(paper.catalogue.title, list(paper.statements.values()), _list_reproduction_commands(paper))


def _format_tuned_suffix(statement: PaperStatement) -> str:
    return " (tuned)" if statement.is_tuned else ""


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

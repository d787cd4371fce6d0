"""`minrl literature`: tests the claims of all built-in papers, and writes one page."""

from pathlib import Path

from minrl.analysis.claims.literature import evaluate_paper_claims
from minrl.analysis.measures.cumulative_cost import COST_METRICS
from minrl.analysis.measures.endpoints import KEY_PATTERNS
from minrl.analysis.publication.verdicts.literature import render_literature_html, render_literature_markdown
from minrl.api.arguments import check_output_folder
from minrl.api.notes import NoteLogger
from minrl.api.opening import read_study
from minrl.api.runs_request import RunsRequest
from minrl.core.outputs import write_output


def write_literature_pages(runs: RunsRequest, out: Path | None, notes: NoteLogger) -> list[Path]:
    """Writes the page as HTML and Markdown to `out`, by default claims/ in the runs folder. Returns both files."""
    check_output_folder(out)
    study = read_study(runs.find(notes), notes, (*KEY_PATTERNS, *COST_METRICS), announces_draft=False)
    papers = evaluate_paper_claims(study._sources)
    folder = out or runs.runs_dir / "claims"
    folder.mkdir(parents=True, exist_ok=True)
    html, markdown = folder / "literature.html", folder / "literature.md"
    write_output(html, render_literature_html(papers))
    write_output(markdown, render_literature_markdown(papers))
    return [html, markdown]

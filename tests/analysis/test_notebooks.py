"""The notebooks, on the runs that come with the project, and, in Jupyter's own kernel, on other runs."""

from __future__ import annotations

import ast
from pathlib import Path
from typing import TYPE_CHECKING, Any

import nbformat
import plotly.graph_objects as go
import pytest
from nbclient import NotebookClient

import minrl.api.opening
from minrl import Study

if TYPE_CHECKING:
    from tests.analysis.conftest import Store

pytestmark = pytest.mark.long

FOLDER = Path(__file__).parents[2] / "analysis" / "notebooks"
ON_SMOLLM2 = ["01_positive_only", "02_filtering", "03_normalization"]
NAMES = [*ON_SMOLLM2, "04_clipping", "05_claims"]
PLOTLY = "application/vnd.plotly.v1+json"


def _run(source: str, names: dict[str, Any]) -> Any:
    """Executes a cell where `names` are defined; returns what its last line comes to."""
    *lines, last = ast.parse(source).body
    exec(compile(ast.Module(lines, []), "cell", "exec"), names)
    if isinstance(last, ast.Expr):
        return eval(compile(ast.Expression(last.value), "cell", "eval"), names)
    return exec(compile(ast.Module([last], []), "cell", "exec"), names)


@pytest.mark.parametrize("name", NAMES)
def test_a_notebook_runs_on_the_shipped_runs_and_is_kept_with_its_pictures(
    name: str, shipped: Study, monkeypatch: pytest.MonkeyPatch
) -> None:
    opened: list[object] = []
    source = "hard_word_problems.zip" if name in ON_SMOLLM2 else "shipped"
    study = shipped if source == "shipped" else minrl.api.opening.open_study(source)
    monkeypatch.setattr(minrl.api.opening, "open_study", lambda *given: opened.append(given) or study)
    notebook, names = nbformat.read(FOLDER / f"{name}.ipynb", as_version=4), dict[str, Any]()
    for cell in (cell for cell in notebook.cells if cell.cell_type == "code"):
        assert cell.execution_count is None
        pictures = [output.data["image/png"] for output in cell.outputs if "image/png" in output.get("data", {})]
        assert len(pictures) == cell.source.count("study.figure("), "run `make notebooks`"
        assert "/tmp/" not in str([output.get("data", {}).get("text/html") for output in cell.outputs])
        shown = _run(cell.source, names)
        if "study.figure(" in cell.source:
            assert isinstance(shown, go.Figure)
            assert shown.data, cell.source
        if "study.claims(" in cell.source:
            assert "badge" in shown._repr_html_()
    assert opened == [([source], "runs")]


@pytest.mark.parametrize(
    ("notebook_name", "text"),
    [("01_positive_only", "pair: 4 done"), ("04_clipping", "No paper_figure_2: it needs 3 of")],
)
def test_a_notebook_runs_on_other_runs_by_one_changed_cell(notebook_name, text, store: Store, tmp_path: Path) -> None:
    notebook = nbformat.read(FOLDER / f"{notebook_name}.ipynb", as_version=4)
    cell = next(cell for cell in notebook.cells if "SWEEPS = " in cell.source)
    cell.source = f'SWEEPS = ["pair"]\nRUNS_DIR = "{store.runs_dir}"'
    NotebookClient(notebook, timeout=300, resources={"metadata": {"path": str(tmp_path)}}).execute()
    shown = [output.get("data", {}) for cell in notebook.cells if cell.cell_type == "code" for output in cell.outputs]
    assert text in " ".join(output.get("text/html", "") for output in shown)
    assert any(PLOTLY in output for output in shown)
    assert all(name in {path.stem for path in FOLDER.glob("*.ipynb")} for name in NAMES)


BEFORE = """
import os, signal, sys, psutil
def state():
    return [signal.getsignal(each) for each in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGUSR1)]
before, variables = state(), set(os.environ)
"""
AFTER = """
assert state() == before and not psutil.Process().children(recursive=True)
assert not {"ray", "torch"} & set(sys.modules) and not [name for name in set(os.environ) - variables if "RAY" in name]
assert study.status()["state"].tolist() == ["done"] * 6 and study.compare("reinforce_rej", "reinforce").n == 3
"""


def test_a_notebook_trains_a_sweep_and_leaves_nothing_in_its_kernel(tmp_path: Path) -> None:
    notebook = nbformat.read(FOLDER / "06_your_sweep.ipynb", as_version=4)
    notebook.cells = [nbformat.v4.new_code_cell(BEFORE), *notebook.cells, nbformat.v4.new_code_cell(AFTER)]
    NotebookClient(notebook, timeout=540, resources={"metadata": {"path": str(tmp_path)}}).execute()
    printed = "".join(output.get("text", "") for cell in notebook.cells for output in cell.get("outputs", ()))
    assert "6 trials" in printed
    assert "reinforce_rej" in (tmp_path / "rejection.html").read_text()

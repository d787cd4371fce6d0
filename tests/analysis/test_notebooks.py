"""The notebooks, on the runs that come with the project, and, in Jupyter's own kernel, on other runs."""

from __future__ import annotations

import ast
import re
import shutil
import sys
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

import nbformat
import plotly.graph_objects as go
import pytest
import yaml
from nbclient import NotebookClient

import minrl.api.opening
from minrl import Study
from minrl.analysis.claims.brief import list_claim_caveats
from minrl.analysis.runs import Runs
from minrl.analysis.runs.archive import BUILT_IN_ARCHIVES_DIR, read_archive
from minrl.sweeps.file.spec import find_sweep_file
from tests.analysis.conftest import SCORE
from tests.analysis.simulated_sweeps import simulate_built_in_sweep, simulate_sweep
from tests.sweeps.conftest import ROOT, SECOND_LONG
from tests.written_sweep import write_sweep

if TYPE_CHECKING:
    from tests.analysis.conftest import Store

pytestmark = pytest.mark.long

FOLDER = Path(__file__).parents[2] / "analysis" / "notebooks"
WEIGHTS = "token_weights.zip"
ANSWERS = {
    "01_positive_only": "In these runs, training on correct samples alone gives more than 75%",
    "02_filtering": "In these runs, dropping all-wrong groups raises held-out accuracy",
    "03_normalization": "In these runs, filtering without any normalization gives more than 80%",
}
NAMES = [*ANSWERS, "04_clipping", "05_claims"]
PLOTLY = "application/vnd.plotly.v1+json"


def _run(source: str, names: dict[str, Any]) -> Any:
    """Executes a cell where `names` are defined; returns what its last line comes to."""
    *lines, last = ast.parse(source).body
    exec(compile(ast.Module(lines, []), "cell", "exec"), names)
    if isinstance(last, ast.Expr):
        return eval(compile(ast.Expression(last.value), "cell", "eval"), names)
    return exec(compile(ast.Module([last], []), "cell", "exec"), names)


def _choose_sweep(source: str, sweep: str, runs_dir: Path | None = None) -> str:
    """The first cell, after a user has entered a sweep."""
    source = re.sub(r"(?m)^SWEEPS = .*", f'SWEEPS = ["{sweep}"]', source)
    return source.replace("RUNS_DIR = None", f'RUNS_DIR = "{runs_dir}"') if runs_dir else source


@pytest.fixture(scope="module")
def asdiv() -> Study:
    return minrl.api.opening.open_study("ablations_asdiv.zip")


@pytest.mark.parametrize("name", NAMES)
def test_a_notebook_runs_on_the_shipped_runs_and_is_kept_with_its_pictures(
    name: str, shipped: Study, asdiv: Study, monkeypatch: pytest.MonkeyPatch
) -> None:
    opened: list[object] = []
    source = "ablations_asdiv.zip" if name in ANSWERS else "shipped"
    study = shipped if source == "shipped" else asdiv
    studies = {WEIGHTS: minrl.api.opening.open_study(WEIGHTS)}
    monkeypatch.setattr(
        minrl.api.opening, "open_study", lambda *given: opened.append(given) or studies.get(str(given[0]), study)
    )
    notebook, names = nbformat.read(FOLDER / f"{name}.ipynb", as_version=4), dict[str, Any]()
    for cell in (cell for cell in notebook.cells if cell.cell_type == "code"):
        assert cell.execution_count is None
        pictures = [output.data["image/png"] for output in cell.outputs if "image/png" in output.get("data", {})]
        assert len(pictures) == cell.source.count(".figure("), "run `make notebooks`"
        assert "/tmp/" not in str([output.get("data", {}).get("text/html") for output in cell.outputs])
        shown = _run(cell.source, names)
        if ".figure(" in cell.source:
            assert isinstance(shown, go.Figure)
            assert shown.data, cell.source
        if "study.claims(" in cell.source:
            assert "badge" in shown._repr_html_()
        if name in ANSWERS and cell is notebook.cells[1]:
            assert ANSWERS[name] in shown.html
            assert all(re.search(r"± \d|\d% to \d", item) for item in re.findall("<li>.*?</li>", shown.html))
            assert ANSWERS[name] in cell.outputs[0].data["text/html"], "run `make notebooks`"
    assert opened == [([source], None), *[(WEIGHTS,)] * (name[:2] <= "03")]


@pytest.mark.release
@pytest.mark.parametrize(
    ("notebook_name", "text"),
    [("01_positive_only", "pair: 4 done"), ("04_clipping", "No paper_figure_2: it needs 3 of")],
)
def test_a_notebook_runs_on_other_runs_by_one_changed_cell(notebook_name, text, store: Store, tmp_path: Path) -> None:
    notebook = nbformat.read(FOLDER / f"{notebook_name}.ipynb", as_version=4)
    cell = next(cell for cell in notebook.cells if "SWEEPS = " in cell.source)
    cell.source = _choose_sweep(cell.source, "pair", store.runs_dir)
    NotebookClient(notebook, timeout=300, resources={"metadata": {"path": str(tmp_path)}}).execute()
    shown = [output.get("data", {}) for cell in notebook.cells if cell.cell_type == "code" for output in cell.outputs]
    assert text in " ".join(output.get("text/html", "") for output in shown)
    assert any(PLOTLY in output for output in shown)
    assert all(name in {path.stem for path in FOLDER.glob("*.ipynb")} for name in NAMES)


def _code_cells(name: str) -> list[Any]:
    return [cell for cell in nbformat.read(FOLDER / f"{name}.ipynb", as_version=4).cells if cell.cell_type == "code"]


def test_notebooks_draw_variants_of_any_name_and_report_what_is_missing(
    empty_store: Store, history: Callable[[float], Any], caplog: pytest.LogCaptureFixture
) -> None:
    for seed in (0, 1):
        empty_store.trial("mine", "old", seed, history(0.2 * seed))
        empty_store.trial("mine", "new", seed, history(0.1 + 0.2 * seed))
    for name in NAMES:
        settings, *cells = _code_cells(name)
        names: dict[str, Any] = {}
        _run(_choose_sweep(settings.source, "mine", empty_store.runs_dir), names)
        for cell in cells:
            shown = _run(cell.source, names)
            if figure := re.search(r'study.figure\("(\w+)"', cell.source):
                if figure[1].startswith("paper_") or figure[1] in (
                    "effects",
                    "pass_at_k",
                ):  # these runs lack their data
                    assert shown.html.startswith(f"No {figure[1]}: ")
                else:
                    assert shown.data, cell.source
        if "METHODS" in names:
            assert f"lack {', '.join(names['METHODS'])}." in caplog.text


def _run_notebook(name: str, runs: Runs, monkeypatch: pytest.MonkeyPatch) -> dict[str, Any]:
    """The answer and each figure by its name."""
    monkeypatch.setattr(minrl.api.opening, "open_study", lambda *_: Study([runs]))
    names: dict[str, Any] = {}
    shown = {cell.source: _run(cell.source, names) for cell in _code_cells(name)}
    figures = {match[1]: value for source, value in shown.items() if (match := re.search(r'figure\("(\w+)', source))}
    return figures | {"answer": getattr(next(iter(shown.values())), "html", "")}


def test_a_notebook_prints_the_line_of_a_missing_variant_in_place_of_its_figure(monkeypatch: pytest.MonkeyPatch):
    [runs] = read_archive(BUILT_IN_ARCHIVES_DIR / "paper_asdiv.zip")
    shown = _run_notebook("01_positive_only", runs, monkeypatch)
    assert "In these runs, training on correct samples alone gives more than 75%" in shown["answer"]
    assert "raft: [algorithm=raft]" in shown["paper_figure_2"].html


@pytest.mark.release
@pytest.mark.parametrize(
    ("sweep", "answered"), [("demo", {"02_filtering"}), ("README", {"01_positive_only", "03_normalization"})]
)
def test_the_notebooks_answer_what_the_first_sweeps_allow(sweep, answered, monkeypatch):
    if sweep == "README":
        content = yaml.safe_load((ROOT / "README.md").read_text().split("```yaml")[1].split("```")[0])
        runs = simulate_sweep(content["variants"])
    else:
        runs = simulate_built_in_sweep(sweep)
    for name in ANSWERS:
        shown = _run_notebook(name, runs, monkeypatch)
        assert ("cannot answer" not in shown["answer"]) == (name in answered)
        assert isinstance(shown["result"], go.Figure)
        assert isinstance(shown.get("paper_figure_4", shown["result"]), go.Figure)
        assert name in answered or "[algorithm=" in shown["answer"]


@pytest.mark.parametrize("label", ["raftpp", "ours"])
def test_a_learning_rate_affects_only_the_question_of_its_variant(label, monkeypatch):
    variants = {name: [f"algorithm={name}"] for name in ("grpo", "reinforce", "reinforce_remove_all_wrong")}
    runs = simulate_sweep(variants | {label: ["algorithm=raftpp", "optim.lr=5e-4"]})
    shown = {name: _run_notebook(name, runs, monkeypatch) for name in ANSWERS}
    answer = shown["01_positive_only"]["answer"]
    assert re.search(
        r"± \d.* No verdict, because the variants also differ in optim\.lr .*accept_differences=True", answer
    )
    assert "dropping all-wrong groups" in re.findall("<b>(.*?)</b>", shown["02_filtering"]["answer"])[0]
    assert "optim.lr" not in shown["02_filtering"]["answer"]
    assert "No verdict" not in Study([runs]).answer("positive_only", accept_differences=True).html
    texts = [answer, Study([runs]).claims().html, shown["02_filtering"]["answer"]]
    caveats = " ".join(list_claim_caveats(Study([runs]).test_claims().verdicts))
    assert re.search(r"is [+-][\d.]+ ± [\d.]+ points in late training accuracy", caveats)
    assert "in ratio of" not in caveats
    assert not re.findall(r" \(?--[a-z]+", re.sub("<code>.*?</code>", "", " ".join(texts)))


def test_without_its_methods_a_notebook_has_the_baseline_of_compare(monkeypatch):
    runs = simulate_sweep({"usual": ["algorithm=grpo"], "another": ["algorithm=grpo", "optim.lr=5e-4"]})
    runs = replace(runs, runs=runs.runs.sort_values("variant"))
    assert "difference from usual" in _run_notebook("02_filtering", runs, monkeypatch)["result"].to_json()


def test_runs_that_can_test_nothing_give_a_reason_and_no_traceback(planted, monkeypatch):
    runs = planted({"grpo": {}, "raftpp": {}}, **{"evaluation.tuning": True})
    for name in NAMES:
        _run_notebook(name, runs, monkeypatch)
    assert Study([runs]).answer("filtering").html.startswith("No answer: the runs of")


@pytest.mark.parametrize(
    "design",
    [
        {"variants": {"grpo": ["algorithm=grpo"]}, "seeds": 1},
        {
            "states": {
                ("grpo", 0): "running",
                ("grpo", 1): "planned",
                ("raftpp", 0): "planned",
                ("raftpp", 1): "planned",
            }
        },
        {"states": {("grpo", 0): "failed", ("grpo", 1): "diverged"}},
        {"axes": {"rollout.n": [2, 8]}},
        {"has_rule": False},
    ],
    ids=["one run", "just started", "failed baseline", "axis", "mean score"],
)
def test_no_notebook_stops_at_an_unusual_sweep(design, tmp_path, monkeypatch):
    variants = {name: [f"algorithm={name}"] for name in ("grpo", "raftpp")}
    write_sweep(tmp_path, **{"variants": variants, "seeds": 2, **design})
    [runs] = minrl.api.opening.open_study("mine", tmp_path)._sources
    monkeypatch.setitem(sys.modules, "ipykernel", sys)
    for name in NAMES:
        shown = _run_notebook(name, runs, monkeypatch)
        assert not re.findall(r" \(?--[a-z]+", re.sub("<code>.*?</code>", "", shown["answer"]))


def test_figures_fit_the_window_of_a_notebook(asdiv, monkeypatch):
    monkeypatch.setitem(sys.modules, "ipykernel", sys)
    assert [asdiv.figure("result", width=width).layout.width for width in (None, 1200)] == [820, 1200]


@pytest.mark.parametrize("sweep", [pytest.param("paper", marks=pytest.mark.release), "paper_small"])
def test_notebooks_answer_on_the_sweeps_of_the_paper(sweep, planted, monkeypatch):
    variants = yaml.safe_load(find_sweep_file(sweep).read_text())["variants"]
    study = Study(
        [planted({variant: {SCORE: 0.1 * (variant != "shuffled_rewards")} for variant in variants}, sweep=sweep)]
    )
    monkeypatch.setattr(minrl.api.opening, "open_study", lambda *_: study)
    for name in ANSWERS:
        names = {}
        answer, _, result, *_ = [_run(cell.source, names) for cell in _code_cells(name)]
        assert "<table" in answer.html
        assert "cannot answer" not in answer.html
        assert result.data


def test_the_notebook_of_a_sweep_runs_on_finished_runs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Without training and without the report, which the test of the next notebook covers."""
    study = minrl.api.opening.open_study("hard_word_problems.zip", tmp_path)
    monkeypatch.setattr(minrl, "sweep", lambda _: study)
    names: dict[str, Any] = {}
    shown = [_run(cell.source, names) for cell in _code_cells("06_your_sweep") if "study.report(" not in cell.source]
    assert [bool(each.data) for each in shown if isinstance(each, go.Figure)] == [True, True]


BEFORE = """
import os, signal, sys, psutil
def state():
    return [signal.getsignal(each) for each in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGUSR1)]
before, variables = state(), set(os.environ)
"""
# With custom code, each trial starts a new process, which takes longer than its training. `explain` runs the loss.
WITHOUT_CUSTOM_CODE = """
sweep_file.write_text(sweep_file.read_text().replace("loss=soft_negatives:loss", "clip_ratio_high=0.28"))
"""
AFTER = """
assert state() == before and not psutil.Process().children(recursive=True)
assert not {"ray", "torch"} & set(sys.modules) and not [name for name in set(os.environ) - variables if "RAY" in name]
assert study.status()["state"].tolist() == ["done"] * 6 and study.compare("soft_negatives", "reinforce").n == 3
"""


@pytest.mark.release
def test_a_notebook_trains_a_sweep_and_leaves_nothing_in_its_kernel(tmp_path: Path) -> None:
    notebook = nbformat.read(FOLDER / "07_your_idea.ipynb", as_version=4)
    assert sum("image/png" in output.data for cell in notebook.cells for output in cell.get("outputs", ())) == 1
    settings = next(cell for cell in notebook.cells if cell.source.startswith("SETTINGS = "))
    settings.source += f"\nSETTINGS = {SECOND_LONG}"  # a smaller model
    sweep = next(cell for cell in notebook.cells if "minrl.sweep(" in cell.source)
    sweep.source = WITHOUT_CUSTOM_CODE + sweep.source
    notebook.cells = [nbformat.v4.new_code_cell(BEFORE), *notebook.cells, nbformat.v4.new_code_cell(AFTER)]
    NotebookClient(notebook, timeout=540, resources={"metadata": {"path": str(tmp_path)}}).execute()
    printed = "".join(output.get("text", "") for cell in notebook.cells for output in cell.get("outputs", ()))
    assert "6 trials" in printed
    assert "soft_negatives" in (tmp_path / "idea.html").read_text()
    assert "soft_negatives" in (tmp_path / "runs/idea/explain/explanation.json").read_text()


@pytest.mark.parametrize("source", ["pair", "pair.yaml"])
def test_a_notebook_finds_a_sweep_in_a_folder_above_its_own(source, store, tmp_path, monkeypatch):
    (tmp_path / "analysis" / "notebooks" / "runs" / "other").mkdir(parents=True)
    shutil.copytree(store.runs_dir, tmp_path / "runs")
    (tmp_path / "runs" / "pair").mkdir(exist_ok=True)
    (tmp_path / "pair.yaml").write_text("name: pair\nvariants: {grpo: []}\nseeds: [0]\n")
    monkeypatch.chdir(tmp_path / "analysis" / "notebooks")
    monkeypatch.delenv("MINRL_RUNS_DIR", raising=False)
    settings, opening, *_ = _code_cells("01_positive_only")
    names = {}
    _run(_choose_sweep(settings.source, source), names)
    assert "pair: 4 done" in _run(opening.source, names)._repr_html_()


def test_the_papers_figures_show_each_variant_at_its_best_learning_rate(tmp_path, monkeypatch):
    variants = {name: [f"algorithm={name}"] for name in ("grpo", "raftpp", "reinforce")}
    write_sweep(tmp_path, variants, seeds=3, axes={"optim.lr": [1e-4, 4e-4]})
    [runs] = minrl.api.opening.open_study("mine", tmp_path)._sources
    shown = _run_notebook("01_positive_only", runs, monkeypatch) | _run_notebook("02_filtering", runs, monkeypatch)
    for name in ("paper_figure_1", "paper_figure_3", "paper_figure_4"):
        assert "0.0004 for grpo" in shown[name].to_json().replace("\\u003cbr\\u003e", " ")

"""Every view shows the numbers, units and verdicts that SciPy computes from the trials' folders."""

import json
import re
from dataclasses import dataclass, field
from io import StringIO
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
import pytest
from rich.console import Console
from scipy import stats

from minrl import open_study
from minrl.core import keys
from minrl.dashboards.documents import build_document
from minrl.dashboards.documents.session import DashboardSession
from minrl.records.directory import TrialRecord
from minrl.records.reevaluation import read_all_metric_lines
from minrl.sweeps.planning.ledger import read_ledger
from minrl.sweeps.progress.conclusion import print_sweep_summary
from minrl.sweeps.progress.mlflow_summary import build_mlflow_summary
from minrl.sweeps.progress.sweep_result import describe_sweep
from minrl.sweeps.storage.stopping import StopRequest
from tests.analysis.publication.reading import Page
from tests.conftest import Minrl
from tests.written_sweep import RESPONSES, write_sweep

PM, TIMES = "\N{PLUS-MINUS SIGN}", "\N{MULTIPLICATION SIGN}"
VARIANTS = {"grpo": ["algorithm=grpo"], "raft": ["algorithm=raft"]}
ACCURACY = f"averaged/all/{keys.average_at(RESPONSES)}"


@dataclass(frozen=True)
class Case:
    """sweep: the arguments of `write_sweep`. trials: the folders that the result is from, without their variant.

    mark: what every view must report about the runs. is_finished: otherwise a sweep's summary has only means.
    """

    sweep: dict[str, Any] = field(default_factory=dict)
    trials: str = "-?"
    key: str = ACCURACY
    verdict: str = "better"
    mark: str = ""
    is_finished: bool = True


CASES = {
    "accuracy": Case(),
    "mean score": Case({"has_rule": False}, key=f"averaged/all/{keys.SCORE}"),
    "failed trial": Case(
        {"states": {("raft", 1): "failed"}},
        verdict="depends on failed runs",
        mark="1 (failed|ended early)",
        is_finished=False,
    ),
    "in progress": Case({"seeds": 6, "states": {("raft", 4): "running", ("raft", 5): "planned"}}, is_finished=False),
    "best value": Case(
        {"axes": {"optim.lr_scale": [1, 3, 9]}},
        "-3-?",
        mark="best (lr_scale.*: 3|learning rate .[.0-9]+) for both grpo and raft",
    ),
    "mean over an axis": Case({"axes": {"rollout.n": [4, 8]}}, "-?-?", mark="means over rollout.n = 4, 8"),
    "evaluations": Case({"evaluations": {"cold": ["evaluation.temperature=0.5"], "hot": ["evaluation.temperature=2"]}}),
    "too few seeds": Case({"seeds": 2}, verdict=""),
}


def read_values(sweep: Path, case: Case, key: str, as_log: bool = False) -> dict[str, dict[int, float]]:
    """The last value of the trials that are done, by variant and seed. Trials with the same seed are averaged."""
    values: dict[str, dict[int, list[float]]] = {variant: {} for variant in VARIANTS}
    for variant in VARIANTS:
        for record in map(TrialRecord, sweep.glob(variant + case.trials)):
            if record.status().state == "done":
                last = [line.metrics[key] for line in read_all_metric_lines(record) if key in line.metrics][-1]
                values[variant].setdefault(record.identity().seed, []).append(np.log(last) if as_log else last)
    return {variant: {seed: np.mean(part) for seed, part in by_seed.items()} for variant, by_seed in values.items()}


def compute_effect(sweep: Path, case: Case, key: str, is_ratio: bool = False) -> str:
    """raft minus grpo with its interval, as all views must write it."""
    grpo, raft = read_values(sweep, case, key, as_log=is_ratio).values()
    pairs = np.array([(raft[seed], grpo[seed]) for seed in raft])
    effect = np.mean(pairs[:, 0] - pairs[:, 1])
    low, high = stats.ttest_rel(*pairs.T).confidence_interval()
    if is_ratio:
        text, interval = f"{TIMES}{np.exp(effect):.2f}", f"({np.exp(low):.2f} to {np.exp(high):.2f})"
    elif case.key == ACCURACY:
        text, interval = f"{100 * effect:+.1f}", f"{PM} {50 * (high - low):.1f}"
    else:
        text, interval = f"{effect:+.3f}", f"{PM} {(high - low) / 2:.3f}"
    return f"{text} {interval}" if len(pairs) > 2 else text


def render_sweep_summary(sweep: Path, is_finished: bool) -> str:
    console = Console(file=(output := StringIO()), width=200)
    result = describe_sweep("mine", sweep.parent) if is_finished else None
    print_sweep_summary(read_ledger(sweep), "", StopRequest(sweep, None), sweep.parent, None, console, "mine", result)
    return output.getvalue()


def render_mlflow(sweep: Path) -> str:
    summary = build_mlflow_summary(read_ledger(sweep), {}, describe_sweep("mine", sweep.parent))
    page = Page(summary.description)
    return f"{summary.verdict} {' '.join(page.texts)}".replace("\N{ZERO WIDTH SPACE}", "")


def render_dashboard(sweep: Path) -> str:
    """The texts that the page lays out."""
    page = build_document(DashboardSession(["mine"], sweep.parent), "summary", {})
    texts = [page["answer"], *page["mind"], *page["best_values"], *(row["runs"] for row in page["rows"])]
    texts += [page["pictures"][0]["title"], *(column["heading"] for column in page["columns"])]
    cells = [row["cell"] for row in page["pictures"][0]["rows"]]
    cells += [cell for column in page["columns"][1:] for cell in column["cells"].values()]
    return " ".join(
        [*texts, *(f"{cell['mean']} {cell['effect']} {cell['interval']} {cell['verdict']}" for cell in cells)]
    )


def render_views(sweep: Path, case: Case, minrl: Minrl) -> dict[str, str]:
    study = open_study("mine", sweep.parent)
    printed = minrl("compare", "mine", "--runs-dir", str(sweep.parent))
    views = {
        "terminal": printed.stdout + printed.stderr,
        "summary": render_sweep_summary(sweep, case.is_finished),
        "MLflow": render_mlflow(sweep),
        "notebook": repr(study.table()),
        "dashboard": render_dashboard(sweep),
        "paper": " ".join(Page(study.publication(details=True).table("md")).texts),
        "figure": study.figure("differences").layout.meta["finding"],
    }
    return {name: " ".join(text.split()) for name, text in views.items()}


def list_views_without(pattern: str, views: dict[str, str], *exempt: str) -> dict[str, str]:
    return {name: text for name, text in views.items() if name not in exempt and not re.search(pattern, text)}


@pytest.mark.parametrize("case", CASES.values(), ids=CASES)
def test_every_view_has_the_same_result(case: Case, tmp_path: Path, minrl: Minrl) -> None:
    sweep = write_sweep(tmp_path / "runs", VARIANTS, **case.sweep)
    views = render_views(sweep, case, minrl)
    if not case.is_finished:
        raft = np.mean(list(read_values(sweep, case, case.key)["raft"].values()))
        assert f"{100 * raft:.1f}%" in views["summary"]
        assert PM not in views.pop("summary")
    if "running" in case.sweep.get("states", {}).values():  # a figure has no finding yet
        assert "4 of 6 runs done, 1 running, 1 planned" in views["dashboard"]
        assert "1 planned, 1 running" in views["MLflow"]
        assert not views.pop("figure")

    effect = re.escape(compute_effect(sweep, case, case.key))
    level = np.mean(list(read_values(sweep, case, case.key)["grpo"].values()))
    if case.key == ACCURACY:
        assert not list_views_without(rf"points above grpo \({100 * level:.1f}%\)", views, "paper")
        assert re.search(rf"grpo \d {100 * level:.1f}", views["paper"])
        assert re.search(r"(?i)accuracy of averaged weights (\(%\)|in percent)", views["paper"])
    else:
        assert not list_views_without(rf"minus grpo \({level:.3f}\)", views, "paper")
        assert f"{level:.3f}" in views["paper"]
        assert not any(re.search(r"\bpoints|\.\d%|\(%\)", text) for text in views.values())

    assert not list_views_without(f"{effect} {case.verdict}", views, "paper", "figure")
    for name in views.keys() & {"paper", "figure"}:
        assert re.search(effect, views[name])
        assert bool(re.search(rf"{effect} ?\*", views[name])) == (case.verdict == "better")
    answer = open_study("mine", sweep.parent).table().brief.answer
    assert ("raft is better than grpo" in answer) == (case.verdict == "better")
    assert not list_views_without(re.escape(answer.removesuffix(".")), views, "paper")

    ratio = compute_effect(sweep, case, keys.ROLLOUT_KL_K1, is_ratio=True)
    assert not list_views_without(re.escape(ratio.partition(" ")[0]), views, "summary", "figure")
    assert not list_views_without(re.escape(ratio), views, "summary", "figure", "terminal", "notebook")
    greedy = case.key.rpartition("/")[0] + "/" + (keys.GREEDY_ACCURACY if case.key == ACCURACY else keys.GREEDY_SCORE)
    others = [greedy, *(keys.evaluation_key(name, case.key) for name in case.sweep.get("evaluations", ()))]
    for key in others:
        assert not list_views_without(re.escape(compute_effect(sweep, case, key)), views, "summary", "figure")
        raft = np.mean(list(read_values(sweep, case, key)["raft"].values()))
        if case.is_finished and case.trials == "-?":  # the summary has means, for each value of an axis
            assert (f"{100 * raft:.1f}%" if case.key == ACCURACY else f"{raft:.3f}") in views["summary"]
    assert not list_views_without(f"(?i){case.mark}", views, "figure", "notebook")


def test_every_view_has_the_scores_at_all_values_of_an_axis(tmp_path: Path, minrl: Minrl) -> None:
    case = CASES["best value"]
    sweep = write_sweep(tmp_path / "runs", VARIANTS, **case.sweep)
    means = [
        np.mean(list(read_values(sweep, Case(trials=f"-{rate}-?"), ACCURACY)["raft"].values())) for rate in (1, 3, 9)
    ]
    row = re.escape("raft {:.1f} [{:.1f}] {:.1f}".format(*(100 * mean for mean in means)))
    assert not list_views_without(row, render_views(sweep, case, minrl), "paper", "figure")


def test_no_view_has_a_verdict_on_scores_that_were_measured_differently(tmp_path: Path, minrl: Minrl) -> None:
    sweep = write_sweep(tmp_path / "runs", {**VARIANTS, "raft": ["algorithm=raft", "evaluation.temperature=0.5"]})
    views = render_views(sweep, Case(), minrl)
    assert not list_views_without("the scores were measured with another temperature", views)
    assert not list_views_without("not compared", views, "paper")
    effect = compute_effect(sweep, Case(), ACCURACY)
    assert not [name for name, text in views.items() if effect in text or "raft is better" in text]


def test_the_values_of_an_axis_are_compared_if_nothing_else_varies(tmp_path: Path) -> None:
    sweep = write_sweep(tmp_path, {"grpo": VARIANTS["grpo"]}, axes={"rollout.n": [4, 8]})
    views = {"dashboard": render_dashboard(sweep), "MLflow": render_mlflow(sweep)}
    views |= {"notebook": repr(open_study("mine", tmp_path).table()), "summary": render_sweep_summary(sweep, True)}
    assert not list_views_without("grpo, n=8 is better than grpo, n=4", views)


def test_details_and_files_have_the_named_evaluations(tmp_path: Path, minrl: Minrl) -> None:
    sweep = write_sweep(tmp_path / "runs", VARIANTS, **CASES["evaluations"].sweep)
    study, command = open_study(sweep.name, sweep.parent), ("compare", sweep.name, "--against", "grpo")
    entries = json.loads(minrl(*command, "--json").stdout)["comparisons"]
    assert [entry["evaluation"] for entry in entries if entry["is_main"]] == [None]
    tables = minrl(*command, "--details", "--csv", "all.csv").stdout, minrl(*command, "--markdown").stdout
    pair = minrl(*command, "--of", "raft", "--details").stdout
    effects = pd.read_csv(tmp_path / "all.csv").set_index("endpoint")["effect"]
    for name in ("cold", "hot"):
        difference = study.compare("raft", "grpo", name)
        [entry] = [entry for entry in entries if entry["evaluation"] == name]
        assert [entry["difference"], effects[difference.endpoint]] == pytest.approx([difference.effect] * 2)
        for text in (*tables, pair):
            assert f"accuracy in {name}" in text
            assert f"{100 * difference.effect:+.1f}" in text
    named = json.loads(minrl(*command, "--metric", "entropy_late", "--json").stdout)["comparisons"]
    assert [entry["evaluation"] for entry in named] == [None]

"""Every command reads the runs of earlier releases, with the numbers of the release that wrote them."""

import json
from pathlib import Path

import pandas as pd
import pytest

from minrl import open_study
from tests.analysis.runs.stores.readers import assert_equal_readers
from tests.compatibility.conftest import Stored

# What each release wrote to late_means.csv of the sweep `fin`: the mean over its two seeds.
LATE_MEANS = {
    "6d0a0c2": {
        ("val/all/average_at_4", "grpo"): 0.8958333333333333,
        ("val/all/average_at_4", "raftpp"): 0.9791666666666667,
        ("rollout/entropy", "grpo"): 0.10277229917103642,
        ("rollout/entropy", "raftpp"): 0.05901454723289585,
    },
    "1564c43": {
        ("val/all/average_at_4", "grpo"): 0.5208333333333334,
        ("val/all/average_at_4", "raftpp"): 0.9583333333333333,
        ("rollout/entropy", "grpo"): 0.4460509655440127,
        ("rollout/entropy", "raftpp"): 0.1441296336775085,
    },
}


def difference(stored: Stored) -> float:
    """Of the late held-out accuracies."""
    means = LATE_MEANS[stored.release]
    return means["val/all/average_at_4", "raftpp"] - means["val/all/average_at_4", "grpo"]


def test_status(stored: Stored) -> None:
    trials = json.loads(stored.minrl("status", "--json"))
    found = {(each["sweep"], each["variant"], each["seed"]): each["step"] for each in trials}
    assert found["fin", "grpo", 1] == 6
    assert found["intr", "raftpp", 0] == 30
    assert found["fail", "boom", 0] == 0


@pytest.mark.long  # it imports MLflow
def test_doctor(stored: Stored) -> None:
    store = stored.folder / "runs" / "mlflow.db"
    before = store.read_bytes()
    assert stored.minrl("doctor") == "nothing is wrong\n"
    assert store.read_bytes() == before


@pytest.mark.parametrize("sweep", ["fin", "fail", "intr"])
def test_both_readers_give_equal_frames(stored: Stored, sweep: str) -> None:
    """These releases gave MLflow the time when they created the run, which is seconds before the trial's start."""
    assert_equal_readers(stored.folder / "runs", sweep, but=("started",))


def test_compare(stored: Stored) -> None:
    assert f"{round(100 * difference(stored), 9):+.1f}" in stored.minrl(
        "compare", "fin", "--against", "grpo", "--details"
    )


def test_claims(stored: Stored, tmp_path: Path) -> None:
    stored.minrl("claims", "fin", "--out", tmp_path)
    table = pd.read_csv(tmp_path / "claims.csv").set_index("claim")
    assert table.loc[3, "effect"].tolist()[0] == pytest.approx(difference(stored))


@pytest.mark.long
@pytest.mark.parametrize("sweep", ["fin", "fail"])
def test_figures(stored: Stored, tmp_path: Path, sweep: str) -> None:
    stored.minrl("figures", sweep, "--figure=all", "--no-png", "--out", tmp_path, "--metric", "trained/entropy")
    assert (tmp_path / "differences.csv").exists()
    if sweep == "fin":
        table = pd.read_csv(tmp_path / "late_means.csv").set_index(["metric", "point"])["mean"]
        assert {key: table[key] for key in LATE_MEANS[stored.release]} == LATE_MEANS[stored.release]
        for name in ("late_means", "learning_curves", "ablation", "overlay", "seed_curves"):
            assert "rollout/kl_k3," in (tmp_path / f"{name}.csv").read_text(), name


def test_open_study(stored: Stored) -> None:
    study = open_study("fin", runs_dir=stored.folder / "runs")
    assert study.compare("raftpp", "grpo").effect == pytest.approx(difference(stored))
    assert set(study.samples("grpo")["verdict"]) <= {"correct", "wrong", "unparsable"}


@pytest.mark.long
def test_evaluate(stored: Stored) -> None:
    found = json.loads(stored.minrl("evaluate", stored.trial("grpo"), "--problems", "2", "--k", "1", "--json"))
    assert found["models"][0]["measures"]["all"]["all"]["problems"] == 2


@pytest.mark.long
def test_pages(stored: Stored, tmp_path: Path) -> None:
    stored.minrl("report", "fin", "--out", tmp_path / "page.html")
    assert (tmp_path / "page.html").stat().st_size > 1e6

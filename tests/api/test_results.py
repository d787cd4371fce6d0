"""Python gives what the commands on results give: from data frames, and into files."""

import json
import logging
from pathlib import Path

import numpy as np
import pandas as pd
import pytest
from scipy import stats

import minrl
from minrl import ConfigError, import_runs, open_study

OLD, NEW = np.array([0.50, 0.52, 0.47, 0.51]), np.array([0.55, 0.58, 0.50, 0.57])


@pytest.fixture
def scores() -> pd.DataFrame:
    return pd.DataFrame({"variant": ["old"] * 4 + ["new"] * 4, "seed": [0, 1, 2, 3] * 2, "accuracy": [*OLD, *NEW]})


@pytest.fixture(autouse=True)
def here(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    for name in ("MINRL_RUNS_DIR", "MLFLOW_TRACKING_URI"):
        monkeypatch.delenv(name, raising=False)


def test_public_names_are_listed() -> None:
    assert {"sweep", "tune", "train", "evaluate", "open_study", "ConfigError", "__version__"} <= set(dir(minrl))
    assert all(getattr(minrl, name) for name in dir(minrl))


SHAPES = {
    "plain": lambda frame: frame,
    "indexed": lambda frame: frame.set_index(["variant", "seed"]),
    "index that is also a column": lambda frame: frame.set_index("variant", drop=False),
    "filtered and shuffled": lambda frame: pd.concat([frame, frame]).iloc[:8].sample(frac=1, random_state=0),
    "categories": lambda frame: frame.astype({"variant": "category", "seed": "Int64"}),
    "objects": lambda frame: frame.astype(object),
    "a text among numbers": lambda frame: frame.assign(seed=[0, "1", 2, 3] * 2),
    "aggregated": lambda frame: frame.groupby(["variant", "seed"])[["accuracy"]].mean(),
    "a series": lambda frame: frame.groupby(["variant", "seed"])["accuracy"].mean(),
    "a column for each seed": lambda frame: frame.pivot(index="variant", columns="seed", values="accuracy"),
    "a column for each variant": lambda frame: frame.pivot(index="seed", columns="variant", values="accuracy"),
    "a column for each metric": lambda frame: frame.set_index(["variant", "seed"]).rename_axis(columns="metric"),
    "a pivot without its index": lambda frame: frame.rename_axis(columns="metric"),
    "other objects": lambda frame: frame.assign(config=[{"a": 1}, {"a": "x"}] * 4, model=object()),
    "two frames": lambda frame: [frame[:4], frame[4:]],
}


@pytest.mark.parametrize("shape", SHAPES)
def test_a_data_frame_gives_the_paired_t_test(scores: pd.DataFrame, shape: str) -> None:
    before = scores.copy()
    found = open_study(SHAPES[shape](scores)).compare("new", "old")
    assert (found.effect, found.p) == pytest.approx(((NEW - OLD).mean(), stats.ttest_rel(NEW, OLD).pvalue))
    pd.testing.assert_frame_equal(scores, before)


@pytest.mark.parametrize(
    ("wrong", "cause"),
    [
        (lambda frame: frame[:0], "data_frame"),
        (lambda frame: pd.concat([frame, frame["seed"]], axis="columns"), "'seed'"),
        (lambda frame: frame.to_dict(), "dict"),
        (lambda frame: [], "no sweep"),
    ],
)
def test_invalid_sources_are_rejected(scores: pd.DataFrame, wrong, cause: str) -> None:
    with pytest.raises(ConfigError, match=cause) as raised:
        open_study(wrong(scores))
    assert "minrl-" not in str(raised.value)


def test_no_line_names_the_temporary_file(scores: pd.DataFrame, caplog: pytest.LogCaptureFixture) -> None:
    with caplog.at_level(logging.WARNING):
        open_study(pd.concat([scores.assign(step=step) for step in (0, 1, 2, 0, 1, 2)]))
    assert "--seed attempt" in caplog.text
    assert "minrl-" not in caplog.text


@pytest.mark.parametrize(("margin", "code"), [(-0.01, 0), (0.05, 4), (0.2, 3)])
def test_require_matches_the_cli_gate(scores: pd.DataFrame, minrl, margin: float, code: int) -> None:
    scores.to_csv("scores.csv", index=False)
    asked = f"accuracy >= {margin}"
    gate = open_study("scores.csv").require(asked, against="old")
    assert (gate.exit_code, bool(gate), gate.differences[0].effect) == (code, code == 0, pytest.approx(0.05))
    command = ("compare", "scores.csv", "--against", "old", "--require", asked)
    assert json.loads(minrl(*command, "--json").stdout) == gate.record
    assert str(gate) in minrl(*command).stdout


def test_a_saved_baseline_gates_later_runs(scores: pd.DataFrame) -> None:
    open_study(scores[:4]).save_baseline("main.json")
    assert open_study([scores[4:], "main.json"]).require("accuracy >= 0", against="main").verdict == "shown"


def test_a_study_writes_files_that_open_again(scores: pd.DataFrame) -> None:
    study = open_study(scores).with_seeds(range(3))
    assert study.export("a.zip")["sweeps"][0]["trials"] == 6
    with pytest.raises(ConfigError, match="exists"):
        study.export("a.zip")
    assert open_study("a.zip").compare("new", "old").effect == pytest.approx((NEW - OLD)[:3].mean())
    [written] = study.save_figures("figures", against="old", figure="all")
    assert all(Path(file).is_file() for file in (written["page"], *written["files"]))
    assert list(study.figures(against="old")) == written["figures"]
    assert study.report().read_text().startswith("<!")


def test_a_mistake_in_figures_writes_nothing(scores: pd.DataFrame) -> None:
    for options in ({"variants": ["nwe"]}, {"formats": "gif"}, {"metrics": "los"}):
        with pytest.raises(ConfigError):
            open_study(scores).save_figures("figures", **options)
    assert not Path("figures").exists()


def test_imported_runs_are_found_by_their_name(scores: pd.DataFrame, minrl) -> None:
    assert len(import_runs(scores, "mine").runs) == 8
    assert "by 5.0 points" in minrl("compare", "mine", "--against", "old").stdout
    with pytest.raises(ConfigError, match="exists"):
        import_runs(scores, "mine")


@pytest.mark.parametrize("names", [("reward_code", "reward_math"), ("bar", "foo")])
def test_a_comparison_without_one_main_metric_names_the_candidates(scores: pd.DataFrame, names) -> None:
    first, second = names
    curves = pd.concat([scores.assign(step=step) for step in range(1, 5)]).rename(columns={"accuracy": first})
    study = open_study(curves.assign(**{second: 1 - curves[first]}))
    with pytest.raises(ConfigError, match=f"no single main metric: set endpoint to one of {first}, {second}"):
        study.compare("new", "old")
    assert study.compare("new", "old", second).effect == pytest.approx((OLD - NEW).mean())

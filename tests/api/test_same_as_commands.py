"""For the same input, Python writes the files and logs the warnings of the commands."""

import json
from dataclasses import replace
from pathlib import Path

import pandas as pd
import pytest

from minrl import ConfigError, open_study, save_json
from minrl.analysis.runs.frames import SYSTEM_TEXT
from minrl.analysis.runs.resolved_sources import ResolvedSources

ARCHIVE = "hard_word_problems.zip"  # commands read only some of its metrics, and Python reads all
GATE = "accuracy >= -0.01"
CLAIMS = """
relevant:
  steady_score: {difference: 0.01, because: one of a hundred problems}
claims:
  - statement: The new variant ends higher.
    tests:
      - {endpoint: steady_score, of: new, against: old, test: superiority, direction: greater}
"""


@pytest.fixture(autouse=True)
def scores(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Three variants at two learning rates. `other` has only two of the five seeds."""
    monkeypatch.chdir(tmp_path)
    for name in ("MINRL_RUNS_DIR", "MLFLOW_TRACKING_URI"):
        monkeypatch.delenv(name, raising=False)
    rows = [
        (variant, lr, seed, 0.5 + 0.03 * place + 0.01 * (seed * (place + 1) % 3) + 0.001 * lr)
        for place, (variant, seeds) in enumerate({"old": 5, "new": 5, "other": 2}.items())
        for lr in (1, 2)
        for seed in range(seeds)
    ]
    pd.DataFrame(rows, columns=["variant", "lr", "seed", "accuracy"]).to_csv("scores.csv", index=False)
    Path("mine.yaml").write_text(CLAIMS)


SOURCE = ("scores.csv", "--axis", "lr")


def scores_study():
    return open_study("scores.csv", axis="lr")


@pytest.mark.parametrize(
    ("options", "result_of"),
    [
        ((), lambda study: study.table()),
        (("--against", "new", "--unpaired"), lambda study: study.table("new", unpaired=True)),
        (("--against", "old", "--of", "new,other"), lambda study: study.table("old", of=["new", "other"])),
        (("--at", "lr=2", "--only-seeds", "1-4"), lambda study: study.with_seeds("1-4").table(at={"lr": 2})),
        (("--against", "old", "--of", "new", "--require", GATE), lambda study: study.require(GATE, "new", "old")),
    ],
    ids=["default", "unpaired", "contrast", "selected", "gate"],
)
def test_the_json_of_compare(minrl, options, result_of) -> None:
    printed = minrl("compare", *SOURCE, *options, "--json").stdout
    result = result_of(scores_study())
    assert save_json(result, "out/result.json").read_text() == printed
    assert result.record == json.loads(printed)


def test_the_json_and_the_files_of_claims(minrl) -> None:
    printed = minrl("claims", *SOURCE, "--claims", "mine.yaml", "--only-seeds", "1-4", "--json").stdout
    of_command = {path: path.read_text() for path in Path("runs/claims").glob("*/*")}
    results = scores_study().with_seeds("1-4").test_claims("mine.yaml")
    assert save_json(results, "claims.json").read_text() == printed
    assert json.loads(printed)[0]["verdict"] == results.frame["verdict"][0] != "not tested"
    assert {path: path.read_text() for path in results.save()} == of_command


def test_the_json_and_the_baseline_of_minrls_own_runs(minrl) -> None:
    study = open_study(ARCHIVE)
    assert save_json(study.table(), "table.json").read_text() == minrl("compare", ARCHIVE, "--json").stdout
    printed = minrl("compare", ARCHIVE, "--of", "grpo", "--save-baseline", "main.json").stdout
    of_command = Path("main.json").read_text()
    Path("main.json").unlink()
    assert study.save_baseline("main.json", "grpo") == printed.splitlines()
    assert Path("main.json").read_text() == of_command


@pytest.mark.parametrize(
    "compare",
    [
        lambda study: study.compare("new", "old"),
        lambda study: study.table("old").frame,
        lambda study: study.table("old").brief,
        lambda study: study.require(GATE, "new", "old"),
    ],
    ids=["compare", "frame", "brief", "require"],
)
def test_the_warnings_of_compare(minrl, monkeypatch, caplog, compare) -> None:
    read = ResolvedSources.runs

    def with_flaws(*arguments):
        [runs] = read(*arguments)
        table = runs.runs.assign(**{SYSTEM_TEXT: runs.runs["variant"].astype(str)})
        table["state"] = table["state"].astype(str).mask((table["variant"] == "new") & (table["seed"] == 4), "failed")
        return [replace(runs, runs=table)]

    monkeypatch.setattr(ResolvedSources, "runs", with_flaws)
    printed = minrl("compare", *SOURCE, "--against", "old", "--json").stderr
    caplog.clear()
    compare(scores_study())
    assert caplog.messages == [line.removeprefix("warning: ") for line in printed.splitlines() if line]
    for warning in ("is incomplete", "system texts"):
        assert warning in caplog.text


def test_the_warning_about_seeds(minrl, caplog) -> None:
    printed = minrl("compare", *SOURCE, "--only-seeds", "2-4").stderr
    scores_study().with_seeds("2-4")
    assert "no run of other" in printed
    assert printed == f"warning: {caplog.messages[-1]}\n"


def test_a_gate_uses_the_baseline_of_a_study_file(minrl) -> None:
    assert minrl("describe", *SOURCE, "--out", "study.yaml").returncode == 0
    lines = [line for line in Path("study.yaml").read_text().splitlines() if not line.startswith("baseline:")]
    Path("study.yaml").write_text("\n".join([*lines, "baseline: other"]))
    printed = minrl("compare", "study.yaml", "--of", "new", "--require", GATE, "--json").stdout
    assert open_study("study.yaml").require(GATE, "new").record == json.loads(printed)
    assert json.loads(printed)["against"] == "other"


def test_mistakes_name_what_to_do() -> None:
    study = scores_study()
    study.save_baseline("main.json", "old", at={"lr": 1})
    with pytest.raises(ConfigError, match="against='main'"):
        study.require(GATE, "new", "main.json")
    with pytest.raises(ConfigError, match="a contrast has no gate"):
        study.require(GATE, ["new", "other"], "old")
    with pytest.raises(ConfigError, match=r"study\.table"):
        save_json(study.table("old").frame, "never.json")
    with pytest.raises(ConfigError, match="pixels"):
        study.save_figures("never", width=3)
    assert not [*Path().glob("never*")]

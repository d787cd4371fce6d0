"""`minrl reevaluate`: saved policies are evaluated again, under Ray, and every command reads the result."""

from __future__ import annotations

import io
import json
import zipfile
from collections.abc import Callable
from pathlib import Path

import pandas as pd
import pytest

from minrl.core import keys
from minrl.sweeps.reevaluation import sync_for_evaluation
from minrl.sweeps.storage.objects import ObjectStorage
from minrl.trainer.evaluation.size import EvaluationSize
from minrl.trainer.records.directory import MetricLine, TrialRecord
from minrl.trainer.records.origin import read_origin
from minrl.trainer.records.reevaluation import write_final_metrics
from minrl.trainer.records.tracking.store import connect_to_mlflow, search_runs_by_tags

WriteSpec = Callable[..., Path]
Minrl = Callable[..., tuple[int, str]]


@pytest.mark.long
@pytest.mark.usefixtures("store_of_runs")
def test_finished_trials_are_evaluated_again_and_compared(
    minrl_process: Minrl, minrl: Minrl, write_spec: WriteSpec, trained_here: Path
) -> None:
    code, output = minrl("sweep", str(write_spec()))
    assert code == 0, output
    trials = sorted((trained_here / "small").glob("*-seed*"))
    trained = {file: file.read_bytes() for trial in trials for file in (trial / "metrics.jsonl", trial / "SHA256SUMS")}
    code, output = minrl_process("reevaluate", "small", "--k", "8", "--concurrency", "1")
    assert code == 0, output
    assert "small: 2 trials are done, 2 to evaluate" in output
    for trial in trials:
        metrics = json.loads((trial / "evaluation.json").read_text())["metrics"]
        assert metrics["final/all/problems"] == 32
        assert 0 <= metrics["final/all/average_at_8"] <= metrics["final/all/pass_at_8"] <= 1
    assert {file: file.read_bytes() for file in trained} == trained
    code, output = minrl("reevaluate", "small", "--k", "8")  # without Ray
    assert (code, "2 trials are done, 0 to evaluate" in output) == (0, True), output
    code, output = minrl("compare", "small", "--of", "raft", "--against", "grpo", "--details")
    row = next(line for line in output.splitlines() if line.startswith("held-out accuracy, points"))
    assert row.split()[-1] == "1"


@pytest.mark.long
@pytest.mark.usefixtures("store_of_runs")
def test_the_greedy_result_is_added_to_folders_mlflow_and_archives(
    minrl_process: Minrl, minrl: Minrl, write_spec: WriteSpec, second_long: list[str], trained_here: Path
) -> None:
    overrides = [*second_long, "evaluation.final_k=2", "evaluation.greedy=false"]
    code, output = minrl("sweep", str(write_spec(overrides=overrides, variants={"grpo": ["algorithm=grpo"]})))
    assert code == 0, output
    [file] = trained_here.glob("small/*/evaluation.json")
    before = json.loads(file.read_text())["metrics"]
    code, output = minrl_process("reevaluate", "small", "--greedy")
    assert code == 0, output
    after = json.loads(file.read_text())["metrics"]
    added = {key: value for key, value in after.items() if key.endswith("/greedy_accuracy")}
    assert after == before | added
    assert {"averaged/all/greedy_accuracy", "base_final/all/greedy_accuracy"} <= added.keys() - before.keys()

    client = connect_to_mlflow(f"sqlite:///{trained_here / 'mlflow.db'}")
    [run] = search_runs_by_tags(client, None, {keys.TAG_KIND: "trial"})
    assert {key: run.data.metrics[key] for key in added} == added
    archive = trained_here / "small.zip"
    assert minrl("export", "small", str(archive))[0] == 0
    with zipfile.ZipFile(archive) as opened:
        table = pd.read_parquet(io.BytesIO(opened.read("small/metrics.parquet")))
    assert table.set_index("key")["value"][list(added)].to_dict() == added
    code, output = minrl("reevaluate", "small", "--greedy")  # without Ray
    assert (code, "0 to evaluate" in output) == (0, True), output


@pytest.mark.usefixtures("recorded_here", "store_of_runs")
def test_greedy_needs_a_final_evaluation_and_keeps_its_settings(
    minrl: Minrl, write_spec: WriteSpec, runs_dir: Path
) -> None:
    assert minrl("sweep", str(write_spec()), "--offline")[0] == 0
    for arguments, cause in [
        (["--greedy"], "final evaluation"),
        (["--greedy", "--k", "64"], "--k"),
        (["--greedy", "evaluation.top_p=0.5"], "evaluation.top_p=0.5"),
        (["evaluation.temperature=0"], "--greedy"),
    ]:
        code, output = minrl("reevaluate", "small", *arguments)
        assert (code, cause in output) == (2, True), output

    first = TrialRecord(min(runs_dir.glob("small/*-seed*")))
    size = EvaluationSize(2, overrides=("task.reward=unknown.py:f",))
    write_final_metrics(first, MetricLine(1, 0, {}), size.to_dict())
    code, output = minrl("reevaluate", "small", "--greedy", "--offline")
    assert (code, "--allow-code" in output) == (2, True), output
    write_final_metrics(first, MetricLine(1, 0, {"final/all/greedy_accuracy": 0.5}), size.to_dict())
    code, output = minrl("reevaluate", "small", "--greedy", "--offline")
    assert (code, "1 of the trials have no final evaluation" in output) == (0, True), output


@pytest.mark.usefixtures("recorded_here", "store_of_runs")
def test_what_cannot_be_evaluated_ends_in_one_line(minrl: Minrl, write_spec: WriteSpec) -> None:
    code, output = minrl("reevaluate", "small")
    assert (code, output.startswith("error: no sweep in")) == (2, True), output
    assert minrl("sweep", str(write_spec()), "--offline")[0] == 0
    code, output = minrl("reevaluate", "small", "task.params.nope=1")
    assert (code, output.splitlines()[-1]) == (2, "error: unknown key 'task.params.nope' for task arithmetic")


def test_a_policy_in_object_storage_is_here_only_while_it_is_evaluated(tmp_path: Path) -> None:
    trial, there = tmp_path / "runs" / "small" / "grpo-seed0", tmp_path / "bucket"
    (there / "small" / "grpo-seed0" / "policy").mkdir(parents=True)
    (there / "small" / "grpo-seed0" / "policy" / "config.json").write_text("{}")
    (trial / "final").mkdir(parents=True)
    with sync_for_evaluation(trial, ObjectStorage(there.as_uri())):
        assert (trial / "policy" / "config.json").read_text() == "{}"
        (trial / "evaluation.json").write_text("[1]")
        (trial / "final" / "step_3.parquet").write_text("2")
    assert not (trial / "policy").exists()
    sent = {file.name: file.read_text() for file in there.rglob("*") if file.is_file()}
    assert sent == {"config.json": "{}", "evaluation.json": "[1]", "step_3.parquet": "2"}


def test_averaged_weights_in_object_storage_are_fetched_and_their_results_sent(tmp_path: Path) -> None:
    trial, there = tmp_path / "runs" / "small" / "grpo-seed0", tmp_path / "bucket" / "small" / "grpo-seed0"
    for folder in (there / "policies" / "averaged", trial / "policy", trial / "averaged"):
        folder.mkdir(parents=True)
    (there / "policies" / "averaged" / "config.json").write_text("{}")
    with sync_for_evaluation(trial, ObjectStorage((tmp_path / "bucket").as_uri())):
        assert (trial / "policies" / "averaged" / "config.json").read_text() == "{}"
        (trial / "evaluation.json").write_text("[1]")
        (trial / "averaged" / "step_3.parquet").write_text("2")
    assert ((trial / "policy").exists(), (trial / "policies" / "averaged").exists()) == (True, False)
    assert (there / "averaged" / "step_3.parquet").read_text() == "2"


@pytest.mark.thorough
@pytest.mark.long
@pytest.mark.usefixtures("store_of_runs")
def test_a_reward_runs_as_it_was_submitted_unless_it_is_named_again(
    minrl_process: Minrl, write_spec: WriteSpec, second_long: list[str], runs_dir: Path, tmp_path: Path
) -> None:
    spec = write_spec(overrides=[*second_long, "task.reward=graded.py:f"], variants={"grpo": ["algorithm=grpo"]})
    (tmp_path / "configs").mkdir()
    (reward := tmp_path / "configs" / "graded.py").write_text("def f(response):\n    return 1\n")
    code, output = minrl_process("work", str(spec.rename(reward.with_name(spec.name))), "--offline")
    assert code == 0, output
    reward.write_text("def f(response):\n    return 0\n")
    for options, accuracy in (((), 1), (("--allow-code", "graded.py", "task.reward=graded.py:f"), 0)):
        code, output = minrl_process("reevaluate", "small", "--k", "2", "--offline", *options)
        assert (code, "without your later edits" in output) == (0, not options), output
        [file] = runs_dir.glob("small/*/evaluation.json")
        assert json.loads(file.read_text())["metrics"]["final/all/average_at_2"] == accuracy
        [versions] = (history for name, history in read_origin(file.parent).files.items() if name.endswith("graded.py"))
        assert len(versions) == (2 if options else 1)

"""`minrl status` shows a sweep's size, and `minrl doctor --remove-weights` frees it without changing a result."""

from dataclasses import replace
from pathlib import Path

import pytest

from minrl.core.file_sizes import measure_size
from minrl.records.directory import LifecycleState, TrialRecord
from minrl.sweeps.planning.ledger import read_ledger
from minrl.sweeps.running.repair.disk_space import remove_weights
from tests.sweeps.changing.shell_study import ShellStudy
from tests.sweeps.conftest import SECOND_LONG


@pytest.mark.long
def test_results_stay_without_weights(trained_here: Path, write_spec, minrl, store_of_runs) -> None:
    spec = str(write_spec(overrides=[*SECOND_LONG, "evaluation.final_k=2"]))
    assert minrl("sweep", spec)[0] == 0
    grpo, raft = (row.path for row in read_ledger(trained_here / "small"))
    before = minrl("compare", "small", "--json")
    assert "minrl doctor --remove-weights small" in minrl("status", "small")[1]

    code, printed = minrl("doctor", "--remove-weights", "small", "--variant", "grpo", "--variant", "rfat")
    assert (code, "did you mean 'raft'" in printed) == (2, True)
    assert minrl("doctor", "--variant", "grpo")[0] == 2
    assert (grpo / "policy").is_dir()

    code, printed = minrl("doctor", "--remove-weights", "small", "--variant", "grpo")
    assert code == 0, printed
    assert "removed the weights of 1 finished trial" in printed
    assert not [*grpo.rglob("*.safetensors"), *grpo.rglob("*.pt")]
    assert (raft / "policy" / "model.safetensors").exists()

    other = trained_here / "other" / "plan.json"
    other.parent.mkdir()
    other.write_text("corrupted")
    assert (minrl("doctor", "--remove-weights", "small")[0], minrl("doctor")[0]) == (0, 1)
    other.unlink()
    other.parent.rmdir()
    assert minrl("doctor")[1].endswith("nothing is wrong\n")
    assert "--remove-weights" not in minrl("status", "small")[1]
    assert "2 done before, 0 to run" in minrl("sweep", spec)[1]
    assert minrl("compare", "small", "--json") == before
    code, printed = minrl("reevaluate", "small")
    assert (code, "has a saved model" in printed) == (2, True), printed
    code, printed = minrl("evaluate", str(grpo))
    assert (code, "keeps its result" in printed) == (2, True), printed


def test_only_weights_of_a_finished_custom_trainer_are_removed(tmp_path: Path, monkeypatch) -> None:
    study = ShellStudy(tmp_path, monkeypatch)
    study.submit()
    record = TrialRecord(study.rows()[1].path)
    record.write_status(replace(record.status(), state=LifecycleState.interrupted))
    finished, unfinished = (row.path / "output" for row in study.rows())
    elsewhere = tmp_path / "models"
    for folder in (finished / "final", unfinished, elsewhere):
        folder.mkdir(exist_ok=True)
        (folder / "model.safetensors").write_bytes(bytes(1000))
    (finished / "link").symlink_to(elsewhere)
    removed = remove_weights("week", tmp_path / "runs")
    assert (removed.size, len(removed.trials), len(removed.skipped)) == (1000, 1, 1)
    assert {file.parent for file in tmp_path.rglob("*.safetensors")} == {unfinished, elsewhere}
    assert (finished / "log.jsonl").exists()


def test_hard_links_count_once(tmp_path: Path) -> None:
    (tmp_path / "a").write_bytes(bytes(300))
    (tmp_path / "b").hardlink_to(tmp_path / "a")
    (tmp_path / "c").write_bytes(bytes(20))
    assert measure_size([tmp_path]) == 320

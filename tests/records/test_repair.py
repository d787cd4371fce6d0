"""Every file of a trial, emptied, cut or with one bit changed: named, never used, and restored if it can be."""

import errno
import shutil
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path
from unittest.mock import patch

import pytest

from minrl.config import TrialConfig
from minrl.core import keys
from minrl.records.checksums import find_checksum_mismatches
from minrl.records.directory import MIRROR_FILE, LifecycleState, TrialIdentity, TrialRecord
from minrl.records.owner import HEARTBEAT_FILE
from minrl.records.repair import find_record_damage, repair_trial_record
from minrl.sweeps.running.repair.faults import repair_fault
from minrl.sweeps.running.repair.trial_faults import find_trial_faults
from minrl.trainer.recording.checkpoint import load_latest_checkpoint
from minrl.trainer.recording.trial_ids import compute_trial_id
from minrl.trainer.trial.run import run_trial

Compose = Callable[..., TrialConfig]
STEPS = ("trainer.steps=3", "algorithm=grpo", "evaluation.every=3", "trainer.checkpoint_every=1")
WEIGHTS = "policy/model.safetensors"
HARMS: dict[str, Callable[[bytes], bytes]] = {
    "emptied": lambda content: b"",
    "cut": lambda content: content[: len(content) * 2 // 3],
    "flipped": lambda content: _flipped(content, len(content) // 2),
}


def _flipped(content: bytes, place: int) -> bytes:
    return content[:place] + bytes([content[place] ^ 4]) + content[place + 1 :]


def _run(config: TrialConfig, path: Path, bases_dir: Path, steps: int | None = None) -> TrialRecord:
    """To its end, or until it has taken so many steps."""
    identity = TrialIdentity("sweep", "variant", config.seed, compute_trial_id(config))
    trial = run_trial(config, identity, path, bases_dir, tracking=None)
    for status in trial:
        if status.step == steps:
            trial.close()
    return TrialRecord(path)


def _numbers(record: TrialRecord) -> dict[int, dict[str, float]]:
    return {
        line.step: {key: value for key, value in line.metrics.items() if not keys.is_machine_metric(key)}
        for line in record.metric_lines()
    }


def _files(trial: Path) -> Iterator[Path]:
    for file in sorted(trial.rglob("*")):
        if file.is_file() and file.name != HEARTBEAT_FILE:
            yield file.relative_to(trial)


@pytest.fixture(scope="module")
def trials(tmp_path_factory: pytest.TempPathFactory, tiny_config: Compose, bases_dir: Path) -> dict[str, TrialRecord]:
    """One that is done, and one that was interrupted after step 2. Tests harm copies."""
    folder = tmp_path_factory.mktemp("trials")
    steps = {"done": None, "interrupted": 2}
    return {name: _run(tiny_config(*STEPS), folder / name, bases_dir, count) for name, count in steps.items()}


@pytest.mark.release
@pytest.mark.long
@pytest.mark.parametrize("harm", HARMS)
@pytest.mark.parametrize("ended", ["done", "interrupted"])
def test_rerun_after_corruption_gives_the_same_results(
    harm: str, ended: str, trials: dict[str, TrialRecord], tmp_path: Path, tiny_config: Compose, bases_dir: Path
) -> None:
    config, whole, left = tiny_config(*STEPS), trials["done"], trials[ended]
    looked_at = 0
    for name in _files(left.path):
        record = TrialRecord(tmp_path / "harmed")
        shutil.rmtree(record.path, ignore_errors=True)
        shutil.copytree(left.path, record.path)
        (record.path / name).write_bytes(HARMS[harm]((left.path / name).read_bytes()))
        faults = list(find_trial_faults(record.path))
        if ended == "done":
            assert [fault.path for fault in faults] == [record.path / name]
            assert repair_fault(faults[0]) is None
        _run(config, record.path, bases_dir)
        status = record.status()
        assert status is not None
        assert status.state is LifecycleState.done, name
        assert _numbers(record) == _numbers(whole), name
        is_lost = ended == "done" and name.parts[0] in (
            "policy",
            "policies",
            "samples",
            "groups",
            "eval",
            "checkpoints",
        )
        if not is_lost:
            assert (record.path / WEIGHTS).read_bytes() == (whole.path / WEIGHTS).read_bytes(), name
            assert {*_files(whole.path)} <= {*_files(record.path)}, name
        if ended == "done":
            assert record.metric_lines() == whole.metric_lines(), "a step was repeated"
            assert not list(find_trial_faults(record.path)), name
        else:
            assert not [*find_record_damage(record), *find_checksum_mismatches(record.path)], name
        looked_at += 1
    assert looked_at >= 8


@pytest.mark.long
@pytest.mark.parametrize(("metrics", "keeps_run"), [({}, True), ({keys.ROLLOUT_ENTROPY: 1.0}, False)])
def test_only_lost_metrics_cost_a_trial_its_run_in_mlflow(trials, tmp_path, metrics, keeps_run) -> None:
    record = TrialRecord(shutil.copytree(trials["interrupted"].path, tmp_path / "stopped"))
    record.write_status(replace(record.status(), step=0, metrics=metrics))
    (record.path / "metrics.jsonl").unlink()
    (record.path / MIRROR_FILE).write_text("{}")
    repair_trial_record(record, record.config(), record.identity())
    assert (record.path / MIRROR_FILE).exists() == keeps_run


@pytest.mark.long
@pytest.mark.parametrize("place", ["zipfile.ZipFile.testzip", "zipfile._EndRecData"])
def test_a_failed_read_leaves_the_checkpoints_in_place(trials, tmp_path, place: str) -> None:
    path = shutil.copytree(trials["interrupted"].path, tmp_path / "trial")
    before = sorted((path / "checkpoints").iterdir())
    stale = OSError(errno.ESTALE, "Stale file handle")
    with patch(place, side_effect=stale), pytest.raises(OSError, match="Stale file handle"):
        load_latest_checkpoint(path / "checkpoints")
    assert sorted((path / "checkpoints").iterdir()) == before
    assert load_latest_checkpoint(path / "checkpoints")[0].step == 2

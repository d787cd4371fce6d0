"""Every file of a trial's directory, emptied, cut or with one bit changed: named, never used, and made again."""

from __future__ import annotations

import shutil
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from minrl.core import keys
from minrl.core.errors import DamagedError
from minrl.trainer.config import TrialConfig
from minrl.trainer.records.checksums import find_checksum_mismatches
from minrl.trainer.records.directory import MIRROR_FILE, LifecycleState, TrialIdentity, TrialRecord
from minrl.trainer.records.origin import ORIGIN_FILE, read_origin
from minrl.trainer.records.owner import HEARTBEAT_FILE
from minrl.trainer.records.repair import find_record_damage, reopen_trial, repair_trial_record
from minrl.trainer.records.trial_ids import compute_trial_id
from minrl.trainer.trial.run import run_trial

Compose = Callable[..., TrialConfig]
STEPS = ("trainer.steps=3", "algorithm=grpo", "evaluation.every=3", "trainer.checkpoint_every=1")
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


@pytest.mark.thorough
@pytest.mark.long
@pytest.mark.parametrize("harm", HARMS)
@pytest.mark.parametrize("ended", ["done", "interrupted"])
def test_rerun_after_corruption_gives_the_same_results(
    harm: str, ended: str, trials: dict[str, TrialRecord], tmp_path: Path, tiny_config: Compose, bases_dir: Path, caplog
) -> None:
    config, whole, left = tiny_config(*STEPS), trials["done"], trials[ended]
    looked_at = 0
    for name in _files(left.path):
        record = TrialRecord(tmp_path / "harmed")
        shutil.rmtree(record.path, ignore_errors=True)
        shutil.copytree(left.path, record.path)
        (record.path / name).write_bytes(HARMS[harm]((left.path / name).read_bytes()))
        if ended == "done" and name.name == ORIGIN_FILE:  # no rerun can tell with which files the trial ran then
            assert read_origin(record.path) is None
            assert str(record.path / name) in caplog.text
            continue
        harmed = _changed(record.path)
        told = " ".join(map(str, [*find_record_damage(record), *harmed]))
        if ended == "done" and name.parts[0] != "checkpoints":  # a damaged state is found when a trial continues
            assert str(record.path / name) in told, name
        if name.name == "environment.json":
            with pytest.raises(DamagedError, match=r"environment\.json is damaged"):
                _run(config, record.path, bases_dir)
            continue
        if harmed:  # which the command does not look for: `minrl doctor` does
            reopen_trial(record, harmed)
        _run(config, record.path, bases_dir)
        status = record.status()
        assert status is not None
        assert status.state is LifecycleState.done, name
        assert _numbers(record) == _numbers(whole), name
        assert (record.path / "policy" / "model.safetensors").read_bytes() == (
            whole.path / "policy" / "model.safetensors"
        ).read_bytes(), name
        assert not [*find_record_damage(record), *find_checksum_mismatches(record.path)], name
        assert {*_files(whole.path)} <= {*_files(record.path)}, name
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


def _changed(trial: Path) -> list[Path]:
    try:
        return find_checksum_mismatches(trial)
    except DamagedError as error:
        return [error.path]

"""Trials in W&B, written offline by its own client and read back with `minrl import`'s reader."""

from __future__ import annotations

import json
import logging
import math
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from minrl.analysis.imports import LoggedRun
from minrl.analysis.imports.formats.wandb_files import merge_resumed_runs, read_wandb_file
from minrl.config.compose import compose
from minrl.records.directory import LifecycleState, TrialRecord
from minrl.records.samples import SampleRow, write_samples
from minrl.records.tracking.background import BackgroundMirror, start_background_mirror
from tests.ports import free_port
from tests.records.tracking.wandb_server import wandb_server

if TYPE_CHECKING:
    from tests.records.tracking.conftest import EndedTrial

pytestmark = pytest.mark.long  # W&B's client starts a program
pytest.importorskip("wandb")

KEY = "0123456789" * 4


@pytest.fixture
def record(ended: EndedTrial, monkeypatch: pytest.MonkeyPatch) -> TrialRecord:
    monkeypatch.setenv("WANDB_MODE", "offline")
    monkeypatch.setenv("WANDB_API_KEY", KEY)
    monkeypatch.delenv("WANDB_PROJECT", raising=False)
    found = ended()
    (found.path / "samples" / "step_0.parquet").unlink()  # the fixture's is no table
    found.write_config(compose(["algorithm=grpo", "seed=0", "tracking.wandb=true"]))
    return found


def logged(record: TrialRecord) -> LoggedRun:
    [run] = merge_resumed_runs([read_wandb_file(file) for file in (record.path / "wandb").rglob("*.wandb")])
    return run


def assert_equal(run: LoggedRun, record: TrialRecord) -> None:
    """The run has each value of metrics.jsonl once. Its reader keeps NaN only where a run diverges."""
    points = [(key, *point) for key, series in run.metrics.items() for point in zip(*series, strict=True)]
    found = {(key, int(step)): value for key, step, value in points if not math.isnan(value)}
    lines = record.metric_lines()
    wanted = {(key, line.step): value for line in lines for key, value in line.metrics.items() if not math.isnan(value)}
    assert found == wanted
    assert run.repeated == 0


def train(record: TrialRecord, steps: range, state: LifecycleState) -> None:
    mirror = start_background_mirror(None, record)
    assert mirror is not None
    for step in steps:
        record.append_metrics(step, {"reward/mean": step / 7, "val/all/avg@4": 0.1 * step})
    mirror.finish(state)


def test_a_resumed_trial_continues_its_run_without_repeated_steps(record: TrialRecord) -> None:
    train(record, range(4, 8), LifecycleState.interrupted)
    first = logged(record)
    assert_equal(first, record)
    assert (first.name, first.tags["group"]) == ("grpo-seed0", "grpo")
    assert (first.settings["rollout.n"], first.settings["sweep"]) == ("4", "demo")
    train(record, range(8, 11), LifecycleState.done)
    second = logged(record)
    assert second.tags["run_id"] == first.tags["run_id"]
    assert_equal(second, record)
    written = [file for file in record.path.rglob("*") if file.is_file()]
    assert not [file for file in written if KEY.encode() in file.read_bytes()]


def test_responses_are_a_table(record: TrialRecord) -> None:
    file = record.path / "samples" / "step_4.parquet"
    write_samples(file, [SampleRow(4, "p0", 0, "1+1=", "two", "2", "wrong", -1.0, None, True, (), (), (), "stop")])
    mirror = start_background_mirror(None, record)
    assert mirror is not None
    record.append_metrics(4, {"reward/mean": 0.5})
    mirror.finish(LifecycleState.done)
    assert_equal(logged(record), record)
    [table] = record.path.rglob("*.table.json")
    content = json.loads(table.read_text())
    assert dict(zip(content["columns"], content["data"][0], strict=True))["response"] == "two"


@contextmanager
def online(address: str, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Lets the client use a server on this machine. It reads its settings only once, unless it is torn down."""
    import wandb

    monkeypatch.setenv("WANDB_MODE", "online")
    monkeypatch.setenv("WANDB_BASE_URL", address)
    wandb.teardown()
    try:
        yield
    finally:
        wandb.teardown()


def test_a_server_gets_each_step_once(record: TrialRecord, monkeypatch: pytest.MonkeyPatch) -> None:
    """Also steps that a process recorded, but did not send before it died."""
    with wandb_server() as server, online(server.address, monkeypatch):
        train(record, range(4, 6), LifecycleState.interrupted)
        record.append_metrics(6, {"reward/mean": 0.5})
        train(record, range(7, 9), LifecycleState.done)
        [lines] = server.history.values()
    assert [line["_step"] for line in lines] == list(range(9))
    assert [line["reward/mean"] for line in lines] == [line.metrics["reward/mean"] for line in record.metric_lines()]
    assert server.exit_codes == [255, 0]


def test_without_an_answer_the_run_is_written_offline(
    record: TrialRecord, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    with online(f"http://127.0.0.1:{free_port()}", monkeypatch), caplog.at_level(logging.WARNING):
        train(record, range(4, 6), LifecycleState.done)
    assert "grpo-seed0 is logged offline, because W&B does not answer (ConnectionError)" in caplog.text
    assert_equal(logged(record), record)


def test_a_trial_does_not_fail_with_the_client(
    record: TrialRecord, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    import wandb

    def broken(**_: object) -> None:
        raise RuntimeError("no service")

    monkeypatch.setattr(wandb, "init", broken)
    with caplog.at_level(logging.WARNING):
        train(record, range(4, 6), LifecycleState.done)
    assert caplog.text.count("W&B lacks the rest of grpo-seed0 (RuntimeError: no service)") == 1


def test_nothing_is_copied_by_default(ended: EndedTrial, tmp_path: Path) -> None:
    assert start_background_mirror(None, ended()) is None
    assert BackgroundMirror(None, ended(seed=1))._threads == []

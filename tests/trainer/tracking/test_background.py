"""A store that takes its time holds no step up, and has everything at the end."""

from __future__ import annotations

import threading
from typing import TYPE_CHECKING

import pytest

from minrl.trainer.record.directory import State
from minrl.trainer.tracking import mirror as module
from minrl.trainer.tracking.background import BackgroundMirror
from minrl.trainer.tracking.mirror import Mirror
from minrl.trainer.tracking.store import Tracking

if TYPE_CHECKING:
    from tests.trainer.tracking.conftest import EndedTrial, Seen


def test_steps_do_not_wait_for_a_slow_store_which_has_all_at_the_end(
    store_uri: str, ended: EndedTrial, seen: Seen, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It takes nothing before the last step is logged: a step that waited for it would wait a minute."""
    monkeypatch.setattr(module, "FLUSH_SECONDS", 0.0)
    send, awake = Mirror.replay, threading.Event()
    taken: list[bool] = []

    def slowly(mirror: Mirror, lines: object) -> None:
        taken.append(awake.wait(60))
        send(mirror, lines)  # type: ignore[arg-type]

    record = ended(steps=1)
    mirror = BackgroundMirror(Tracking(store_uri), record)
    monkeypatch.setattr(Mirror, "replay", slowly)
    for step in range(1, 11):
        mirror.log(record.append_metrics(step, {"reward/mean": step / 7}))
    mirror.log_artifacts(record.artifacts())
    assert not taken
    awake.set()
    mirror.finish(State.done)
    assert taken
    assert all(taken)
    (run,) = seen.live(store_uri)
    assert run.info.status == "FINISHED"
    assert seen.points(store_uri, run) == seen.written(record)


def test_what_is_no_fault_of_the_store_is_raised(
    store_uri: str, ended: EndedTrial, monkeypatch: pytest.MonkeyPatch
) -> None:
    mirror = BackgroundMirror(Tracking(store_uri), ended())

    def wrong(mirror: Mirror) -> None:
        raise ZeroDivisionError

    monkeypatch.setattr(Mirror, "log_names", wrong)
    mirror.log_names()
    with pytest.raises(ZeroDivisionError):
        mirror.finish(State.done)

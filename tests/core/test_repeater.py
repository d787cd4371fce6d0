"""A call repeats in the background until it is stopped."""

import threading
import time

import pytest

from minrl.core.repeater import PeriodicThread

NEVER_S = 3600.0


def test_it_repeats_until_the_call_stops_it() -> None:
    calls, stopped = [], threading.Event()

    def call() -> None:
        calls.append(1)
        if len(calls) == 3:
            repeater.stop()
            stopped.set()

    repeater = PeriodicThread(call, 0.001, "test")
    with repeater:
        assert stopped.wait(30)
        time.sleep(0.02)
    assert len(calls) == 3


def test_the_end_neither_waits_for_a_pause_nor_calls_again() -> None:
    calls = []
    with PeriodicThread(lambda: calls.append(1), NEVER_S, "test"):
        pass
    assert calls == []


def test_a_woken_call_ends_before_an_interrupt_leaves_the_block() -> None:
    begun, ended = threading.Event(), threading.Event()

    def call() -> None:
        begun.set()
        time.sleep(0.05)
        ended.set()

    def interrupted() -> None:
        with PeriodicThread(call, NEVER_S, "test") as repeater:
            repeater.wake()
            assert begun.wait(30)
            raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        interrupted()
    assert ended.is_set()

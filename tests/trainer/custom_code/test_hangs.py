"""Grading code that does not return ends the trial, and slow code does not."""

import asyncio
import re
import signal
import time
from contextlib import suppress

import pytest

from minrl.config import TaskConfig
from minrl.core.errors import ServiceError
from minrl.trainer.custom_code.concurrent_calls import call_for_each

pytestmark = pytest.mark.timeout(30)


def computes():
    return 9**9**9**9


def backtracks():
    return re.fullmatch("(a+)+b", "a" * 99)


def waits():
    time.sleep(99)


def hides_errors():
    with suppress(BaseException):
        waits()
    return 0.0


async def awaits():
    await asyncio.sleep(99)


async def blocks_the_loop():
    computes()


@pytest.mark.parametrize("reward", [computes, backtracks, waits, hides_errors, awaits, blocks_the_loop])
def test_a_call_that_hangs_is_an_error(reward):
    with pytest.raises(ServiceError, match="hang_timeout_s"):
        call_for_each(reward, [((), {})], TaskConfig(hang_timeout_s=0.1), batch_size=4)
    assert signal.getitimer(signal.ITIMER_VIRTUAL) == (0, 0)
    assert call_for_each(asyncio.sleep, [((0, 1.0), {})], TaskConfig()) == [1.0]


def test_the_limit_is_for_one_call_and_grows_with_its_batch():
    assert len(call_for_each(time.sleep, [((0.02,), {})] * 40, TaskConfig(hang_timeout_s=0.6))) == 40
    assert call_for_each(time.sleep, [((0.2,), {})], TaskConfig(hang_timeout_s=0.1), batch_size=6400) == [None]

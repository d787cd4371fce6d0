"""Requests to stop that arrive where Python would drop them."""

import subprocess
import sys

import pytest

LOST_AT_FIRST = """
import signal, time
from minrl.core.signals import resend_lost_interrupts

class Finalized:
    def __del__(self):
        signal.raise_signal(signal.SIGINT)

{call}
try:
    del [Finalized()][0]
    time.sleep({seconds})
    print("lost")
except KeyboardInterrupt:
    print("interrupted")
"""


def _said(call: str, seconds: float) -> subprocess.CompletedProcess[str]:
    program = LOST_AT_FIRST.format(call=call, seconds=seconds)
    return subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, timeout=60)


@pytest.mark.long
def test_an_interrupt_that_falls_into_a_finalizer_is_not_lost() -> None:
    heard = _said("resend_lost_interrupts()", 30)
    assert (heard.stdout, heard.stderr) == ("interrupted\n", "")
    assert _said("", 0.1).stdout == "lost\n"  # what Python does by itself

"""Runs a command whose processes do not receive a scheduler's signals to stop.

    python -P -m minrl.sweeps.ray_tune.clusters.shielded ray start --head --block

`scancel` sends SIGTERM to all processes of a Slurm job. The trials can finish their step and write a checkpoint only if
Ray still runs then. SIGUSR2 ends the command, with all processes that it has started.
"""

import signal
import subprocess
import sys
from contextlib import suppress

import psutil

from minrl.core.signals import SCHEDULER_SIGNALS, block_scheduler_signals


def main() -> int:
    for number in SCHEDULER_SIGNALS:
        signal.signal(number, lambda *_: None)  # not SIG_IGN, which the command would inherit
    signal.signal(signal.SIGUSR2, lambda *_: _kill_child_processes())
    with block_scheduler_signals():
        process = subprocess.Popen(sys.argv[1:])
    return process.wait()


def _kill_child_processes() -> None:
    """Kills all child processes. The command then ends, too."""
    for process in psutil.Process().children(recursive=True):
        with suppress(psutil.NoSuchProcess):
            process.kill()


if __name__ == "__main__":
    sys.exit(main())

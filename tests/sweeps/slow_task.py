"""Custom tasks under which a test can look at a sweep while it runs. They delay only trials in their own process."""

from collections.abc import Iterable
from pathlib import Path

# A step takes seconds until there is the file `go`: the trial is far from its end when a test sees it take some.
SLOW_TASK = """
import os, time
from pathlib import Path
from minrl.trainer.tasks.arithmetic import ArithmeticTask

class Slow(ArithmeticTask):
    def verify(self, problem, response):
        if not os.path.exists("{go}") and Path("/proc/self/comm").read_text().startswith("ray::"):
            time.sleep(0.1)
        return super().verify(problem, response)
"""

# The process of a trial takes two or three steps, and waits in the next one until one of the files `until` exists, or
# the stop file among them is no longer empty.
PAUSED_TASK = """
import multiprocessing, os, time
from pathlib import Path
from minrl.trainer.tasks.arithmetic import ArithmeticTask

def of_a_trial():
    return Path("/proc/self/comm").read_text().startswith("ray::") or multiprocessing.parent_process() is not None

class Paused(ArithmeticTask):
    checked = 0

    def goes_on(self):
        there = filter(os.path.exists, {until})
        return any(os.path.basename(file) != ".stop" or os.path.getsize(file) for file in there)

    def verify(self, problem, response):
        if of_a_trial():
            Paused.checked += 1
            while Paused.checked > {free} and not self.goes_on():
                time.sleep(0.02)
        return super().verify(problem, response)
"""
FREE = 3 * 8 * 4  # responses of three steps, or of an evaluation and two steps
PAUSED = ["task.name=paused:Paused", "evaluation.every=6"]


def write_paused_task(folder: Path, until: Iterable[Path]) -> None:
    """The module that `PAUSED` names. `until`: the sweep's stop file, so that a trial ends its step, and others."""
    (folder / "paused.py").write_text(PAUSED_TASK.format(free=FREE, until=[str(file) for file in until]))

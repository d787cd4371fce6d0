import subprocess
import time
from collections.abc import Callable
from pathlib import Path

import pytest

from minrl.core.errors import ConfigError
from minrl.core.rollout import Problem
from minrl.trainer.data.overlap import check_no_heldout_leak


def problems(numbers: range, name: str = "p") -> list[Problem]:
    return [Problem(f"{name}{i}", f"What is {i} + {i}?", str(2 * i), "s", "1") for i in numbers]


def test_a_leaked_problem_is_rejected_whatever_its_id() -> None:
    with pytest.raises(ConfigError, match=r"^2 of the 10 held-out problems of task own:Task .* e.g. 'h98': leave"):
        check_no_heldout_leak("own:Task", problems(range(100)), problems(range(98, 108), "h"))


def test_disjoint_sets_pass_quickly() -> None:
    train, heldout = problems(range(100_000)), problems(range(100_000, 110_000), "h")
    began = time.process_time()
    check_no_heldout_leak("own:Task", train, heldout)
    assert time.process_time() - began < 0.5  # some ms for 10,000


LEAKY = """
from minrl.trainer.tasks.arithmetic import ArithmeticTask


class Leaky(ArithmeticTask):
    def train(self):
        return [*super().train(), *super().heldout()[:3]]
"""


@pytest.mark.long
def test_training_on_held_out_problems_is_rejected_for_any_task(
    minrl: Callable[..., subprocess.CompletedProcess[str]], tmp_path: Path, tiny_overrides: list[str]
) -> None:
    (tmp_path / "leaky.py").write_text(LEAKY)
    done = minrl("train", *tiny_overrides, "model.base.skill_steps=2", "task.name=leaky:Leaky", "--offline")
    assert done.returncode == 2
    assert len(done.stderr.splitlines()) == 1, done.stderr
    assert "3 of the 12 held-out problems of task leaky:Leaky are training problems too" in done.stderr

"""Whole trials of PPO and DPO on two ranks. No other test's engine may be open, because a process can have only one."""

from collections.abc import Iterator
from contextlib import closing
from importlib.util import find_spec
from pathlib import Path
from typing import Any

import pytest

from minrl.config.compose import compose
from minrl.core import keys
from minrl.records.directory import TrialIdentity, TrialRecord
from minrl.trainer.trial.run import run_trial
from tests.trainer.conftest import TINY
from tests.trainer.forked_ranks import ForkedLauncher

pytestmark = [
    pytest.mark.deepspeed,
    pytest.mark.skipif(find_spec("deepspeed") is None, reason="DeepSpeed is not installed"),
]


@pytest.mark.release
@pytest.mark.parametrize("name", ["ppo", "dpo"])
def test_a_trial_on_two_ranks_resumes_and_logs_what_one_process_logs(name: str, tmp_path: Path) -> None:
    def start(folder: str, *overrides: str) -> Iterator[Any]:
        settings = compose([*TINY, f"algorithm={name}", "rollout=transformers", *overrides])
        identity = TrialIdentity("sweep", name, 0, "0" * 16)
        return run_trial(settings, identity, tmp_path / folder, tmp_path / "bases", None, ForkedLauncher())

    sharded = ("engine=deepspeed", "engine.zero_stage=3", "engine.ranks=2")
    with closing(start("ranks", *sharded)) as first:
        next(status for status in first if status.step == 2)
    assert [*start("ranks", *sharded)][-1].state == [*start("alone")][-1].state == "done"
    ours, theirs = (TrialRecord(tmp_path / folder).metric_lines()[3].metrics for folder in ("ranks", "alone"))
    trained = [key for key in theirs if key.startswith(("actor/", "critic/"))]
    assert {"ppo": keys.CRITIC_VALUE_LOSS, "dpo": keys.ACTOR_DPO_LOSS}[name] in trained
    assert [ours[key] for key in trained] == pytest.approx([theirs[key] for key in trained], rel=1e-2, abs=1e-3)

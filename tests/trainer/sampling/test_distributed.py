"""vLLM on two ranks: what is drawn is what one rank draws, from weights that each rank has taken over itself."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest
import torch

from minrl.config import ModelConfig
from minrl.config.compose import compose
from minrl.core.errors import ConfigError, SyncError
from minrl.core.rollout import Problem, Rollout
from minrl.trainer.algorithm.mini_batches import MiniBatch, TrainingSample
from minrl.trainer.engines import Engine
from minrl.trainer.engines.distributed.launch import LocalLauncher
from minrl.trainer.models.build import build_character_tokenizer, build_model
from minrl.trainer.recording.checkpoint import TrialProgress
from minrl.trainer.sampling import RolloutSource
from minrl.trainer.step.sync_check import check_sampler_sync
from minrl.trainer.trial.build import build_components

pytestmark = [
    pytest.mark.vllm,
    pytest.mark.deepspeed,
]

SHAPE = ModelConfig(hidden_size=64, intermediate_size=192, num_layers=1, num_heads=2)
PROBLEMS = [Problem(f"p{i}", f"{i}+{7 * i}=", "", "set", "level") for i in range(7)]  # which two ranks share as 4 and 3


@dataclass
class Run:
    generator: RolloutSource
    engine: Engine

    def sampled(self, seed: int, n: int = 2) -> list[Rollout]:
        return [rollout for group in self.generator.sample(PROBLEMS, n, seed) for rollout in group]

    def update(self, rollouts: list[Rollout]) -> None:
        samples = tuple(TrainingSample(i, rollout, 1.0 if i % 3 else -1.0) for i, rollout in enumerate(rollouts))
        mini = MiniBatch(samples, tuple(len(rollout.response_ids) for rollout in rollouts))
        self.engine.update(mini, self.engine.score(rollouts), compose([]).algorithm, lr=2e-3)


@pytest.fixture(scope="module")
def base(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder, tokenizer = tmp_path_factory.mktemp("base"), build_character_tokenizer()
    build_model(SHAPE, tokenizer, seed=1).save_pretrained(folder)
    tokenizer.save_pretrained(folder)
    return folder


@pytest.fixture(scope="module")
def start(base: Path) -> Iterator[Callable[[int], Run]]:
    def started(ranks: int) -> Run:
        spread = ["engine=deepspeed", "engine.zero_stage=3", f"engine.ranks={ranks}", "rollout=vllm"]
        config = compose([*spread, "rollout.max_response_length=6", "rollout.max_prompt_length=40"])
        parts = build_components(config, base, LocalLauncher())
        return Run(parts.sampler, parts.engine)

    yield started
    assert not torch.distributed.is_initialized()


@pytest.fixture(scope="module")
def alone(start: Callable[[int], Run]) -> list[list[Rollout]]:
    """What one rank draws from the base with seeds 0 and 1."""
    run = start(1)
    drawn = [run.sampled(seed) for seed in (0, 1)]
    run.engine.close()
    run.generator.close()
    return drawn


@pytest.fixture(scope="module")
def run(alone: list[list[Rollout]], start: Callable[[int], Run]) -> Iterator[Run]:
    """Two ranks, after the one has ended: in one process they take turns."""
    two = start(2)
    yield two
    two.engine.close()
    two.generator.close()


@pytest.mark.release
def test_two_ranks_draw_what_one_draws(alone: list[list[Rollout]], run: Run) -> None:
    for seed, expected in enumerate(alone):
        found = run.sampled(seed)
        assert [(r.problem, r.sample_index, r.response_ids) for r in found] == [
            (r.problem, r.sample_index, r.response_ids) for r in expected
        ]
    assert [len(group) for group in run.generator.sample(PROBLEMS[:1], 3, seed=0)] == [3], "a rank without a problem"


@pytest.mark.release
def test_a_prompt_that_is_too_long_for_another_rank_is_named_and_the_run_continues(run: Run) -> None:
    long = Problem("long", "1" * 41, "", "set", "level")
    with pytest.raises(ConfigError, match="problem long, has 41 tokens"):
        run.generator.sample([PROBLEMS[0], long], 1, seed=0)
    assert len(run.sampled(0)) == 14


@pytest.mark.release
def test_after_every_update_each_rank_samples_from_the_new_weights(run: Run) -> None:
    """The canary compares all samples; those of rank 1 are the odd problems'."""
    progress = TrialProgress()
    for number in range(3):
        rollouts = run.sampled(number)
        scores = run.engine.score(rollouts)
        assert check_sampler_sync(rollouts, scores, progress)["sync/logprob_diff/mean"] < 1e-5
        run.update(rollouts)
    rollouts = run.sampled(3)
    run.update(rollouts)
    with pytest.raises(SyncError, match="does not sample from the trained weights"):
        check_sampler_sync(rollouts, run.engine.score(rollouts), progress)

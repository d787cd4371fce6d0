"""vLLM and the process that it lives in: starts and ends, other users of torch.distributed, models that it refuses."""

import gc
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest
import torch
import torch.distributed as dist

from minrl.config import AlgorithmConfig, EngineConfig, ModelConfig, OptimConfig, RolloutConfig, TrialConfig
from minrl.config.choices import Architecture
from minrl.config.sampling import GREEDY, SamplingOptions
from minrl.core import keys
from minrl.core.errors import ConfigError
from minrl.core.rollout import Problem
from minrl.trainer.algorithm.mini_batches import MiniBatch, TrainingSample
from minrl.trainer.engines.torch_engine import TorchEngine
from minrl.trainer.models.build import build_character_tokenizer, build_model, load_policy
from minrl.trainer.recording.checkpoint import TrialProgress
from minrl.trainer.sampling.sampler import Sampler
from minrl.trainer.step.sync_check import check_sampler_sync
from tests import vllm_on_cpu
from tests.hot_path import build_vllm

pytestmark = pytest.mark.vllm

CPU = torch.device("cpu")
SHAPE = ModelConfig(hidden_size=64, intermediate_size=128, num_layers=2, num_heads=2)
ROLLOUT = RolloutConfig(max_response_length=12, max_prompt_length=20)
PROBLEMS = [Problem(f"p{i}", f"{i}+{7 * i}=", "", "set", "level") for i in range(4)]


def written_base(folder: Path, shape: ModelConfig) -> Path:
    tokenizer = build_character_tokenizer()
    build_model(shape, tokenizer, seed=1).save_pretrained(folder)
    tokenizer.save_pretrained(folder)
    return folder


NARROW = SamplingOptions(0.6, top_p=1e-6), SamplingOptions(0.6, top_k=1)


def started(base: Path, config: RolloutConfig = ROLLOUT) -> Sampler:
    return build_vllm(base, TrialConfig(rollout=config), prompt_tokens=20)


def engine_of(base: Path) -> TorchEngine:
    policy, reference = (load_policy(base, torch.float32) for _ in range(2))
    return TorchEngine(policy, reference, EngineConfig(), OptimConfig(), ROLLOUT.max_response_length, CPU)


@pytest.fixture(scope="module")
def base(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return written_base(tmp_path_factory.mktemp("base"), SHAPE)


@pytest.mark.release
def test_a_process_starts_one_engine_after_another_and_stays_as_it_was(base: Path) -> None:
    threads = torch.get_num_threads()
    drawn = []
    for _ in range(2):
        generator = started(base)
        drawn.append([rollout.response_ids for group in generator.sample(PROBLEMS, 2, seed=3) for rollout in group])
        generator.close()
        generator.close()
        assert not torch.distributed.is_initialized()
    assert drawn[0] == drawn[1]
    assert torch.get_num_threads() == threads
    assert gc.get_freeze_count() > 0, "the garbage collector still leaves out the modules"


FOLLOWER = """
import sys, torch, torch.distributed as dist
dist.init_process_group("gloo", store=dist.TCPStore("127.0.0.1", int(sys.argv[1]), 2), rank=1, world_size=2)
for _ in range(4):
    dist.all_reduce(torch.ones(1))
dist.destroy_process_group()  # its threads must not outlive the interpreter
"""


@pytest.mark.release
def test_the_groups_of_an_engine_with_two_ranks_stay_as_they_are(base: Path) -> None:
    """Only rank 0 has a generator; weights are made by a collective, as those that are sharded over ranks are."""
    store = dist.TCPStore("127.0.0.1", 0, is_master=True, wait_for_workers=False)
    follower = subprocess.Popen([sys.executable, "-c", FOLLOWER, str(store.port)])

    def gathered(weights: Iterator[tuple[str, torch.Tensor]]) -> Iterator[tuple[str, torch.Tensor]]:
        yield next(weights)
        assert ranks_there() == 2
        yield from weights

    try:
        dist.init_process_group("gloo", store=store, rank=0, world_size=2)
        generator = started(base)
        assert ranks_there() == 2
        generator.backend.load_weights(gathered(engine_of(base).weights()))
        assert len(generator.sample(PROBLEMS, 2, seed=0)) == len(PROBLEMS)
        assert ranks_there() == 2
        generator.close()
        assert ranks_there() == 2
        assert follower.wait(timeout=60) == 0
    finally:
        follower.kill()
        dist.destroy_process_group()


def ranks_there() -> int:
    number = torch.ones(1)
    dist.all_reduce(number)
    return int(number)


def test_log_probabilities_have_the_temperature_of_the_samples(base: Path) -> None:
    generator = started(base, replace(ROLLOUT, temperature=0.6))
    policy, reference = (load_policy(base, torch.float32) for _ in range(2))
    engine = TorchEngine(policy, reference, EngineConfig(), OptimConfig(), 12, CPU, temperature=0.6)
    try:
        generator.follow(engine)
        rollouts = [rollout for group in generator.sample(PROBLEMS, 4, seed=0) for rollout in group]
        differences = check_sampler_sync(rollouts, engine.score(rollouts), TrialProgress())
        assert differences[keys.SYNC_LOGPROB_DIFF_MAX] < 1e-4
        narrow = [generator.sample(PROBLEMS, 2, seed, options) for seed, options in enumerate(NARROW)]
        likely = generator.sample(PROBLEMS, 2, 0, GREEDY)
        tokens = [[[rollout.response_ids for rollout in group] for group in groups] for groups in (*narrow, likely)]
        assert tokens[0] == tokens[1] == tokens[2], "the most likely token is left"
    finally:
        generator.close()


@pytest.mark.release
def test_llama_weights_are_synced_too(tmp_path: Path) -> None:
    base = written_base(tmp_path, replace(SHAPE, architecture=Architecture.llama))
    generator, engine, progress = started(base), engine_of(base), TrialProgress()
    try:
        for _ in range(3):
            rollouts = [rollout for group in generator.sample(PROBLEMS, 4, seed=0) for rollout in group]
            scores = engine.score(rollouts)
            assert check_sampler_sync(rollouts, scores, progress)[keys.SYNC_LOGPROB_DIFF_MEAN] < 1e-4
            samples = tuple(TrainingSample(i, rollout, 1.0 if i % 3 else -1.0) for i, rollout in enumerate(rollouts))
            engine.update(MiniBatch(samples, (1,) * len(samples)), scores, AlgorithmConfig(), lr=2e-3)
            generator.backend.load_weights(engine.weights())
    finally:
        generator.close()


def test_a_response_that_leaves_no_room_for_a_prompt_is_rejected_in_one_line(base: Path) -> None:
    with pytest.raises(ConfigError, match="leaves no room for a prompt in the 256 positions") as raised:
        started(base, replace(ROLLOUT, max_response_length=256))
    assert "\n" not in str(raised.value)


def test_a_model_that_vllm_cannot_start_is_rejected_and_the_next_one_starts(
    base: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(vllm_on_cpu.CPU_OPTIONS, "kv_cache_memory_bytes", 1)
    with pytest.raises(ConfigError, match="vLLM cannot run this model here") as raised:
        started(base)
    assert "\n" not in str(raised.value)
    monkeypatch.undo()
    started(base).close()

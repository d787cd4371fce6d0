"""DeepSpeed against the torch engine: ZeRO 0 to 3 on one and two ranks, resumed with others, diverging, closed."""

import math
import os
import random
import socket
import struct
import tempfile
from collections.abc import Sequence
from contextlib import closing, suppress
from dataclasses import replace
from functools import cache
from importlib.util import find_spec
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest
import torch
import torch.distributed as dist
from torch import Tensor

from minrl.config import AlgorithmConfig, ModelConfig, TrialConfig
from minrl.config.compose import compose
from minrl.core import keys
from minrl.core.errors import DivergedError, RankDiedError
from minrl.core.rollout import Group, Problem, Rollout, Scores, Verdict
from minrl.trainer.algorithm.advantage import compute_advantages
from minrl.trainer.algorithm.mini_batches import MiniBatch, TrainingSample, split_into_mini_batches
from minrl.trainer.engines.deepspeed_engine import DeepSpeedEngine
from minrl.trainer.engines.deepspeed_settings import MAX_PERSISTENT_NUMEL
from minrl.trainer.engines.deepspeed_state import slice_padded_shard, strip_shard_padding
from minrl.trainer.engines.distributed.controller import RankController
from minrl.trainer.engines.distributed.launch import LocalLauncher, RankConfig, RankLauncher
from minrl.trainer.engines.torch_engine import TorchEngine
from minrl.trainer.models.build import build_character_tokenizer, build_model, load_policy
from minrl.trainer.recording.checkpoint import TrialProgress, load_latest_checkpoint, save_checkpoint
from minrl.trainer.trial.averaging import WeightAverage
from minrl.trainer.trial.rank_worker import build_rank_worker
from tests.trainer.forked_ranks import ForkedLauncher

pytestmark = [
    pytest.mark.deepspeed,  # not importorskip: it takes seconds, and the fast tests collect this file, too
    pytest.mark.skipif(find_spec("deepspeed") is None, reason="DeepSpeed is not installed"),
]

MAX_LENGTH = 12
LR = 1e-3
UPDATES = 10
CHUNKED_UPDATES = range(4)  # each of `minis`, and new scores
# Matrices of more than PERSISTENT_VALUES weights: ZeRO-3 keeps smaller ones whole.
SHAPE = ModelConfig(hidden_size=64, intermediate_size=192, num_layers=2, num_heads=2)

Engine = DeepSpeedEngine | TorchEngine
Trained = tuple[list[dict[str, float]], dict[str, Tensor], Scores]


def count_sent_bytes() -> int:
    """The bytes that this process has sent on its open TCP connections."""
    bytes_acked, sent = struct.Struct("120xQ"), 0  # in Linux's tcp_info
    for descriptor in map(int, os.listdir("/proc/self/fd")):
        with suppress(OSError):  # it is no TCP socket
            connection = socket.socket(fileno=descriptor)
            try:
                sent += bytes_acked.unpack(
                    connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, bytes_acked.size)
                )[0]
            finally:
                connection.detach()
    return sent


@pytest.fixture(scope="module")
def base(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("base")
    build_model(SHAPE, build_character_tokenizer(), seed=1).save_pretrained(folder)
    return folder


@cache
def config(stage: int, ranks: int, *overrides: str) -> TrialConfig:
    """Small micro-batches, so that several make an update."""
    return compose(
        [
            "algorithm=reinforce",
            "engine=deepspeed",
            f"engine.zero_stage={stage}",
            f"engine.ranks={ranks}",
            "engine.micro_batch_tokens=60",
            f"rollout.max_response_length={MAX_LENGTH}",
            *overrides,
        ]
    )


def deepspeed(
    base: Path, stage: int, ranks: int, *overrides: str, launcher: RankLauncher | None = None
) -> DeepSpeedEngine:
    seat = RankConfig(config(stage, ranks, *overrides), base, 0, ranks, prompt_tokens=16)
    controller = RankController(seat, launcher or ForkedLauncher(), lambda world: build_rank_worker(seat, world))
    return DeepSpeedEngine(seat.config, controller)


def plain(base: Path) -> TorchEngine:
    chosen = config(0, 1)
    policy, reference = load_policy(base, torch.float32), load_policy(base, torch.float32)
    return TorchEngine(policy, reference, chosen.engine, chosen.optim, MAX_LENGTH, torch.device("cpu"))


def groups() -> list[Group]:
    """Five groups of three, 0 to 3 correct: 15 samples, which two ranks cannot share evenly."""
    rng = random.Random(0)
    found: list[Group] = []
    for number, correct in enumerate((0, 1, 2, 3, 1)):
        problem = Problem(str(number), "", "", "set", "level")
        prompt = tuple(rng.randrange(2, 90) for _ in range(rng.randint(1, MAX_LENGTH)))
        tokens = [tuple(rng.randrange(2, 90) for _ in range(rng.randint(1, MAX_LENGTH))) for _ in range(3)]
        rollouts = tuple(Rollout(problem, i, prompt, ids, "", "stop") for i, ids in enumerate(tokens))
        found.append(Group(problem, rollouts, (Verdict.correct,) * correct + (Verdict.wrong,) * (3 - correct)))
    return found


ROLLOUTS = [rollout for group in groups() for rollout in group.rollouts]


@cache
def minis() -> list[MiniBatch]:
    """Of 15 samples, of one (fewer than ranks), and of 14, some of them rejected."""
    algorithm = config(0, 1).algorithm
    [whole] = split_into_mini_batches(groups(), compute_advantages(groups(), algorithm, seed=0), updates=1)
    kept: tuple[TrainingSample, ...] = whole.samples
    return [whole, replace(whole, samples=kept[3:4]), replace(whole, samples=kept[1:])]


def train(engine: Engine, updates: range) -> list[dict[str, float]]:
    """Scores all samples before every third update: ratios move away from 1, as within a step."""
    metrics: list[dict[str, float]] = []
    scores: Scores | None = None
    for number in updates:
        if scores is None or number % 3 == 0:
            scores = engine.score(ROLLOUTS)
        metrics.append(dict(engine.update(minis()[number % 3], scores, config(0, 1).algorithm, LR)))
    return metrics


def weights(engine: Engine) -> dict[str, Tensor]:
    return {name: weight.clone() for name, weight in engine.weights()}


def assert_close(found: dict[str, Tensor], expected: dict[str, Tensor], atol: float = 1e-4) -> None:
    assert list(found) == list(expected), "the same names in the same order, tied ones twice"
    for name, weight in expected.items():
        torch.testing.assert_close(found[name], weight, rtol=0, atol=atol)


@pytest.fixture(scope="module")
def trained(base: Path) -> Trained:
    engine = plain(base)
    metrics = train(engine, range(UPDATES))
    return metrics, weights(engine), engine.score(ROLLOUTS)


@pytest.mark.parametrize(
    ("stage", "ranks"),
    [
        pytest.param(stage, ranks, marks=[] if (stage, ranks) in ((2, 1), (3, 2)) else pytest.mark.release)
        for stage in range(4)
        for ranks in (1, 2)
    ],
)
def test_an_engine_does_what_the_torch_engine_does(
    base: Path, trained: Trained, stage: int, ranks: int, tmp_path: Path
) -> None:
    """One start for all that it is asked, because each further rank imports PyTorch and DeepSpeed."""
    with closing(deepspeed(base, stage, ranks)) as engine:
        untrained = engine.state()
        assert untrained["optimizer"]["state"] == {}
        trains_alike(engine, trained, tmp_path / "policy")
        a_checkpoint_has_the_complete_state(engine, tmp_path)
        if ranks == 2:
            a_rank_receives_only_its_part(engine, stage)
        for check in (
            weights_may_be_read_in_part,
            learning_rate_zero_changes_no_bit,
            samples_without_a_gradient_change_no_update,
            custom_losses_train_alike,
            tokens_get_the_same_weights,
            an_average_is_saved_and_replaces_the_weights,
        ):
            engine.load_state(untrained)
            check(engine, base)
        # Last, for the engine keeps such a gradient: a trial that has diverged does not go on. Each stage has both.
        a_gradient_that_is_not_finite_leaves_the_policy_alone(engine, ("logprobs", "ref_logprobs")[(stage + ranks) % 2])
    assert not dist.is_initialized()


def trains_alike(engine: DeepSpeedEngine, trained: Trained, policy: Path) -> None:
    """Losses, gradients, scores and parameters, also as they are saved."""
    expected, parameters, scores = trained
    metrics = train(engine, range(UPDATES))
    found = engine.score(ROLLOUTS)
    assert_close(weights(engine), parameters)
    for ours, theirs in zip(metrics, expected, strict=True):
        assert ours == pytest.approx(theirs, rel=1e-4, abs=1e-4)
    assert max(m[keys.ACTOR_GRAD_NORM] for m in expected) > 1.0, "the gradient was clipped at least once"
    for name in ("logprobs", "entropies", "ref_logprobs"):
        for a, b in zip(getattr(found, name), getattr(scores, name), strict=True):
            torch.testing.assert_close(a, b, rtol=0, atol=1e-4)
    engine.save_policy(policy)
    saved = load_policy(policy, torch.float32)
    assert_close(dict(saved.named_parameters(remove_duplicate=False)), parameters)


def a_checkpoint_has_the_complete_state(engine: DeepSpeedEngine, trial: Path) -> None:
    expected, found = engine.state(), checkpoint(engine, trial)
    ranks = len(engine._controller.call("shard.state.sees", trial))
    files = {file.name for file in (trial / "checkpoints" / "step_1").iterdir()}
    assert files == {"state.pt", *(f"rank_{rank}.pt" for rank in range(ranks) if ranks > 1)}
    assert found["optimizer"]["param_groups"] == expected["optimizer"]["param_groups"]
    assert_close(dict(found["policy"]), expected["policy"], atol=0.0)
    if ranks > 1:
        _, write = engine.snapshot(trial)
        assert write is not None
        with pytest.raises(FileExistsError):
            write(trial / "checkpoints" / "step_1" / "state.pt")
    moments = found["optimizer"]["state"]
    assert dict(moments).keys() == expected["optimizer"]["state"].keys()
    for index, of_parameter in expected["optimizer"]["state"].items():
        assert_close(moments[index], of_parameter, atol=0.0)


def a_rank_receives_only_its_part(engine: DeepSpeedEngine, stage: int) -> None:
    """Rank 1 receives what rank 0 sends. Of weights and two moments, that is half, or all without ZeRO.

    With ZeRO 1 and 2 it also gathers the other half of the model's weights.
    """
    state = engine.state()
    weight_bytes = sum(moments["exp_avg"].nbytes for moments in state["optimizer"]["state"].values())
    engine.load_state({**state, "optimizer": {**state["optimizer"], "state": {}}})
    before = count_sent_bytes()
    engine.load_state(state)
    sent = count_sent_bytes() - before
    assert sent / weight_bytes == pytest.approx({0: 3, 1: 2, 2: 2, 3: 1.5}[stage], abs=0.25)
    torch.testing.assert_close(engine.state()["optimizer"]["state"], state["optimizer"]["state"], rtol=0, atol=0)


def checkpoint(engine: Engine, trial: Path) -> dict[str, Any]:
    """The engine's state after it was written and read."""
    trial.mkdir(exist_ok=True)
    state, write_parts = engine.snapshot(trial)
    save_checkpoint(trial / "checkpoints", TrialProgress(1), state, write_parts)
    loaded = load_latest_checkpoint(trial / "checkpoints")
    assert loaded is not None
    return loaded[1]


def weights_may_be_read_in_part(engine: DeepSpeedEngine, base: Path) -> None:
    """The ranks stay in step. An engine with the state of before its first update goes on like a new one."""
    stream = engine.weights()
    next(stream)
    stream.close()
    assert len(engine.score(ROLLOUTS).logprobs) == len(ROLLOUTS)
    untrained, metrics = two_updates(base)
    assert_close(weights(engine), untrained, atol=0.0)
    assert train(engine, range(2))[1] == pytest.approx(metrics, rel=1e-4, abs=1e-4)


def an_average_is_saved_and_replaces_the_weights(engine: DeepSpeedEngine, base: Path) -> None:
    """With a power of 1, it is the mean of the steps. Afterwards all ranks score with it."""
    average, steps = WeightAverage(1), []
    for step in (1, 2):
        train(engine, range(step - 1, step))
        with patch.object(engine._controller, "stream", side_effect=AssertionError("it gathers weights")):
            average.add(step, engine)
        steps.append(weights(engine))
    with tempfile.TemporaryDirectory() as folder:
        resumed = WeightAverage(1)
        averaged = engine.average()
        state, write_parts = engine.snapshot(Path(folder))
        state |= average.state(engine, in_parts=write_parts is not None)
        save_checkpoint(Path(folder), TrialProgress(2), state, write_parts)
        engine.add_to_average(0.0)  # forgets it
        resumed.load_state(load_latest_checkpoint(Path(folder))[1], engine)
    assert_close(engine.average(), averaged, atol=0.0)
    engine.set_trained_weights(averaged)
    assert_close(weights(engine), {name: (steps[0][name] + steps[1][name]) / 2 for name in steps[0]}, atol=1e-7)
    expected = plain(base)
    expected.set_trained_weights(averaged)
    torch.testing.assert_close(engine.score(ROLLOUTS).logprobs, expected.score(ROLLOUTS).logprobs, rtol=0, atol=1e-5)


@cache
def two_updates(base: Path) -> tuple[dict[str, Tensor], dict[str, float]]:
    """The torch engine's first weights, and its metrics of the second update."""
    expected = plain(base)
    return weights(expected), train(expected, range(2))[1]


def a_gradient_that_is_not_finite_leaves_the_policy_alone(engine: DeepSpeedEngine, what: str) -> None:
    """It ends the update on all ranks. The broken sample is on one rank only."""
    before, scores = weights(engine), engine.score(ROLLOUTS)
    broken = list(getattr(scores, what))
    broken[5] = torch.full_like(broken[5], -300.0 if what == "logprobs" else 300.0)  # exp(300) is infinite
    with pytest.raises(DivergedError, match="not finite"):
        engine.update(minis()[0], replace(scores, **{what: broken}), config(0, 1).algorithm, LR)
    assert_close(weights(engine), before, atol=0.0)


def learning_rate_zero_changes_no_bit(engine: DeepSpeedEngine, base: Path) -> None:
    before = weights(engine)
    engine.update(minis()[0], engine.score(ROLLOUTS), config(0, 1).algorithm, lr=0.0)
    assert_close(weights(engine), before, atol=0.0)


def tokens_get_the_same_weights(engine: DeepSpeedEngine, base: Path) -> None:
    engines = engine, plain(base)
    for each in engines:
        each.update(minis()[0], each.score(ROLLOUTS), config(0, 1).algorithm, lr=0.0)
    ours, theirs = ({row: weights.values for row, weights in each.token_weights().items()} for each in engines)
    assert any(values.any() for values in theirs.values())
    torch.testing.assert_close(ours, theirs, rtol=1e-3, atol=1e-6)


def custom_losses_train_alike(engine: DeepSpeedEngine, base: Path) -> None:
    scores, updates = custom_updates(base)
    for mini, algorithm, theirs in updates:
        assert engine.update(mini, scores, algorithm, LR) == pytest.approx(theirs, rel=1e-4, abs=1e-4)


@cache
def custom_updates(base: Path) -> tuple[Scores, list[tuple[MiniBatch, AlgorithmConfig, dict[str, float]]]]:
    """With the torch engine's metrics: a loss of each response alone, and one that compares all of the mini-batch,
    whose samples are on several ranks.
    """
    expected = plain(base)
    scores = expected.score(ROLLOUTS)
    updates = []
    for preset in ("gmpo", "kl_cov", "kl_cov"):
        algorithm = compose([f"algorithm={preset}"]).algorithm
        [mini] = split_into_mini_batches(groups(), compute_advantages(groups(), algorithm, seed=0), updates=1)
        updates.append((mini, algorithm, dict(expected.update(mini, scores, algorithm, LR))))
    return scores, updates


def samples_without_a_gradient_change_no_update(engine: DeepSpeedEngine, base: Path) -> None:
    """They run through no pass."""
    sparing, scores, updates, trained = updates_with_all_samples(base)
    for number, (mini, theirs) in enumerate(updates):
        ours = engine.update(mini, scores, sparing, LR)
        same = set(theirs) if number == 0 else {keys.ACTOR_PG_LOSS, keys.ACTOR_GRAD_NORM, keys.ACTOR_PG_CLIPFRAC}
        assert {key: ours[key] for key in same} == pytest.approx({key: theirs[key] for key in same}, abs=1e-4)
    assert_close(weights(engine), trained)


@cache
def updates_with_all_samples(
    base: Path,
) -> tuple[AlgorithmConfig, Scores, list[tuple[MiniBatch, dict[str, float]]], dict[str, Tensor]]:
    """A mini-batch with two zero-variance groups of five, one of nothing else, and the first again; with the metrics of
    the torch engine, for which all samples have a gradient, and its weights afterwards.
    """
    sparing, all_run = (
        compose(["algorithm=grpo", f"algorithm.kl_loss_coef={coefficient}"]).algorithm for coefficient in (0, 1e-30)
    )
    [mixed] = split_into_mini_batches(groups(), compute_advantages(groups(), sparing, seed=0), updates=1)
    uniform = replace(mixed, samples=tuple(sample for sample in mixed.samples if not sample.advantage))
    expected = plain(base)
    scores = expected.score(ROLLOUTS)
    updates = [(mini, dict(expected.update(mini, scores, all_run, LR))) for mini in (mixed, uniform, mixed)]
    return sparing, scores, updates, weights(expected)


def test_a_run_resumes_with_other_ranks_and_another_stage(base: Path, tmp_path: Path) -> None:
    """From every stage, to every stage, with more ranks and with fewer. Scores are new in every third update."""
    expected = plain(base)
    states: list[dict[str, Any]] = []
    for number, (stage, ranks) in enumerate([(0, 1), (1, 2), (3, 3), (3, 2), (2, 1), (0, 1)]):
        updates = range(3 * number, 3 * number + 3)
        with closing(deepspeed(base, stage, ranks)) as engine:
            if states:
                engine.load_state(states[-1])
            metrics = train(engine, updates)
            states.append(checkpoint(engine, tmp_path / str(number)))
            assert metrics[-1] == pytest.approx(train(expected, updates)[-1], rel=1e-3, abs=1e-4)
            assert_close(weights(engine), weights(expected))
    resumed = plain(base)
    resumed.load_state(states[3])  # of two ranks
    train(resumed, range(12, 18))
    assert_close(weights(resumed), weights(expected))


@pytest.fixture(scope="module")
def wide(tmp_path_factory: pytest.TempPathFactory) -> tuple[Path, list[dict[str, float]], dict[str, Tensor]]:
    """A base whose head ZeRO-3 shards, and what the torch engine makes of it."""
    base = tmp_path_factory.mktemp("wide")
    shape = replace(SHAPE, hidden_size=128)
    assert shape.hidden_size * len(build_character_tokenizer()) > MAX_PERSISTENT_NUMEL, "smaller ones stay whole"
    build_model(shape, build_character_tokenizer(), seed=1).save_pretrained(base)
    expected = plain(base)
    return base, train(expected, CHUNKED_UPDATES), weights(expected)


@pytest.mark.release
@pytest.mark.parametrize("overrides", [(), ("engine.gradient_checkpointing=true",)], ids=["", "checkpointing"])
def test_a_head_in_shards_is_called_equally_often_by_all_ranks(
    overrides: tuple[str, ...], wide: tuple[Path, list[dict[str, float]], dict[str, Tensor]]
) -> None:
    """Its weights are gathered for each chunk of the logits, and the ranks' micro-batches have different numbers."""
    base, metrics, expected = wide
    with closing(deepspeed(base, 3, 2, "engine.logit_chunk_tokens=1", *overrides)) as engine:
        for ours, theirs in zip(train(engine, CHUNKED_UPDATES), metrics, strict=True):
            assert ours == pytest.approx(theirs, rel=1e-4, abs=1e-4)
        assert_close(weights(engine), expected)


@pytest.mark.release
def test_the_last_ranks_shard_is_padded_and_its_padding_is_not_looked_at() -> None:
    whole = torch.arange(5.0)
    shards = [slice_padded_shard(whole, 3, rank) for rank in (0, 1)]
    assert [shard.tolist() for shard in shards] == [[0, 1, 2], [3, 4, 0]]
    assert slice_padded_shard(whole, 3, 2).tolist() == [0, 0, 0]
    shards[1][2] = math.nan
    assert [strip_shard_padding(shard, 5, rank).tolist() for rank, shard in enumerate(shards)] == [[0, 1, 2], [3, 4]]
    assert strip_shard_padding(torch.full((3,), math.nan), 5, 2).tolist() == []


@pytest.mark.release
def test_states_are_those_of_the_torch_engine_in_both_directions(base: Path, trained: Trained) -> None:
    torch_engine = plain(base)
    train(torch_engine, range(3))
    with closing(deepspeed(base, 2, 1)) as engine:
        engine.load_state(torch_engine.state())
        train(engine, range(3, 6))
        state = engine.state()
    assert state["policy"].keys() == torch_engine.state()["policy"].keys()
    torch_engine.load_state(state)
    train(torch_engine, range(6, UPDATES))
    assert_close(weights(torch_engine), trained[1])


@pytest.mark.release
@pytest.mark.parametrize(("stage", "ranks"), [(0, 1), (2, 2), (3, 1)])
def test_the_same_ranks_and_stage_resume_to_the_same_bits(base: Path, stage: int, ranks: int, tmp_path: Path) -> None:
    with closing(deepspeed(base, stage, ranks)) as engine:
        train(engine, range(3))
        state = checkpoint(engine, tmp_path)
        train(engine, range(3, 6))
        expected = weights(engine)
    with closing(deepspeed(base, stage, ranks)) as engine:
        engine.load_state(state)
        train(engine, range(3, 6))
        assert_close(weights(engine), expected, atol=0.0)


def test_a_rank_that_dies_ends_the_run_with_its_name(base: Path, trained: Trained, tmp_path: Path) -> None:
    """It is a program, as it is outside of tests."""
    launcher = LocalLauncher()
    engine = deepspeed(base, 1, 2, launcher=launcher)
    with closing(engine):
        assert train(engine, range(1)) == [pytest.approx(trained[0][0], rel=1e-4, abs=1e-4)]
        [process] = launcher._processes.values()
        _, write = engine.snapshot(tmp_path)
        assert write is not None
        process.kill()
        with pytest.raises(RankDiedError, match="rank 1 of 2 died"):
            write(tmp_path)
        with pytest.raises(RankDiedError, match="rank 1 of 2 died"):
            engine.score(ROLLOUTS)
    assert launcher.list_dead_ranks() == []
    assert not dist.is_initialized()
    assert "LOCAL_RANK" not in os.environ


def test_a_rank_that_cannot_start_is_not_waited_for(base: Path) -> None:
    class Stillborn(LocalLauncher):
        def start(self, seats: Sequence[RankConfig]) -> None:
            super().start(seats)
            for process in self._processes.values():
                process.kill()

    with pytest.raises(RankDiedError, match="rank 1 of 2 died at its start"):
        deepspeed(base, 0, 2, launcher=Stillborn())


@pytest.mark.parametrize("stage", [1, 2, 3])
def test_bfloat16_weights_have_float32_masters(base: Path, stage: int) -> None:
    """A rate too small for bfloat16 to show in one update adds up in the masters."""
    with closing(deepspeed(base, stage, 1, "engine.dtype=bfloat16", "algorithm.kl_loss_coef=0.1")) as engine:
        metrics = train(engine, range(3))
        state = engine.state()
        assert {weight.dtype for _, weight in engine.weights()} == {torch.bfloat16}
        for name, weight in engine.weights():
            torch.testing.assert_close(weight, state["policy"][name].bfloat16())
        engine.add_to_average(0.0)
        for name, weight in engine.average().items():
            assert torch.equal(weight, state["policy"][name])
    assert {weight.dtype for weight in state["policy"].values()} == {torch.float32}
    assert all(math.isfinite(value) for step in metrics for value in step.values())


@pytest.mark.release
@pytest.mark.parametrize(("stage", "offload"), [(2, "optimizer"), (3, "all")])
def test_offloading_does_not_change_training(base: Path, trained: Trained, stage: int, offload: str) -> None:
    with closing(deepspeed(base, stage, 1, f"engine.offload={offload}")) as engine:
        train(engine, range(UPDATES))
        assert_close(weights(engine), trained[1])


@pytest.mark.release
def test_another_default_process_group_is_back_afterwards(base: Path) -> None:
    """As an inference engine in the same process leaves one."""
    store = dist.HashStore()
    dist.init_process_group("gloo", store=store, rank=0, world_size=1)
    try:
        own = dist.new_group([0])
        with closing(deepspeed(base, 3, 2)) as engine:
            assert dist.get_world_size() == 2
            dist.all_reduce(torch.ones(1), group=own)
            train(engine, range(1))
        assert dist.get_world_size() == 1
        dist.all_reduce(torch.ones(1), group=own)
        dist.all_reduce(torch.ones(1), group=dist.new_group([0]))
    finally:
        dist.destroy_process_group()

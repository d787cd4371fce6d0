"""Engines that train adapters: the torch engine here, and DeepSpeed as it does the same."""

import copy
from contextlib import closing
from functools import cache
from importlib.util import find_spec
from pathlib import Path

import pytest
import torch
from torch import Tensor
from transformers import AutoModelForCausalLM

from minrl.core import keys
from minrl.trainer.engines.frozen_models import FrozenModels, load_frozen_model
from minrl.trainer.engines.torch_engine import TorchEngine
from minrl.trainer.models.adapter_weights import merge_adapters
from minrl.trainer.models.attention import get_compute_dtype
from minrl.trainer.models.build import build_character_tokenizer, build_model, load_policy
from minrl.trainer.models.lora import has_adapters, load_training_models
from minrl.trainer.models.lora_files import merge_saved_adapter
from tests.trainer.engines.test_deepspeed import (
    MAX_LENGTH,
    ROLLOUTS,
    SHAPE,
    Engine,
    assert_close,
    config,
    deepspeed,
    train,
    weights,
)

pytest.importorskip("peft")  # in an environment that was made before LoRA

CPU = torch.device("cpu")
LORA = ("model.lora_rank=4", "optim.lr=1e-3")
BFLOAT16 = "engine.dtype=bfloat16"
UPDATES = range(6)


@pytest.fixture(scope="module")
def base(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("base")
    build_model(SHAPE, build_character_tokenizer(), seed=1).save_pretrained(folder)
    return folder


def adapted(base: Path, *overrides: str) -> TorchEngine:
    chosen = config(1, 1, *LORA, *overrides)
    policy, reference = load_training_models(base, get_compute_dtype(chosen.engine, CPU), chosen, CPU)
    return TorchEngine(policy, reference, chosen.engine, chosen.optim, MAX_LENGTH, CPU)


@cache
def trained(base: Path) -> tuple[list[dict[str, float]], dict[str, Tensor]]:
    engine = adapted(base)
    return train(engine, UPDATES), weights(engine)


def test_the_reference_is_the_base_and_needs_no_second_model(base: Path) -> None:
    engine = adapted(base)
    assert engine.reference is None
    before = engine.score(ROLLOUTS)
    assert all(map(torch.equal, before.logprobs, before.ref_logprobs, strict=True)), "untrained, both are the base"
    train(engine, UPDATES)
    after = engine.score(ROLLOUTS)
    assert all(map(torch.equal, after.ref_logprobs, before.ref_logprobs, strict=True)), "to the same bits"
    assert (torch.cat(list(after.logprobs)) - torch.cat(list(before.logprobs))).abs().mean() > 0.01


def test_an_update_changes_what_samplers_get_and_not_the_base(base: Path) -> None:
    metrics, changed = trained(base)
    assert metrics[0][keys.ACTOR_KL_LOSS] == 0
    assert metrics[-1][keys.ACTOR_KL_LOSS] > 0
    untrained = dict(load_policy(base, torch.float32).named_parameters(remove_duplicate=False))
    assert list(changed) == list(untrained)
    moved = {name for name, weight in changed.items() if not torch.equal(weight, untrained[name])}
    assert moved == {name for name in untrained if name.endswith("_proj.weight")}


def test_a_sampler_s_copy_computes_what_the_engine_does(base: Path) -> None:
    engine = adapted(base)
    train(engine, UPDATES)
    copied = load_policy(base, torch.float32)
    for name, weight in engine.weights():
        copied.get_parameter(name).data.copy_(weight)
    chosen = config(0, 1)
    theirs = TorchEngine(copied, load_policy(base, torch.float32), chosen.engine, chosen.optim, MAX_LENGTH, CPU)
    for ours, other in zip(engine.score(ROLLOUTS).logprobs, theirs.score(ROLLOUTS).logprobs, strict=True):
        torch.testing.assert_close(ours, other, rtol=0, atol=1e-5)


def test_a_checkpoint_holds_the_adapters_and_resumes_to_the_same_bits(base: Path) -> None:
    through = adapted(base)
    train(through, range(3))
    state = copy.deepcopy(through.state())
    assert all(".lora_" in name for name in state["policy"])
    resumed = adapted(base, "seed=5")
    resumed.load_state(state)
    metrics = [train(engine, range(3, 6)) for engine in (through, resumed)]
    assert metrics[0] == metrics[1]
    assert all(torch.equal(weight, weights(resumed)[name]) for name, weight in weights(through).items())


def test_checkpointing_does_not_change_an_update(base: Path) -> None:
    engine = adapted(base, "engine.gradient_checkpointing=true")
    assert train(engine, UPDATES)[-1] == pytest.approx(trained(base)[0][-1], rel=1e-4, abs=1e-6)


@pytest.mark.release
@pytest.mark.deepspeed
@pytest.mark.skipif(find_spec("deepspeed") is None, reason="DeepSpeed is not installed")
@pytest.mark.parametrize(("stage", "ranks"), [(0, 1), (1, 2), (2, 1), (3, 1), (3, 2)])
def test_deepspeed_trains_adapters_as_the_torch_engine_does(base: Path, stage: int, ranks: int, tmp_path: Path) -> None:
    metrics, expected = trained(base)
    with closing(deepspeed(base, stage, ranks, *LORA)) as engine:
        assert has_adapters(engine.policy)
        for ours, theirs in zip(train(engine, range(3)), metrics, strict=False):
            assert ours == pytest.approx(theirs, rel=1e-3, abs=1e-4)
        state = engine.state()
        train(engine, range(3, 6))
        assert_close(weights(engine), expected)
        engine.save_policy(tmp_path)
        assert_close(dict(load_policy(tmp_path, torch.float32).named_parameters(remove_duplicate=False)), expected)
        engine.load_state(state)
        train(engine, range(3, 6))
        assert_close(weights(engine), expected)
        torch_engine = adapted(base)
        torch_engine.load_state(state)
        train(torch_engine, range(3, 6))
        assert_close(weights(torch_engine), expected)


# --- bfloat16 ---------------------------------------------------------------------------------------------------------


def scored_by(folder: Path, *overrides: str) -> Tensor:
    """The log-probabilities of the policy that is saved in `folder`, with its weights in bfloat16."""
    chosen = config(1, 1, *overrides)
    model = load_frozen_model(folder, config(1, 1, BFLOAT16), CPU).requires_grad_()
    engine = TorchEngine(model, None, chosen.engine, chosen.optim, MAX_LENGTH, CPU)
    return torch.cat(list(engine.score(ROLLOUTS).logprobs))


def assert_saved_as_sampled(engine: Engine, folder: Path) -> None:
    """Samplers get the same weights as are saved, at once in `folder` / "now" and by a later merge."""
    engine.save_policy(folder / "now")
    engine.save_policy(folder / "later", merged=False)
    merge_saved_adapter(folder / "later")
    merged = {name: weight.float() for name, weight in merge_adapters(engine.weights())}
    for when in ("now", "later"):
        saved = AutoModelForCausalLM.from_pretrained(folder / when, dtype="auto")
        assert_close(dict(saved.named_parameters(remove_duplicate=False)), merged, atol=0)


def test_in_bfloat16_the_saved_model_scores_as_the_engine_to_the_same_bits(base: Path, tmp_path: Path) -> None:
    engine = adapted(base, BFLOAT16, "engine.gradient_checkpointing=true")
    train(engine, range(2))
    assert_saved_as_sampled(engine, tmp_path)
    scores = engine.score(ROLLOUTS)
    assert torch.equal(torch.cat(list(scores.logprobs)), scored_by(tmp_path / "now", BFLOAT16))
    assert not torch.equal(torch.cat(list(scores.logprobs)), torch.cat(list(scores.ref_logprobs)))


@pytest.mark.release
@pytest.mark.deepspeed
@pytest.mark.skipif(find_spec("deepspeed") is None, reason="DeepSpeed is not installed")
@pytest.mark.parametrize(("stage", "ranks", "recompute"), [(1, 1, False), (3, 2, True)])
def test_deepspeed_in_bfloat16_trains_the_policy_that_it_saves(
    base: Path, stage: int, ranks: int, recompute: bool, tmp_path: Path
) -> None:
    # Of this rank, ZeRO-3 also shards some of the adapters' matrices.
    settings = ("model.lora_rank=64", BFLOAT16, f"engine.gradient_checkpointing={recompute}")
    expected = train(adapted(base, *settings), range(4))[::3]  # in between, rounding decides which tokens are clipped
    with closing(deepspeed(base, stage, ranks, *settings)) as engine:
        for ours, theirs in zip(train(engine, range(4))[::3], expected, strict=True):
            assert ours[keys.ACTOR_GRAD_NORM] == pytest.approx(theirs[keys.ACTOR_GRAD_NORM], rel=0.01)
        assert_saved_as_sampled(engine, tmp_path)
        scored = torch.cat(list(engine.score(ROLLOUTS).logprobs))
    if ranks == 1:  # two ranks have other micro-batches, which round differently
        assert torch.equal(scored, scored_by(tmp_path / "now", BFLOAT16))


def test_in_bfloat16_a_reference_that_moves_to_the_policy_has_its_small_change(base: Path) -> None:
    engine = adapted(base, BFLOAT16)
    frozen = FrozenModels(config(1, 1, *LORA, BFLOAT16), base, {}, CPU)
    untrained = engine.state()["policy"]

    def reference_scores(size: float) -> Tensor:
        engine.set_trained_weights({name: value + size * (".lora_B." in name) for name, value in untrained.items()})
        frozen.reset_reference(engine.weights(), 1.0)
        return torch.cat(frozen.score("reference", ROLLOUTS)[0])

    before = reference_scores(0.0)
    small, large = (reference_scores(size) - before for size in (2e-6, 2e-5))
    assert (10 * small - large).norm() < 0.05 * large.norm()

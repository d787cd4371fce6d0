"""The host waits for the device equally often, however many micro-batches there are."""

import sys
from dataclasses import replace

import pytest
import torch
from torch.overrides import TorchFunctionMode

from minrl.config import EngineConfig, OptimConfig
from minrl.config.compose import compose
from minrl.trainer.algorithm.advantage import TokenAdvantages
from minrl.trainer.algorithm.mini_batches import MiniBatch, TrainingSample
from minrl.trainer.engines.passes import PackedBatch
from minrl.trainer.engines.torch_engine import TorchEngine
from minrl.trainer.models.attention import configure_attention
from minrl.trainer.models.build import build_character_tokenizer, build_model
from minrl.trainer.models.value_model import Critic
from minrl.trainer.trial.base_models.sft_loss import sft_forward_backward
from tests.trainer.engines.test_forward_backward import CPU, SHAPE, rollouts

# On a GPU, each of these waits for all earlier work. So does an index that is a mask.
WAITING = {"item", "tolist", "cpu", "__bool__", "__int__", "__float__", "nonzero", "masked_select", "masked_scatter"}


class HostReads(TorchFunctionMode):
    """Counts the reads, and the uploads once a pass has run."""

    def __init__(self):
        super().__init__()
        self.count = self.passes = self.late_uploads = 0
        self.is_between_passes = False

    def __torch_function__(self, function, types, args=(), kwargs=None):
        name = getattr(function, "__name__", "")
        is_masked = name == "__getitem__" and getattr(args[1], "dtype", None) is torch.bool
        self.count += name in WAITING or is_masked
        is_ours = sys._getframe(1).f_globals["__name__"].startswith("minrl")
        is_upload = name == "tensor" or (name == "to" and any(isinstance(each, torch.device) for each in args))
        self.late_uploads += is_upload and is_ours and self.is_between_passes
        return function(*args, **kwargs or {})


def count_reads(monkeypatch, work):
    reads, iter_passes = HostReads(), PackedBatch.iter_passes

    def watch(batch, forward):
        reads.passes += len(batch.passes)
        reads.is_between_passes = True
        yield from iter_passes(batch, forward)
        reads.is_between_passes = False

    with monkeypatch.context() as patch, reads:
        patch.setattr(PackedBatch, "iter_passes", watch)
        work()
    return reads


def build_tree_model(seed):
    model = build_model(SHAPE, build_character_tokenizer(), seed)
    configure_attention(model, EngineConfig(), CPU)
    return model


@pytest.mark.parametrize(
    "settings",
    [
        "algorithm=grpo algorithm.tis_clip=2 algorithm.entropy_coeff=0.1",
        "algorithm=dpo",
        "algorithm=ppo",
        "algorithm=cispo",
        "algorithm=gmpo",
    ],
)
def test_reads_do_not_grow_with_the_micro_batches(settings, monkeypatch):
    algorithm, sampled, has_critic = compose(settings.split()).algorithm, rollouts()[:8], "ppo" in settings
    samples = [TrainingSample(index, rollout, (-1.0) ** index) for index, rollout in enumerate(sampled)]
    if has_critic:
        ones = [torch.ones(len(rollout.response_ids)) for rollout in sampled]
        samples = [replace(sample, tokens=TokenAdvantages(row, row)) for sample, row in zip(samples, ones, strict=True)]
    mini = MiniBatch(tuple(samples), tuple(len(rollout.response_ids) for rollout in sampled))

    def count(budget):
        config, critic = EngineConfig(micro_batch_tokens=budget), Critic(build_tree_model(3)) if has_critic else None
        engine = TorchEngine(build_tree_model(1), build_tree_model(2), config, OptimConfig(), 12, CPU, critic)

        def train():
            engine.update(mini, engine.score(sampled), algorithm, 1e-3)
            assert len(engine.token_weights()) == 8

        train()  # the first update tests a custom loss
        return count_reads(monkeypatch, train)

    few, many = count(4096), count(8)
    assert many.passes >= 4 * few.passes > 0
    assert many.count == few.count > 0
    assert not many.late_uploads


def test_fine_tuning_reads_its_loss_once(monkeypatch):
    model, sampled = build_tree_model(1), rollouts()
    reads = count_reads(monkeypatch, lambda: sft_forward_backward(model, sampled, [[row] for row in range(9)]))
    assert (reads.passes, reads.count) == (9, 1)


def test_a_read_in_each_pass_is_counted(monkeypatch):
    model, sampled = build_tree_model(1), rollouts()
    model.lm_head.register_forward_hook(lambda module, inputs, output: output * bool(output.isfinite().all()))
    assert count_reads(monkeypatch, lambda: sft_forward_backward(model, sampled, [[0], [1], [2]])).count == 4

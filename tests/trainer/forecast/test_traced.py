"""The forecast of a GPU's memory, compared with the tensors of the real engine at the size of real models.

The tensors are fake: they have shapes and types, but no values. vLLM, ZeRO and fragmentation are not part of the trace.
"""

import weakref
from dataclasses import replace

import pytest
import torch
from torch._subclasses.fake_tensor import FakeTensor, FakeTensorMode, unset_fake_temporarily
from torch.utils._python_dispatch import TorchDispatchMode
from torch.utils._pytree import tree_leaves
from transformers import AutoModelForCausalLM

from minrl.trainer.algorithm.batch import MiniBatch, Sample
from minrl.trainer.config.compose import compose
from minrl.trainer.engines import passes
from minrl.trainer.engines.torch_engine import TorchEngine
from minrl.trainer.forecast.estimate import estimate
from minrl.trainer.forecast.shapes import shape_of
from minrl.trainer.policy.lora import add_adapters
from minrl.trainer.policy.model import architecture
from minrl.trainer.policy.recompute import enable_recompute
from minrl.trainer.rollout import Problem, Rollout, Scores

pytestmark = pytest.mark.long

PROMPT, RESPONSE = 1024, 3072


class Storages(TorchDispatchMode):
    """Follows the bytes of all fake tensors that are alive."""

    def __init__(self):
        super().__init__()
        self.alive = {}
        self.now = self.peak = 0

    def __torch_dispatch__(self, operator, types, arguments=(), options=None):
        if operator is torch.ops.aten._local_scalar_dense.default and isinstance(arguments[0], FakeTensor):
            return True if arguments[0].dtype is torch.bool else 1.0
        result = operator(*arguments, **(options or {}))
        for tensor in tree_leaves(result):
            if isinstance(tensor, FakeTensor):
                self.note(tensor.untyped_storage())
        return result

    def note(self, storage):
        if id(storage) not in self.alive:
            self.alive[id(storage)] = storage.nbytes()
            self.now += storage.nbytes()
            self.peak = max(self.peak, self.now)
            weakref.finalize(storage, self.forget, id(storage))

    def forget(self, key):
        self.now -= self.alive.pop(key)


def engine_of(config):
    shape = architecture(config.model, shape_of(config.model).vocab_size)
    is_lora = config.model.lora_rank > 0

    def model():
        return AutoModelForCausalLM.from_config(shape, dtype=torch.bfloat16 if is_lora else torch.float32)

    policy = model()
    if config.engine.gradient_checkpointing:
        enable_recompute(policy)
    if is_lora:
        add_adapters(policy, config.model, 0)
    reference = None if is_lora else model()
    return TorchEngine(policy, reference, config.engine, config.optim, RESPONSE, torch.device("cpu"))


def update(engine, config, rows, length):
    problem = Problem("p", "", "", "set", "level")
    rollouts = [Rollout(problem, 0, (row,) * PROMPT, (1,) * length, "", "length") for row in range(rows)]
    mini = MiniBatch(tuple(Sample(row, rollout, 1.0) for row, rollout in enumerate(rollouts)), (length,) * rows)
    zeros = [torch.zeros(length)] * rows
    engine.update(mini, Scores(zeros, zeros, zeros), config.algorithm, 1e-6)


@pytest.mark.parametrize(
    "settings",
    [
        ["scale=paper_qwen_1_5b"],
        pytest.param(["scale=paper_qwen_7b", "model.lora_rank=32"], marks=pytest.mark.thorough),
    ],
    ids=["1.5B", "7B with LoRA"],
)
def test_the_forecast_is_at_most_a_seventh_above_the_trace(settings, monkeypatch):
    on_one_gpu = ["engine.backend=torch", "engine.ranks=1", "engine.zero_stage=0", "engine.dtype=bfloat16"]
    config = compose([*settings, *on_one_gpu])
    config = replace(config, model=replace(config.model, path="nobody/has-this-model"))  # so the preset's shape counts
    collate_for = passes.collate_for

    def with_real_tensors(*arguments):
        with unset_fake_temporarily():
            return collate_for(*arguments)

    monkeypatch.setattr(passes, "collate_for", with_real_tensors)
    monkeypatch.setattr(torch.nn.Module, "to", lambda module, *_, **__: module)  # it cannot swap fake weights
    with FakeTensorMode(allow_non_fake_inputs=True), Storages() as storages:
        engine = engine_of(config)
        update(engine, config, 1, 8)  # creates the optimizer's state
        full = config.engine.micro_batch_tokens // (PROMPT + RESPONSE)
        update(engine, config, 2 * full, RESPONSE)  # the second micro-batch has the gradients of the first
    forecast = replace(estimate(config).memory, generator=0.0).peak
    print(f"traced {storages.peak / 2**30:.1f} GiB, forecast {forecast / 2**30:.1f} GiB")
    assert storages.peak <= forecast <= 8 / 7 * storages.peak

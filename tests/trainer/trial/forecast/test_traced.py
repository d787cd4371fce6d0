"""The forecast of a GPU's memory, compared with the tensors of the real engine at the size of real models.

The tensors are fake: they have shapes and types, but no values. vLLM, ZeRO and fragmentation are not part of the trace.
"""

import math
import weakref
from dataclasses import replace

import pytest
import torch
from torch._subclasses.fake_tensor import FakeTensor, FakeTensorMode, unset_fake_temporarily
from torch.utils._python_dispatch import TorchDispatchMode
from torch.utils._pytree import tree_leaves
from transformers import AutoModelForCausalLM

from benchmarks.work import config_from_init
from minrl.config.choices import Dtype, EngineBackend
from minrl.config.compose import compose
from minrl.core.rollout import Problem, Rollout, Scores
from minrl.trainer.algorithm.mini_batches import MiniBatch, TrainingSample
from minrl.trainer.engines import forward_backward
from minrl.trainer.engines.torch_engine import TorchEngine
from minrl.trainer.models.attention import configure_attention
from minrl.trainer.models.build import load_hf_config
from minrl.trainer.models.gradient_checkpointing import enable_gradient_checkpointing
from minrl.trainer.models.lora import add_lora_adapters
from minrl.trainer.models.prompt_sharing import count_stored_tokens
from minrl.trainer.trial.forecast.estimate import estimate_trial_resources
from minrl.trainer.trial.forecast.fitting import with_settings
from minrl.trainer.trial.forecast.memory import GIB, forecast_stored_bytes
from minrl.trainer.trial.forecast.shapes import find_shipped_config_file, read_decoder_shape

pytestmark = pytest.mark.long

LONG_PROMPT = 1024
CPU = torch.device("cpu")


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
    shape = load_hf_config(find_shipped_config_file(config.model.path))
    is_lora = config.model.lora_rank > 0

    def model():
        return AutoModelForCausalLM.from_config(shape, dtype=torch.bfloat16 if is_lora else torch.float32)

    policy = model()
    configure_attention(policy, config.engine, CPU)
    if config.engine.gradient_checkpointing:
        enable_gradient_checkpointing(policy, config.engine.stored_layers)
    if is_lora:
        add_lora_adapters(policy, config.model, 0)
    reference = None if is_lora else model()
    return TorchEngine(policy, reference, config.engine, config.optim, config.rollout.max_response_length, CPU)


def update(engine, config, prompts, prompt_length, lengths):
    """Each prompt has responses of these lengths."""
    problem = Problem("p", "", "", "set", "level")
    rollouts = [
        Rollout(problem, index, (prompt,) * prompt_length, (index,) * length, "", "length")
        for prompt in range(prompts)
        for index, length in enumerate(lengths)
    ]
    mini = MiniBatch(
        tuple(TrainingSample(row, rollout, 1.0) for row, rollout in enumerate(rollouts)), tuple(lengths * prompts)
    )
    zeros = [torch.zeros(length) for length in lengths * prompts]
    engine.update(mini, Scores(zeros, zeros, zeros), config.algorithm, 1e-6)


@pytest.fixture(autouse=True)
def _allow_fake_tensors(monkeypatch):
    collate_for = forward_backward.collate_for_model

    def with_real_tensors(*arguments):
        with unset_fake_temporarily():
            return collate_for(*arguments)

    monkeypatch.setattr(forward_backward, "collate_for_model", with_real_tensors)
    monkeypatch.setattr(torch.nn.Module, "to", lambda module, *_, **__: module)  # it cannot swap fake weights


def trace_and_forecast(config, prompt_length, n):
    """Both peaks in GiB, on one GPU. Micro-batches are full, and `n` responses share each prompt."""
    one_gpu = {"engine.backend": EngineBackend.torch, "engine.ranks": 1, "engine.dtype": Dtype.bfloat16}
    config = with_settings(config, one_gpu)
    budget = config.engine.micro_batch_tokens
    copy_weight = forecast_stored_bytes(config, read_decoder_shape(config.model)).copy_weight
    with_copies = math.ceil(count_stored_tokens(prompt_length, n * prompt_length, copy_weight))
    prompts = math.ceil(budget / (with_copies + n * config.rollout.max_response_length))
    lengths = [(budget // prompts - with_copies) // n] * n
    with FakeTensorMode(allow_non_fake_inputs=True), Storages() as storages:
        engine = engine_of(config)
        update(engine, config, 1, prompt_length, [8])  # creates the optimizer's state
        update(engine, config, 2 * prompts, prompt_length, lengths)  # the second pass has the gradients of the first
    traced, forecast = storages.peak / GIB, replace(estimate_trial_resources(config).memory, sampler=0.0).peak / GIB
    print(f"traced {traced:.2f} GiB, forecast {forecast:.2f} GiB")
    return traced, forecast


def for_release(*values):
    return [pytest.param(value, marks=pytest.mark.release) for value in values]


@pytest.mark.parametrize("settings", for_release("scale=paper_qwen_1_5b", "scale=paper_qwen_7b model.lora_rank=32"))
def test_the_forecast_is_at_most_a_seventh_above_the_trace(settings):
    """With the scale's own recomputation. Otherwise the forecast would be for the one that a trial chooses."""
    config = compose([*settings.split(), "engine.fit_to_gpu=false"])
    traced, forecast = trace_and_forecast(config, LONG_PROMPT, n=1)
    assert traced <= forecast <= 8 / 7 * traced


@pytest.mark.parametrize(
    "scale", ["paper_small", *for_release("one_gpu", "paper_qwen_1_5b", "paper_llama_3b", "paper_qwen_7b")]
)
def test_the_forecast_holds_with_the_recomputation_that_a_trial_chooses(scale):
    """Short prompts leave the most room for logits. With long ones, attention has the most copies."""
    config = config_from_init(scale, "grpo")
    traced, forecast = max(trace_and_forecast(config, length, config.rollout.n) for length in (16, LONG_PROMPT))
    assert traced <= forecast <= 8 / 7 * traced


@pytest.mark.release
def test_the_forecast_holds_with_long_prompts_and_short_responses():
    """Most of attention's rows are then copies. With recomputation, their gradients are a large part of the peak."""
    settings = ["model.lora_rank=32", "rollout.n=16", "engine.fit_to_gpu=false", "engine.dtype=bfloat16"]
    config = compose(["scale=one_gpu", *settings])
    with FakeTensorMode(allow_non_fake_inputs=True), Storages() as storages:
        engine = engine_of(config)
        update(engine, config, 1, 8, [8])
        update(engine, config, 12, LONG_PROMPT, [20] * 16)
    traced, forecast = storages.peak / GIB, replace(estimate_trial_resources(config).memory, sampler=0.0).peak / GIB
    print(f"traced {traced:.2f} GiB, forecast {forecast:.2f} GiB")
    assert traced <= forecast

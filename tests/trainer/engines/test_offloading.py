"""Real DeepSpeed with offloading: the same gradient as without, and the memory of the forecast.

DeepSpeed compiles its Adam for these tests. On a CPU, its attributes show which buffers a GPU would hold.
"""

from contextlib import closing

import pytest
import torch
from torch.utils._pytree import tree_leaves

from minrl.trainer.engines import deepspeed_shard
from minrl.trainer.models.build import build_character_tokenizer, build_model
from minrl.trainer.trial.forecast.memory import estimate_memory
from minrl.trainer.trial.forecast.shapes import read_decoder_shape
from tests.trainer.engines.test_deepspeed import ROLLOUTS, SHAPE, config, deepspeed, minis

pytestmark = [pytest.mark.deepspeed, pytest.mark.release]

OFFLOADED = [(1, "optimizer"), (2, "optimizer"), (3, "optimizer"), (3, "all")]
MANY_PASSES = ("engine.dtype=bfloat16", "engine.micro_batch_tokens=24", "optim.grad_clip=1e9")
HOST_BUFFERS = (
    "single_partition_of_fp32_groups",
    "param_buffer_of_bit16_for_cpu_offload_groups",
    "accumulated_grads_in_cpu",
    "temp_grad_buffer_for_cpu_offload",
    "fp32_partitioned_groups_flat",
    "grad_partitions_flat_buffers",
    "param_groups_fp16_flat_cpu_memory",
)


@pytest.fixture(scope="module")
def base(tmp_path_factory):
    folder = tmp_path_factory.mktemp("base")
    build_model(SHAPE, build_character_tokenizer(), seed=1).save_pretrained(folder)
    return folder


def compute_gradient(engine):
    _, gradients = engine.probe_gradient(minis()[0], engine.score(ROLLOUTS), config(0, 1).algorithm)
    return torch.cat([gradient.flatten() for _, gradient in gradients])


def measure_deviation(base, stage, ranks, offload, expected):
    with closing(deepspeed(base, stage, ranks, *MANY_PASSES, f"engine.offload={offload}")) as engine:
        return (compute_gradient(engine) - expected).norm() / expected.norm()


@pytest.mark.parametrize("ranks", [1, 2])
def test_offloading_sums_micro_batches_in_float32(base, ranks):
    with closing(deepspeed(base, 3, ranks, *MANY_PASSES)) as engine:
        expected = compute_gradient(engine)
    for stage, offload in OFFLOADED:
        assert measure_deviation(base, stage, ranks, offload, expected) < 1e-6, (stage, offload)


def test_without_our_setting_deepspeed_would_sum_them_in_bfloat16(base, monkeypatch):
    with closing(deepspeed(base, 3, 1, *MANY_PASSES)) as engine:
        expected = compute_gradient(engine)
    build = deepspeed_shard.build_deepspeed_config
    monkeypatch.setattr(deepspeed_shard, "build_deepspeed_config", lambda *given: build(*given) | {"data_types": {}})
    assert measure_deviation(base, 2, 1, "optimizer", expected) > 1e-3


def count_bytes(values):
    tensors = [leaf for leaf in tree_leaves(values) if isinstance(leaf, torch.Tensor)]
    storages = [tensor.untyped_storage() for tensor in tensors]
    return sum({storage.data_ptr(): storage.nbytes() for storage in storages}.values())


@pytest.mark.parametrize("dtype", ["bfloat16", "float32"])
@pytest.mark.parametrize(("stage", "offload"), OFFLOADED)
def test_the_forecast_has_what_deepspeed_allocates(base, monkeypatch, stage, offload, dtype):
    settings = (f"engine.dtype={dtype}", f"engine.offload={offload}", f"model.path={base}")
    with closing(deepspeed(base, stage, 1, *settings)) as engine:
        zero, weights = engine._shard._engine.optimizer, list(engine.policy.parameters())
        reduce, sums = zero.reduce_ipg_grads if stage < 3 else None, [0]

        def reduce_and_count(*arguments, **options):
            whole = [getattr(weight, "grad_accum", None) for weight in weights]
            if stage == 1 and dtype == "float32":
                whole = [weight.grad for weight in weights]
            reduce(*arguments, **options)
            sums.append(count_bytes([whole, [list(shard or ()) for shard in zero.averaged_gradients.values()]]))

        monkeypatch.setattr(zero, "reduce_ipg_grads", reduce_and_count, raising=False)
        compute_gradient(engine)
        buffers = tree_leaves([getattr(zero, name, None) for name in HOST_BUFFERS])
        gradients = [buffer.grad for buffer in buffers if buffer is not None]
        host = count_bytes([buffers, gradients, list(zero.optimizer.state.values())])
    trial = config(stage, 1, *settings)
    shape = read_decoder_shape(trial.model)
    forecast = estimate_memory(trial, shape, shape.parameters, None, prompt_tokens=16)
    assert forecast.host == pytest.approx(host, rel=0.02)
    if stage < 3:
        assert forecast.gradients == pytest.approx(max(sums), rel=0.02)


@pytest.mark.parametrize(("stage", "offload"), OFFLOADED)
def test_only_the_offloaded_weights_are_pinned(base, monkeypatch, stage, offload):
    """On a GPU, PyTorch would round each pinned buffer up to a power of two."""
    monkeypatch.setenv("DS_ACCELERATOR", "cpu")
    from deepspeed.accelerator import get_accelerator

    pinned = []
    monkeypatch.setattr(get_accelerator(), "pin_memory", lambda tensor, **_: pinned.append(tensor.nbytes) or tensor)
    with closing(deepspeed(base, stage, 1, *MANY_PASSES, f"engine.offload={offload}")) as engine:
        parameters = len(compute_gradient(engine))
    assert pinned == ([2 * parameters] if offload == "all" else [])

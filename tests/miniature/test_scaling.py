"""The listed thresholds are the real ones, and the scaled ones reach each rank."""

import inspect
from contextlib import closing
from importlib import import_module
from pathlib import Path

import pytest

from minrl.trainer.engines.deepspeed_settings import MAX_PERSISTENT_NUMEL
from minrl.trainer.engines.distributed.launch import LocalLauncher
from tests.miniature import scaling
from tests.miniature.model import write_miniature_model
from tests.trainer.engines.test_deepspeed import deepspeed
from tests.trainer.forked_ranks import ForkedLauncher

REAL_SIZES = {key: real for key, (real, _) in scaling.ZERO_THRESHOLDS.items()}


@pytest.mark.parametrize("threshold", scaling.MINRL_THRESHOLDS, ids=lambda t: t.name)
def test_a_constant_has_its_real_value_outside_of_deepspeed(threshold: scaling.Threshold) -> None:
    assert getattr(import_module(threshold.module), threshold.name) == threshold.real


def test_the_real_model_keeps_the_real_thresholds() -> None:
    zero = {scaling.PERSISTENCE_KEY: MAX_PERSISTENT_NUMEL}
    assert scaling.scale_zero_config(zero, scaling.QWEN_7B) == zero | REAL_SIZES


@pytest.mark.upstream
def test_the_list_has_the_sizes_of_the_libraries() -> None:
    """A new size in DeepSpeed's configuration fails here, and must be added to the list."""
    from deepspeed.runtime.zero.config import DeepSpeedZeroConfig
    from transformers import PreTrainedModel

    sizes = {
        field.alias or name: field.default
        for name, field in DeepSpeedZeroConfig.model_fields.items()
        if isinstance(field.default, int) and 1000 < field.default < 2**62
    }
    del sizes[scaling.PERSISTENCE_KEY]  # minrl sets it
    assert sizes == REAL_SIZES
    assert inspect.signature(PreTrainedModel.save_pretrained).parameters["max_shard_size"].default == "50GB"


@pytest.mark.deepspeed
@pytest.mark.parametrize("launcher", [ForkedLauncher, pytest.param(LocalLauncher, marks=pytest.mark.release)])
def test_each_rank_has_the_scaled_thresholds(launcher: type, tmp_path: Path) -> None:
    pytest.importorskip("deepspeed")
    base = write_miniature_model(tmp_path, layers=2)
    with closing(deepspeed(base, 3, 2, "engine.logit_chunk_tokens=20", launcher=launcher())) as engine:
        first, second = engine._controller.call("shard._engine.zero_reduce_bucket_size")
        assert first == second < engine.policy.get_output_embeddings().weight.ds_numel
        assert engine._controller.call("shard._min_chunks.__int__") == [3, 3]
        for parameter in engine.policy.parameters():
            assert parameter.ds_persist == (len(parameter.ds_shape) == 1)

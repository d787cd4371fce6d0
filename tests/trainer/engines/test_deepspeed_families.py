"""DeepSpeed trains, resumes and saves each family like the torch engine."""

from contextlib import closing
from importlib.util import find_spec

import pytest
import torch

from minrl.trainer.engines.torch_engine import TorchEngine
from minrl.trainer.models.lora import load_training_models
from minrl.trainer.models.saving import copy_base_model_files
from tests.model_families import FAMILIES, load_as_user, logprob_gap, update_once, write_family
from tests.trainer.engines.test_deepspeed import MAX_LENGTH, config, deepspeed

pytestmark = [
    pytest.mark.deepspeed,
    pytest.mark.skipif(find_spec("deepspeed") is None, reason="DeepSpeed is not installed"),
]
CPU = torch.device("cpu")
NAMES = [pytest.param(name, marks=() if name == "gemma4_moe" else pytest.mark.release) for name in FAMILIES]


@pytest.mark.parametrize(("stage", "ranks", "lora_rank"), [(3, 2, 0), (2, 1, 4)])
@pytest.mark.parametrize("name", NAMES)
def test_the_saved_model_is_that_of_the_torch_engine(name, stage, ranks, lora_rank, tmp_path):
    family, lora = FAMILIES[name], f"model.lora_rank={lora_rank}"
    base, policy, settings = write_family(family, tmp_path / "base"), tmp_path / "policy", config(stage, ranks, lora)
    models = load_training_models(base, torch.float32, settings, CPU)
    plain = TorchEngine(*models, settings.engine, settings.optim, MAX_LENGTH, CPU)
    update_once(plain, lr=1e-3)
    with closing(deepspeed(base, stage, ranks, lora)) as engine:
        engine.load_state(plain.state())
        update_once(engine, lr=1e-3)
        engine.save_policy(policy)
        state = engine.state()
    copy_base_model_files(base, policy)
    saved, original = load_as_user(family, policy), load_as_user(family, base)
    one_update = logprob_gap(plain.policy, saved)
    update_once(plain, lr=1e-3)
    assert logprob_gap(plain.policy, saved) < one_update / 100
    plain.load_state(state)
    assert logprob_gap(plain.policy, saved) < 1e-4
    for tensor_name, tensor in original.state_dict().items():
        if "vision" in tensor_name or "visual" in tensor_name:
            assert torch.equal(saved.state_dict()[tensor_name], tensor)

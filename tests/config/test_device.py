"""What PyTorch is asked to do on a GPU, on a machine that only seems to have one."""

import importlib
import os
import sys
from collections.abc import Callable
from pathlib import Path
from unittest.mock import Mock

import pytest
import torch

from minrl.config import TrialConfig
from minrl.config.accelerators import parse_machine
from minrl.config.compose import compose
from minrl.config.device import (
    configure_determinism,
    deterministic_backward,
    hide_broken_flash_attn,
    pick_device,
)
from minrl.config.machine import check_gpu_has_bfloat16
from minrl.core import machine_check
from minrl.core.errors import ConfigError, MissingError
from minrl.trainer.models import attention
from minrl.trainer.models.attention import get_compute_dtype

ON_GPU = ["resources.gpus=1"]
Gpus = Callable[[int, bool], None]


@pytest.fixture
def gpus(monkeypatch: pytest.MonkeyPatch) -> Gpus:
    """How many the driver counts, and whether CUDA can use them."""

    def pretend(count: int, usable: bool) -> None:
        monkeypatch.setattr(torch.cuda, "device_count", lambda: count)
        monkeypatch.setattr(torch.cuda, "is_available", lambda: usable)

    return pretend


def trial(*overrides: str) -> TrialConfig:
    return compose([*ON_GPU, *overrides])


def test_a_driver_that_is_too_old_ends_a_trial_on_a_gpu(
    gpus: Gpus, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It would train on the CPU, and be recorded as a trial on a GPU."""
    (tmp_path / "version").write_text("550.54.15\n")
    monkeypatch.setattr(machine_check, "DRIVER_FILE", tmp_path / "version")
    gpus(1, False)
    with pytest.raises(MissingError, match=r"driver 550\.54\.15: update the driver"):
        pick_device(trial())
    assert pick_device(compose([])).type == "cpu"
    gpus(0, False)  # a laptop, which evaluates what was trained elsewhere
    assert pick_device(trial()).type == "cpu"


def test_sampling_does_without_cudnn_s_attention(gpus: Gpus) -> None:
    before = torch.backends.cuda.cudnn_sdp_enabled()
    gpus(1, True)
    try:
        torch.backends.cuda.enable_cudnn_sdp(True)
        assert pick_device(trial()).type == "cuda"
        assert not torch.backends.cuda.cudnn_sdp_enabled()
    finally:
        torch.backends.cuda.enable_cudnn_sdp(before)


def test_a_deterministic_trial_is_strict_in_the_backward_pass_alone(
    gpus: Gpus, monkeypatch: pytest.MonkeyPatch
) -> None:
    """PyTorch's fused attention chooses its kernel for the backward pass by that."""
    monkeypatch.setenv("CUBLAS_WORKSPACE_CONFIG", "")
    monkeypatch.delenv("FLASH_ATTENTION_DETERMINISTIC", raising=False)
    seen: list[int] = []
    weight = torch.ones(1, requires_grad=True)
    weight.register_hook(lambda _: seen.append(torch.get_deterministic_debug_mode()))
    gpus(1, True)
    try:
        for wanted, mode in (("true", "warn"), ("false", "default")):
            configure_determinism(trial(f"trainer.deterministic={wanted}"))
            with deterministic_backward():
                (2 * weight).sum().backward()
            assert torch.get_deterministic_debug_mode() == {"default": 0, "warn": 1}[mode]
    finally:
        torch.use_deterministic_algorithms(False)
    assert seen == [2, 0]  # 2: other kernels are an error
    assert os.environ["FLASH_ATTENTION_DETERMINISTIC"] == "1"


@pytest.fixture
def t4(gpus: Gpus, monkeypatch: pytest.MonkeyPatch) -> None:
    gpus(1, True)
    monkeypatch.setattr(torch.cuda, "get_device_capability", lambda _: (7, 5))
    monkeypatch.setattr(torch.cuda, "get_device_name", lambda _: "Tesla T4")


@pytest.mark.usefixtures("t4")
def test_a_gpu_without_bfloat16_is_rejected_before_the_model_is_looked_for(minrl, tmp_path):
    done = minrl("train", *ON_GPU, "model.path=nobody/no-such-model")
    assert done.returncode == 2
    assert "Tesla T4" in done.stderr
    assert not list(tmp_path.iterdir())


@pytest.mark.usefixtures("t4")
def test_the_advice_for_a_gpu_without_bfloat16_works():
    config = trial("scale=smollm2_135m", "rollout=vllm", "engine.dtype=float32", "model.lora_rank=16")
    check_gpu_has_bfloat16(config)
    assert get_compute_dtype(config.engine, torch.device("cuda")) is torch.float32


def test_a_gpu_with_bfloat16_is_accepted(gpus, monkeypatch):
    gpus(1, True)
    monkeypatch.setattr(torch.cuda, "get_device_capability", lambda _: (8, 9))
    check_gpu_has_bfloat16(trial())


def test_a_forecast_for_an_older_gpu_says_how_to_train_on_it():
    with pytest.raises(ConfigError, match=r"engine\.dtype=float32"):
        parse_machine("1xT4")


@pytest.fixture
def flash_attn_file(gpus, tmp_path, monkeypatch):
    gpus(1, True)
    monkeypatch.setattr(torch.cuda, "get_device_capability", lambda _: (8, 0))
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.delitem(sys.modules, "flash_attn", raising=False)
    monkeypatch.setattr(attention, "is_flash_attn_2_available", lambda: True)
    hide_broken_flash_attn.cache_clear()
    yield tmp_path / "flash_attn.py"
    hide_broken_flash_attn.cache_clear()
    sys.modules.pop("flash_attn", None)


def choose_implementation(monkeypatch, config, device):
    """Only records the name, because transformers would import flash-attn's kernels."""
    model, names = Mock(), []
    model.set_attn_implementation = names.append
    model.config.to_dict.return_value = {"model_type": "llama"}
    monkeypatch.setattr(attention, "find_packing_obstacle", lambda *_: None)
    attention.configure_attention(model, config.engine, device)
    return names


def test_a_flash_attn_that_imports_is_used(flash_attn_file, monkeypatch):
    flash_attn_file.write_text("")
    assert choose_implementation(monkeypatch, trial(), torch.device("cuda")) == [attention.FLASH_ATTENTION]


def test_a_broken_flash_attn_is_reported_once_and_not_used(flash_attn_file, caplog, monkeypatch):
    flash_attn_file.write_text("raise ImportError('undefined symbol')")
    cuda = pick_device(trial())
    with pytest.raises(ModuleNotFoundError):  # the only error that vLLM tolerates
        importlib.import_module("flash_attn.ops.triton.rotary")
    assert choose_implementation(monkeypatch, trial(), cuda) == [attention.TREE_ATTENTION]
    assert caplog.text.count("undefined symbol") == 1
    with pytest.raises(ConfigError, match="undefined symbol"):
        choose_implementation(monkeypatch, trial("engine.attention=flash"), cuda)

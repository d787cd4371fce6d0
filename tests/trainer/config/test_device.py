"""What PyTorch is asked to do on a GPU, on a machine that only seems to have one."""

from __future__ import annotations

import os
from collections.abc import Callable
from pathlib import Path

import pytest
import torch

from minrl.core.errors import MissingError
from minrl.trainer.config import TrialConfig, device
from minrl.trainer.config.compose import compose
from minrl.trainer.config.device import ask_for_same_bits, pick_device, same_bits_backward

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
    monkeypatch.setattr(device, "DRIVER", tmp_path / "version")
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
            ask_for_same_bits(trial(f"trainer.deterministic={wanted}"))
            with same_bits_backward():
                (2 * weight).sum().backward()
            assert torch.get_deterministic_debug_mode() == {"default": 0, "warn": 1}[mode]
    finally:
        torch.use_deterministic_algorithms(False)
    assert seen == [2, 0]  # 2: other kernels are an error
    assert os.environ["FLASH_ATTENTION_DETERMINISTIC"] == "1"

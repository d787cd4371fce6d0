"""The GPU branches on a CPU, with a simulated `cuda` device. `test_gpu_scales.py` has the same rehearsals for GPUs."""

from pathlib import Path

import pytest
import torch

from tests.simulated_gpu import discard_tensors, read_events, simulate_in_rehearsals
from tests.trainer.gpu_rehearsal import check_lora_with_sleeping_vllm, check_zero2_in_bfloat16, rehearse_scale

pytestmark = pytest.mark.vllm

VALUES_ON_CPU = (
    "from minrl.trainer.engines import passes; flatten = passes.flatten_values; "
    "passes.flatten_values = lambda *arguments: flatten(*arguments[:-1], 'cpu')"
)


def test_lora_with_a_sleeping_vllm_passes_its_rehearsal(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    simulate_in_rehearsals(tmp_path, monkeypatch)
    check_lora_with_sleeping_vllm(tmp_path)
    assert not read_events("mixed")
    assert {"weight", "adapter_down", "adapter_up", "kv_cache"} <= set(read_events("discarded")[-1])


@pytest.mark.deepspeed
@pytest.mark.timeout(1200)
def test_zero2_in_bfloat16_passes_its_rehearsal(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    simulate_in_rehearsals(tmp_path, monkeypatch)
    check_zero2_in_bfloat16(tmp_path, ranks=2)
    assert not read_events("mixed")
    assert read_events("discarded")
    assert any("nccl" in backend for backend in read_events("backend"))
    assert set(map(tuple, read_events("deepspeed"))) == {(rank, 2, "torch.bfloat16") for rank in (0, 1)}


def test_a_rehearsal_that_mixes_devices_fails(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The built-in sampler starts faster than vLLM."""
    simulate_in_rehearsals(tmp_path, monkeypatch, fault=VALUES_ON_CPU)
    report, log = rehearse_scale(tmp_path, "paper_24gb", "rollout=native")
    assert report["failures"]
    assert read_events("mixed") == ["index_copy_"], log
    assert "in pad_values" in log


@pytest.mark.parametrize("fault", ["zeroed", pytest.param("stale", marks=pytest.mark.release)])
def test_a_rehearsal_with_a_wrong_adapter_fails(fault: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """At this learning rate, the trial's own checks see nothing."""
    simulate_in_rehearsals(tmp_path, monkeypatch, f"import tests.simulated_gpu as gpu; gpu.break_adapters({fault!r})")
    report, log = rehearse_scale(tmp_path, "paper_24gb", "optim.lr=3e-5")
    [trial] = report["trials"]
    assert "adapter_check.py" in trial["failure"]["places"][-1], log


def test_the_simulated_sleep_keeps_only_registered_buffers() -> None:
    layer = torch.nn.Linear(2, 2)
    layer.register_buffer("cos_sin_cache", torch.ones(2), persistent=False)
    layer.lora_a_stacked, layer.lora_b_stacked = (torch.ones(2), torch.ones(2)), (torch.ones(2),)
    discard_tensors(torch.nn.Sequential(layer))
    assert all(tensor.isnan().all() for tensor in (*layer.parameters(), *layer.lora_a_stacked, *layer.lora_b_stacked))
    assert layer.cos_sin_cache.tolist() == [1, 1]

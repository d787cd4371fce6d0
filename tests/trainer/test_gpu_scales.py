"""The GPU scales on CUDA devices, with vLLM and DeepSpeed. `make test-gpu` runs these. They have not run yet."""

from pathlib import Path

import pytest
import torch

from tests.trainer.gpu_rehearsal import check_lora_with_sleeping_vllm, check_zero2_in_bfloat16

pytestmark = [
    pytest.mark.gpu,
    pytest.mark.vllm,
    pytest.mark.timeout(1800),  # vLLM compiles the model
    pytest.mark.skipif(not torch.cuda.is_available(), reason="no CUDA device"),
]


def test_lora_with_a_sleeping_vllm_passes_its_rehearsal(tmp_path: Path) -> None:
    check_lora_with_sleeping_vllm(tmp_path)


@pytest.mark.deepspeed
@pytest.mark.parametrize("ranks", [1, 2])
def test_zero2_in_bfloat16_passes_its_rehearsal(ranks: int, tmp_path: Path) -> None:
    if torch.cuda.device_count() < ranks:
        pytest.skip(f"needs {ranks} GPUs")
    check_zero2_in_bfloat16(tmp_path, ranks)

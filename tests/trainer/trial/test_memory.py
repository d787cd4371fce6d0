"""The memory that a trial on a GPU reports, on a machine that only seems to have one."""

import platform
import subprocess
import sys

import pytest
import torch

from minrl.config.compose import compose
from minrl.core import keys
from minrl.trainer.trial import memory


def test_the_peak_on_a_gpu_is_what_its_driver_saw_in_use(monkeypatch: pytest.MonkeyPatch) -> None:
    """torch's own peak counts what vLLM has given back while it sleeps."""
    total = 80 * 2**30
    free = iter([50, 20, 40, 60])
    monkeypatch.setattr(torch.cuda, "is_available", lambda: True)
    monkeypatch.setattr(torch.cuda, "mem_get_info", lambda: (next(free) * 2**30, total))
    config = compose(["resources.gpus=1"])
    memory.free_memory_and_reset_peak(config)
    assert [memory.measure_peak_memory(config)[keys.PERF_PEAK_MEMORY] for _ in range(3)] == [30, 60, 60]
    memory.free_memory_and_reset_peak(config)
    assert memory.measure_peak_memory(config) == {keys.PERF_PEAK_MEMORY: 20}


def test_an_error_for_lack_of_memory_names_a_setting_and_others_stay() -> None:
    config = compose(["algorithm=grpo", "engine.micro_batch_tokens=2048"])
    with pytest.raises(RuntimeError) as raised:
        torch.empty(2**50)
    for error in (raised.value, MemoryError(), torch.OutOfMemoryError("CUDA out of memory")):
        assert "out of memory: add engine.micro_batch_tokens=1024 and" in str(
            memory.explain_out_of_memory(error, config)
        )
    assert memory.explain_out_of_memory(RuntimeError("shapes differ"), config) is None


FREEING = """
import sys, psutil, torch
from minrl.config.compose import compose
from minrl.trainer.trial import memory

memory.TIGHT_MEMORY_SHARE = float(sys.argv[1])
torch.ones(7 * 2**20)  # once 28 MB have been freed, such sizes are kept
memory.release_eagerly_if_low(compose([]))
tensors = [torch.ones(2**20) for _ in range(128)]
before = psutil.Process().memory_info().rss
del tensors[::2]
print((before - psutil.Process().memory_info().rss) / 2**20)
"""


@pytest.mark.long
@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="another C library")
@pytest.mark.parametrize(("tight_from", "is_given_back"), [("0", True), ("1", False)])
def test_freed_tensors_go_back_at_once_only_if_memory_is_tight(tight_from, is_given_back):
    done = subprocess.run([sys.executable, "-c", FREEING, tight_from], capture_output=True, text=True, check=True)
    assert (float(done.stdout) > 200) is is_given_back, "of the 256 MiB that were freed"


def test_a_gpu_trial_that_stores_all_layers_is_advised_to_recompute() -> None:
    config = compose(["scale=paper_24gb", "engine.gradient_checkpointing=false"])
    assert "engine.gradient_checkpointing=true" in str(memory.explain_out_of_memory(torch.OutOfMemoryError(), config))

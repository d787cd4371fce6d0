"""Rehearses the GPU scales with a small model, for the tests on real GPUs and on simulated ones."""

import json
import os
from pathlib import Path
from typing import Any

from minrl.config import ModelConfig
from tests.in_process import run_minrl
from tests.miniature.scaling import build_python_path
from tests.small_model import write_copies, write_model

ROOT = Path(__file__).parents[2]
SHAPE = ModelConfig(hidden_size=128, intermediate_size=128, num_layers=2, num_heads=2, num_kv_heads=1)
SMALL = """model.path=model task.params.processes=1 resources.cpus=1 engine.threads=1 optim.lr=1e-3
rollout.prompts_per_step=4 rollout.score_problems=2 rollout.max_prompt_length=240 rollout.max_response_length=16
trainer.updates_per_step=2"""


def rehearse_scale(folder: Path, scale: str, *settings: str) -> tuple[dict[str, Any], str]:
    """The report and the log. The variant is Reinforce, which has a gradient even if all responses are wrong."""
    write_model(folder / "model", shape=SHAPE)
    write_copies(folder / "copies")
    environment = {**os.environ, "PYTHONPATH": build_python_path(folder, ROOT)}
    environment.pop("VLLM_LOGGING_LEVEL", None)  # an earlier test may have started vLLM in this process
    for command in (
        ["init", "paper", "--scale", scale, "--variants", "reinforce", "--seeds", "0", *SMALL.split(), *settings],
        ["data", "prepare", "paper.yaml", "--source", "copies"],
    ):
        result = run_minrl(command, folder, environment)
        assert result.returncode == 0, result.stderr
    result = run_minrl(["sweep", "paper.yaml", "--rehearse", "--offline"], folder, environment)
    print(result.stdout)
    report = folder / "runs" / "reports" / "paper-rehearsal.json"
    assert report.is_file(), result.stderr
    return json.loads(report.read_text()), report.with_suffix(".log").read_text()


def check_lora_with_sleeping_vllm(folder: Path) -> None:
    report, log = rehearse_scale(folder, "paper_24gb", "rollout.sleep=true")
    _check_passed(report, log)
    assert report["trials"][0]["measured"]["adapter_logprob_effect"] > 0
    assert "KV cache" in log


def check_zero2_in_bfloat16(folder: Path, ranks: int) -> None:
    """One of the two layers is recomputed."""
    settings = [f"engine.ranks={ranks}", "engine.stored_layers=1", "rollout.sleep=true"]
    _check_passed(*rehearse_scale(folder, "paper_qwen_1_5b", *settings))


def _check_passed(report: dict[str, Any], log: str) -> None:
    assert not report["failures"], log
    [trial] = report["trials"]
    assert not trial["is_shrunk"]
    assert trial["measured"]["gpu_memory_bytes"] > 0
    assert trial["measured"]["float32_logprob_difference"] > 1e-5, "the trial must compute in bfloat16"

"""A model of the Hugging Face hub, by its name alone: downloaded, trained, written, and sampled from again."""

import json
import re
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

MODEL = "distilbert/distilgpt2"
SMALL = (
    *("scale=tiny", "algorithm=grpo", "model=qwen2_5_math_1_5b", f"model.path={MODEL}", "trainer.steps=1"),
    *("rollout.prompts_per_step=4", "rollout.max_response_length=12", "evaluation.problems=2"),
    *("evaluation.final_k=1", "task.params.heldout_problems=32"),
)


@pytest.mark.fetch
@pytest.mark.timeout(900)
def test_a_model_of_the_hub_trains_by_its_name(
    minrl: Callable[..., subprocess.CompletedProcess[str]], tmp_path: Path
) -> None:
    done = minrl("train", *SMALL, "--name", "hub")
    assert done.returncode == 0, done.stderr
    (trial,) = (tmp_path / "runs" / "single").glob("hub-*")
    (commit,) = json.loads((trial / "environment.json").read_text())["model_commits"]
    assert re.fullmatch("[0-9a-f]{40}", commit)
    few = ("--k", "1", "--problems", "2", "--max-response-length", "12")
    evaluated = minrl("evaluate", str(trial / "policy"), *few, "--json")
    assert evaluated.returncode == 0, evaluated.stderr

"""Measures whether sampler, engine and saved model have the same policy in bfloat16, with LoRA and in full training.

    python -m benchmarks.lora_precision                     # the toy model with the built-in sampler; one minute
    python -m benchmarks.lora_precision rollout=vllm        # any settings of `minrl train`

The columns, after 5 and 50 updates:

- sampler - engine: the mean absolute difference of their log-probabilities on held-out samples. Most of it is the
  rounding of activations, which hides a small difference in the weights.
- weights - engine: the same for the engine of full training with the weights that the sampler gets. It has the same
  kernels, so this is 0 exactly if these weights are the trained policy.
- update: the mean absolute difference from the base model, as a scale for both.
- accuracy, saved: held-out accuracy of the trial's sampler, and of one that loads the saved model.
"""

from __future__ import annotations

import argparse
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import torch
from torch import Tensor

from minrl.core.text_table import Cell, TextTable
from minrl.trainer.bases.ensure import ensure_base
from minrl.trainer.config import TrialConfig
from minrl.trainer.config.choices import Dtype, EngineBackend
from minrl.trainer.config.compose import compose
from minrl.trainer.config.device import pick_device
from minrl.trainer.engines.torch_engine import TorchEngine
from minrl.trainer.generators.build import build_generator
from minrl.trainer.loop import train_step
from minrl.trainer.parts import Parts
from minrl.trainer.parts.assemble import build_parts
from minrl.trainer.policy.attention import compute_dtype
from minrl.trainer.policy.model import load_pair
from minrl.trainer.policy.saving import copy_settings
from minrl.trainer.ranks.launch import LocalLauncher
from minrl.trainer.record.checkpoint import TrialProgress
from minrl.trainer.rollout import Rollout
from minrl.trainer.tasks.verify import verify

METHODS = {"full": ("optim.lr=1e-5",), "LoRA": ("model.lora_rank=32", "optim.lr=1e-4")}
SETTINGS = (
    "algorithm=grpo",
    "engine.dtype=bfloat16",
    "optim.warmup_updates=0",
    "rollout.prompts_per_step=20",
    "trainer.updates_per_step=5",
    "model.num_heads=2",  # the smallest heads of vLLM's CPU build
)
STEPS = (1, 10)
PROBLEMS, K = 64, 4
HEAD = ("Trained", "Updates", "Sampler - engine", "Weights - engine", "Update", "Accuracy", "Saved")


def distance(one: Sequence[Tensor], other: Sequence[Tensor]) -> float:
    return (torch.cat(list(one)) - torch.cat(list(other))).abs().mean().item()


def scored_by_weights(parts: Parts, base: Path, rollouts: Sequence[Rollout]) -> Sequence[Tensor]:
    """The log-probabilities of the engine of full training, with the weights that the engine gives to samplers."""
    config, device = parts.config, pick_device(parts.config)
    engine, dtype = config.engine, torch.float32
    if engine.backend is EngineBackend.deepspeed:  # which has bfloat16 weights instead of autocast
        dtype = compute_dtype(engine, device)
        engine = replace(engine, dtype=Dtype.float32)
    policy, reference = load_pair(base, dtype, engine, device)
    policy.load_state_dict(dict(parts.engine.weights()))
    limit = config.rollout.max_response_length
    return TorchEngine(policy, reference, engine, config.optim, limit, device).score(rollouts).logprobs


def accuracy(parts: Parts, sampled: Sequence[Sequence[Rollout]]) -> str:
    right = sum(group.num_correct for group in verify(parts.task, sampled, parts.config.task))
    return f"{right / (K * len(sampled)):.4f}"


def measure(config: TrialConfig, base: Path, steps: Sequence[int]) -> Iterator[list[Cell]]:
    """Trains one run, and yields the columns from "Updates" on after each of `steps`."""
    parts, progress = build_parts(config, base, LocalLauncher()), TrialProgress()
    problems, rows = parts.task.heldout()[:PROBLEMS], []
    with tempfile.TemporaryDirectory() as folder:
        with closing(parts.generator), closing(parts.engine):
            parts.generator.load_weights(parts.engine.weights())
            for step in steps:
                while progress.step < step:
                    train_step(progress.step + 1, parts, progress, lambda doing: None)
                sampled = parts.generator.sample(problems, K, seed=0)
                rollouts = [rollout for group in sampled for rollout in group]
                scores = parts.engine.score(rollouts)
                own = [torch.tensor(each.logprobs) for each in rollouts if each.logprobs is not None]
                row: list[Cell] = [
                    str(step * config.trainer.updates_per_step),
                    f"{distance(own, scores.logprobs):.5f}" if own else "",
                    f"{distance(scored_by_weights(parts, base, rollouts), scores.logprobs):.5f}",
                    f"{distance(scores.ref_logprobs, scores.logprobs):.5f}",
                    accuracy(parts, sampled),
                ]
                saved = Path(folder, str(step))
                parts.engine.save_policy(saved)
                copy_settings(base, saved)
                rows.append((row, saved))
        for row, saved in rows:  # afterwards, because a process has one vLLM at a time
            with closing(build_generator(config, saved, None, pick_device(config), prompt_tokens=32)) as generator:
                yield [*row, accuracy(parts, generator.sample(problems, K, seed=0))]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("overrides", nargs="*", metavar="SETTING=VALUE")
    parser.add_argument("--runs-dir", type=Path, default=Path("runs"))
    given = parser.parse_args()
    rows = []
    for method, settings in METHODS.items():
        config = compose([*SETTINGS, *settings, *given.overrides])
        rows += [[method, *row] for row in measure(config, ensure_base(config, given.runs_dir / ".bases"), STEPS)]
    print(TextTable(HEAD, rows, "lr").markdown(padded=True))


if __name__ == "__main__":
    main()

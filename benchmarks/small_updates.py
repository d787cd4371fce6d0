"""Trains the toy with updates that are as small, relative to its weights, as those of the GPU scales.

    python -m benchmarks.small_updates [--seeds 0-7] [--runs-dir runs]

One table compares LoRA in float32, in bfloat16, and in bfloat16 with the adapter merged into the weights. The
other shows how much of full training's change survives rounding, in the last and in the averaged weights. All runs
take 400 updates of GRPO from the toy's base model, rounded to bfloat16. Intervals are 95% over seeds.
"""

from __future__ import annotations

import argparse
import sys
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, nullcontext
from pathlib import Path
from unittest.mock import patch

import numpy as np
import torch
from scipy import stats
from torch import Tensor
from torch.nn import functional

from minrl.core.seeds import parse_seeds
from minrl.core.text_table import Cell, TextTable
from minrl.trainer.config.compose import compose
from minrl.trainer.engines.distributed.launch import LocalLauncher
from minrl.trainer.loop import train_step
from minrl.trainer.models import lora
from minrl.trainer.models.adapter_weights import LoraAdapter
from minrl.trainer.models.build import load_policy
from minrl.trainer.models.saving import copy_base_model_files, save_model
from minrl.trainer.records.checkpoint import TrialProgress
from minrl.trainer.rewards.grading import grade_rollouts
from minrl.trainer.sampling.decoding import projection
from minrl.trainer.step.components import TrialComponents
from minrl.trainer.trial.averaging import WeightAverage
from minrl.trainer.trial.base_models.ensure import ensure_base_model
from minrl.trainer.trial.build import build_components

SETTINGS = ("algorithm=grpo", "rollout.prompts_per_step=16", "trainer.steps=100", "optim.warmup_updates=0")
# Of Qwen2.5-Math-1.5B at the GPU scales. The standard deviation of its weights is an assumption.
WIDTH, WEIGHT_STD, LORA_LR, FULL_LR = 1536, 0.03, 1e-5, 1e-6
ARMS = {"float32": "float32", "bfloat16": "bfloat16", "bfloat16, merged": "bfloat16"}
PROBLEMS, RESPONSES = 256, 8


@contextmanager
def merging_adapters() -> Iterator[None]:
    """Makes trainer and sampler compute with the rounded sum of weight and adapter."""

    def merged_linear(x: Tensor, weight: Tensor, bias: Tensor | None, adapter: LoraAdapter | None) -> Tensor:
        return functional.linear(x, weight if adapter is None else torch.addmm(weight, adapter.up, adapter.down), bias)

    with (
        patch.object(lora, "linear_with_adapter", merged_linear),
        patch.object(projection, "linear_with_adapter", merged_linear),
    ):
        yield


def train_toy_model(base: Path, *overrides: str) -> TrialComponents:
    components = build_components(compose([*SETTINGS, *overrides]), base, LocalLauncher())
    progress = TrialProgress()
    average = WeightAverage(components.config.evaluation.average_power)
    for step in range(1, components.config.trainer.steps + 1):
        train_step(step, components, progress, lambda phase: None)
        average.add(step, components.engine)
    return components


def evaluate_accuracy_and_kl(components: TrialComponents) -> tuple[float, float]:
    """Held-out accuracy in points, and the KL in thousandths of a nat per token. k3 has less noise than k1."""
    sampled = components.sampler.sample(components.task.heldout()[:PROBLEMS], RESPONSES, components.config.seed)
    correct = sum(group.num_correct for group in grade_rollouts(components.task, sampled, components.config.task))
    scores = components.engine.score([rollout for group in sampled for rollout in group])
    log_ratio = torch.cat(list(scores.ref_logprobs)) - torch.cat(list(scores.logprobs))
    return 100 * correct / (RESPONSES * len(sampled)), 1000 * (log_ratio.expm1() - log_ratio).mean().item()


def format_mean_with_interval(values: Sequence[float]) -> str:
    margin = stats.t.ppf(0.975, len(values) - 1) * stats.sem(values)
    return f"{np.mean(values):.2f} ± {margin:.2f}"


def measure_lora_table(base: Path, lr: float, seeds: Sequence[int]) -> TextTable:
    untrained = [
        evaluate_accuracy_and_kl(build_components(compose([f"seed={seed}"]), base, LocalLauncher())) for seed in seeds
    ]
    results = {"untrained": untrained}
    for seed in seeds:
        for arm, dtype in ARMS.items():
            with merging_adapters() if "merged" in arm else nullcontext():
                components = train_toy_model(
                    base, "model.lora_rank=32", f"optim.lr={lr}", f"engine.dtype={dtype}", f"seed={seed}"
                )
                results.setdefault(arm, []).append(evaluate_accuracy_and_kl(components))
            print(f"{arm}, seed {seed}: {results[arm][-1]}", file=sys.stderr)
    rows: list[list[Cell]] = []
    for arm, values in results.items():
        columns = np.hstack([values, np.subtract(values, results["float32"])]).T.tolist()
        rows.append([arm, *map(format_mean_with_interval, columns)])
    return TextTable(("LoRA", "Accuracy", "KL x 1000", "Accuracy - float32", "KL - float32"), rows, "lr")


def flatten_linear_weights(weights: Mapping[str, Tensor]) -> Tensor:
    return torch.cat([weight.detach().flatten() for name, weight in weights.items() if name.endswith("_proj.weight")])


def measure_full_training_table(base: Path, lr: float, seed: int) -> TextTable:
    before = flatten_linear_weights(load_policy(base, torch.float32).state_dict())
    engine = train_toy_model(base, f"optim.lr={lr}", "engine.dtype=bfloat16", f"seed={seed}").engine
    rows: list[list[Cell]] = []
    for name, weights in {"last": dict(engine.weights()), "averaged": engine.average()}.items():
        after = flatten_linear_weights(weights)
        change = after - before
        rows.append([name, f"{(after.bfloat16() - before) @ change / (change @ change):.0%}"])
    return TextTable(("Weights of full training", "Change kept in bfloat16"), rows, "lr")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seeds", default="0-7")
    parser.add_argument("--runs-dir", type=Path, default=Path("runs"))
    args = parser.parse_args()
    seeds = parse_seeds(args.seeds)
    toy = ensure_base_model(compose([]), args.runs_dir / ".bases")
    model = load_policy(toy, torch.bfloat16)
    relative_std = flatten_linear_weights(model.state_dict()).float().std().item() / WEIGHT_STD
    # Adam moves B by about the learning rate, and A starts at a size of 1 / sqrt(width).
    lora_lr = LORA_LR * relative_std * (model.config.hidden_size / WIDTH) ** 0.5
    full_lr = FULL_LR * relative_std
    print(f"learning rates: {lora_lr:.1e} with LoRA, {full_lr:.1e} without", flush=True)
    with tempfile.TemporaryDirectory() as folder:
        base = Path(folder)
        save_model(model, base)
        copy_base_model_files(toy, base)
        print(measure_full_training_table(base, full_lr, seeds[0]).markdown(padded=True), flush=True)
        print(measure_lora_table(base, lora_lr, seeds).markdown(padded=True))


if __name__ == "__main__":
    main()

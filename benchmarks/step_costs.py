"""Measures parts of a step that matter with large models, and what a sweep adds to its trials.

    python -m benchmarks.step_costs [sending] [logits] [products] [sweep]

sending: 4,096 scored responses from one rank to another. logits: scoring with a large vocabulary. products: the share
of matrix products in a step with long responses. sweep: the wall time of a sweep beyond that of its trials.
"""

from __future__ import annotations

import argparse
import os
import pickle
import random
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Mapping
from pathlib import Path

import torch
from torch import Tensor

from benchmarks.page import format_markdown_table, format_median_range
from benchmarks.peer.ours import compose_workload_config, make_fixed_length_workload
from benchmarks.peer.turns import build_subprocess_env
from benchmarks.peer.work import LONG_MODEL, LONG_WORK
from minrl.trainer.engines.distributed.launch import LocalLauncher
from minrl.trainer.engines.distributed.messages import serialize_message
from minrl.trainer.loop import train_step
from minrl.trainer.models.logprobs import target_logprobs_and_entropies
from minrl.trainer.records.checkpoint import TrialProgress
from minrl.trainer.records.directory import TrialRecord
from minrl.trainer.rollout import Problem, Rollout, Scores
from minrl.trainer.trial.build import build_components

ROUNDS = 5
MATMUL_OPS = ("aten::mm", "aten::addmm", "aten::bmm", "aten::baddbmm")


def time_implementations(functions: Mapping[str, Callable[[], object]]) -> str:
    """A table of CPU times, from rounds in which the functions alternate. The first function is the baseline."""
    seconds: dict[str, list[float]] = {name: [] for name in functions}
    for _ in range(ROUNDS + 1):
        for name, function in functions.items():
            start = time.process_time()
            function()
            seconds[name].append(time.process_time() - start)
    first = next(iter(seconds.values()))[1:]
    rows = [
        [
            name,
            format_median_range(times[1:], 3),
            format_median_range([a / b for a, b in zip(first, times[1:], strict=True)]),
        ]
        for name, times in seconds.items()
    ]
    return format_markdown_table(["Way", "Seconds", "Times as fast as the first"], rows)


def sending(responses: int = 4096) -> str:
    rng, problem = random.Random(0), Problem("p", "question", "answer", "set", "level")
    lengths = [rng.randint(200, 1200) for _ in range(responses)]
    logprobs, entropies, references = ([torch.rand(length) for length in lengths] for _ in range(3))
    scores = Scores(logprobs, entropies, references)
    rollouts = [
        Rollout(problem, 0, (1,) * 100, tuple(rng.choices(range(150_000), k=n)), "x" * 3 * n, "stop") for n in lengths
    ]
    return "\n\n".join(
        f"{name}:\n\n"
        + time_implementations(
            {
                "pickle": lambda payload=message: pickle.loads(pickle.dumps(payload)),  # type: ignore[misc]
                "minrl": lambda payload=message: pickle.loads(serialize_message(payload)),  # type: ignore[misc]
            }
        )
        for name, message in (("Scores", scores), ("Scores with their responses", (rollouts, scores)))
    )


def naive_logprobs_and_entropies(logits: Tensor, targets: Tensor) -> tuple[Tensor, Tensor]:
    logprobs = logits.float().log_softmax(-1)
    return logprobs.gather(-1, targets[:, None])[:, 0], -(logprobs.exp() * logprobs).sum(-1)


@torch.no_grad()
def logits(tokens: int = 256, vocabulary: int = 151_936, width: int = 1024) -> str:
    """Times scoring with the head of Qwen3-0.6B. `torch.compile` fuses the passes, and needs a C++ compiler."""
    states, head = torch.randn(tokens, width), torch.randn(vocabulary, width) / 16
    values = states @ head.T
    targets = torch.zeros(tokens, dtype=torch.long)
    fused = torch.compile(naive_logprobs_and_entropies)
    torch.testing.assert_close(
        fused(values, targets), target_logprobs_and_entropies(values.clone(), targets), rtol=1e-4, atol=1e-4
    )
    return time_implementations(
        {
            "minrl": lambda: target_logprobs_and_entropies(
                values, targets
            ),  # it leaves log-probabilities, which are logits, too
            "plain PyTorch": lambda: naive_logprobs_and_entropies(values, targets),
            "fused by torch.compile": lambda: fused(values, targets),
            "the head's product": lambda: states @ head.T,
        }
    )


def products() -> str:
    with tempfile.TemporaryDirectory() as folder:
        work = make_fixed_length_workload(LONG_MODEL, *LONG_WORK, updates=4, folder=Path(folder))
        components = build_components(compose_workload_config(work, "grpo"), Path(folder), LocalLauncher())
        progress = TrialProgress()
        step_s = train_step(1, components, progress, lambda _: None)["timing_s/step"]
        with torch.profiler.profile() as profile:
            train_step(2, components, progress, lambda _: None)
    seconds = {event.key: event.self_cpu_time_total / 1e6 for event in profile.key_averages()}
    kinds = {"matrix products": MATMUL_OPS, "fused attention": tuple(name for name in seconds if "attention" in name)}
    shares = {kind: sum(seconds.get(name, 0.0) for name in names) / step_s for kind, names in kinds.items()}
    return format_markdown_table(
        ["Part", f"Share of a step of {step_s:.1f} s"], [[kind, f"{share:.0%}"] for kind, share in shares.items()]
    )


def sweep(seeds: int = 6) -> str:
    """Toy trials of two steps, one at a time. The first sweep also trains their base model and creates the store."""
    settings = "model.base_seed=0, model.base.skill_steps=5, model.base.habit_steps=1, trainer.steps=2"
    settings += ", evaluation.problems=16, evaluation.final_k=null"
    rows: list[list[str]] = []
    with tempfile.TemporaryDirectory() as folder:
        for name, trials in (("first", 1), ("more", seeds)):
            Path(folder, "it.yaml").write_text(
                f"name: {name}\nconcurrency: 1\nseeds: {list(range(len(rows) * 10, len(rows) * 10 + trials))}\n"
                f"overrides: [{settings}]\nvariants: {{grpo: [algorithm=grpo]}}\n"
            )
            start = time.time()
            command = [sys.executable, "-P", "-m", "minrl", "sweep", "it.yaml"]
            subprocess.run(command, cwd=folder, env=build_subprocess_env(), check=True, stdout=subprocess.DEVNULL)
            sweep_s = time.time() - start
            statuses = [TrialRecord(path).status() for path in Path(folder, "runs", name).glob("grpo-*")]
            trials_s = sum(status.updated_at - status.started_at for status in statuses if status)
            rows.append([str(trials), f"{sweep_s:.0f}", f"{trials_s:.0f}", f"{sweep_s - trials_s:.0f}"])
    return format_markdown_table(["Trials", "Sweep, s", "Its trials, s", "Overhead, s"], rows)


def main() -> None:
    parts: dict[str, Callable[[], str]] = {"sending": sending, "logits": logits, "products": products, "sweep": sweep}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("parts", nargs="*", metavar="PART", help=", ".join(parts))
    selected = parser.parse_args().parts or list(parts)
    if unknown := set(selected) - parts.keys():
        parser.error(f"unknown part: {', '.join(sorted(unknown))}")
    torch.set_num_threads(int(os.environ.get("OMP_NUM_THREADS", 1)))
    for name in selected:
        print(f"## {name}\n\n{parts[name]()}\n", flush=True)


if __name__ == "__main__":
    main()

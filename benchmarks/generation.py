"""Compares how many tokens per second the samplers generate, with the same prompts and weights.

    python benchmarks/generation.py [--prompts 48] [--n 4] [--length 48] [--hidden 64 256] [--repeats 3]
                                    [--csv FILE] [--seconds S] [--tiny]

Each repetition has its own seed and runs all samplers in turn. The first one warms up and is shown separately. Weights
are random. With --fixed, which `make bench` sets, responses never end early. Processor time is that of this process.
vLLM computes in another one, so only its wall time is valid. vLLM is skipped if it is not installed.
"""

from __future__ import annotations

import argparse
import tempfile
import time
from contextlib import ExitStack
from dataclasses import dataclass, field
from importlib.util import find_spec
from pathlib import Path
from statistics import median

import torch
from rich.console import Console

from benchmarks.peer.work import never_ending
from benchmarks.results import PROCESSOR, WALL, Writer
from minrl.core.text_table import TextTable
from minrl.trainer.config import TrialConfig
from minrl.trainer.config.compose import compose
from minrl.trainer.config.device import pick_device
from minrl.trainer.models.build import build_character_tokenizer, build_model, load_policy
from minrl.trainer.rollout import Problem
from minrl.trainer.sampling import TrainingSampler
from minrl.trainer.sampling.build import build_sampler

BACKENDS = ("transformers", "native", "vllm")


@dataclass
class Sampled:
    """A sampler with a model, and its results per round: (tokens, wall time, processor time of this process)."""

    backend: str
    parameters: int
    generator: TrainingSampler
    start: float
    taken: list[tuple[int, float, float]] = field(default_factory=list)
    hand_over: float = 0.0

    def sample(self, problems: list[Problem], n: int, seed: int) -> None:
        begun, used = time.perf_counter(), time.process_time()
        groups = self.generator.sample(problems, n, seed)
        tokens = sum(len(rollout.response_ids) for group in groups for rollout in group)
        self.taken.append((tokens, time.perf_counter() - begun, time.process_time() - used))

    def row(self) -> list[str]:
        first, *then = (tokens / wall for tokens, wall, _ in self.taken)
        return [
            f"{self.parameters / 1e6:.1f} M",
            self.backend,
            f"{self.start:.1f}",
            f"{first:,.0f}",
            f"{median(then):,.0f}",
            f"{self.hand_over:.2f}",
        ]


def build(config: TrialConfig, folder: Path, fixed: bool) -> tuple[Sampled, torch.nn.Module]:
    tokenizer = build_character_tokenizer()
    model = build_model(config.model, tokenizer, seed=0)
    (never_ending(model) if fixed else model).save_pretrained(folder)
    tokenizer.save_pretrained(folder)
    policy, begun = load_policy(folder, torch.float32), time.perf_counter()
    generator = build_sampler(config, folder, policy, pick_device(config), prompt_tokens=16)
    parameters = sum(parameter.numel() for parameter in policy.parameters())
    return Sampled(config.rollout.backend, parameters, generator, time.perf_counter() - begun), policy


def measure(given: argparse.Namespace, hidden: int, seconds: float) -> list[Sampled]:
    """Runs all samplers at one model width in turn, for `given.repeats` rounds after the first, or until time is up."""
    problems = [Problem(str(i), f"{i}+{3 * i}+{7 * i}=", "", "set", "level") for i in range(given.prompts)]
    backends = [backend for backend in BACKENDS if backend != "vllm" or find_spec("vllm") is not None]
    deadline = time.monotonic() + seconds
    with ExitStack() as ending:
        built = []
        for backend in backends:
            folder = Path(ending.enter_context(tempfile.TemporaryDirectory()))
            sampled, policy = build(configuration(given, hidden, backend), folder, given.fixed)
            ending.callback(sampled.generator.close)
            built.append((sampled, policy))
        for seed in range(given.repeats + 1):
            if seed > 1 and time.monotonic() > deadline:
                break
            for sampled, _ in built if seed % 2 else reversed(built):
                sampled.sample(problems, given.n, seed)
        for sampled, policy in built:
            begun = time.perf_counter()
            weights = policy.named_parameters(remove_duplicate=False)
            sampled.generator.load_weights((name, parameter.detach()) for name, parameter in weights)
            sampled.hand_over = time.perf_counter() - begun
    return [sampled for sampled, _ in built]


def configuration(given: argparse.Namespace, hidden: int, backend: str) -> TrialConfig:
    return compose(
        [
            f"rollout={backend}",
            f"rollout.max_response_length={given.length}",
            f"rollout.prompts_per_step={given.prompts}",
            f"rollout.n={given.n}",
            "trainer.updates_per_step=1",
            f"model.hidden_size={hidden}",
            f"model.intermediate_size={4 * hidden}",
            f"model.num_heads={hidden // 32}",
        ]
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--prompts", type=int, default=48)
    parser.add_argument("--n", type=int, default=4)
    parser.add_argument("--length", type=int, default=48)
    parser.add_argument("--hidden", type=int, nargs="+", default=[64, 256])
    parser.add_argument("--repeats", type=int, default=3)
    parser.add_argument("--fixed", action="store_true")
    parser.add_argument("--csv", type=Path)
    parser.add_argument("--seconds", type=float, default=float("inf"))
    parser.add_argument("--tiny", action="store_true")
    given = parser.parse_args()
    if given.tiny:
        given.prompts, given.length, given.hidden = 2, 4, [64]
    torch.set_num_threads(1)
    head = ["parameters", "generator", "start, s", "first, tokens/s", "then, tokens/s", "hand-over, s"]
    rows = []
    for hidden in given.hidden:
        for sampled in measure(given, hidden, given.seconds / len(given.hidden)):
            rows.append(sampled.row())
            if given.csv is not None:
                keep(Writer(given.csv, "generation"), sampled)
    Console().print(TextTable(head, rows, framed=True))


def keep(write: Writer, sampled: Sampled) -> None:
    case = f"{sampled.parameters / 1e6:.1f} M"
    for number, (tokens, wall, processor) in enumerate(sampled.taken[1:], start=1):
        found = {"tokens": ("", float(tokens)), WALL: ("s", wall), "tokens a second": ("1/s", tokens / wall)}
        if sampled.backend != "vllm":
            found[PROCESSOR] = ("s", processor)
        write.add_all(case, sampled.backend, found, number)


if __name__ == "__main__":
    main()

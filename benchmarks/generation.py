"""Compares how many tokens per second the samplers generate, with the same prompts and weights.

    python -m benchmarks.generation [--prompts 48] [--n 4] [--length 48] [--hidden 64 256] [--repeats 3]
                                    [--csv FILE] [--seconds S] [--tiny]

Each repetition has its own seed and runs all samplers in turn. The first one warms up and is shown separately. Weights
are random. With --fixed, which `make bench` sets, responses never end early. Processor time is that of this process.
"""

import argparse
import tempfile
import time
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path
from statistics import median

import torch
from rich.console import Console

from benchmarks.peer.work import suppress_eos_token
from benchmarks.results import CPU_TIME, WALL_TIME, CsvResultWriter
from minrl.config import TrialConfig
from minrl.config.compose import compose
from minrl.config.device import pick_device
from minrl.core.rollout import Problem
from minrl.core.text_table import TextTable
from minrl.trainer.models.build import build_character_tokenizer, build_model, load_policy
from minrl.trainer.sampling import TrainingSampler
from minrl.trainer.sampling.build import build_sampler

BACKENDS = ("transformers", "native")


@dataclass
class TimedSampler:
    """A sampler with a model, and its results per round: (tokens, wall time, processor time of this process)."""

    backend: str
    parameters: int
    generator: TrainingSampler
    start: float
    taken: list[tuple[int, float, float]] = field(default_factory=list)
    hand_over: float = 0.0

    def sample(self, problems: list[Problem], n: int, seed: int) -> None:
        start, cpu_start = time.perf_counter(), time.process_time()
        groups = self.generator.sample(problems, n, seed)
        tokens = sum(len(rollout.response_ids) for group in groups for rollout in group)
        self.taken.append((tokens, time.perf_counter() - start, time.process_time() - cpu_start))

    def row(self) -> list[str]:
        first, *later = (tokens / wall for tokens, wall, _ in self.taken)
        return [
            f"{self.parameters / 1e6:.1f} M",
            self.backend,
            f"{self.start:.1f}",
            f"{first:,.0f}",
            f"{median(later):,.0f}",
            f"{self.hand_over:.2f}",
        ]


def build_timed_sampler(config: TrialConfig, folder: Path, fixed: bool) -> tuple[TimedSampler, torch.nn.Module]:
    tokenizer = build_character_tokenizer()
    model = build_model(config.model, tokenizer, seed=0)
    (suppress_eos_token(model) if fixed else model).save_pretrained(folder)
    tokenizer.save_pretrained(folder)
    policy, start = load_policy(folder, torch.float32), time.perf_counter()
    generator = build_sampler(config, folder, policy, pick_device(config), prompt_tokens=16)
    parameters = sum(parameter.numel() for parameter in policy.parameters())
    return TimedSampler(config.rollout.backend, parameters, generator, time.perf_counter() - start), policy


def time_samplers(args: argparse.Namespace, hidden: int, seconds: float) -> list[TimedSampler]:
    """Runs all samplers at one model width in turn, for `args.repeats` rounds after the first, or until time is up."""
    problems = [Problem(str(i), f"{i}+{3 * i}+{7 * i}=", "", "set", "level") for i in range(args.prompts)]
    deadline = time.monotonic() + seconds
    with ExitStack() as stack:
        samplers = []
        for backend in BACKENDS:
            folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
            sampler, policy = build_timed_sampler(compose_sampler_config(args, hidden, backend), folder, args.fixed)
            stack.callback(sampler.generator.close)
            samplers.append((sampler, policy))
        for seed in range(args.repeats + 1):
            if seed > 1 and time.monotonic() > deadline:
                break
            for sampler, _ in samplers if seed % 2 else reversed(samplers):
                sampler.sample(problems, args.n, seed)
        for sampler, policy in samplers:
            start = time.perf_counter()
            weights = policy.named_parameters(remove_duplicate=False)
            sampler.generator.load_weights((name, parameter.detach()) for name, parameter in weights)
            sampler.hand_over = time.perf_counter() - start
    return [sampler for sampler, _ in samplers]


def compose_sampler_config(args: argparse.Namespace, hidden: int, backend: str) -> TrialConfig:
    return compose(
        [
            f"rollout={backend}",
            f"rollout.max_response_length={args.length}",
            f"rollout.prompts_per_step={args.prompts}",
            f"rollout.n={args.n}",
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
    args = parser.parse_args()
    if args.tiny:
        args.prompts, args.length, args.hidden = 2, 4, [64]
    torch.set_num_threads(1)
    head = ["parameters", "generator", "start, s", "first, tokens/s", "then, tokens/s", "hand-over, s"]
    rows = []
    for hidden in args.hidden:
        for sampler in time_samplers(args, hidden, args.seconds / len(args.hidden)):
            rows.append(sampler.row())
            if args.csv is not None:
                write_sampler_timings(CsvResultWriter(args.csv, "generation"), sampler)
    Console().print(TextTable(head, rows, framed=True))


def write_sampler_timings(writer: CsvResultWriter, sampler: TimedSampler) -> None:
    case = f"{sampler.parameters / 1e6:.1f} M"
    for number, (tokens, wall, processor) in enumerate(sampler.taken[1:], start=1):
        measurements = {
            "tokens": ("", float(tokens)),
            WALL_TIME: ("s", wall),
            "tokens a second": ("1/s", tokens / wall),
            CPU_TIME: ("s", processor),
        }
        writer.add_all(case, sampler.backend, measurements, number)


if __name__ == "__main__":
    main()

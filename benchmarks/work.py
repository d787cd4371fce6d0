"""Counts the operations of a training step in the real engine, and divides them by those that the formula needs.

    python -m benchmarks.work [--setups vllm deepspeed]

It needs vLLM (`make vllm-cpu`). benchmarks/studies/work.md has the needed work and the results. Operations are those
of the linear layers. torch counts them in the engine, on every rank. For vLLM they follow from the sampled tokens.
"""

from __future__ import annotations

import argparse
import random
import sys
import tempfile
import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, cast

import torch
from torch.utils.flop_counter import FlopCounterMode

from minrl.trainer.algorithm.batch import MiniBatch
from minrl.trainer.bases.ensure import ensure_base
from minrl.trainer.config import AlgorithmConfig, TrialConfig
from minrl.trainer.config.choices import Ratio, Rejected
from minrl.trainer.config.compose import compose
from minrl.trainer.engines.deepspeed_shard import Shard
from minrl.trainer.loop import train_step
from minrl.trainer.parts import Parts
from minrl.trainer.parts.assemble import build_parts, close_parts
from minrl.trainer.parts.member import follow
from minrl.trainer.ranks.launch import LocalLauncher, read_seat
from minrl.trainer.record.checkpoint import TrialProgress
from minrl.trainer.rollout import Group, Problem, Rollout, Scores, Scoring, Verdict
from minrl.trainer.tasks.order import ProblemOrder

HIDDEN, INTERMEDIATE, VOCABULARY = 64, 256, 98
BODY = 2 * (4 * HIDDEN * HIDDEN + 3 * HIDDEN * INTERMEDIATE)  # operations for a token, in the one layer
HEAD = 2 * HIDDEN * VOCABULARY
SETTINGS = (
    f"model.hidden_size={HIDDEN}",
    f"model.intermediate_size={INTERMEDIATE}",
    "model.num_layers=1",
    "model.num_heads=2",
    "model.num_kv_heads=2",
    "model.base.skill_steps=1",
    "model.base.habit_steps=1",
    "model.base.lr=1e-6",  # an untrained model writes responses of all lengths
    "rollout=vllm",
    "rollout.prompts_per_step=128",
    "rollout.max_response_length=48",
    "trainer.updates_per_step=2",
    "optim.lr=1e-6",
    "engine.micro_batch_tokens=1024",
)
SETUPS = {"vllm": (), "deepspeed": ("engine=deepspeed", "engine.ranks=2", "engine.zero_stage=3")}
METHODS = {
    "GRPO": ("algorithm=grpo",),
    "GRPO, one update, no KL": ("algorithm=grpo", "algorithm.kl_loss_coef=0", "trainer.updates_per_step=1"),
    "Reinforce": ("algorithm=reinforce",),
    "Reinforce-Rej": ("algorithm=reinforce_rej",),
    "RAFT": ("algorithm=raft",),
    "RAFT++": ("algorithm=raftpp",),
    "DAPO": ("algorithm=dapo",),
}
SAVINGS = ("rollout.score_problems=8", "rollout.resample_ahead=true")  # one problem in 16, as at the paper's scales
STEPS = 3  # the first is not counted, because dynamic sampling knows no pass rate yet


def with_random_verdicts(groups: list[Group]) -> list[Group]:
    """Half of the responses are correct, and half of the groups of four are mixed."""
    graded = []
    for group in groups:
        rng = random.Random(group.problem.id)
        chance = rng.betavariate(0.6, 0.6)
        verdicts = tuple(Verdict.correct if rng.random() < chance else Verdict.wrong for _ in group.rollouts)
        graded.append(replace(group, verdicts=verdicts))
    return graded


def forward(rollouts: Iterable[Rollout]) -> int:
    """One forward pass. A prompt counts once for all of its responses, and the last token predicts nothing."""
    rollouts = list(rollouts)
    prompts = sum(map(len, {rollout.prompt_ids for rollout in rollouts}))
    predicted = sum(len(rollout.response_ids) for rollout in rollouts)
    return BODY * (prompts + predicted - len(rollouts)) + HEAD * predicted


def needed_for_updates(batches: Sequence[MiniBatch], algorithm: AlgorithmConfig) -> int:
    """For each response with a gradient: forward, backward, the reference for KL, and the old policy for ratios."""
    total = 0
    for number, mini in enumerate(batches):
        learning = [sample.rollout for sample in mini.samples if sample.advantage or algorithm.kl_loss_coef]
        passes = 3
        if algorithm.kl_loss_coef:
            passes += 1
        if number > 0 and algorithm.ratio is not Ratio.none:
            passes += 1
        total += passes * forward(learning)
    return total


def needed_for_sampling(groups: Sequence[Group], config: TrialConfig) -> int:
    """The batch. Dynamic sampling needs all groups up to the one that fills it."""
    size = config.rollout.prompts_per_step
    if config.algorithm.rejected is Rejected.resample:
        size = [place for place, group in enumerate(groups) if group.mixed][size - 1] + 1
    return forward(rollout for group in groups[:size] for rollout in group.rollouts)


class Meter:
    """Counts the operations of an engine's methods in this process."""

    def __init__(self) -> None:
        self._operations = 0

    def watch(self, owner: Any) -> None:
        for name in ("score", "update"):
            setattr(owner, name, self._counting()(getattr(owner, name)))

    @contextmanager
    def _counting(self) -> Iterator[None]:
        counter = FlopCounterMode(display=False)
        counter.mod_tracker = cast(Any, _NoModules())
        with counter:
            yield
        by_operator = counter.get_flop_counts().get("Global", {})
        self._operations += sum(by_operator.get(op, 0) for op in (torch.ops.aten.mm, torch.ops.aten.addmm))

    def take(self) -> int:
        operations, self._operations = self._operations, 0
        return operations


class _NoModules:
    """torch's tracker of modules adds hooks that disturb those of ZeRO-3."""

    parents = frozenset(["Global"])

    def __enter__(self) -> None: ...

    def __exit__(self, *error: object) -> None: ...


class _MeteredLauncher(LocalLauncher):
    module = "benchmarks.work"


def meter_of_shards() -> None:
    meter = Meter()
    meter.watch(Shard)
    cast(Any, Shard).meter = meter


@dataclass
class Counted:
    spent: int = 0
    needed: int = 0
    calls: int = 0


def count(parts: Parts, config: TrialConfig, meter: Meter) -> Counted:
    """The totals of `STEPS` steps with the settings of `config`, without the first."""
    calls: list[list[Group]] = []
    batches: list[MiniBatch] = []
    engine = cast(Any, parts.engine)
    update = engine.update

    def regrade(groups: list[Group]) -> list[Group]:
        calls.append(with_random_verdicts(groups))
        return calls[-1]

    def recorded(mini: MiniBatch, *others: Any) -> Any:
        batches.append(mini)
        return update(mini, *others)

    engine.update = recorded
    counted, progress = Counted(), TrialProgress()
    for number in range(1, STEPS + 1):
        calls.clear()
        batches.clear()
        train_step(number, replace(parts, config=config, regrade=regrade), progress, lambda doing: None)
        in_engine = meter.take() if config.engine.ranks == 1 else sum(engine._controller.call("shard.meter.take"))
        groups = [group for call in calls for group in call]
        if number > 1:
            counted.spent += in_engine + forward(rollout for group in groups for rollout in group.rollouts)
            counted.needed += needed_for_updates(batches, config.algorithm) + needed_for_sampling(groups, config)
            counted.calls += len(calls)
    engine.update = update
    return counted


def print_operations(setup: str, bases: Path) -> None:
    settings = [*SETTINGS, *SETUPS[setup]]
    config = compose(settings)
    parts = build_parts(config, ensure_base(config, bases), _MeteredLauncher())
    meter = Meter()
    if config.engine.ranks == 1:
        meter.watch(parts.engine)
    print(f"\n| {setup} | By default | With the savings | Calls of the sampler |\n|---|---|---|---|")
    try:
        for name, own in METHODS.items():
            plain = count(parts, compose([*settings, *own]), meter)
            saving = count(parts, compose([*settings, *own, *SAVINGS]), meter)
            ratios = " | ".join(f"{each.spent / each.needed:.2f}" for each in (plain, saving))
            calls = " and ".join(f"{each.calls / (STEPS - 1):g}" for each in (plain, saving))
            print(f"| {name} | {ratios} | {calls} |", flush=True)
    finally:
        close_parts(parts)


class _WithoutModels:
    """A task, sampler and engine that take almost no time. Responses have 731 tokens on average."""

    def __init__(self) -> None:
        self._tokens = tuple(range(3072))

    def sample(self, problems: Sequence[Problem], n: int, seed: int, how: object = None) -> list[list[Rollout]]:
        rng = random.Random(seed)
        lengths = [[min(3072, 1 + int(rng.expovariate(1 / 742))) for _ in range(n)] for _ in problems]
        return [
            [Rollout(problem, i, self._tokens[:120], self._tokens[:size], "", "stop") for i, size in enumerate(sizes)]
            for problem, sizes in zip(problems, lengths, strict=True)
        ]

    def verify(self, problem: Problem, response: str) -> Verdict:
        return Verdict.wrong

    def score(self, rollouts: Sequence[Rollout], models: Scoring = Scoring.both) -> Scores:
        zeros = [torch.zeros(len(rollout.response_ids)) for rollout in rollouts]
        return Scores(zeros, zeros, zeros)

    def update(self, *arguments: object) -> Mapping[str, float]:
        return {}

    def weights(self) -> None: ...

    def load_weights(self, weights: object) -> None: ...


def host_seconds(*settings: str) -> float:
    """The processor time of a step's own code at the paper's shape. All GPUs wait for it."""
    config = compose(["scale=paper_qwen_7b", *settings])
    problems = [Problem(str(number), "", "", "set", "level") for number in range(100_000)]
    order = ProblemOrder(problems, config.rollout.prompts_per_step, config.seed)
    stand_in = cast(Any, _WithoutModels())
    parts = Parts(config, stand_in, order, stand_in, stand_in, regrade=with_random_verdicts)
    start = time.process_time()
    for number in range(1, STEPS + 1):
        train_step(number, parts, TrialProgress(), lambda doing: None)
    return (time.process_time() - start) / STEPS


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--setups", nargs="*", choices=list(SETUPS), default=list(SETUPS))
    setups = parser.parse_args().setups
    with tempfile.TemporaryDirectory() as bases:
        for setup in setups:
            print_operations(setup, Path(bases))
    print("\n| Host seconds of a step | By default | With the savings |\n|---|---|---|")
    for name in ("GRPO", "RAFT++", "DAPO"):
        saving = host_seconds(*METHODS[name], "rollout.score_problems=64", "rollout.resample_ahead=true")
        print(f"| {name} | {host_seconds(*METHODS[name]):.1f} | {saving:.1f} |")


if __name__ == "__main__":
    meter_of_shards()
    is_other_rank = sys.argv[-1].isdigit()  # the launcher passes the id of rank 0's process
    if is_other_rank:
        follow(read_seat())
    else:
        main()

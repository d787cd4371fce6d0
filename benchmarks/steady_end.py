"""Measures how many seeds each way to end a run saves, on the toy task with GRPO and RAFT++.

    python -m benchmarks.steady_end                                 # the table of the stored measurements
    python -m benchmarks.steady_end --measure 0-15 --file new.csv   # 35 minutes of one core; resumes
    python -m benchmarks.steady_end --sweep NAME                    # the trainer's own average, in a finished sweep

Each run is trained once, and all ends except the decay are evaluated from its weights, with the size of the final
evaluation. The criterion was fixed before the runs: the largest ratio of t squared, among the ends that leave training
unchanged and take at most 15% more time. That ratio is the factor by which the seeds for the same power fall.
"""

from __future__ import annotations

import argparse
import csv
import time
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

import numpy as np
import pandas as pd
import torch

from benchmarks.seeds_needed import both_ends
from minrl.analysis.runs import ALL_KEYS, Runs
from minrl.analysis.runs.source import open_sources
from minrl.analysis.statistics.means import Array
from minrl.core import keys
from minrl.core.seeds import derive_seed, parse_seeds
from minrl.core.text_table import TextTable
from minrl.trainer.config.compose import compose
from minrl.trainer.config.sampling import MIN_PROBLEMS_PER_CALL
from minrl.trainer.engines.distributed.launch import LocalLauncher
from minrl.trainer.evaluation.final import final_evaluation_seed
from minrl.trainer.loop import train_step
from minrl.trainer.records.checkpoint import TrialProgress
from minrl.trainer.rewards.grading import grade_rollouts
from minrl.trainer.step.components import TrialComponents
from minrl.trainer.trial.base_models.ensure import ensure_base_model
from minrl.trainer.trial.build import build_components

VARIANTS = ("grpo", "raftpp")
DECAY = {"grpo": 2.0, "raftpp": 1.3}  # the learning rate at the start, as a multiple of the constant one
SCORES = ((30, 40, 50), (40, 45, 50), (46, 48, 50))
WEIGHTS = {
    "30, 35 ... 50": range(30, 51, 5),
    "26 to 50": range(26, 51),
    "38 to 50": range(38, 51),
    "46 to 50": range(46, 51),
}
POWERS = (4, 8, 16)  # of `evaluation.average_power`
COLUMNS = ("variant", "seed", "policy", "accuracy", "accuracy_third", "seconds")
LAST = "step 50"
RESAMPLES = 10_000
MEASURED = Path(__file__).parent / "measured" / "ends" / "steady_end.csv"


@dataclass(frozen=True)
class End:
    """accuracy: one row per seed and one column per variant. extra_time: as a share of a trial's time."""

    accuracy: pd.DataFrame
    extra_time: float

    @property
    def difference(self) -> pd.Series[float]:
        return (self.accuracy["raftpp"] - self.accuracy["grpo"]).dropna()


def accuracy(parts: TrialComponents, number: int) -> tuple[float, float, float]:
    """The accuracy of a final evaluation, that of a third of its responses, and its CPU seconds.

    Evaluations with another `number` have other random numbers; 0 has those of the trainer.
    """
    begun, config = time.process_time(), parts.config
    problems = parts.task.heldout()
    seed = derive_seed(final_evaluation_seed(config.seed), "evaluate", number)
    k = 32
    rows = []
    for start in range(0, len(problems), MIN_PROBLEMS_PER_CALL):
        groups = grade_rollouts(
            parts.task, parts.generator.sample(problems[start : start + MIN_PROBLEMS_PER_CALL], k, seed), config.task
        )
        rows += [[verdict.value == "correct" for verdict in group.verdicts] for group in groups]
    correct = np.array(rows)
    return correct.mean(), correct[:, : round(k / 3)].mean(), time.process_time() - begun


def run(variant: str, seed: int, decay: bool, bases: Path) -> Iterator[Sequence[object]]:
    """Trains one run, and yields a row for its training and for each policy."""
    decayed = ["optim.schedule=linear", f"optim.lr_scale={DECAY[variant]}"] if decay else []
    config = compose([f"algorithm={variant}", f"seed={seed}", *decayed])
    parts = build_components(config, ensure_base_model(config, bases), LocalLauncher())
    progress, kept, begun = TrialProgress(), {}, time.process_time()
    for step in range(1, config.trainer.steps + 1):
        train_step(step, parts, progress, lambda doing: None)
        kept[step] = {name: weight.detach().clone() for name, weight in parts.engine.weights()}
    if decay:
        yield variant, seed, "decay", *accuracy(parts, 0)
        return
    yield variant, seed, "training", "", "", time.process_time() - begun
    for name, shares in policies(config.trainer.steps).items():
        with torch.no_grad():
            for key, weight in parts.engine.weights():
                weight.copy_(torch.stack([share * kept[step][key].double() for step, share in shares.items()]).sum(0))
        yield variant, seed, name, *accuracy(parts, config.trainer.steps - max(shares))


def policies(last: int) -> dict[str, dict[int, float]]:
    """The policies to evaluate, each as the share of every step's weights in it."""
    found = {f"step {step}": {step: 1.0} for step in sorted({step for steps in SCORES for step in steps})}
    found |= {f"weights {name}": dict.fromkeys(steps, 1 / len(steps)) for name, steps in WEIGHTS.items()}
    for power in POWERS:
        found[f"power {power}"] = {s: (s**power - (s - 1) ** power) / last**power for s in range(1, last + 1)}
    return found


def measure(seeds: Sequence[int], file: Path, bases: Path) -> None:
    """Adds the runs that `file` lacks."""
    if not file.exists():
        file.write_text(",".join(COLUMNS) + "\n")
    with file.open() as text:
        done = {(row["variant"], int(row["seed"]), row["policy"] == "decay") for row in csv.DictReader(text)}
    for each in ((variant, seed, decay) for decay in (False, True) for seed in seeds for variant in VARIANTS):
        if each not in done:
            rows = list(run(*each, bases))
            with file.open("a", newline="") as text:
                csv.writer(text, lineterminator="\n").writerows(rows)


def ends(rows: pd.DataFrame) -> dict[str, End]:
    """All ends of the measured runs. Extra time is a share of training and one final evaluation."""
    wide = rows.pivot_table(index="seed", columns=["policy", "variant"], values=["accuracy", "accuracy_third"])
    seconds = rows.groupby("policy")["seconds"].mean()
    trial = seconds["training"] + seconds[LAST]
    found = {"last policy": End(wide["accuracy"][LAST], 0.0)}
    for steps in SCORES:
        names = [f"step {step}" for step in steps]
        words = f"mean score of steps {', '.join(map(str, steps))}"
        whole, third = (sum(wide[column][name] for name in names) / 3 for column in ("accuracy", "accuracy_third"))
        found[words] = End(whole, seconds[names[:-1]].sum() / trial)
        found[f"{words}, a third of the responses each"] = End(third, 0.0)
    averages = {f"mean weights of steps {name}": f"weights {name}" for name in WEIGHTS}
    averages |= {f"averaged weights, power {power}": f"power {power}" for power in POWERS}
    found |= {words: End(wide["accuracy"][name], seconds[name] / trial) for words, name in averages.items()}
    if "decay" in seconds:
        found["linear decay (changes training)"] = End(wide["accuracy"]["decay"], 0.0)
    return found


def ends_of_sweep(runs: Runs) -> dict[str, End]:
    """The two ends that the trainer evaluates. The averaged weights take half of the final evaluation's time."""
    last, averaged = both_ends(runs).values()
    seconds = runs.metrics.groupby("key", observed=True)["value"].sum()
    half = seconds[keys.timing_key("final")] / 2
    trial = seconds[keys.timing_key("step")] + seconds[keys.timing_key("evaluate")] + half
    return {"last policy": End(last, 0.0), "averaged weights": End(averaged, half / trial)}


def factors(last: Array, other: Array) -> tuple[Array, Array]:
    """The ratios of t squared and of variances that `other` gains over `last`: paired differences [..., seeds]."""
    variances = last.var(axis=-1) / other.var(axis=-1)
    return variances * (other.mean(axis=-1) / last.mean(axis=-1)) ** 2, variances


def table(found: Mapping[str, End]) -> Iterator[str]:
    """The lines of a table in Markdown. Each end is compared with the first, on the seeds that both have."""
    head = ["End of a run", "Accuracy", "SD", "SD of the difference", "t", "Factor in t²", "Factor in variance"]
    rows = []
    last = next(iter(found.values())).difference
    for words, end in found.items():
        both = pd.concat([last, end.difference], axis=1).dropna()
        first, own = both.to_numpy().T
        drawn = np.random.default_rng(0).integers(len(own), size=(RESAMPLES, len(own)))
        drawn = drawn[np.ptp(drawn, axis=1) > 0]
        ranges = np.quantile(factors(first[drawn], own[drawn]), (0.025, 0.975), axis=1).T
        gains = [f"{x:.1f} ({a:.1f} to {b:.1f})" for x, (a, b) in zip(factors(first, own), ranges, strict=True)]
        if words == next(iter(found)):
            gains = ["1", "1"]
        accuracy = end.accuracy.loc[both.index, list(VARIANTS)]
        label = words
        if len(own) < len(last):
            label += f", {len(own)} seeds"
        cells = [
            label,
            ", ".join(f"{mean:.3f}" for mean in accuracy.mean()),
            ", ".join(f"{sd:.4f}" for sd in accuracy.std()),
            f"{own.std(ddof=1):.4f}",
            f"{own.mean() / own.std(ddof=1) * len(own) ** 0.5:.1f}",
            *gains,
            f"{end.extra_time:.0%}",
        ]
        rows.append(cells)
    yield from TextTable([*head, "Extra time"], rows).markdown().splitlines()
    yield f"\n{len(last)} seeds. Pairs of numbers: GRPO, RAFT++. In brackets: 95% bootstrap interval over seeds."


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--measure", type=parse_seeds, metavar="SEEDS")
    parser.add_argument("--file", type=Path, default=MEASURED)
    parser.add_argument("--sweep", help="a sweep or an archive with the variants grpo and raftpp")
    parser.add_argument("--runs-dir", type=Path, default=Path("runs"))
    given = parser.parse_args()
    if given.measure:
        measure(given.measure, given.file, given.runs_dir / ".bases")
    if given.sweep:
        found = ends_of_sweep(*open_sources([given.sweep], given.runs_dir, metric_keys=ALL_KEYS))
    else:
        found = ends(pd.read_csv(given.file))
    print(*table(found), sep="\n")


if __name__ == "__main__":
    main()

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

from benchmarks.seeds_needed import last_and_averaged_scores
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
SCORE_STEPS = ((30, 40, 50), (40, 45, 50), (46, 48, 50))
AVERAGING_WINDOWS = {
    "30, 35 ... 50": range(30, 51, 5),
    "26 to 50": range(26, 51),
    "38 to 50": range(38, 51),
    "46 to 50": range(46, 51),
}
POWERS = (4, 8, 16)  # of `evaluation.average_power`
COLUMNS = ("variant", "seed", "policy", "accuracy", "accuracy_third", "seconds")
LAST_POLICY = "step 50"
RESAMPLES = 10_000
MEASURED = Path(__file__).parent / "measured" / "ends" / "steady_end.csv"


@dataclass(frozen=True)
class EndpointScores:
    """The accuracies by one endpoint, and its cost.

    accuracy: one row per seed and one column per variant. extra_time: as a share of a trial's time.
    """

    accuracy: pd.DataFrame
    extra_time: float

    @property
    def difference(self) -> pd.Series[float]:
        return (self.accuracy["raftpp"] - self.accuracy["grpo"]).dropna()


def evaluate_accuracy(components: TrialComponents, number: int) -> tuple[float, float, float]:
    """The accuracy of a final evaluation, that of a third of its responses, and its CPU seconds.

    Evaluations with another `number` have other random numbers; 0 has those of the trainer.
    """
    cpu_start, config = time.process_time(), components.config
    problems = components.task.heldout()
    seed = derive_seed(final_evaluation_seed(config.seed), "evaluate", number)
    k = 32
    rows = []
    for start in range(0, len(problems), MIN_PROBLEMS_PER_CALL):
        groups = grade_rollouts(
            components.task,
            components.sampler.sample(problems[start : start + MIN_PROBLEMS_PER_CALL], k, seed),
            config.task,
        )
        rows += [[verdict.value == "correct" for verdict in group.verdicts] for group in groups]
    correct = np.array(rows)
    return correct.mean(), correct[:, : round(k / 3)].mean(), time.process_time() - cpu_start


def train_and_evaluate(variant: str, seed: int, decay: bool, bases: Path) -> Iterator[Sequence[object]]:
    """Trains one run, and yields a row for its training and for each policy."""
    decayed = ["optim.schedule=linear", f"optim.lr_scale={DECAY[variant]}"] if decay else []
    config = compose([f"algorithm={variant}", f"seed={seed}", *decayed])
    components = build_components(config, ensure_base_model(config, bases), LocalLauncher())
    progress, weights_by_step, cpu_start = TrialProgress(), {}, time.process_time()
    for step in range(1, config.trainer.steps + 1):
        train_step(step, components, progress, lambda phase: None)
        weights_by_step[step] = {name: weight.detach().clone() for name, weight in components.engine.weights()}
    if decay:
        yield variant, seed, "decay", *evaluate_accuracy(components, 0)
        return
    yield variant, seed, "training", "", "", time.process_time() - cpu_start
    for name, shares in build_averaging_weights(config.trainer.steps).items():
        with torch.no_grad():
            for key, weight in components.engine.weights():
                weight.copy_(
                    torch.stack([share * weights_by_step[step][key].double() for step, share in shares.items()]).sum(0)
                )
        yield variant, seed, name, *evaluate_accuracy(components, config.trainer.steps - max(shares))


def build_averaging_weights(last: int) -> dict[str, dict[int, float]]:
    """The policies to evaluate, each as the share of every step's weights in it."""
    shares_by_policy = {
        f"step {step}": {step: 1.0} for step in sorted({step for steps in SCORE_STEPS for step in steps})
    }
    shares_by_policy |= {
        f"weights {name}": dict.fromkeys(steps, 1 / len(steps)) for name, steps in AVERAGING_WINDOWS.items()
    }
    for power in POWERS:
        shares_by_policy[f"power {power}"] = {
            s: (s**power - (s - 1) ** power) / last**power for s in range(1, last + 1)
        }
    return shares_by_policy


def measure_missing_runs(seeds: Sequence[int], file: Path, bases: Path) -> None:
    """Adds the runs that `file` lacks."""
    if not file.exists():
        file.write_text(",".join(COLUMNS) + "\n")
    with file.open() as text:
        done = {(row["variant"], int(row["seed"]), row["policy"] == "decay") for row in csv.DictReader(text)}
    for run_key in ((variant, seed, decay) for decay in (False, True) for seed in seeds for variant in VARIANTS):
        if run_key not in done:
            rows = list(train_and_evaluate(*run_key, bases))
            with file.open("a", newline="") as text:
                csv.writer(text, lineterminator="\n").writerows(rows)


def compute_endpoint_scores(rows: pd.DataFrame) -> dict[str, EndpointScores]:
    """All endpoints of the measured runs. Extra time is a share of training and one final evaluation."""
    wide = rows.pivot_table(index="seed", columns=["policy", "variant"], values=["accuracy", "accuracy_third"])
    seconds = rows.groupby("policy")["seconds"].mean()
    trial = seconds["training"] + seconds[LAST_POLICY]
    endpoints = {"last policy": EndpointScores(wide["accuracy"][LAST_POLICY], 0.0)}
    for steps in SCORE_STEPS:
        names = [f"step {step}" for step in steps]
        title = f"mean score of steps {', '.join(map(str, steps))}"
        whole, third = (sum(wide[column][name] for name in names) / 3 for column in ("accuracy", "accuracy_third"))
        endpoints[title] = EndpointScores(whole, seconds[names[:-1]].sum() / trial)
        endpoints[f"{title}, a third of the responses each"] = EndpointScores(third, 0.0)
    averages = {f"mean weights of steps {name}": f"weights {name}" for name in AVERAGING_WINDOWS}
    averages |= {f"averaged weights, power {power}": f"power {power}" for power in POWERS}
    endpoints |= {
        title: EndpointScores(wide["accuracy"][name], seconds[name] / trial) for title, name in averages.items()
    }
    if "decay" in seconds:
        endpoints["linear decay (changes training)"] = EndpointScores(wide["accuracy"]["decay"], 0.0)
    return endpoints


def read_sweep_endpoint_scores(runs: Runs) -> dict[str, EndpointScores]:
    """The two endpoints that the trainer evaluates. The averaged weights take half of the final evaluation's time."""
    last, averaged = last_and_averaged_scores(runs).values()
    seconds = runs.metrics.groupby("key", observed=True)["value"].sum()
    half = seconds[keys.timing_key("final")] / 2
    trial = seconds[keys.timing_key("step")] + seconds[keys.timing_key("evaluate")] + half
    return {"last policy": EndpointScores(last, 0.0), "averaged weights": EndpointScores(averaged, half / trial)}


def compute_efficiency_gains(last: Array, other: Array) -> tuple[Array, Array]:
    """The ratios of t squared and of variances that `other` gains over `last`: paired differences [..., seeds]."""
    variances = last.var(axis=-1) / other.var(axis=-1)
    return variances * (other.mean(axis=-1) / last.mean(axis=-1)) ** 2, variances


def format_endpoint_table(endpoints: Mapping[str, EndpointScores]) -> Iterator[str]:
    """The lines of a table in Markdown. Each endpoint is compared with the first, on the seeds that both have."""
    head = ["End of a run", "Accuracy", "SD", "SD of the difference", "t", "Factor in t²", "Factor in variance"]
    rows = []
    last = next(iter(endpoints.values())).difference
    for title, endpoint in endpoints.items():
        both = pd.concat([last, endpoint.difference], axis=1).dropna()
        first, differences = both.to_numpy().T
        resamples = np.random.default_rng(0).integers(len(differences), size=(RESAMPLES, len(differences)))
        resamples = resamples[np.ptp(resamples, axis=1) > 0]
        ranges = np.quantile(
            compute_efficiency_gains(first[resamples], differences[resamples]), (0.025, 0.975), axis=1
        ).T
        gains = [
            f"{x:.1f} ({a:.1f} to {b:.1f})"
            for x, (a, b) in zip(compute_efficiency_gains(first, differences), ranges, strict=True)
        ]
        if title == next(iter(endpoints)):
            gains = ["1", "1"]
        accuracy = endpoint.accuracy.loc[both.index, list(VARIANTS)]
        label = title
        if len(differences) < len(last):
            label += f", {len(differences)} seeds"
        cells = [
            label,
            ", ".join(f"{mean:.3f}" for mean in accuracy.mean()),
            ", ".join(f"{sd:.4f}" for sd in accuracy.std()),
            f"{differences.std(ddof=1):.4f}",
            f"{differences.mean() / differences.std(ddof=1) * len(differences) ** 0.5:.1f}",
            *gains,
            f"{endpoint.extra_time:.0%}",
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
    args = parser.parse_args()
    if args.measure:
        measure_missing_runs(args.measure, args.file, args.runs_dir / ".bases")
    if args.sweep:
        endpoints = read_sweep_endpoint_scores(*open_sources([args.sweep], args.runs_dir, metric_keys=ALL_KEYS))
    else:
        endpoints = compute_endpoint_scores(pd.read_csv(args.file))
    print(*format_endpoint_table(endpoints), sep="\n")


if __name__ == "__main__":
    main()

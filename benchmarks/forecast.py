"""Tests whether the updates at one checkpoint foretell how whole runs differ. It trains GRPO once for each setting.

    python -m benchmarks.forecast --runs-dir runs/forecast        # --only toy or --only smollm2 for a part
    python -m benchmarks.forecast --table                         # from benchmarks/measured/explain/

The procedure was fixed before its first result:

- Differences: in the included archives, each variant minus GRPO with p below 0.05 in `Study.compare`. The variant
  differs only in `algorithm`, samples no more than GRPO, and has a difference that one batch can show. Of equal
  comparisons in several sweeps, the one with most seeds counts.
- Checkpoint: the last one of a new GRPO trial with the sweep's settings, seed 500 and base seed 500.
- Budget: the default of `minrl explain`. For accuracy, each batch also samples 8 responses to as many held-out problems
  as a step has problems.
- Forecast: the sign of the variant's push minus GRPO's. It is confident if its 95% interval excludes 0.
- Goal: the right sign in at least 80% of the differences, and a confident wrong one in at most 5%.
"""

from __future__ import annotations

import argparse
import random
import time
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
import torch

import minrl
from minrl.analysis.runs import Runs
from minrl.analysis.runs.archive import read_archive
from minrl.analysis.runs.explanation import ENTROPY, LENGTH
from minrl.core.text_table import align_columns
from minrl.extras.explain import estimates
from minrl.extras.explain.batches import BatchGradients, compute_score_function_slopes
from minrl.extras.explain.run import GradientLab, choose_num_batches, choose_sketch_size
from minrl.extras.explain.source import SourceCheckpoint
from minrl.extras.explain.variants import SharedBatch, find_unsupported_reason, list_unobservable_differences
from minrl.sweeps.planning.trials import format_override
from minrl.trainer.config import TrialConfig
from minrl.trainer.config.compose import compose, flatten_config
from minrl.trainer.config.machine import cpu_supports_bfloat16
from minrl.trainer.records.directory import TrialIdentity, TrialRecord
from minrl.trainer.records.trial_ids import compute_trial_id
from minrl.trainer.rollout import Verdict
from minrl.trainer.trial.run import run_trial

ARCHIVES = Path(minrl.__file__).parent / "analysis" / "shipped"
MEASURED = Path(__file__).parent / "measured" / "explain" / "forecast.csv"
SEED, HELD_OUT_RESPONSES = 500, 8
ENDPOINTS = {"accuracy": "end_score", ENTROPY: "entropy_late", LENGTH: "length_ratio"}
# Evaluations change no update.
TRIAL_OVERRIDES = (
    f"seed={SEED}",
    "trainer.keep_state=true",
    "evaluation.every=1000",
    "evaluation.problems=4",
    "evaluation.record_problems=2",
    "evaluation.final_k=null",
    "evaluation.average_power=null",
)


@dataclass(frozen=True)
class ArchivedDifference:
    """A significant difference. one_run: the share of its seeds whose own difference has its sign."""

    sweep: str
    variant: str
    quantity: str
    difference: float
    seeds: int
    one_run: float
    baseline: TrialConfig
    config: TrialConfig


def list_archived_differences() -> list[ArchivedDifference]:
    most_seeds: dict[tuple[str, ...], ArchivedDifference] = {}
    for file in sorted(ARCHIVES.glob("*.zip")):
        if file.stem == "tuning":
            continue
        for runs in read_archive(file, metric_keys=()):
            for comparison in _compare_variants_with_grpo(f"{file}:{runs.sweep}", runs):
                key = compute_trial_id(comparison.baseline), compute_trial_id(comparison.config), comparison.quantity
                if key not in most_seeds or comparison.seeds > most_seeds[key].seeds:
                    most_seeds[key] = comparison
    return [comparison for comparison in most_seeds.values() if comparison.difference]


def _compare_variants_with_grpo(source: str, runs: Runs) -> Iterator[ArchivedDifference]:
    """Yields each variant's differences from GRPO in one sweep. Differences that are not significant are 0."""
    plan = runs.plan
    assert plan is not None
    if "grpo" not in plan["variants"] or (
        "program.command" in runs.runs and runs.runs["program.command"].notna().any()
    ):
        return
    study = minrl.open_study(source)
    grid: list[Any] = runs.runs[list(runs.axes)].drop_duplicates().to_dict("records") if runs.axes else [{}]
    for axis_values in grid:
        configs = {
            name: _compose_variant_config(plan, overrides, axis_values) for name, overrides in plan["variants"].items()
        }
        for name in (name for name, config in configs.items() if _differs_in_update(config, configs["grpo"])):
            for quantity, endpoint in ENDPOINTS.items():
                result = study.compare(name, "grpo", endpoint, at=axis_values)
                one_run = float(np.mean(np.sign(result.units["difference"]) == np.sign(result.effect)))
                suffix = "".join(f", {key}={value}" for key, value in axis_values.items())
                difference = result.effect if result.p < estimates.ALPHA else 0.0
                yield ArchivedDifference(
                    runs.sweep + suffix, name, quantity, difference, result.n, one_run, configs["grpo"], configs[name]
                )


def _compose_variant_config(
    plan: Mapping[str, Any], variant_overrides: Sequence[str], axis_values: Mapping[str, Any]
) -> TrialConfig:
    overrides = [f"scale={plan['scale']}", *plan["overrides"], *variant_overrides]
    overrides += [format_override(key, value) for key, value in axis_values.items()]
    overrides += [*TRIAL_OVERRIDES, f"model.base_seed={SEED}"]
    if plan["scale"] != "tiny" and not cpu_supports_bfloat16():
        overrides += ["engine.dtype=float32", "model.sft.dtype=float32"]
    return compose(overrides)


def _differs_in_update(config: TrialConfig, baseline: TrialConfig) -> bool:
    settings, baseline_settings = flatten_config(config), flatten_config(baseline)
    differing = [key for key in settings | baseline_settings if settings.get(key) != baseline_settings.get(key)]
    if find_unsupported_reason(config) or "dynamic sampling" in list_unobservable_differences(config, baseline, False):
        return False
    is_observable = any(
        not key.startswith(("algorithm.ratio", "algorithm.clip", "algorithm.loss_params")) for key in differing
    )
    return is_observable and all(key.startswith("algorithm.") for key in differing)


def measure_with_accuracy_probe(lab: GradientLab, batch: SharedBatch) -> BatchGradients:
    """Adds the gradient of held-out accuracy to the probes."""
    config, heldout = batch.components.config, list(batch.components.task.heldout())
    problems = random.Random(config.seed).sample(heldout, min(len(heldout), config.rollout.prompts_per_step))
    groups = batch.draw(problems, HELD_OUT_RESPONSES, config.seed)
    slopes = compute_score_function_slopes(
        groups, [float(verdict is Verdict.correct) for group in groups for verdict in group.verdicts]
    )
    rollouts = [rollout for group in groups for rollout in group.rollouts]
    used = [index for index, slope in slopes.items() if slope.any()]
    gradient = torch.zeros(lab.sketch.size)
    if used:
        row = torch.cat([slopes[index] for index in used], dim=1)
        gradient = lab.sketch.compute_gradients([rollouts[index] for index in used], row[None])[0, : lab.sketch.size]
    gradients = lab.measure_gradients(batch)
    return replace(
        gradients, probes={**gradients.probes, "accuracy": gradient}, levels={**gradients.levels, "accuracy": 1.0}
    )


def forecast_differences(differences: list[ArchivedDifference], runs_dir: Path) -> Iterator[dict[str, object]]:
    """Trains the baseline that all `differences` share, and yields a row with the forecast of each."""
    config = differences[0].baseline
    trial = TrialRecord(runs_dir / "forecast" / compute_trial_id(config))
    for _ in run_trial(
        config, TrialIdentity("forecast", "grpo", SEED, compute_trial_id(config)), trial.path, runs_dir / ".bases", None
    ):
        pass
    variants = {"grpo": config} | {compute_trial_id(difference.config): difference.config for difference in differences}
    step = trial.checkpoint_step()
    num_batches = choose_num_batches(config, None)
    start = time.process_time()
    source = SourceCheckpoint("grpo", config, variants, trial.path / "checkpoints" / f"step_{step}", trial, step)
    lab = GradientLab(source, runs_dir, choose_sketch_size(num_batches, len(variants)))
    batches = [measure_with_accuracy_probe(lab, lab.make_batch(number)) for number in range(num_batches)]
    lab.close()
    probes = estimates.stack_probe_gradients(batches, lab.sketch.scale)
    grpo_updates = estimates.AdamUpdates(batches, "grpo", config.optim.lr)
    seconds = {
        "forecast_s": time.process_time() - start,
        "trial_s": trial.metric_lines()[-1].metrics["perf/wall_time_s"],
    }
    for difference in differences:
        variant_updates = estimates.AdamUpdates(batches, compute_trial_id(difference.config), config.optim.lr)
        push = estimates.estimate_first_order_change(
            probes[difference.quantity], variant_updates.whole - grpo_updates.whole
        )
        row = {name: value for name, value in vars(difference).items() if name not in ("baseline", "config")}
        yield {
            "scale": config.scale,
            **row,
            "push": push.value,
            "half_width": push.half_width,
            **seconds,
            "variants": len(variants),
        }


def format_forecast_table(rows: pd.DataFrame) -> list[str]:
    rows = rows.assign(right=np.sign(rows["push"]) == np.sign(rows["difference"]))
    rows = rows.assign(confident=rows["push"].abs() > rows["half_width"])
    lines = [
        ["quantity", "model", "differences", "right sign", "confident and right", "confident and wrong", "one run each"]
    ]
    for (quantity, scale), group in pd.concat([rows.assign(scale="all"), rows]).groupby(["quantity", "scale"]):
        shares = (
            group["right"],
            group["confident"] & group["right"],
            group["confident"] & ~group["right"],
            group["one_run"],
        )
        lines.append([str(quantity), str(scale), str(len(group)), *(f"{column.mean():.0%}" for column in shares)])
    costs = rows.drop_duplicates(["forecast_s", "trial_s"])
    forecast_s = (costs["forecast_s"] + costs["trial_s"]).sum()
    all_runs_s = (costs["variants"] * costs["trial_s"]).sum()
    return [
        *align_columns(lines, "llrrrrr"),
        f"GRPO and its forecasts took {forecast_s:.0f} s; one run each would take {all_runs_s:.0f} s.",
    ]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--runs-dir", type=Path, default=Path("runs/forecast"))
    parser.add_argument("--only", choices=("toy", "smollm2"))
    parser.add_argument("--table", action="store_true", help="print the saved results, and measure nothing")
    options = parser.parse_args()
    if not options.table:
        by_baseline: dict[str, list[ArchivedDifference]] = {}
        for entry in list_archived_differences():
            by_baseline.setdefault(compute_trial_id(entry.baseline), []).append(entry)
        for name, differences in sorted(by_baseline.items(), key=lambda entry: -len(entry[1])):
            file = options.runs_dir / f"{name}.csv"
            print(differences[0].sweep, [difference.quantity[0] for difference in differences], flush=True)
            if (
                options.only in (None, "toy" if differences[0].baseline.scale == "tiny" else "smollm2")
                and not file.exists()
            ):
                pd.DataFrame(forecast_differences(differences, options.runs_dir)).to_csv(file, index=False)
        pd.concat(map(pd.read_csv, sorted(options.runs_dir.glob("*.csv")))).to_csv(
            MEASURED, index=False, float_format="%.4g"
        )
    print("\n".join(format_forecast_table(pd.read_csv(MEASURED))))


if __name__ == "__main__":
    main()

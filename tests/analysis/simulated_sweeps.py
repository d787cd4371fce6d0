"""Runs with exactly the variants and settings of a sweep file, and with values borrowed from paper_asdiv.zip."""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import cache

import numpy as np
import pandas as pd

from minrl.analysis.runs import Runs
from minrl.analysis.runs.planned import PlannedRun, build_planned_runs
from minrl.api.opening import open_study
from minrl.config.compose import compose_for_seeds
from minrl.config.preset_files import precompose_algorithms
from minrl.core import keys
from minrl.sweeps.file.spec import find_sweep_file, load_spec

LENDER_STEPS = 24
# The variant of paper_asdiv.zip that lends its values to each preset. GRPO lends them to all others.
LENDERS = {
    "raft": "raftpp",
    "raftpp": "raftpp",
    "reinforce": "reinforce",
    "reinforce_remove_all_correct": "reinforce",
    "reinforce_remove_all_wrong": "reinforce_remove_all_wrong",
    "reinforce_rej": "reinforce_rej",
    "reinforce_rej_std": "reinforce_rej",
    "shuffled_rewards": "shuffled_rewards",
}
_KEYS = r"reward/accuracy|rollout/(entropy|kl_k1)$|group/|perf/|(val|final|averaged|base_final)/(all/|power)"


def plan_runs(
    variants: Mapping[str, Sequence[str]],
    overrides: Sequence[str] = (),
    seeds: Sequence[int] = (0,),
    name: str = "mine",
) -> Runs:
    """Finished runs with the settings of these variants, and without metrics."""
    precompose_algorithms(item.removeprefix("algorithm=") for settings in variants.values() for item in settings)
    trials = [
        PlannedRun(f"{label}-{seed}", label, seed, {}, config)
        for label, settings in variants.items()
        for seed, config in compose_for_seeds([*overrides, *settings], seeds).items()
    ]
    listed = [
        {
            "trial_id": run.trial_id,
            "variant": run.variant,
            "seed": run.seed,
            "axes": {},
            "steps": run.config.trainer.steps,
        }
        for run in trials
    ]
    plan = {"name": name, "file": f"{name}.yaml", "variants": {label: list(items) for label, items in variants.items()}}
    return build_planned_runs(name, plan | {"seeds": list(seeds), "trials": listed}, trials)


@cache
def simulate_built_in_sweep(name: str) -> Runs:
    spec = load_spec(find_sweep_file(name))
    return simulate_sweep(spec.variants, [f"scale={spec.scale}", *spec.overrides], spec.seeds, name)


def simulate_sweep(
    variants: Mapping[str, Sequence[str]],
    overrides: Sequence[str] = (),
    seeds: Sequence[int] = range(5),
    name: str = "mine",
) -> Runs:
    """`plan_runs` with metrics. The borrowed curves get a little noise, and are stretched to the runs' length."""
    runs, rng = plan_runs(variants, overrides, seeds, name), np.random.default_rng(0)
    tables = []
    for run in runs.runs[["run_id", "variant", "seed", "trainer.steps"]].itertuples(index=False, name=None):
        run_id, label, seed, steps = run
        lender = LENDERS.get(variants[label][0].removeprefix("algorithm="), "grpo")
        table = _stretch(_read_lent_values()[lender, list(seeds).index(seed)], steps)
        is_noisy = table["key"].str.contains(r"^(?!base_).*(?:_at_|accuracy|entropy|kl_k1)") & (table["step"] > 0)
        value = table["value"] * np.where(is_noisy, rng.normal(1, 0.02) + rng.normal(0, 0.02, len(table)), 1)
        tables.append(table.assign(value=value, run_id=run_id, variant=label, point=label, seed=seed))
    metrics = pd.concat(tables, ignore_index=True).assign(timestamp=pd.Timestamp(0, unit="ms", tz="UTC"))
    categories = dict.fromkeys(("run_id", "variant", "point", "key"), "category")
    return replace(runs, metrics=metrics[list(runs.metrics)].astype(categories), source="")


@cache
def _read_lent_values() -> dict[tuple[object, ...], pd.DataFrame]:
    metrics = open_study("paper_asdiv.zip").metrics.astype({"key": str})
    metrics = metrics[metrics["key"].str.match(_KEYS) | (metrics["key"] == keys.AVERAGE_POWER)]
    return {run: rows[["key", "step", "value"]] for run, rows in metrics.groupby(["variant", "seed"], observed=True)}


def _stretch(table: pd.DataFrame, steps: int) -> pd.DataFrame:
    parts = []
    for key, rows in table.groupby("key"):
        stretched = rows["step"].to_numpy() * steps / LENDER_STEPS
        if len(rows) == LENDER_STEPS:
            new_steps = np.arange(1, steps + 1)
        else:
            new_steps = np.union1d(np.arange(0, steps, 8), [steps]) if len(rows) > 1 else stretched.round().astype(int)
        parts += [
            (key, *point) for point in zip(new_steps, np.interp(new_steps, stretched, rows["value"]), strict=True)
        ]
    return pd.DataFrame(parts, columns=["key", "step", "value"])

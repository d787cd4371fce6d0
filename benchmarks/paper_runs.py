"""Simulated runs with the curves of arXiv 2504.11343, and the batches and evaluations of one of minrl's scales.

A run of any length passes through the paper's whole curves. So these runs test the claims, and not whether a short
study has the paper's effects. Where the paper has no curve, the simulation fills in:

- Figure 4 shows only Llama. Its variants keep their distance from GRPO, also with Qwen.
- Figure 3 has one accuracy. It stands for training accuracy, held-out accuracy and pass@k.
- Methods that are only in table 1 have the curves of RAFT++, with their own gain in accuracy.
- Other variants have no published numbers, and are copies of their nearest method.
- The control with shuffled rewards stays at the accuracy of the base model.
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from functools import cache
from typing import Any

import numpy as np
import pandas as pd

from minrl.analysis.figures.paper import LLAMA, read_digitised_curves, read_paper_table_1
from minrl.analysis.measures.histories import Ints
from minrl.analysis.runs import Runs
from minrl.analysis.statistics.means import Array
from minrl.config import TrialConfig
from minrl.config.compose import compose
from minrl.config.required_passes import count_scored_responses
from minrl.core import keys
from minrl.sweeps.file.changes import SweepChanges, apply_sweep_changes
from minrl.sweeps.file.spec import find_sweep_file, load_spec
from minrl.sweeps.planning.power.statements import CONTROL, load_paper_endpoints

SCALES = ("paper_small", "paper_24gb", "paper_qwen_1_5b", "paper_qwen_7b", "paper_llama_3b")
PAPER_STEPS = np.arange(301)
SET_SIZES = {"math500": 500, "minerva_math": 272, "olympiad_bench": 675, "math": 5000}
RESPONSE_TOKENS = 700
WITHIN_PROBLEMS = 2 / 3  # of the binomial variance; the rest lies between problems, which all variants share
STEP_NOISE = 0.08  # of entropy and KL in one step, relative
# Figure 4's axis ends at this training accuracy, and these curves fall below it at these steps.
LOWEST_PLOTTED, LEAVE_THE_PLOT = 0.28, {"reinforce": 244, "reinforce_remove_all_correct": 185}
NEAREST_METHODS = {
    "dpo": "raft",
    "raftpp_no_clip": "raft",
    "raftpp_clip_higher": "raftpp",
    "raftpp_entropy_bonus": "raftpp",
    "reinforce_random_removal": "reinforce",
    "reinforce_batch_mean": "reinforce",
    "reinforce_rej_batch_mean": "reinforce_rej",
}


@dataclass(frozen=True)
class TrueCurves:
    """One variant without noise. The curves have a value at each of `PAPER_STEPS`.

    base_accuracy: that of the base model in the final evaluation; by default the start of `accuracy`.
    """

    accuracy: Array
    entropy: Array
    kl: Array
    final_accuracy: float
    base_accuracy: float | None = None

    @property
    def start(self) -> float:
        return float(self.accuracy[0]) if self.base_accuracy is None else self.base_accuracy

    def scale_gain(self, factor: float) -> TrueCurves:
        """A copy whose gain in accuracy is `factor` times as large."""
        accuracy = self.accuracy[0] + factor * (self.accuracy - self.accuracy[0])
        return replace(self, accuracy=accuracy, final_accuracy=self.start + factor * (self.final_accuracy - self.start))

    def shift(self, accuracy: float = 0.0, entropy_factor: float = 1.0) -> TrueCurves:
        """A copy with shifted accuracy and scaled entropy. The change builds up over the first 20 steps."""
        trained = np.minimum(1.0, PAPER_STEPS / 20)
        entropy = self.entropy * entropy_factor**trained
        return replace(
            self,
            accuracy=self.accuracy + accuracy * trained,
            entropy=entropy,
            final_accuracy=self.final_accuracy + accuracy,
        )


@cache
def config_from_init(scale: str) -> TrialConfig:
    """The settings that `minrl init paper_small --scale` writes."""
    spec, _ = apply_sweep_changes(load_spec(find_sweep_file("paper_small")), SweepChanges(scale, variants=("grpo",)))
    return compose([f"scale={scale}", *spec.overrides])


@cache
def paper_curves(model: str) -> Mapping[str, TrueCurves]:
    """The curves of each variant, if the paper is right."""
    table = read_paper_table_1()
    base = table[(table["model"] == model) & table["variant"].isna()]["average"].item()
    finals = load_paper_endpoints(model)["steady_score"]
    first_entropy = _read_figure_curve(3, model, "grpo", "entropy").iloc[0]
    starts = {"accuracy": base, "entropy": first_entropy, "kl_loss": 0.0}
    curves = {}
    for variant in ("grpo", "raftpp"):
        accuracy, entropy, kl = [
            _interpolate_curve(_read_figure_curve(3, model, variant, metric), start) for metric, start in starts.items()
        ]
        curves[variant] = TrueCurves(accuracy, entropy, kl, finals[variant], base)
    for variant in read_digitised_curves(4)["variant"].unique():
        final = finals.get(variant, finals["reinforce"])  # for the other curve that leaves the plot
        curves.setdefault(variant, _derive_figure_4_curves(variant, curves["grpo"], final))
    raftpp = curves["raftpp"]
    for variant, final in zip(finals.index, finals, strict=True):
        accuracy = base + (raftpp.accuracy - base) * (final - base) / (raftpp.final_accuracy - base)
        curves.setdefault(variant, replace(raftpp, accuracy=accuracy, final_accuracy=final))
    curves[CONTROL] = curves["grpo"].scale_gain(0.0)
    return {copy: curves[original] for copy, original in NEAREST_METHODS.items()} | curves


@cache
def figure_4_curves() -> Mapping[str, TrueCurves]:
    """`paper_curves` of Llama, with the levels of figure 4. Its GRPO is another run than that of figure 3."""
    curves = paper_curves(LLAMA)
    accuracy, entropy, kl = (
        _read_figure_curve(4, LLAMA, "grpo", metric) for metric in ("train_accuracy", "entropy", "kl_loss")
    )
    grpo = replace(
        curves["grpo"],
        accuracy=_interpolate_curve(accuracy, accuracy.iloc[0]),
        entropy=_interpolate_curve(entropy, entropy.iloc[0]),
        kl=_interpolate_curve(kl, 0.0),
    )
    variants = read_digitised_curves(4)["variant"].unique()
    shown = {variant: _derive_figure_4_curves(variant, grpo, curves[variant].final_accuracy) for variant in variants}
    shown[CONTROL] = grpo.scale_gain(0.0)
    return shown | {copy: shown[original] for copy, original in NEAREST_METHODS.items() if original in shown}


def scale_effects(curves: Mapping[str, TrueCurves], size: float) -> dict[str, TrueCurves]:
    """Multiplies each variant's gain, and its log ratios to GRPO, by `size`, between 0 and 1."""
    grpo = curves["grpo"]
    return {
        variant: replace(
            original.scale_gain(size),
            entropy=original.entropy**size * grpo.entropy ** (1 - size),
            kl=original.kl**size * grpo.kl ** (1 - size),
        )
        for variant, original in curves.items()
    }


def _derive_figure_4_curves(variant: str, grpo: TrueCurves, final_accuracy: float) -> TrueCurves:
    def pair_with_grpo(metric: str) -> tuple[pd.Series, Array]:
        values, grpo_values = (_read_figure_curve(4, LLAMA, name, metric) for name in (variant, "grpo"))
        if metric == "train_accuracy" and variant in LEAVE_THE_PLOT:
            values = pd.concat([values, pd.Series(LOWEST_PLOTTED, [LEAVE_THE_PLOT[variant], PAPER_STEPS[-1]])])
        return values, np.interp(values.index, grpo_values.index, grpo_values)

    return TrueCurves(
        accuracy=grpo.accuracy + _interpolate_curve(np.subtract(*pair_with_grpo("train_accuracy")), 0.0),
        entropy=grpo.entropy * _interpolate_curve(np.divide(*pair_with_grpo("entropy")), 1.0),
        kl=grpo.kl * _interpolate_curve(np.divide(*pair_with_grpo("kl_loss")), 1.0),
        final_accuracy=final_accuracy,
        base_accuracy=grpo.base_accuracy,
    )


def _read_figure_curve(figure: int, model: str, variant: str, metric: str) -> pd.Series:
    table = read_digitised_curves(figure)
    chosen = table[(table["model"] == model) & (table["variant"] == variant) & (table["metric"] == metric)]
    return chosen.set_index("step")["value"]


def _interpolate_curve(points: pd.Series, start: float) -> Array:
    return np.asarray(np.interp(PAPER_STEPS, [0, *points.index], [start, *points]))


def simulate_runs(
    curves: Mapping[str, TrueCurves],
    config: TrialConfig,
    seeds: int,
    rng: np.random.Generator,
    training_sd: float = 0.003,
    ratio_sd: float = 0.1,
) -> Runs:
    """Runs of each variant. training_sd, ratio_sd: what training adds to the noise of one seed's difference."""
    rows: list[dict[str, Any]] = []
    points: dict[str, list[Any]] = {"run": [], "step": [], "key": [], "value": []}
    key_codes: dict[str, int] = {}
    shared = _draw_base_metrics(next(iter(curves.values())).start, config, seeds, rng.spawn(1)[0])
    for variant, true_curves in curves.items():
        drawn = _draw_metrics(true_curves, config, seeds, rng, training_sd, ratio_sd)
        for key, (steps, values) in (drawn | shared).items():
            points["run"].append(len(rows) + np.repeat(np.arange(seeds), len(steps)))
            points["step"].append(np.tile(steps, seeds))
            points["key"].append(np.full(values.size, key_codes.setdefault(key, len(key_codes))))
            points["value"].append(values.ravel())
        for seed in range(seeds):
            run_id = f"{variant}-{seed}"
            rows.append({"run_id": run_id, "trial_id": run_id, "seed": seed, "variant": variant, "point": variant})
    facts: dict[str, Any] = {
        "sweep": "simulated",
        "scale": config.scale,
        "state": "done",
        "finish_reason": pd.NA,
        "git_dirty": False,
    }
    settings = {"model.base_seed": 0, "trainer.steps": config.trainer.steps, "rollout.n": config.rollout.n}
    settings["evaluation.mean_of_sets"] = config.evaluation.mean_of_sets
    table = pd.DataFrame(rows).assign(code_hash="0", git_commit="0", **facts, **settings)
    columns = {name: np.concatenate(parts) for name, parts in points.items()}
    labels = table[["run_id", "variant", "point"]].astype("category").assign(seed=table["seed"])
    metrics = labels.take(columns["run"]).reset_index(drop=True)
    metrics["step"] = columns["step"]
    metrics["key"] = pd.Categorical(list(key_codes)).take(columns["key"])
    metrics["value"] = columns["value"]
    metrics["timestamp"] = pd.Timestamp(0, tz="UTC")
    return Runs("simulated", table, metrics, (), tuple(curves))


def _draw_base_metrics(
    accuracy: float, config: TrialConfig, seeds: int, rng: np.random.Generator
) -> dict[str, tuple[Ints, Array]]:
    """The final evaluation of the base model, which all runs share, and its size."""
    k = config.evaluation.final_k
    assert k is not None
    problems = sum(SET_SIZES[name] for name in config.task.params["eval"])
    sd = np.sqrt(WITHIN_PROBLEMS * accuracy * (1 - accuracy) / (k * problems))
    values = {
        keys.base_final_key(keys.VAL_ALL, keys.average_at(k)): rng.normal(accuracy, sd),
        keys.base_final_key(keys.VAL_ALL, keys.PROBLEMS): problems,
        keys.final_key(keys.VAL_ALL, keys.PROBLEMS): problems,
    }
    return {key: (np.array([config.trainer.steps]), np.full((seeds, 1), value, float)) for key, value in values.items()}


def _draw_metrics(
    true_curves: TrueCurves,
    config: TrialConfig,
    seeds: int,
    rng: np.random.Generator,
    training_sd: float,
    ratio_sd: float,
) -> dict[str, tuple[Ints, Array]]:
    """The logged steps, and the values [seeds, steps], of each metric."""
    evaluation, rollout, last = config.evaluation, config.rollout, config.trainer.steps
    assert evaluation.final_k is not None
    steps = np.arange(1, last + 1)
    evaluated = np.union1d(np.arange(0, last, evaluation.every), [last])
    seed_offset = rng.normal(0, training_sd / np.sqrt(2), (seeds, 1))

    def values_at_steps(curve: Array, run_steps: Ints) -> Array:
        return np.asarray(np.interp(run_steps * PAPER_STEPS[-1] / last, PAPER_STEPS, curve))

    def sample_accuracy(accuracy: Array, responses: float) -> Array:
        return rng.normal(accuracy, np.sqrt(WITHIN_PROBLEMS * accuracy * (1 - accuracy) / responses))

    def sample_level(curve: Array) -> Array:
        run_offset = rng.normal(0, ratio_sd / np.sqrt(2), (seeds, 1))
        return values_at_steps(curve, steps) * np.exp(run_offset + rng.normal(0, STEP_NOISE, (seeds, last)))

    sizes = np.array([SET_SIZES[name] for name in config.task.params["eval"]])
    final_responses = evaluation.final_k * len(sizes) ** 2 / (1 / sizes).sum()  # each set has the same weight
    curve_responses = evaluation.k * min(evaluation.problems, int(sizes.sum()))
    responses = rollout.prompts_per_step * rollout.n
    scored_tokens = (
        count_scored_responses(rollout.score_problems, rollout.prompts_per_step, responses) * RESPONSE_TOKENS
    )
    training = sample_accuracy(values_at_steps(true_curves.accuracy, steps) + seed_offset, responses)
    held_out = values_at_steps(true_curves.accuracy, evaluated) + seed_offset * (evaluated > 0)
    final = sample_accuracy(true_curves.final_accuracy + seed_offset, final_responses)
    kl = sample_level(true_curves.kl)
    return {
        keys.REWARD_ACCURACY: (steps, training),
        keys.ROLLOUT_ENTROPY: (steps, sample_level(true_curves.entropy)),
        keys.ROLLOUT_KL_K1: (steps, rng.normal(kl, np.sqrt(2 * kl / scored_tokens))),  # k1 has a variance of 2 KL
        keys.val_key(keys.VAL_ALL, keys.average_at(evaluation.k)): (
            evaluated,
            sample_accuracy(held_out, curve_responses),
        ),
        keys.val_key(keys.VAL_ALL, keys.pass_at(evaluation.k)): (evaluated, sample_accuracy(held_out, curve_responses)),
        keys.final_key(keys.VAL_ALL, keys.average_at(evaluation.final_k)): (steps[-1:], final),
    }

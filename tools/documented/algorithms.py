"""Every algorithm preset with its formula, as its settings have it."""

from __future__ import annotations

import inspect

from minrl.trainer.algorithm.custom import CustomFunction, advantage_function, loss_function
from minrl.trainer.config import AlgorithmConfig
from minrl.trainer.config.choices import (
    Baseline,
    Denominator,
    LossAggMode,
    Normalize,
    Objective,
    Ratio,
    Rejected,
    Reward,
    Sign,
)
from minrl.trainer.config.compose import compose
from minrl.trainer.config.preset_files import PRESETS_DIR, precompose, presets
from tools.documented.texts import first_comment, linked, table

HEAD = ("`algorithm=`", "Method", "Rewards", "Trains on", "Advantage A", "Loss of a token", "Mean over")
AVERAGES = {
    LossAggMode.token_mean: "tokens",
    LossAggMode.seq_mean_token_mean: "tokens, then responses",
    LossAggMode.seq_mean_token_sum: "responses (sum over tokens)",
    LossAggMode.constant: "responses (sum over tokens / length limit)",
}
CENTRED = {
    Baseline.none: "r",
    Baseline.group_mean: "r - mean(group)",
    Baseline.leave_one_out: "r - mean(others)",
    Baseline.batch_mean: "r - mean(step)",
    Baseline.critic: "GAE(r, V)",
}
DIVISORS = {
    Normalize.group_std: "std(group)",
    Normalize.group_mean: "mean(group)",
    Normalize.batch_std: "std(step's advantages)",
    Normalize.reward_std: "std(step)",
}


def reference() -> str:
    names = presets("algorithm")
    precompose(names)  # composes them at once
    return table(HEAD, [_row(name, compose([f"algorithm={name}"]).algorithm) for name in names])


def _row(name: str, algorithm: AlgorithmConfig) -> tuple[str, ...]:
    about = linked(first_comment(PRESETS_DIR / "algorithm" / f"{name}.yaml"))
    if algorithm.objective is Objective.dpo:
        loss = f"-log sigmoid({algorithm.dpo_beta} (log(π/ref) of correct - of wrong))"
        return f"`{name}`", about, "", "pairs of a correct and a wrong response", "", f"`{loss}`", "pairs"
    average = AVERAGES[algorithm.loss_agg_mode]
    if algorithm.denominator is Denominator.all:
        average += ", rejected ones included"
    credit = f"`{advantage(algorithm)}`"
    if weight := algorithm.zero_variance_weight:
        credit += f"; `{weight:g} H` if all are correct, `-{weight:g} (max H - H)` if all are wrong"
    formulas = (credit, f"`{loss_of_a_token(algorithm)}`")
    return f"`{name}`", about, _rewards(algorithm), _samples(algorithm), *formulas, average


def advantage(algorithm: AlgorithmConfig) -> str:
    """``(r - mean(group)) / std(group)``"""
    if algorithm.advantage is not None:
        return _formula(advantage_function(algorithm))
    centred = CENTRED[algorithm.baseline]
    if algorithm.normalize is Normalize.whiten:
        return f"whiten({centred})"
    if algorithm.normalize is Normalize.none:
        return centred
    return f"{f'({centred})' if ' - ' in centred else centred} / {DIVISORS[algorithm.normalize]}"


def loss_of_a_token(algorithm: AlgorithmConfig) -> str:
    """``-min(ratio * A, clip(ratio, 0.8, 1.2) * A) + 0.001 KL``"""
    low, high = algorithm.clip_ratio_low, algorithm.clip_ratio_high
    if algorithm.loss is not None:
        loss = _formula(loss_function(algorithm))
    elif algorithm.ratio is Ratio.none:
        loss = "-A log π"
    elif low is None or high is None:
        loss = "-ratio * A"
    else:
        loss = f"-min(ratio * A, clip(ratio, {1 - low:g}, {1 + high:g}) * A)"
    if algorithm.clip_ratio_c is not None and algorithm.loss is None:
        loss = f"({loss}, at most -{algorithm.clip_ratio_c:g} * A if A < 0)"
    if algorithm.kl_loss_coef:
        loss += f" + {algorithm.kl_loss_coef:g} KL"
    return loss + (f" - {algorithm.entropy_coeff:g} H" if algorithm.entropy_coeff else "")


def _formula(custom: CustomFunction) -> str:
    """The first line of a custom function's docstring."""
    return (inspect.getdoc(custom.function) or "").partition("\n")[0]


def _rewards(algorithm: AlgorithmConfig) -> str:
    return {Reward.pm1: "1, -1", Reward.zero_one: "1, 0", Reward.score: "score"}.get(
        algorithm.reward, f"{algorithm.positive_weight}, -1"
    )


def _samples(algorithm: AlgorithmConfig) -> str:
    """What takes part in an update."""
    groups = {
        (True, True): "all groups",
        (False, True): "groups that are not all correct",
        (True, False): "groups that are not all wrong",
        (False, False): "mixed groups",
    }[algorithm.keep_all_correct, algorithm.keep_all_wrong]
    if algorithm.random_removal:
        groups = "random groups"
    if algorithm.rejected is Rejected.resample:
        groups += ", others resampled"
    return {Sign.both: groups, Sign.positive: "correct responses", Sign.negative: "wrong responses"}[algorithm.sign]

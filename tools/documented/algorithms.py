"""Every algorithm preset with the parts in which its settings differ from GRPO's."""

import inspect

from minrl.config import AlgorithmConfig
from minrl.config.choices import (
    Baseline,
    Denominator,
    Normalize,
    Objective,
    Ratio,
    Rejected,
    Reward,
    Sign,
)
from minrl.config.compose import compose
from minrl.config.preset_files import PRESETS_DIR, list_presets, precompose_algorithms
from minrl.trainer.algorithm.custom_functions import CustomFunction, load_advantage_function, load_loss_function
from tools.documented.texts import format_table, link_arxiv_ids, read_first_comment

HEAD = ("`algorithm=`", "Method", "Differs from GRPO")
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


def format_reference() -> str:
    names = list_presets("algorithm")
    precompose_algorithms(names)  # composes them at once
    grpo = _describe_algorithm(compose(["algorithm=grpo"]).algorithm)
    rows = []
    for name in names:
        description = link_arxiv_ids(read_first_comment(PRESETS_DIR / "algorithm" / f"{name}.yaml"))
        differing = [part for part in _describe_algorithm(compose([f"algorithm={name}"]).algorithm) if part not in grpo]
        rows.append((f"`{name}`", description, "; ".join(differing)))
    return format_table(HEAD, rows)


def _describe_algorithm(algorithm: AlgorithmConfig) -> list[str]:
    """The method as short phrases, which are equal where two methods agree."""
    if algorithm.objective is Objective.dpo:
        return [f"loss `-log sigmoid({algorithm.dpo_beta} (log(π/ref) of correct - of wrong))`"]
    parts = [
        f"rewards {_describe_rewards(algorithm)}",
        _describe_kept_samples(algorithm),
        f"`A = {format_advantage(algorithm)}`",
    ]
    if algorithm.random_reward is not None:
        parts.append("random rewards")
    if weight := algorithm.zero_variance_weight:
        parts.append(f"`A = {weight:g} H` if all are correct, `-{weight:g} (max H - H)` if all are wrong")
    parts += [_describe_loss(algorithm), f"KL {algorithm.kl_loss_coef:g}" if algorithm.kl_loss_coef else "no KL"]
    if algorithm.clip_ratio_c is not None and algorithm.loss is None:
        parts.append(f"dual clip {algorithm.clip_ratio_c:g}")
    if algorithm.entropy_coeff:
        parts.append(f"entropy bonus {algorithm.entropy_coeff:g}")
    parts.append(f"`{algorithm.loss_agg_mode.value}`")
    if algorithm.denominator is Denominator.all:
        parts.append("rejected counted")
    return parts


def format_advantage(algorithm: AlgorithmConfig) -> str:
    """The formula of the advantage, such as ``(r - mean(group)) / std(group)``."""
    if algorithm.advantage is not None:
        return _read_formula(load_advantage_function(algorithm))
    centred = CENTRED[algorithm.baseline]
    if algorithm.normalize is Normalize.whiten:
        return f"whiten({centred})"
    if algorithm.normalize is Normalize.none:
        return centred
    return f"{f'({centred})' if ' - ' in centred else centred} / {DIVISORS[algorithm.normalize]}"


def _describe_loss(algorithm: AlgorithmConfig) -> str:
    low, high = algorithm.clip_ratio_low, algorithm.clip_ratio_high
    if algorithm.loss is not None:
        return f"loss `{_read_formula(load_loss_function(algorithm))}`"
    if algorithm.ratio is Ratio.none:
        return "loss `-A log π`"
    return "no clip" if low is None or high is None else f"clip {1 - low:g} to {1 + high:g}"


def _read_formula(custom: CustomFunction) -> str:
    """The first line of a custom function's docstring."""
    return (inspect.getdoc(custom.function) or "").partition("\n")[0]


def _describe_rewards(algorithm: AlgorithmConfig) -> str:
    return {Reward.pm1: "1, -1", Reward.zero_one: "1, 0", Reward.score: "score"}.get(
        algorithm.reward, f"{algorithm.positive_weight}, -1"
    )


def _describe_kept_samples(algorithm: AlgorithmConfig) -> str:
    """Which groups or responses an update trains on."""
    groups = {
        (True, True): "all groups",
        (False, True): "no all-correct groups",
        (True, False): "no all-wrong groups",
        (False, False): "mixed groups",
    }[algorithm.keep_all_correct, algorithm.keep_all_wrong]
    if algorithm.random_removal:
        groups = "random groups"
    if algorithm.rejected is Rejected.resample:
        groups += ", others resampled"
    return {Sign.both: groups, Sign.positive: "correct responses", Sign.negative: "wrong responses"}[algorithm.sign]

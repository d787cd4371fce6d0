"""Finds algorithm settings without a meaning, and says what to set instead."""

from collections.abc import Iterator, Sequence
from typing import Any

from minrl.config.choices import (
    Baseline,
    Denominator,
    KlLossType,
    LossAggMode,
    Normalize,
    Objective,
    Ratio,
    Rejected,
    Reward,
    Sign,
)
from minrl.config.schema import (
    AlgorithmConfig,
    TrialConfig,
)

GROUP_BASELINES = frozenset({Baseline.group_mean, Baseline.leave_one_out})


def find_algorithm_errors(config: TrialConfig) -> Iterator[str]:
    """One line per error, the most important first."""
    yield from _dpo_errors(config)
    yield from _custom_function_errors(config.algorithm)
    yield from _critic_errors(config)
    yield from _combination_errors(config.algorithm)
    yield from _zero_variance_errors(config.algorithm)


def _combination_errors(a: AlgorithmConfig) -> Sequence[str]:
    """Why this combination of settings has no meaning, the most important reason first."""
    errors: list[str] = []

    def reject_if(condition: bool, message: str) -> None:
        if condition:
            errors.append(message)

    clipped = a.clip_ratio_low is not None or a.clip_ratio_high is not None
    filtering = not (a.keep_all_correct and a.keep_all_wrong)
    reject_if(
        a.ratio is Ratio.none and clipped,
        "algorithm.clip_ratio_low/high bound a ratio, but algorithm.ratio is none: "
        "set algorithm.ratio=token, or both bounds to null",
    )
    reject_if(
        a.loss is None and (a.clip_ratio_low is None) != (a.clip_ratio_high is None),
        "algorithm.clip_ratio_low and clip_ratio_high go together: set both or neither (null)",
    )
    reject_if(
        a.clip_ratio_low is not None and not 0 < a.clip_ratio_low < 1,
        "algorithm.clip_ratio_low must be between 0 and 1: 0.2 is usual",
    )
    reject_if(
        a.clip_ratio_high is not None and a.clip_ratio_high <= 0,
        "algorithm.clip_ratio_high must be above 0: 0.2 is usual, 0.28 is clip-higher",
    )
    reject_if(
        a.loss is None and a.clip_ratio_c is not None and not clipped,
        "algorithm.clip_ratio_c (dual clip) needs clip bounds: set algorithm.clip_ratio_low and clip_ratio_high, "
        "or clip_ratio_c=null",
    )
    reject_if(
        a.clip_ratio_c is not None and a.clip_ratio_c <= 1,
        "algorithm.clip_ratio_c must be above 1: 3.0 is usual",
    )
    reject_if(
        a.normalize is Normalize.group_std and a.baseline not in GROUP_BASELINES and not _drops_zero_variance(a),
        "algorithm.normalize=group_std divides by zero on groups of equal rewards: set algorithm.baseline=group_mean, "
        "or drop those groups with keep_all_correct=false keep_all_wrong=false",
    )
    reject_if(
        a.normalize in (Normalize.batch_std, Normalize.reward_std) and a.baseline is Baseline.none,
        f"algorithm.normalize={a.normalize} needs a baseline (a step of equal rewards would divide by zero): "
        "set algorithm.baseline=group_mean or batch_mean",
    )
    reject_if(
        a.normalize is Normalize.group_mean and a.reward is not Reward.zero_one,
        f"algorithm.normalize=group_mean divides by the share of correct responses, which the mean of "
        f"algorithm.reward={a.reward} is not: set algorithm.reward=zero_one",
    )
    reject_if(
        a.normalize is Normalize.group_mean and a.baseline is Baseline.batch_mean,
        "algorithm.normalize=group_mean divides by zero on groups without a correct response: "
        "set algorithm.baseline=group_mean or none",
    )
    reject_if(
        a.random_removal and filtering,
        "algorithm.random_removal is the control for filtering and removes as many groups itself: "
        "set keep_all_correct=true keep_all_wrong=true",
    )
    reject_if(
        a.rejected is Rejected.zero_advantage and a.denominator is Denominator.kept,
        "algorithm.rejected=zero_advantage keeps rejected samples in the loss: set algorithm.denominator=all",
    )
    reject_if(
        a.sign is not Sign.both and a.baseline is not Baseline.none,
        f"algorithm.sign={a.sign} trains on {'correct' if a.sign is Sign.positive else 'wrong'} samples only, "
        "for which a baseline has no contrast: set algorithm.baseline=none",
    )
    reject_if(
        a.sign is Sign.negative and a.reward is not Reward.pm1,
        "algorithm.sign=negative trains on wrong samples only, each of which is worth -1: set algorithm.reward=pm1",
    )
    reject_if(
        (a.reward is Reward.weighted) != (a.positive_weight is not None),
        "algorithm.positive_weight (lambda) belongs to algorithm.reward=weighted: set both or neither",
    )
    reject_if(
        a.random_reward is not None and not 0 <= a.random_reward <= 1,
        "algorithm.random_reward must be a probability from 0 to 1: 0.5 is usual, null gives the true rewards",
    )
    reject_if(
        a.positive_weight is not None and a.positive_weight <= 0,
        "algorithm.positive_weight must be above 0",
    )
    reject_if(
        a.tis_clip is not None and a.tis_clip <= 0,
        "algorithm.tis_clip must be above 0: 2.0 is usual, null switches it off",
    )
    reject_if(
        a.sign is Sign.positive and a.normalize is Normalize.whiten,
        "algorithm.normalize=whiten subtracts a mean, and algorithm.sign=positive trains on correct samples only, for "
        "which that has no contrast: set algorithm.normalize=none",
    )
    reject_if(
        a.kl_loss_type is KlLossType.k1 and a.kl_loss_coef > 0,
        "algorithm.kl_loss_type=k1 has no effect, because its mean gradient is zero: set it to k2, whose "
        "gradient is that of the KL, or to k3, the default",
    )
    reject_if(a.std_epsilon <= 0, "algorithm.std_epsilon must be above 0: 1e-6 is usual")
    reject_if(
        a.std_epsilon != AlgorithmConfig.std_epsilon and a.normalize in (Normalize.none, Normalize.whiten),
        f"algorithm.std_epsilon has no effect with algorithm.normalize={a.normalize}: leave it out",
    )
    reject_if(a.kl_loss_coef < 0, "algorithm.kl_loss_coef must not be negative: 0 switches the KL loss off")
    reject_if(a.kl_reward_coef < 0, "algorithm.kl_reward_coef must not be negative: 0 switches the KL penalty off")
    reject_if(
        a.kl_reward_coef > 0 and a.normalize is Normalize.group_mean,
        "algorithm.normalize=group_mean divides by the share of correct responses, which a reward less a KL penalty is "
        "not: set algorithm.kl_reward_coef=0",
    )
    reject_if(
        a.kl_reward_coef > 0 and a.zero_variance_weight is not None,
        "algorithm.zero_variance_weight is for groups of equal rewards, and the KL penalty leaves none: set "
        "algorithm.kl_reward_coef=0, or zero_variance_weight=null",
    )
    reject_if(a.entropy_coeff < 0, "algorithm.entropy_coeff must not be negative: 0 switches the bonus off")
    return errors


def _custom_function_errors(a: AlgorithmConfig) -> Iterator[str]:
    """Settings without effect next to a custom advantage or loss.

    Its own parameters are checked when it is imported.
    """
    for name, params in {"advantage": a.advantage_params, "loss": a.loss_params, "step": a.step_params}.items():
        if params and getattr(a, name) is None:
            yield f"algorithm.{name}_params has no effect: set algorithm.{name}=module:function, too"
    if a.loss is not None and a.ratio is not Ratio.token:
        yield f"algorithm.ratio={a.ratio} has no effect with algorithm.loss={a.loss}: set algorithm.ratio=token"
    replaced = {
        f"baseline={a.baseline}": a.baseline is not Baseline.none,
        f"normalize={a.normalize}": a.normalize not in (Normalize.none, Normalize.whiten),
    }
    for override, differs in replaced.items():
        if a.advantage is not None and differs:
            yield (
                f"algorithm.advantage={a.advantage} takes the place of algorithm.{override}: "
                "set algorithm.baseline=none algorithm.normalize=none (algorithm=reinforce has both)"
            )


def _zero_variance_errors(a: AlgorithmConfig) -> Iterator[str]:
    """Errors in settings for dynamic sampling, and for training on zero-variance groups."""
    filtering = not (a.keep_all_correct and a.keep_all_wrong)
    if (a.rejected is Rejected.resample) != (a.resample_rounds is not None):
        yield (
            "algorithm.resample_rounds belongs to algorithm.rejected=resample: "
            "set both (algorithm=dapo does), or rejected=drop and resample_rounds=null. To switch dynamic sampling "
            "off, also set keep_all_correct=true and keep_all_wrong=true"
        )
    if a.resample_rounds is not None and a.resample_rounds <= 0:
        yield "algorithm.resample_rounds must be above 0: 10 is usual"
    if a.rejected is Rejected.resample and not filtering:
        yield (
            "algorithm.rejected=resample replaces groups that the filter rejects, but it rejects none: "
            "set keep_all_correct=false, keep_all_wrong=false or both"
        )
    if a.rejected is Rejected.resample and a.denominator is Denominator.all:
        yield (
            "algorithm.rejected=resample replaces rejected samples, and algorithm.denominator=all would count both: "
            "set algorithm.denominator=kept"
        )
    if a.zero_variance_weight is None:
        return
    if a.zero_variance_weight <= 0:
        yield "algorithm.zero_variance_weight must be above 0: 0.1 is usual, null switches it off"
    if a.baseline not in GROUP_BASELINES:
        yield (
            "algorithm.zero_variance_weight is for groups to which a group's baseline gives no gradient: "
            "set algorithm.baseline=group_mean, or zero_variance_weight=null"
        )
    if _drops_zero_variance(a) or a.rejected is Rejected.zero_advantage:
        yield (
            "algorithm.zero_variance_weight trains on zero-variance groups, which the filter rejects: "
            "set keep_all_correct=true or keep_all_wrong=true, with algorithm.rejected=drop"
        )
    if a.reward is Reward.score:
        yield "algorithm.zero_variance_weight needs groups that are right or wrong: set algorithm.reward=pm1"


def _dpo_errors(config: TrialConfig) -> Iterator[str]:
    """Errors with DPO, which compares two responses of a group.

    It has no advantage, no ratio to the old policy and no KL term.
    """
    a = config.algorithm
    if (a.objective is Objective.dpo) != (a.dpo_beta is not None):
        yield "algorithm.dpo_beta belongs to algorithm.objective=dpo: set both (algorithm=dpo does) or neither"
    if a.objective is not Objective.dpo:
        return
    if a.dpo_beta is not None and a.dpo_beta <= 0:
        yield "algorithm.dpo_beta must be above 0: 0.1 is usual"
    if config.trainer.shuffle_responses:
        yield "trainer.shuffle_responses=true would separate the two responses that DPO compares: set it to false"
    required = {
        "keep_all_correct": True,  # a zero-variance group never has a pair
        "keep_all_wrong": True,
        "random_removal": False,
        "rejected": Rejected.drop,
        "baseline": Baseline.none,
        "normalize": Normalize.none,
        "sign": Sign.both,
        "ratio": Ratio.none,
        "clip_ratio_low": None,
        "clip_ratio_high": None,
        "clip_ratio_c": None,
        "loss_agg_mode": LossAggMode.seq_mean_token_sum,
        "denominator": Denominator.kept,
        "kl_loss_coef": 0.0,
        "kl_reward_coef": 0.0,
        "entropy_coeff": 0.0,
        "tis_clip": None,
        "zero_variance_weight": None,
        "advantage": None,
        "loss": None,
    }
    for name, value in required.items():
        if (actual := getattr(a, name)) != value:
            yield (
                f"algorithm.{name}={_format_override_value(actual)} means nothing with algorithm.objective=dpo: "
                f"set algorithm.{name}={_format_override_value(value)}, as algorithm=dpo does"
            )
    if config.rollout.n < 2:
        yield "rollout.n=1 leaves algorithm.objective=dpo no two responses to compare: set rollout.n to 2 or more"


def _critic_errors(config: TrialConfig) -> Iterator[str]:
    """What PPO's critic needs, and settings without a meaning with or without it."""
    a = config.algorithm
    needed = {"gamma": a.gamma, "gae_lambda": a.gae_lambda, "critic_lr_scale": a.critic_lr_scale}
    if a.baseline is not Baseline.critic:
        for name, value in {**needed, "value_clip": a.value_clip}.items():
            if value is not None:
                yield f"algorithm.{name} belongs to algorithm.baseline=critic: set algorithm.{name}=null"
        return
    for name, value in needed.items():
        if value is None:
            yield f"algorithm.{name}=null, but algorithm.baseline=critic needs it: algorithm=ppo sets it"
    for name, value in {"gamma": a.gamma, "gae_lambda": a.gae_lambda}.items():
        if value is not None and not 0 <= value <= 1:
            yield f"algorithm.{name} must be between 0 and 1: 1 is the paper's"
    for name, value in {"critic_lr_scale": a.critic_lr_scale, "value_clip": a.value_clip}.items():
        if value is not None and value <= 0:
            yield f"algorithm.{name} must be above 0"
    if a.normalize not in (Normalize.whiten, Normalize.none):
        yield (
            f"algorithm.normalize={a.normalize} is over responses, but a critic gives each token its own advantage: "
            "set algorithm.normalize=whiten or none"
        )
    if a.rejected is Rejected.zero_advantage:
        yield (
            "algorithm.rejected=zero_advantage leaves open what a critic learns from rejected samples: "
            "set algorithm.rejected=drop"
        )


def _format_override_value(value: Any) -> str:
    """The value as an override writes it."""
    if value is None or isinstance(value, bool):
        return {None: "null", True: "true", False: "false"}[value]
    return str(value)


def _drops_zero_variance(a: AlgorithmConfig) -> bool:
    return not a.keep_all_correct and not a.keep_all_wrong

"""Translates between formulas and minrl's settings, and writes the sweep that tests whether a difference matters."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cache

import yaml

from minrl.config import AlgorithmConfig
from minrl.config import choices as chosen
from minrl.config.compose import compose
from minrl.core.errors import ConfigError
from minrl.core.values import format_scalar
from minrl.extras.audit.candidates import build_selection_config
from minrl.extras.audit.formula import (
    AdvantageForm,
    AggregationForm,
    GradientFormula,
    RatioForm,
    RegularizerTerm,
    ResponseSelection,
    find_differing_parts,
)

CISPO_LOSS = "trainer.algorithm.methods.cispo:loss"
Settings = dict[str, object]  # of `algorithm`
SEEDS = list(range(8))
# Settings of methods for which the audit has no formula.
_OTHER_METHODS = ("dpo_beta", "advantage", "step", "zero_variance_weight", "random_reward", "gamma")
_FILTERS = {(True, True): "none", (False, True): "all_wrong", (True, False): "all_correct", (False, False): "both"}


def load_algorithm_preset(name: str) -> AlgorithmConfig:
    return _compose_algorithm(f"algorithm={name}")


@cache
def _compose_algorithm(*settings: str) -> AlgorithmConfig:
    return compose(list(settings)).algorithm


def derive_formula(algorithm: AlgorithmConfig) -> GradientFormula | None:
    """Derives the gradient's formula from the settings. None for a method that an audit cannot recognise."""
    is_unsupported = any(getattr(algorithm, name) is not None for name in _OTHER_METHODS)
    if is_unsupported or algorithm.random_removal or algorithm.loss not in (None, CISPO_LOSS):
        return None
    selection = ResponseSelection(_FILTERS[algorithm.keep_all_wrong, algorithm.keep_all_correct], str(algorithm.sign))
    rejects = selection != ResponseSelection()
    advantage = AdvantageForm(
        right=algorithm.positive_weight or 1.0,
        wrong=0.0 if algorithm.reward is chosen.Reward.zero_one else -1.0,
        baseline=str(algorithm.baseline),
        normalize=str(algorithm.normalize),
        epsilon=algorithm.std_epsilon,
        kl_reward=algorithm.kl_reward_coef,
    )
    average = AggregationForm(
        str(algorithm.loss_agg_mode), counts_rejected=rejects and algorithm.denominator is chosen.Denominator.all
    )
    low = None if algorithm.clip_ratio_low is None else round(1 - algorithm.clip_ratio_low, 9)
    high = None if algorithm.clip_ratio_high is None else round(1 + algorithm.clip_ratio_high, 9)
    ratio = RatioForm(str(algorithm.ratio), positive=(None, high), negative=(low, algorithm.clip_ratio_c))
    if algorithm.loss == CISPO_LOSS:
        ratio = RatioForm("truncated", positive=(low, high), negative=(low, high))
    covers_rejected = rejects and algorithm.rejected is chosen.Rejected.zero_advantage
    form = str(algorithm.kl_loss_type).removesuffix("_bounded")  # the probe's policy never gets as far as that bound
    kl = RegularizerTerm(algorithm.kl_loss_coef, form, covers_rejected=covers_rejected)
    return GradientFormula(
        selection,
        advantage,
        "none",
        average,
        ratio,
        kl,
        RegularizerTerm(algorithm.entropy_coeff, covers_rejected=covers_rejected),
    )


@dataclass(frozen=True)
class SettingsTranslation:
    """The minrl `settings` with the same or the nearest gradient. `lacking` lists the parts without a setting."""

    settings: Sequence[str]
    lacking: Sequence[str]


def translate_to_settings(formula: GradientFormula, start: str, temperature: float) -> SettingsTranslation:
    """The settings that turn the preset `start` into this formula. Parts that are not known stay the preset's."""
    original = load_algorithm_preset(start)
    formula = _with_both_clip_bounds(formula)
    changes = [
        _translate_advantage(formula, original),
        _translate_aggregation(formula),
        _translate_ratio(formula),
        _translate_kl_and_entropy(formula),
    ]
    settings = [f"algorithm={start}"]
    algorithm = original
    accepted: Settings = {}
    for change in changes:
        proposed = accepted | change
        overrides = [
            f"algorithm.{key}={format_scalar(value)}"
            for key, value in proposed.items()
            if value != getattr(original, key)
        ]
        try:
            algorithm = _compose_algorithm(f"algorithm={start}", *overrides)
        except ConfigError:  # minrl has no such value, or rejects the combination
            continue
        accepted = proposed
        settings = [f"algorithm={start}", *overrides]
    if temperature != 1:
        settings.append(f"rollout.temperature={temperature:g}")
    if formula.average is not None and formula.average.length is not None:
        settings.append(f"rollout.max_response_length={formula.average.length}")
    reached = derive_formula(algorithm)
    assert reached is not None
    return SettingsTranslation(settings, find_differing_parts(formula.fields(), reached.fields()))


def _with_both_clip_bounds(formula: GradientFormula) -> GradientFormula:
    """minrl's clip has two bounds. A missing one becomes one that never acts."""
    ratio = formula.ratio
    if ratio is None or ratio.kind == "truncated" or (ratio.negative[0] is None) == (ratio.positive[1] is None):
        return formula
    has_one_sign = formula.selection is not None and formula.selection.sign != "both"
    low, high = (0.8, 1.2) if has_one_sign else (0.001, 1000.0)
    negative = (ratio.negative[0] or low, ratio.negative[1])
    positive = (ratio.positive[0], ratio.positive[1] or high)
    return replace(formula, ratio=replace(ratio, positive=positive, negative=negative))


def _translate_advantage(formula: GradientFormula, original: AlgorithmConfig) -> Settings:
    advantage = formula.advantage
    settings: Settings = {}
    if advantage is not None:
        reward = {(1.0, 0.0): "zero_one", (1.0, -1.0): "pm1"}.get((advantage.right, advantage.wrong))
        if reward is None and advantage.wrong == -1:
            settings |= {"reward": "weighted", "positive_weight": advantage.right}
        elif reward is not None:
            settings |= {"reward": reward, "positive_weight": None}
        normalize = advantage.normalize if advantage.normalize in list(chosen.Normalize) else str(original.normalize)
        epsilon = AlgorithmConfig.std_epsilon if normalize in ("none", "whiten") else advantage.epsilon
        settings |= {"baseline": advantage.baseline, "normalize": normalize, "std_epsilon": epsilon}
        settings["kl_reward_coef"] = max(0.0, advantage.kl_reward)
    if formula.selection is not None:
        selected = build_selection_config(formula.selection)
        settings |= {name: getattr(selected, name) for name in ("keep_all_correct", "keep_all_wrong", "sign")}
        is_counted = formula.average is not None and formula.average.counts_rejected
        if formula.selection.filter == "none" or is_counted:
            settings |= {"rejected": "drop", "resample_rounds": None}
    return settings


def _translate_aggregation(formula: GradientFormula) -> Settings:
    if formula.average is None:
        return {}
    settings: Settings = {"loss_agg_mode": formula.average.mode}
    if formula.selection != ResponseSelection():
        settings["denominator"] = "all" if formula.average.counts_rejected else "kept"
    if any(term is not None and term.covers_rejected for term in (formula.kl, formula.entropy)):
        settings["rejected"] = "zero_advantage"
    return settings


def _translate_ratio(formula: GradientFormula) -> Settings:
    ratio = formula.ratio
    if ratio is None:
        return {}
    low, high = ratio.negative[0], ratio.positive[1]
    settings: Settings = {
        "ratio": ratio.kind,
        "loss": None,
        "clip_ratio_low": None if low is None else round(1 - low, 9),
        "clip_ratio_high": None if high is None else round(high - 1, 9),
        "clip_ratio_c": ratio.negative[1],
    }
    if ratio.kind == "truncated":
        settings |= {"ratio": "token", "loss": CISPO_LOSS, "clip_ratio_c": None}
    return settings


def _translate_kl_and_entropy(formula: GradientFormula) -> Settings:
    settings = Settings()
    if formula.kl is not None:
        settings["kl_loss_coef"] = max(0.0, formula.kl.coefficient)
        if formula.kl.form in list(chosen.KlLossType) and formula.kl.form != "k1":
            settings["kl_loss_type"] = formula.kl.form
    if formula.entropy is not None:
        settings["entropy_coeff"] = max(0.0, formula.entropy.coefficient)
    return settings


def format_sweep_yaml(
    name: str, variants: Mapping[str, Sequence[str]], is_on_policy: bool, left_out: Sequence[str]
) -> str:
    """A sweep file with these variants on the toy task. left_out: the differences that it cannot include."""
    overrides = ["model.base_seed=null"]
    if is_on_policy:
        overrides.append("trainer.updates_per_step=1")
    content = {"name": name, "scale": "tiny", "overrides": overrides, "variants": dict(variants), "seeds": SEEDS}
    comments = [
        "Tests whether the differences that `minrl audit` has found change the results.",
        "It trains toy models. To test them for your model and data, set the scale and the task.",
    ]
    if left_out:
        comments.append(f"For lack of an exact setting, these differences are not tested: {', '.join(left_out)}.")
    return "".join(f"# {line}\n" for line in comments) + yaml.safe_dump(
        content, sort_keys=False, default_flow_style=None, width=200
    )

"""What a formula of a policy gradient consists of, and the words for each part.

The weight of a token in the objective is

    scale * average * advantage * (the ratio, where it is not clipped) + coefficient * average * (the KL term's slope)

Formulas are compared by their `fields`. The words of their `parts` are only for display, and may change.
"""

import math
from collections.abc import Mapping
from dataclasses import asdict, dataclass, replace
from typing import Any, Self

from minrl.config.choices import KlLossType, Normalize
from minrl.trainer.algorithm.advantage import STD_EPSILON

# The words for each part; None for one that cannot be seen, or has no meaning here.
PartDescriptions = dict[str, str | None]
Fields = dict[str, Any]  # the values of one part; a missing key allows any value, and a tuple is an `BoundRange`
PartFields = dict[str, Fields | None]  # None as in `PartDescriptions`
BoundRange = tuple[float, float]
# For each of `CLIP_BOUND_NAMES`, the values that the data allow; 0 or infinity stand for none.
ClipBoundRanges = Mapping[str, BoundRange]
CLIP_BOUND_NAMES = ("positive low", "positive high", "negative low", "negative high")
FIT_TOLERANCE = 1e-4  # the relative difference that two fits of one number can have
RATIO_TOLERANCE = 2e-5  # the rounding of a ratio in float32
SMALL_EPSILON = 1e-3  # a larger one changes the gradient by more than 0.2%, and counts as a difference

BASELINES = {
    "none": "none",
    "group_mean": "the group's mean",
    "leave_one_out": "the mean of the group's other responses",
    "batch_mean": "the batch's mean",
}
NORMALIZATIONS = {
    "none": "none",
    "group_std": "the group's std",
    "group_mean": "the group's mean",
    "reward_std": "the std of the batch's rewards",
    "batch_std": "the std of the batch's advantages",
    "whiten": "whitened over the batch's tokens",
    "group_std_biased": "the group's std, dividing by n and not n - 1",
    "reward_std_biased": "the std of the batch's rewards, dividing by n and not n - 1",
    "group_variance": "the group's variance",
    "update": "standardized over each update's responses",
    "micro": "standardized over each micro-batch's responses",
}
FILTERS = {
    "none": "none",
    "all_wrong": "drops all-wrong groups",
    "all_correct": "drops all-correct groups",
    "both": "drops zero-variance groups",
}
SIGNS = {"both": "both", "positive": "correct responses only", "negative": "wrong responses only"}
MASKS = {
    "none": "all of the response",
    "cut_off": "none of cut-off responses",
    "end": "no EOS token",
    "last": "not the last of a response",
    "first": "not the first of a response",
}
SCOPES = {
    "update": "",
    "batch": "the sampled batch",
    "micro": "each micro-batch",
    "micro_by_rows": "each micro-batch, weighted by its responses",
    "process": "each process",
    "group": "each group",
}
COUNTED_TOKENS = {
    "trained": "",
    "masked": "masked tokens",
    "padding": "padding",
    "prompt": "the prompt",
    "row": "the prompt and padding",
    # The first token of a row is never predicted. Some trainers count it, too.
    "whole prompt": "the prompt",
    "whole row": "the prompt and padding",
}
KL_FORMS = {
    "k3": "k3",
    "k2": "k2",
    "k1": "k1",
    "k3_ratio": "k3 times the ratio",
    "k3_sequence_ratio": "k3 times the response's ratio",
    "k3_reversed": "k3 with policy and reference swapped",
    "absolute": "the absolute log-ratio",
}
RATIOS = {
    "none": "none",
    "token": "each token",
    "sequence": "each response, as the mean of its log-ratios",
    "product": "each response, as the product of its ratios",
    "inverse": "each token, old over new",
    "truncated": "each token, as a constant weight",
}


@dataclass(frozen=True)
class ResponseSelection:
    """Which responses are trained on."""

    filter: str = "none"
    sign: str = "both"


@dataclass(frozen=True)
class AdvantageForm:
    """How a trainer turns rewards into advantages.

    Attributes:
        right: The reward of a correct response.
        wrong: The reward of a wrong response.
        kl_reward: The coefficient of a KL penalty in the rewards.
    """

    right: float = 1.0
    wrong: float = 0.0
    baseline: str = "none"
    normalize: str = "none"
    epsilon: float = STD_EPSILON
    kl_reward: float = 0.0
    kl_reward_is_mean: bool = False

    def reward_fields(self, sign: str) -> Fields | None:
        """What the gradient shows of the two rewards; None if the baseline and the normalization cancel them."""
        if self.baseline == self.normalize == "none" and sign != "both":
            return {"right": self.right} if sign == "positive" else {"wrong": self.wrong}
        is_centred = self.baseline != "none" or self.normalize in ("whiten", "update", "micro")
        if not is_centred or self.normalize == "group_mean":
            return {"right": self.right, "wrong": self.wrong}
        keeps_scale = self.normalize in ("none", "group_variance") or self.kl_reward or self.epsilon > SMALL_EPSILON
        return {"spread": self.right - self.wrong} if keeps_scale else None


@dataclass(frozen=True)
class AggregationForm:
    """How a trainer aggregates the losses of tokens.

    Attributes:
        mode: A value of `algorithm.loss_agg_mode`, or "sum".
        scope: Which responses are aggregated together.
        counts: Which tokens a response's length includes.
        length: The divisor of the mode "constant", if it is known.
    """

    mode: str = "seq_mean_token_mean"
    scope: str = "update"
    counts_rejected: bool = False
    counts: str = "trained"
    length: int | None = None

    def fields(self) -> Fields:
        return {name: value for name, value in asdict(self).items() if value is not None}

    def __str__(self) -> str:
        scope = SCOPES[self.scope]
        words = {
            "seq_mean_token_mean": "each response",
            "token_mean": f"tokens of {scope or 'each update'}",
            "seq_mean_token_sum": "sum over each response",
            "constant": "a constant length" if self.length is None else f"a constant length of {self.length}",
            "sum": "none: a plain sum",
        }[self.mode]
        if scope and self.mode != "token_mean":
            words += f", over {scope}"
        counted = [COUNTED_TOKENS[self.counts], "rejected responses" if self.counts_rejected else ""]
        return f"{words}, counting {' and '.join(filter(None, counted))}" if any(counted) else words


@dataclass(frozen=True)
class RatioForm:
    """A trainer's importance ratio and its clip.

    Attributes:
        old: The policy in the denominator.
        positive: The lowest and highest ratio with a gradient, for positive advantages; None for no bound. With the
            kind "truncated", these are the bounds of the weight.
        negative: The same for negative advantages.
    """

    kind: str = "token"
    old: str = "sampler"
    positive: tuple[float | None, float | None] = (None, None)
    negative: tuple[float | None, float | None] = (None, None)

    @property
    def bounds(self) -> dict[str, float | None]:
        return dict(zip(CLIP_BOUND_NAMES, (*self.positive, *self.negative), strict=True))

    def with_bounds(self, bounds: Mapping[str, float | None]) -> RatioForm:
        positive = bounds["positive low"], bounds["positive high"]
        return replace(self, positive=positive, negative=(bounds["negative low"], bounds["negative high"]))

    def clip_fields(self, edges: ClipBoundRanges) -> Fields:
        """The range of each bound. A bound that is not in `edges` is exact."""
        ranges = {}
        for name, bound in self.bounds.items():
            value = bound or (0.0 if name.endswith("low") else math.inf)
            ranges[name] = edges.get(name, (value, value))
        if self.kind == "truncated":  # both signs have the same two bounds
            del ranges["positive low"], ranges["negative high"]
        return ranges

    @property
    def is_usual(self) -> bool:
        """Whether only the pessimistic side is clipped, as in PPO."""
        low, high = self.negative[0], self.positive[1]
        return self.positive[0] is None and (high is not None or self.negative[1] is None) and (low or 0) < 1

    @property
    def clip(self) -> str:
        if self.positive == self.negative:
            bounds = _describe_bounds(*self.positive)
            return (
                bounds
                if self.kind == "truncated" or bounds == "none"
                else f"{bounds}, for either sign of the advantage"
            )
        if not self.is_usual:
            return (
                f"{_describe_bounds(*self.positive)} for positive advantages, {_describe_bounds(*self.negative)} for "
                "negative ones"
            )
        dual = "" if self.negative[1] is None else f", dual clip at {self.negative[1]:g}"
        return _describe_bounds(self.negative[0], self.positive[1]) + dual


def _describe_bounds(low: float | None, high: float | None) -> str:
    if low is None:
        return "none" if high is None else f"at most {high:g}"
    return f"at least {low:g}" if high is None else f"{low:g} to {high:g}"


@dataclass(frozen=True)
class RegularizerTerm:
    """A KL loss or an entropy bonus. average: None if it is that of the policy term.

    selection: the responses that a term with its own average covers, if they are known.
    """

    coefficient: float = 0.0
    form: str = ""
    reference: str = "reference"
    average: AggregationForm | None = None
    covers_rejected: bool = False
    selection: ResponseSelection | None = None

    def fields(self) -> Fields:
        if not self.coefficient:
            return {"coefficient": 0.0}
        fields = asdict(self)
        if self.selection is None:
            del fields["selection"]
        return fields

    def __str__(self) -> str:
        if not self.coefficient:
            return "none"
        words = [KL_FORMS.get(self.form, ""), f"{self.coefficient:g}"]
        if self.reference != "reference":
            words.append(f"to the {self.reference}")
        if self.average is not None:
            words.append(f"averaged differently ({self.average})")
        if self.selection is not None and self.selection.filter != "none":
            words.append(FILTERS[self.selection.filter])
        if self.selection is not None and self.selection.sign != "both":
            words.append(SIGNS[self.selection.sign])
        if self.covers_rejected:
            words.append("also on rejected responses")
        return ", ".join(filter(None, words))


@dataclass(frozen=True)
class GradientFormula:
    """The parts of a policy gradient. A part that is None is not known.

    With `scales_all`, the scale also multiplies the KL loss and the entropy bonus.
    """

    selection: ResponseSelection | None = ResponseSelection()
    advantage: AdvantageForm | None = AdvantageForm()
    mask: str | None = "none"
    average: AggregationForm | None = AggregationForm()
    ratio: RatioForm | None = RatioForm()
    kl: RegularizerTerm | None = RegularizerTerm()
    entropy: RegularizerTerm | None = RegularizerTerm()
    scale: float | None = 1.0
    scales_all: bool = True

    @property
    def has_several_averages(self) -> bool:
        return any(term is not None and term.average is not None for term in (self.kl, self.entropy))

    def count_unsupported_forms(self) -> int:
        """A quick count of the forms that minrl has no setting for, to rank equivalent formulas."""
        advantage = self.advantage or AdvantageForm()
        average = self.average or AggregationForm()
        ratio = self.ratio or RatioForm()
        kl = self.kl or RegularizerTerm()
        is_supported = [
            advantage.normalize in list(Normalize),
            not advantage.kl_reward_is_mean,
            self.mask in (None, "none"),
            average.mode != "sum" and average.scope == "update" and average.counts == "trained",
            ratio.kind not in ("product", "inverse") and ratio.old == "sampler",
            kl.form in ("", *KlLossType) and kl.reference == "reference",
            not self.has_several_averages,
            self.scale in (None, 1),
        ]
        return is_supported.count(False)

    def fields(self, edges: ClipBoundRanges | None = None) -> PartFields:
        """The values by which each part is compared. edges: where the bounds of the clip can be, if they are fitted."""
        fields: PartFields = dict.fromkeys(self.parts())
        if (advantage := self.advantage) is not None:
            fields["baseline"] = {"baseline": advantage.baseline}
            fields["normalization"] = {
                "normalize": advantage.normalize,
                "epsilon": max(advantage.epsilon, SMALL_EPSILON),
            }
            fields["KL in the reward"] = {"coefficient": advantage.kl_reward, "is_mean": advantage.kl_reward_is_mean}
            if self.selection is not None:
                fields["rewards"] = advantage.reward_fields(self.selection.sign)
        if self.selection is not None:
            fields["filter"] = {"filter": self.selection.filter}
            fields["sign"] = {"sign": self.selection.sign}
        if self.ratio is not None:
            fields["ratio"] = {"kind": self.ratio.kind, "old": self.ratio.old}
            fields["clip"] = None if self.ratio.kind == "none" else self.ratio.clip_fields(edges or {})
        if self.mask is not None:
            fields["tokens"] = {"mask": self.mask}
        for name, part in (("average", self.average), ("KL loss", self.kl), ("entropy bonus", self.entropy)):
            fields[name] = None if part is None else part.fields()
        if self.scale is not None:
            fields["scale"] = {"scale": self.scale, "scales_all": self.scales_all}
        return fields

    def parts(self) -> PartDescriptions:
        """The description of each part."""
        parts: PartDescriptions = dict.fromkeys(
            ("rewards", "baseline", "normalization", "filter", "sign", "KL in the reward")
        )
        if (advantage := self.advantage) is not None:
            parts["baseline"] = BASELINES[advantage.baseline]
            parts["normalization"] = NORMALIZATIONS[advantage.normalize]
            if advantage.epsilon > SMALL_EPSILON:
                parts["normalization"] = f"{parts['normalization']}, plus {advantage.epsilon:g}"
            over = "mean" if advantage.kl_reward_is_mean else "sum"
            parts["KL in the reward"] = (
                f"{advantage.kl_reward:g}, {over} over tokens" if advantage.kl_reward else "none"
            )
            if self.selection is not None and advantage.reward_fields(self.selection.sign):
                parts["rewards"] = f"{advantage.right:g} and {advantage.wrong:g}"
        if self.selection is not None:
            parts["filter"] = FILTERS[self.selection.filter]
            parts["sign"] = SIGNS[self.selection.sign]
        parts["ratio"] = parts["clip"] = None
        if (ratio := self.ratio) is not None:
            parts["ratio"] = RATIOS[ratio.kind] + ("" if ratio.old == "sampler" else f", to the {ratio.old}")
            parts["clip"] = None if ratio.kind == "none" else ratio.clip
        parts["tokens"] = self.mask and MASKS[self.mask]
        for name, part in (("average", self.average), ("KL loss", self.kl), ("entropy bonus", self.entropy)):
            parts[name] = None if part is None else str(part)
        parts["scale"] = None
        if self.scale is not None:
            parts["scale"] = f"{self.scale:.4g}" + ("" if self.scales_all else ", of the policy term only")
        return parts

    def plain(self) -> dict[str, Any]:
        return asdict(self)

    @classmethod
    def from_plain(cls, plain: Mapping[str, Any]) -> Self:
        """Raises `TypeError` or `KeyError` for anything that `plain` did not write."""

        def parse_part(kind: type, name: str, values: Mapping[str, Any] = plain) -> Any:
            stored = values[name]
            if stored is None:
                return None
            fields = {key: tuple(value) if isinstance(value, list) else value for key, value in dict(stored).items()}
            if kind is RegularizerTerm:
                fields["average"] = parse_part(AggregationForm, "average", stored)
                # Not in format 1.
                fields["selection"] = parse_part(ResponseSelection, "selection", {"selection": None, **stored})
            return kind(**fields)

        kinds = {
            "selection": ResponseSelection,
            "advantage": AdvantageForm,
            "average": AggregationForm,
            "ratio": RatioForm,
            "kl": RegularizerTerm,
            "entropy": RegularizerTerm,
        }
        return cls(**{**plain, **{name: parse_part(kind, name) for name, kind in kinds.items()}})


def get_part_label(part: str) -> str:
    """The name of a part in printed text. Its key in JSON never changes."""
    return "loss aggregation" if part == "average" else part


def find_differing_parts(first: PartFields, second: PartFields) -> list[str]:
    """The parts that both know, and in which a field differs."""
    return [part for part, fields in first.items() if find_changed_fields(fields, second.get(part))]


def find_changed_fields(first: Fields | None, second: Fields | None) -> list[str]:
    if first is None or second is None:
        return []
    return [name for name, value in first.items() if name in second and not is_same_value(value, second[name])]


def is_same_value(first: object, second: object) -> bool:
    """Whether two values of a field can be the same. Intervals must overlap."""
    if isinstance(first, tuple) and isinstance(second, tuple):
        # Two ranges that only touch disagree: one run has clipped a token at that ratio, and the other has not.
        has_point = any(high <= low + 2 * RATIO_TOLERANCE for low, high in (first, second))
        margin = RATIO_TOLERANCE if has_point else -RATIO_TOLERANCE
        return bool(first[0] <= second[1] + margin and second[0] <= first[1] + margin)
    if isinstance(first, float) and isinstance(second, float):
        return math.isclose(first, second, rel_tol=FIT_TOLERANCE)
    return first == second

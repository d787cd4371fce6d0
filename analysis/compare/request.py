"""What to compare: two sides, an endpoint and a budget, and for a claim what the difference must be.

A share of a lead is tested as a weighted difference (`ComparisonRequest.share`), so it has the same conditions and
worst cases as any other difference.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import StrEnum
from functools import cached_property
from typing import Any

import numpy as np

from minrl.analysis.measures.budget import endpoint_supports_budget
from minrl.analysis.measures.end_scores import END_SCORE_ALIASES
from minrl.analysis.measures.endpoints import LOG_RATIO, Endpoint, get_endpoint, name_k_of_pass
from minrl.analysis.measures.pair_endpoints import PAIR_ENDPOINTS, PairEndpoint, define_pair_endpoints
from minrl.analysis.measures.x_axis import XAxis
from minrl.core.run_score import ACCURACY, Measure

SideWeights = tuple[float, ...] | None  # None for equal weights


@dataclass(frozen=True)
class ComparisonOptions:
    """What the user has chosen for all comparisons.

    unpaired: compares all runs as two samples, also if they form pairs.
    accept: tests also if a condition fails that the user may accept (`analysis.compare.conditions`).
    trusts_names: an imported result that is named like an untrained model is exact, and pairs with every seed.
    counts_base_noise: intervals include the noise of an evaluation of the base model that the seeds share.
    """

    unpaired: bool = False
    accept: bool = False
    trusts_names: bool = True
    names_metric: bool = True  # the user has chosen the metric, which answers a draft's question about it
    counts_base_noise: bool = False


class HypothesisKind(StrEnum):
    """What a test claims about the paired difference. The header of claims.yaml explains each kind."""

    superiority = "superiority"
    equivalence = "equivalence"
    non_superiority = "non_superiority"
    share = "share"
    description = "description"


class Direction(StrEnum):
    """The sign that a superiority claim expects."""

    greater = "greater"
    less = "less"


@dataclass(frozen=True)
class ComparisonRequest:
    """Specifies a comparison: the mean of `of` minus the mean of `against` in each unit. It holds no results.

    of, against: variants. In a claim's test they are roles: the paper's names, which the claims file maps to variants.
    relevant: the smallest difference that matters, in the endpoint's unit; None for a description.
    budget: what the compared runs have spent equally (`analysis.measures.budget`).
    share: makes `against` a weighted mean of a leader and a baseline, with this weight on the leader. The difference is
    then above 0 if `of` reaches more than this share of the leader's lead.
    """

    endpoint: str
    of: tuple[str, ...]
    against: tuple[str, ...]
    test: HypothesisKind
    direction: Direction | None = None
    relevant: float | None = None
    at: Mapping[str, Any] = field(default_factory=dict)
    picture: bool = False  # the paper's figure, where it contradicts the text
    name: str | None = None
    custom_endpoint: Endpoint | None = None  # if `endpoint` is not built in, such as one from a claims file
    budget: XAxis = XAxis.step
    share: float | None = None
    # These two depend on the compared runs (`with_common_endpoint`).
    measure: Measure = field(default=ACCURACY, compare=False)
    logged_key: str = field(default="", compare=False)  # the endpoint's metric, with its k

    @cached_property
    def measured(self) -> Endpoint | PairEndpoint:
        """The endpoint. Its description names the budget, unless it is the step."""
        if self.endpoint in PAIR_ENDPOINTS:
            return define_pair_endpoints(self.measure)[self.endpoint]
        endpoint = self.custom_endpoint or get_endpoint(self.endpoint, self.measure)
        named = name_k_of_pass(endpoint, self.logged_key)
        words = endpoint.words.replace(endpoint.what, named.what)  # ``late held-out pass@4``
        return replace(named, words=words + self.budget.at_equal)

    @property
    def compared_at(self) -> XAxis:
        """What the runs have spent equally: the `budget`, unless the endpoint has its own."""
        measured = self.measured
        return measured.budget if isinstance(measured, PairEndpoint) else self.budget

    @property
    def of_one_run(self) -> Endpoint:
        """The endpoint of single runs behind it. It has no description, so that equal ones are measured once."""
        measured = self.measured
        return replace(measured.of_one_run if isinstance(measured, PairEndpoint) else measured, words="")

    @property
    def has_value(self) -> bool:
        """Whether the endpoint can be measured at this budget."""
        measured = self.measured
        return self.budget is XAxis.step or isinstance(measured, PairEndpoint) or endpoint_supports_budget(measured)

    def at_budget(self, budget: XAxis) -> ComparisonRequest:
        """The same test at equal `budget`, unless it already has one. The final evaluation exists only at equal steps.

        A `PairEndpoint` is not changed, because it defines where its two runs are compared.
        """
        if self.budget is not XAxis.step or budget is XAxis.step or self.endpoint in PAIR_ENDPOINTS:
            return self
        return replace(self, budget=budget, endpoint="score" if self.endpoint in END_SCORE_ALIASES else self.endpoint)

    @property
    def roles(self) -> tuple[str, ...]:
        return self.of + self.against

    @property
    def side_weights(self) -> tuple[SideWeights, SideWeights]:
        """The weights of the variants in `of`, and of those in `against`."""
        return None, None if self.share is None else (self.share, 1 - self.share)

    @property
    def words(self) -> str:
        """``late held-out accuracy: RAFT++ - RAFT > 0``."""
        return f"{self.endpoint_words}: {self.pair} {self.wanted}".rstrip()

    @property
    def endpoint_words(self) -> str:
        """``late held-out accuracy at lr = 0.001``."""
        return self.measured.words + "".join(
            f" at {key.rsplit('.', 1)[-1]} = {value}" for key, value in self.at.items()
        )

    @property
    def pair(self) -> str:
        if self.share is not None and self.name is None:
            leader, baseline = self.against
            return f"{self.of[0]} \N{MINUS SIGN} ({self.share:g} {leader} + {1 - self.share:g} {baseline})"
        return self.name or f"{_format_side(self.of)} \N{MINUS SIGN} {_format_side(self.against)}"

    @property
    def wanted(self) -> str:
        """The condition on the difference, such as ``> 0`` or ``within ±0.02``."""
        if self.test is HypothesisKind.share:
            return "> 0"
        is_ratio = self.measured.unit == LOG_RATIO
        if self.test is HypothesisKind.superiority:
            no_effect = format_log_ratio(0.0, 0) if is_ratio else "0"
            return f"> {no_effect}" if self.direction is Direction.greater else f"< {no_effect}"
        if self.relevant is None:
            return ""
        if self.test is not HypothesisKind.equivalence:
            return f"< {self.margin_words}"
        return f"within {self.margin_words}" if is_ratio else f"within ±{self.margin_words}"

    @property
    def margin_words(self) -> str:
        """The relevant difference as text: ``0.01``, or a factor for a ratio."""
        margin = self.relevant or 0.0
        return format_log_ratio(margin) if self.measured.unit == LOG_RATIO else f"{margin:g}"


def format_log_ratio(log_ratio: float, digits: int = 2) -> str:
    """Writes a log ratio as a factor, after a multiplication sign."""
    with np.errstate(over="ignore"):  # the joint interval of three seeds can be very wide
        factor = float(np.exp(log_ratio))
    text = f"{factor:.{digits}f}" if factor < 1e4 else f"{factor:.0e}"
    return f"\N{MULTIPLICATION SIGN}{text}"


def _format_side(roles: Sequence[str]) -> str:
    return roles[0] if len(roles) == 1 else f"mean({', '.join(roles)})"

"""The content of a claims file as typed records, which `analysis.claims.reading` creates."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import StrEnum
from functools import cached_property
from pathlib import Path
from typing import Any

from analysis.measures.endpoints import Endpoint, endpoint_of
from analysis.measures.ends import END
from analysis.measures.pair_endpoints import PAIR_ENDPOINTS, PairEndpoint
from analysis.measures.x_axis import XAxis


class Kind(StrEnum):
    """What a test claims about the paired difference. The header of claims.yaml explains each kind."""

    superiority = "superiority"
    equivalence = "equivalence"
    non_superiority = "non_superiority"
    description = "description"


class Direction(StrEnum):
    """The sign that a superiority claim expects."""

    greater = "greater"
    less = "less"


@dataclass(frozen=True)
class Comparison:
    """One test of a claim: the mean of `of` minus the mean of `against` for each unit. Roles are the paper's names.

    relevant: the smallest difference that matters, in the endpoint's unit; None for a description.
    budget: what the compared runs have spent equally (`analysis.measures.budget`).
    """

    endpoint: str
    of: tuple[str, ...]
    against: tuple[str, ...]
    test: Kind
    direction: Direction | None = None
    relevant: float | None = None
    at: Mapping[str, Any] = field(default_factory=dict)
    picture: bool = False  # the paper's figure, where it contradicts the text
    name: str | None = None
    own: Endpoint | None = None  # if the claims file defines the endpoint
    budget: XAxis = XAxis.step

    @property
    def measured(self) -> Endpoint | PairEndpoint:
        """The endpoint. Its description names the budget, unless it is the step."""
        if self.endpoint in PAIR_ENDPOINTS:
            return PAIR_ENDPOINTS[self.endpoint]
        found = self.own or endpoint_of(self.endpoint)
        return replace(found, words=found.words + self.budget.at_equal)

    def at_budget(self, budget: XAxis) -> Comparison:
        """The same test at equal `budget`, unless it already has one. The final evaluation exists only at equal steps.

        Endpoints that compare two runs at a common level of their own keep it.
        """
        if self.budget is not XAxis.step or budget is XAxis.step or self.endpoint in PAIR_ENDPOINTS:
            return self
        return replace(self, budget=budget, endpoint="score" if self.endpoint == END else self.endpoint)

    @property
    def roles(self) -> tuple[str, ...]:
        return self.of + self.against

    @property
    def words(self) -> str:
        """``late held-out accuracy: RAFT++ - RAFT > 0``."""
        place = "".join(f" at {key.rsplit('.', 1)[-1]} = {value}" for key, value in self.at.items())
        return f"{self.measured.words}{place}: {self.pair} {self.wanted}".rstrip()

    @property
    def pair(self) -> str:
        return self.name or f"{_mean_of(self.of)} \N{MINUS SIGN} {_mean_of(self.against)}"

    @property
    def wanted(self) -> str:
        """The condition on the difference, such as ``> 0`` or ``within ±0.02``."""
        if self.test is Kind.superiority:
            return "> 0" if self.direction is Direction.greater else "< 0"
        if self.relevant is None:
            return ""
        return f"within ±{self.relevant:g}" if self.test is Kind.equivalence else f"< {self.relevant:g}"


def _mean_of(roles: Sequence[str]) -> str:
    return roles[0] if len(roles) == 1 else f"mean({', '.join(roles)})"


@dataclass(frozen=True)
class Claim:
    """A statement with its tests. It holds if all of `tests` hold; those in `beside` are only reported.

    paper: the paper that makes the claim, and `where` in it.
    may_differ: patterns of the settings in which the variants may differ; None for the settings that the sweeps vary.
    """

    id: int
    statement: str
    tests: tuple[Comparison, ...]
    beside: tuple[Comparison, ...] = ()
    where: str = ""
    paper: str = ""
    question: str = ""
    sweeps: tuple[str, ...] = ()
    may_differ: tuple[str, ...] | None = None

    @property
    def sweep_commands(self) -> str:
        """The commands that create the runs for this claim, if its file names any sweeps."""
        return " and ".join(f"`minrl sweep {sweep}`" for sweep in self.sweeps) or "a sweep with these variants"

    @property
    def roles(self) -> tuple[str, ...]:
        """The roles in the deciding tests, each once."""
        return tuple(dict.fromkeys(role for test in self.tests for role in test.roles))


@dataclass(frozen=True)
class Catalogue:
    """A claims file.

    roles: the variant for each role. reference: the settings at which runs are compared. questions: claims are
    corrected together within a question. budget: that of all tests that name none.
    """

    roles: Mapping[str, str]
    reference: Mapping[str, Any] = field(default_factory=dict)
    questions: Mapping[str, str] = field(default_factory=dict)
    claims: tuple[Claim, ...] = ()
    title: str = "Claims"
    file: Path | None = None
    budget: XAxis = XAxis.step

    def allowing(self, varied: tuple[str, ...], tuned: tuple[str, ...] = ()) -> Catalogue:
        """Lets variants differ in `varied`, the settings that the sweeps vary, if a claim does not list its own.

        They may always differ in the `tuned` settings.
        """
        claims = [
            replace(each, may_differ=varied if each.may_differ is None else (*each.may_differ, *tuned))
            for each in self.claims
        ]
        return replace(self, claims=tuple(claims))

    def at_budget(self, budget: XAxis) -> Catalogue:
        """The same claims, with all tests at equal `budget` that have none of their own. The title names it."""
        claims = [
            replace(
                each,
                tests=tuple(test.at_budget(budget) for test in each.tests),
                beside=tuple(test.at_budget(budget) for test in each.beside),
            )
            for each in self.claims
        ]
        title = self.title + (f" ({budget.at_equal.strip()})" if budget.at_equal else "")
        return replace(self, claims=tuple(claims), title=title, budget=budget)

    @cached_property
    def by_question(self) -> Mapping[str, tuple[Claim, ...]]:
        return {name: tuple(c for c in self.claims if c.question == name) for name in self.questions}

    @property
    def metrics(self) -> tuple[str, ...]:
        """The metrics that claims use as endpoints, directly or through endpoints of the claims file."""
        tests = [test for claim in self.claims for test in (*claim.tests, *claim.beside)]
        named = [test.own.key if test.own else test.endpoint for test in tests if test.own or "/" in test.endpoint]
        return tuple(dict.fromkeys(f"{key}*" if key.endswith("_at_") else key for key in named))

"""The content of a claims file as typed records, which `analysis.claims.claims_file` creates."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field, replace
from functools import cached_property
from pathlib import Path
from typing import Any

from minrl.analysis.compare.request import ComparisonRequest, Direction, HypothesisKind
from minrl.analysis.measures.x_axis import XAxis

__all__ = ["Claim", "ClaimCatalogue", "ComparisonRequest", "Direction", "HypothesisKind"]


@dataclass(frozen=True)
class Claim:
    """A statement with its tests. It holds if all of `tests` hold; those in `beside` are only reported.

    paper: the paper that makes the claim, and `where` in it.
    may_differ: patterns of the settings in which the variants may differ; None for the settings that the sweeps vary.
    notes: what readers must know about a verdict, by its status.
    """

    id: int
    statement: str
    tests: tuple[ComparisonRequest, ...]
    beside: tuple[ComparisonRequest, ...] = ()
    where: str = ""
    paper: str = ""
    question: str = ""
    sweeps: tuple[str, ...] = ()
    may_differ: tuple[str, ...] | None = None
    notes: Mapping[str, str] = field(default_factory=dict)

    @property
    def sweep_commands(self) -> str:
        """The commands that create the runs for this claim, if its file names any sweeps."""
        return " and ".join(f"`minrl sweep {sweep}`" for sweep in self.sweeps) or "a sweep with these variants"

    @property
    def roles(self) -> tuple[str, ...]:
        """The roles in the deciding tests, each once."""
        return tuple(dict.fromkeys(role for test in self.tests for role in test.roles))


@dataclass(frozen=True)
class ClaimCatalogue:
    """A claims file.

    roles: the variant for each role. reference: the settings at which runs are compared. questions: claims are
    corrected together within a question. budget: that of all tests that name none.
    evaluation: the named evaluation that stands in the place of the planned one.
    gain: what must hold before any claim is tested: one role beats the base model, and the role `control`.
    names_methods: the roles name methods, which `assign_roles` finds by their settings. It fills in the next three.
    absent_methods: those that the runs lack. role_questions, role_caveats: as in `MethodMatches`, by a role's label.
    """

    roles: Mapping[str, str]
    reference: Mapping[str, Any] = field(default_factory=dict)
    questions: Mapping[str, str] = field(default_factory=dict)
    claims: tuple[Claim, ...] = ()
    title: str = "Claims"
    file: Path | None = None
    budget: XAxis = XAxis.step
    gain: Claim | None = None
    control: str | None = None
    names_methods: bool = False
    absent_methods: tuple[str, ...] = ()
    role_questions: Mapping[str, str] = field(default_factory=dict)
    role_caveats: Mapping[str, str] = field(default_factory=dict)
    evaluation: str | None = None

    def for_variants(self, variants: Collection[str]) -> ClaimCatalogue:
        """The claims for a study with these variants. If it has no control, the tests of the control are left out."""
        if self.gain is None or self.control is None or self.roles[self.control] in variants:
            return self
        gain, *claims = (
            replace(claim, tests=tuple(test for test in claim.tests if self.control not in test.roles) or claim.tests)
            for claim in (self.gain, *self.claims)
        )
        return replace(self, gain=gain, claims=tuple(claims), control=None)

    def select_claims(self, ids: Collection[int]) -> ClaimCatalogue:
        """The file with only these claims."""
        return replace(self, claims=tuple(claim for claim in self.claims if claim.id in ids))

    def list_sides(self, test: ComparisonRequest) -> tuple[tuple[str, ...], tuple[str, ...]]:
        """The variants that have the roles `of`, and those that have the roles `against`."""
        of, against = (tuple(self.roles[role] for role in side) for side in (test.of, test.against))
        return of, against

    def list_needed_variants(self, claim: Claim) -> list[str]:
        """The variants that a verdict on this claim needs, including those of the gain."""
        roles = (*claim.roles, *(self.gain.roles if self.gain else ()))
        return list(dict.fromkeys(self.roles[role] for role in roles))

    @property
    def gaining_variant(self) -> str | None:
        """The variant whose gain is tested, or else the first of whose lead a share is taken; None without either."""
        if self.gain is not None:
            return self.roles[self.gain.roles[0]]
        shares = (test for claim in self.claims for test in (*claim.tests, *claim.beside) if test.share is not None)
        return next((self.roles[test.against[0]] for test in shares), None)

    def with_allowed_differences(self, varied: tuple[str, ...], tuned: tuple[str, ...] = ()) -> ClaimCatalogue:
        """Lets variants differ in `varied`, the settings that the sweeps vary, if a claim does not list its own.

        They may always differ in the `tuned` settings.
        """
        claims = [
            replace(claim, may_differ=varied if claim.may_differ is None else (*claim.may_differ, *tuned))
            for claim in self.claims
        ]
        gain = self.gain and replace(self.gain, may_differ=varied)
        return replace(self, claims=tuple(claims), gain=gain)

    def at_budget(self, budget: XAxis) -> ClaimCatalogue:
        """The same claims, compared at equal `budget` unless a test sets another. The title names the budget."""
        claims = [
            replace(
                claim,
                tests=tuple(test.at_budget(budget) for test in claim.tests),
                beside=tuple(test.at_budget(budget) for test in claim.beside),
            )
            for claim in self.claims
        ]
        title = self.title + (f" ({budget.at_equal.strip()})" if budget.at_equal else "")
        return replace(self, claims=tuple(claims), title=title, budget=budget)

    @cached_property
    def by_question(self) -> Mapping[str, tuple[Claim, ...]]:
        return {name: tuple(claim for claim in self.claims if claim.question == name) for name in self.questions}

    @property
    def metrics(self) -> tuple[str, ...]:
        """The metrics that claims use as endpoints, directly or through endpoints of the claims file."""
        tests = [test for claim in self.claims for test in (*claim.tests, *claim.beside)]
        tests += self.gain.tests if self.gain else ()
        tests = [test for test in tests if test.custom_endpoint or "/" in test.endpoint]
        metric_keys = [test.custom_endpoint.key if test.custom_endpoint else test.endpoint for test in tests]
        return tuple(dict.fromkeys(f"{key}*" if key.endswith("_at_") else key for key in metric_keys))

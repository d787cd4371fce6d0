"""Compares a measured formula with the expected one. The search never sees the expectation."""

from collections.abc import Iterator
from dataclasses import dataclass, field, replace

from minrl.extras.audit.checks import SOUND_CHECKS, describe_checks
from minrl.extras.audit.formula import (
    ClipBoundRanges,
    GradientFormula,
    PartDescriptions,
    PartFields,
    find_changed_fields,
    find_differing_parts,
    is_same_value,
)


@dataclass(frozen=True)
class ExpectedFormula:
    """A preset or an earlier audit. edges: where the bounds of its clip can be, if they were fitted."""

    name: str
    formula: GradientFormula
    is_preset: bool
    checks: PartFields = field(default_factory=SOUND_CHECKS.copy)
    edges: ClipBoundRanges = field(default_factory=dict)

    @property
    def parts(self) -> PartDescriptions:
        return self.formula.parts() | describe_checks(self.checks)

    @property
    def fields(self) -> PartFields:
        fields = merge_fields(self.formula.fields(self.edges), self.checks)
        if self.is_preset and "spread" in (fields["rewards"] or {}):
            fields["rewards"] = {}  # with a baseline, a preset allows 1 and 0 as well as 1 and -1
        return fields

    def list_differing_parts(self, formula: GradientFormula, edges: ClipBoundRanges) -> list[str]:
        """The parts in which `formula` is shown to differ."""
        return find_differing_parts(formula.fields(edges), self.fields)

    def count_changed_fields(self, formula: GradientFormula, edges: ClipBoundRanges) -> int:
        expected = self.fields
        return sum(len(find_changed_fields(fields, expected[part])) for part, fields in formula.fields(edges).items())

    def with_length_limit(self, limit: int | None) -> ExpectedFormula:
        """Sets the divisor of a preset's constant loss aggregation to the maximum response length."""
        average = self.formula.average
        if average is None or average.mode != "constant" or average.length is not None:
            return self
        return replace(self, formula=replace(self.formula, average=replace(average, length=limit)))

    def adopt_clip_bounds(self, formula: GradientFormula, edges: ClipBoundRanges) -> GradientFormula:
        """`formula` with each expected bound of the clip that the run allows. Only minrl's settings use this."""
        measured_ranges = formula.fields(edges)["clip"]
        expected_ranges = self.fields["clip"]
        if formula.ratio is None or self.formula.ratio is None or not measured_ranges or not expected_ranges:
            return formula
        if (formula.ratio.kind == "truncated") != (self.formula.ratio.kind == "truncated"):
            return formula
        bounds = formula.ratio.bounds
        for name in measured_ranges:
            if is_same_value(measured_ranges[name], expected_ranges[name]):
                bounds[name] = self.formula.ratio.bounds[name]
        if formula.ratio.kind == "truncated":
            bounds |= {"positive low": bounds["negative low"], "negative high": bounds["positive high"]}
        return replace(formula, ratio=formula.ratio.with_bounds(bounds))

    def list_uncompared(self, formula: GradientFormula, edges: ClipBoundRanges) -> Iterator[str]:
        """What the comparison leaves open, as items of "This run could not see"."""
        adopted = self.adopt_clip_bounds(formula, edges)
        if adopted.ratio is not None and adopted != formula:
            yield f'whether the clip is "{adopted.ratio.clip}", as in {self.name}; the ratios of this run allow that'
        if formula.average is not None and formula.average.length is not None:
            expected = self.formula.average
            if expected is not None and expected.mode == "constant" and expected.length is None:
                yield f"whether {formula.average.length} is your length limit; a factor on the loss also changes it"
        for name, part in (("ratio", "ratio"), ("kl", "KL loss")):
            if getattr(formula, name) is not None and getattr(self.formula, name) is None:
                yield f"whether the {part} has changed, because {self.name} did not see it"

    def list_tolerated(self, formula: GradientFormula) -> Iterator[str]:
        """Notes on measured values that are not the expected ones, and do not count as a difference."""
        measured = formula.advantage
        expected = self.formula.advantage
        if measured is None or expected is None:
            return
        differences = self.list_differing_parts(formula, {})
        if "rewards" in find_differing_parts(formula.fields(), self.formula.fields()) and "rewards" not in differences:
            yield (
                f"Your rewards are {measured.right:g} and {measured.wrong:g}, and those of {self.name} are "
                f"{expected.right:g} and {expected.wrong:g}. This scales the advantages, and does not count as a "
                "difference."
            )
        has_epsilon = "normalization" not in differences and measured.normalize not in ("none", "whiten")
        if has_epsilon and not is_same_value(measured.epsilon, expected.epsilon):
            yield (
                f"The normalization's epsilon is {measured.epsilon:g}, and {expected.epsilon:g} in {self.name}. "
                "This does not count as a difference."
            )


def merge_fields(first: PartFields, second: PartFields) -> PartFields:
    """For each part, the fields of both. Those of `second` win."""
    merged = dict(first)
    for part, fields in second.items():
        merged[part] = (merged.get(part) or {}) | (fields or {}) or None
    return merged

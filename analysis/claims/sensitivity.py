"""Shows whether verdicts hold at each value of a setting that a sweep varies, such as the learning rate."""

from collections.abc import Sequence
from dataclasses import replace
from typing import Any

from minrl.analysis.claims.catalogue import ClaimCatalogue, ComparisonRequest
from minrl.analysis.claims.decision import ClaimStatus, format_verdict_label
from minrl.analysis.claims.sentences import format_supported_count
from minrl.analysis.claims.verdicts import ClaimVerdict
from minrl.analysis.runs.frames import format_setting_value
from minrl.core.text_table import TextTable


def restrict_to_axis_value(catalogue: ClaimCatalogue, axis: str, value: Any) -> ClaimCatalogue:
    """The same claims at one value of an axis, except for tests that name a value themselves."""

    def restrict_tests(tests: Sequence[ComparisonRequest]) -> tuple[ComparisonRequest, ...]:
        return tuple(test if axis in test.at else replace(test, at={**test.at, axis: value}) for test in tests)

    claims = [replace(claim, tests=restrict_tests(claim.tests), beside=()) for claim in catalogue.claims]
    gain = catalogue.gain and replace(catalogue.gain, tests=restrict_tests(catalogue.gain.tests))
    return replace(catalogue, claims=tuple(claims), gain=gain)


def with_axis_value_verdicts(
    verdict: ClaimVerdict, axis: str, at_values: Sequence[tuple[Any, ClaimVerdict]]
) -> ClaimVerdict:
    """Adds the verdicts on the same claim at each value of `axis`, if it was tested at two or more."""
    tested = {
        format_setting_value(value): other.status
        for value, other in at_values
        if other.status is not ClaimStatus.not_tested
    }
    names_a_value = any(axis in test.at for test in verdict.claim.tests)  # it is then not about the other values
    if len(tested) < 2 or verdict.status is ClaimStatus.not_tested or names_a_value:
        return verdict
    return replace(verdict, by_value={**verdict.by_value, axis: tested})


def build_sensitivity_tables(verdicts: Sequence[ClaimVerdict], catalogue: ClaimCatalogue) -> list[TextTable]:
    """One table for each axis on which verdicts depend: those at each value, and at how many of them a claim holds."""
    tables = []
    for axis in dict.fromkeys(axis for verdict in verdicts for axis in verdict.by_value):
        varying = [
            (verdict.claim, verdict.by_value[axis])
            for verdict in verdicts
            if len({verdict.status, *verdict.by_value.get(axis, {}).values()}) > 1
        ]
        if not varying:
            continue
        values = list(dict.fromkeys(value for _, statuses in varying for value in statuses))
        reference_value = format_setting_value(catalogue.reference[axis]) if axis in catalogue.reference else None
        used = "best values" if any(axis in verdict.tuned for verdict in verdicts) else "means"
        if reference_value in values:
            used = str(reference_value)
        header = ["claim", *(f"{axis.rsplit('.', 1)[-1]} = {value}" for value in values), "holds at"]
        rows = []
        for claim, statuses in varying:
            cells = [format_verdict_label(statuses[value], claim) if value in statuses else "-" for value in values]
            rows.append([str(claim.id), *cells, format_supported_count(statuses)])
        tables.append(TextTable(header, rows, title=f"Verdicts that change with {axis} (above: {used}):"))
    return tables

"""The result of `minrl compare --require --json`. docs/reference/gate.md describes every field."""

from collections.abc import Sequence

from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.compare.json_record import (
    JsonRecord,
    build_comparison_document,
    difference_to_json,
    next_step_to_json,
)
from minrl.extras.gate import requirements
from minrl.extras.gate.requirements import GateOutcome, RequirementResult, combine_gate_outcomes


def build_gate_record(
    comparisons: Comparisons, against: str, results: Sequence[RequirementResult], warnings: Sequence[str]
) -> JsonRecord:
    """The record of the gate, with one entry in "comparisons" for each requirement."""
    answer = combine_gate_outcomes(results)
    deciding = next(result for result in results if result.answer is answer)
    warnings = [*warnings, *(line for result in results for line in requirements.list_requirement_warnings(result))]
    entries = [_requirement_to_json(comparisons, result) for result in results]
    step = requirements.suggest_gate_next_step(deciding)
    return build_comparison_document(
        _name_gate_verdict(deciding), int(answer), comparisons, against, entries, step, warnings
    )


def _name_gate_verdict(result: RequirementResult) -> str:
    if result.answer is not GateOutcome.opposite:
        return result.answer.name
    if result.flaws:
        return "incomplete"
    if result.collapses:
        return "collapsed"
    if result.difference.failure:
        return "not_comparable"
    return "opposite" if result.difference.is_tested else "alarm"


def _requirement_to_json(comparisons: Comparisons, result: RequirementResult) -> JsonRecord:
    requirement = result.requirement
    return {
        "verdict": _name_gate_verdict(result),
        "metric": result.difference.metric,
        "requirement": str(requirement),
        **difference_to_json(comparisons, result.difference),
        "alarm_at": result.alarm,
        "incomplete": list(result.flaws),
        "unchanged_passes": result.fit.passing if result.fit and result.difference.is_tested else None,
        "next_step": next_step_to_json(requirements.suggest_gate_next_step(result)),
    }

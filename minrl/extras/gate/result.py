"""The result of requirements on a new variant: an exit code for CI, lines for people, and a record for programs."""

from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property

from minrl.analysis.compare.baseline_table import list_all_variants
from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.compare.conditions import Condition, ConditionState, describe_unchecked
from minrl.analysis.compare.difference import PairedDifference
from minrl.analysis.compare.footnotes import describe_collapse_effects, describe_test_methods
from minrl.analysis.compare.json_record import (
    JsonRecord,
    build_comparison_document,
    difference_to_json,
    next_step_to_json,
)
from minrl.analysis.compare.notes import NoteKind, exclude_note_kinds
from minrl.analysis.runs import Runs
from minrl.core.errors import ConfigError
from minrl.extras.gate.lines import format_requirement_result, list_requirement_warnings, suggest_gate_next_step
from minrl.extras.gate.requirements import (
    GateOutcome,
    RequirementResult,
    combine_gate_outcomes,
)


@dataclass(frozen=True, repr=False)
class Gate:
    """Whether a variant meets requirements, as `Study.require` returns it.

    It is true only if all requirements are shown. It prints like ``minrl compare --require``.

    Example:
        >>> gate = study.require("accuracy >= -0.01", of="raftpp", against="grpo")
        >>> gate.passed, gate.verdict, gate.exit_code
        (True, 'shown', 0)
    """

    _comparisons: Comparisons
    _against: str
    _tested: Sequence[RequirementResult]
    _warnings: Sequence[str]

    @property
    def exit_code(self) -> int:
        """The command's exit code.

        - 0: all requirements are shown.
        - 3: the opposite is shown, a condition fails, or runs have failed or collapsed.
        - 4: the result is undecided.
        """
        return int(combine_gate_outcomes(self._tested))

    @property
    def passed(self) -> bool:
        """Whether all requirements are shown."""
        return self.exit_code == 0

    @property
    def verdict(self) -> str:
        """One of shown, undecided, opposite, alarm, incomplete, collapsed and not_comparable."""
        return str(self.record["verdict"])

    @property
    def differences(self) -> list[PairedDifference]:
        """The new variant minus the baseline, for each requirement."""
        return [result.difference for result in self._tested]

    @cached_property
    def record(self) -> JsonRecord:
        """The data of ``minrl compare --require --json``. docs/reference/gate.md describes its fields."""
        return _build_gate_record(self._comparisons, self._against, self._tested, self._warnings)

    def __bool__(self) -> bool:
        return self.passed

    def __repr__(self) -> str:
        return self.text()

    def text(self, details: bool = False) -> str:
        """Formats the result as the command prints it.

        Args:
            details: Whether to describe the statistical methods, too.

        Returns:
            The verdict on each requirement, the caveats about the runs, and what could not be checked.
        """
        compared = [result.difference for result in self._tested if not result.flaws]
        answers = [line for result in self._tested for line in format_requirement_result(result)]
        notes = [line for result in self._tested if not result.flaws for line in _list_remaining_notes(result)]
        unknown = [
            condition
            for difference in compared
            for condition in difference.conditions
            if condition.state is ConditionState.unknown
        ]
        names = (
            describe_unchecked(dict.fromkeys(unknown))
            if details
            else ", ".join(dict.fromkeys(map(_format_condition_name, unknown)))
        )
        if names:
            notes.append(f"Cannot be checked in these files: {names}.")
        if details:
            notes += describe_test_methods(compared)
        return "\n".join([*answers, *dict.fromkeys(filter(None, notes))])


def _list_remaining_notes(result: RequirementResult) -> list[str]:
    """The notes of a comparison, except those that its answer states."""
    difference = result.difference
    notes = exclude_note_kinds(difference.notes, NoteKind.not_tested, NoteKind.further_doubts)
    if result.collapses:
        notes = [note for note in notes if note.kind is not NoteKind.collapsed or difference.of not in note.variants]
    return [*notes, *describe_collapse_effects([difference])]


def _format_condition_name(condition: Condition) -> str:
    """The condition's name. The reason is added unless it only states that the files lack the information."""
    return condition.name if condition.is_unrecorded else describe_unchecked([condition])


def require_single_candidate(sources: Sequence[Runs], against: str | None, purpose: str = "--require tests") -> str:
    """The only variant other than the baseline."""
    others = sorted(set(list_all_variants(sources, against or "")) - {against or ""})
    if len(others) != 1:
        raise ConfigError(f"{purpose} one variant: name it with --of ({', '.join(others) or 'there is no other'})")
    return others[0]


def _build_gate_record(
    comparisons: Comparisons, against: str, results: Sequence[RequirementResult], warnings: Sequence[str]
) -> JsonRecord:
    """What ``--json`` prints, with one entry in "comparisons" for each requirement. See docs/reference/gate.md."""
    answer = combine_gate_outcomes(results)
    deciding = next(result for result in results if result.answer is answer)
    warnings = [*warnings, *(line for result in results for line in list_requirement_warnings(result))]
    entries = [_requirement_to_json(comparisons, result) for result in results]
    step = suggest_gate_next_step(deciding)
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
        "next_step": next_step_to_json(suggest_gate_next_step(result)),
    }

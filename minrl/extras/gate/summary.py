"""Summarises a gate in Markdown, for a pull request."""

from minrl.analysis.compare.conditions import describe_unchecked
from minrl.analysis.compare.difference import (
    PairedDifference,
    format_fallback_interval,
    format_in_metric_scale,
)
from minrl.analysis.compare.estimator import ComparisonMethod
from minrl.analysis.compare.footnotes import describe_collapse_effects, describe_test_methods
from minrl.analysis.compare.json_record import JsonRecord
from minrl.analysis.compare.notes import NoteKind
from minrl.analysis.publication.summary import render_summary_markdown, render_summary_table
from minrl.extras.gate.requirements import parse_requirement
from minrl.extras.gate.result import Gate

_GATE_LABELS = {0: "passed", 3: "failed", 4: "undecided"}
_VERDICT_LABELS = {
    "shown": "shown",
    "opposite": "the opposite is shown",
    "alarm": "alarm",
    "incomplete": "runs are not complete",
    "collapsed": "runs have collapsed",
    "not_comparable": "not comparable",
    "undecided": "undecided",
}


def render_gate_summary(gate: Gate) -> str:
    """The verdict, a row for each requirement, the reasons, and the next step."""
    record = gate.record
    first = gate.differences[0]
    pairs = list(zip(record["comparisons"], gate.differences, strict=True))
    head = ["Requirement", "Result", " minus ".join(first.names), "95% interval", "Runs"]
    compared = [difference for entry, difference in pairs if not entry["incomplete"]]
    notes = [
        *(f"not complete: {line}" for entry, _ in pairs for line in entry["incomplete"]),
        *(
            note
            for entry, difference in pairs
            for note in difference.notes
            if entry["incomplete"] and note.kind in (NoteKind.not_tested, NoteKind.collapsed)
        ),
        *(line for difference in compared for line in (*difference.notes, *describe_collapse_effects([difference]))),
        *(
            f"cannot be checked: {line}"
            for difference in compared
            if (line := describe_unchecked(difference.conditions))
        ),
        *(_describe_alarm_threshold(entry, difference) for entry, difference in pairs),
        *(f"warning: {line}" for line in record["warnings"]),
    ]
    next_steps = []
    if record["next_step"]:
        next_steps.append(f"Next: {record['next_step']['text']}")
    legend = list(describe_test_methods(compared))
    if any(difference.is_tested for difference in compared):
        legend.append(
            "The test is one-sided at 5%, so it can decide although the two-sided interval includes the margin."
        )
    legend.append(f"Exit code {gate.exit_code}.")
    return render_summary_markdown(
        f"Gate {_GATE_LABELS[gate.exit_code]}: {' compared with '.join(first.names)}",
        "",
        render_summary_table(head, [_format_requirement_row(*pair) for pair in pairs], "llr"),
        notes,
        next_steps,
        legend,
    )


def _format_requirement_row(record: JsonRecord, difference: PairedDifference) -> list[str]:
    """Formats a requirement's row. With incomplete runs it has no difference, which would have survivorship bias."""
    row = [f"{record['requirement']}{difference.budget.at_equal}", _VERDICT_LABELS[record["verdict"]]]
    if record["incomplete"] or (difference.failure and not difference.has_numbers):
        return [*row, "-", "-", "-"]
    bounds = (format_in_metric_scale(difference, bound) for bound in (difference.low, difference.high))
    interval = " to ".join(bounds) if difference.has_interval else format_fallback_interval(difference)
    runs = (
        f"{difference.n} pairs"
        if difference.method is ComparisonMethod.paired
        else "{} and {}".format(*difference.counts)
    )
    return [*row, f"{format_in_metric_scale(difference, difference.effect)} {difference.unit}", interval or "-", runs]


def _describe_alarm_threshold(record: JsonRecord, difference: PairedDifference) -> str | None:
    if record["alarm_at"] is None:
        return None
    side = "below" if parse_requirement(record["requirement"]).at_least else "above"
    limit = format_in_metric_scale(difference, record["alarm_at"])
    return f"{record['requirement']}: these runs are too few to pass. The alarm is raised {side} {limit}."

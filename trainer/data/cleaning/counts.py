"""Counts what happened to the rows of a source. Each row counts once, under the first reason that applies."""

from collections.abc import Mapping
from dataclasses import asdict, dataclass, field
from typing import Any

from minrl.core.errors import ConfigError
from minrl.trainer.data.column_detection import DECIMAL_COMMA, describe_corrupted_number

MAX_LOST_SHARE = 0.1  # share of a source's rows; a set that loses more is another set, or is read wrongly
MAX_EXAMPLE_ROWS = 100  # rows per reason in the manifest; these are enough to see what a set is like
MAX_SHOWN_CHARS = 80  # characters of an answer in a message

# Reasons for losing rows by accident, as the table shows them. Overlap, duplicates and length are removed on purpose.
LOSS_REASONS = {
    "no_question": "without a question",
    "no_answer": "without an answer",
    "no_match": "no match of the answer pattern",
    "unparsable_gold": "answer not readable",
    "contradictory": "repeated with another answer",
}
DOUBTFUL_LABEL = "kept, answer not readable"
UNTESTED_LABEL = "slow answer, taken without a test"
OTHER_GRADING_ADVICE = (
    "for multiple choice, set task.params.choices. To compare texts, set task.params.checker=exact. For other "
    "answers, use task=data with a reward function (task.reward)"
)


@dataclass
class RowCounts:
    """Numbers of rows in the source.

    `read` is the sum of `kept` and the rows left out; `overlap` counts per held-out set. `doubtful` rows are part of
    `kept`: only a response with exactly the text of their reference can be correct. The references of `untested` rows
    were not tested in other notations (`ReferenceChecker.check_readable`).
    """

    read: int = 0
    no_question: int = 0
    no_answer: int = 0
    no_match: int = 0
    overlap: dict[str, int] = field(default_factory=dict)
    too_long: int = 0
    unparsable_gold: int = 0
    contradictory: int = 0
    duplicates: int = 0
    kept: int = 0
    doubtful: int = 0
    untested: int = 0


class CleaningLog:
    """The counts, and the first rows for each reason, with their ids and the content of their answer columns."""

    def __init__(self) -> None:
        self.counts = RowCounts()
        self.has_decimal_commas = False  # among references that are not readable numbers
        self._example_rows: dict[str, list[dict[str, str]]] = {}

    def record_row(self, reason: str, id: str, answer: str, row_label: str = "") -> None:
        """Counts a row under `reason`, a field of `RowCounts`, and keeps the row with its place in the source."""
        setattr(self.counts, reason, getattr(self.counts, reason) + 1)
        self.has_decimal_commas |= reason == "unparsable_gold" and DECIMAL_COMMA in describe_corrupted_number(answer)
        examples = self._example_rows.setdefault(reason, [])
        if len(examples) < MAX_EXAMPLE_ROWS:
            examples.append({"id": id, "answer": answer[:1000], **({"place": row_label} if row_label else {})})

    def to_manifest(self) -> dict[str, Any]:
        """The counts and rows for the manifest."""
        return {"counts": asdict(self.counts), "rows": self._example_rows}

    def has_many_unreadable(self, rows: int) -> bool:
        """Whether the answer checker is the wrong way to grade a dataset with this number of rows."""
        return self.counts.unparsable_gold + self.counts.doubtful > MAX_LOST_SHARE * rows

    def check_lost_share(self, max_share: float, source: str) -> None:
        """Raises `ConfigError` if no row is kept, or if more than the share `max_share` of the rows is lost."""
        counts = self.counts
        lost = {reason: getattr(counts, reason) for reason in LOSS_REASONS}
        main_reason = max(lost, key=lambda reason: lost[reason])
        if not counts.kept:
            why = ", ".join(
                f"{reason}: {number}" for reason, number in count_dropped_by_reason(counts).items() if number
            )
            summary = f"{counts.read} read ({why or 'it is empty'}){self._describe_example(main_reason)}"
            raise ConfigError(f"{source} has no problem to keep, of {summary}")
        if (share := sum(lost.values()) / counts.read) > max_share:
            raise ConfigError(
                f"{source} would lose {sum(lost.values()):,} of {counts.read:,} rows, more than {max_share:.0%}, first "
                f"of all {lost[main_reason]:,} {LOSS_REASONS[main_reason]}{self._describe_example(main_reason)}. "
                f"Is it another set? To leave them out anyway: --allow-loss {min(1.0, share + 0.01):.2f}"
            )

    def _describe_example(self, reason: str) -> str:
        """A phrase with the first row whose answer column is not empty."""
        row = next((row for row in self._example_rows.get(reason, []) if row["answer"].strip()), None)
        return "" if row is None else f", such as the answer {describe_example_row(row)}"


def describe_example_row(row: Mapping[str, str]) -> str:
    """A row for a message: the end of its answer column, its place, and what may have damaged it."""
    answer = " ".join(row["answer"].split())
    text = repr(answer if len(answer) <= MAX_SHOWN_CHARS else "..." + answer[-MAX_SHOWN_CHARS:])
    row_label, cause = row.get("place"), describe_corrupted_number(answer)
    return f"{text}{f' in {row_label}' if row_label else ''}{f' ({cause})' if cause else ''}"


def count_dropped_by_reason(counts: RowCounts) -> dict[str, int]:
    """The number of rows left out, by reason."""
    return {
        **{text: getattr(counts, reason) for reason, text in LOSS_REASONS.items()},
        "repeated question": counts.duplicates,
        **{f"question of {name}": number for name, number in counts.overlap.items()},
        "too long": counts.too_long,
    }

"""Stores and prints the result of `minrl explain`: how the updates of variants differ at one checkpoint."""

import json
import math
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from pathlib import Path
from typing import Any

import pandas as pd

from minrl.analysis.runs import Runs
from minrl.core.errors import ConfigError
from minrl.core.files import read_json, write_atomically
from minrl.core.text_table import align_columns
from minrl.core.values import join_truncated

FOLDER, FILE, FORMAT = "explain", "explanation.json", 1
RESPONSE_KINDS = ("all wrong", "wrong in a mixed group", "correct in a mixed group", "all correct")
GRADED_RESPONSE_KINDS = ("equal and low", "below its group's mean", "above its group's mean", "equal and high")
ALL_RESPONSES = "all"  # the kind of the whole update
COSINE, SIZE, SIGNAL, SHARE, LENGTH, ENTROPY = "cosine", "size", "signal", "share", "length", "entropy"
MINUS_BASELINE = " minus baseline"  # suffix of a quantity that is a difference from the baseline
_MIN_CLEAR_DIFFERENCE = (
    1.5  # in half widths of the interval; above 1, because the largest of several differences is reported
)


class UpdateSimilarity(StrEnum):
    """How a variant's update compares with the baseline's. not_shown: alike here, but one batch cannot show all."""

    baseline = "baseline"
    alike = "nearly the same"
    different = "different"
    unclear = "unclear"
    not_shown = "cannot tell"
    no_update = "no update"


@dataclass(frozen=True, repr=False)
class Explanation:
    """The updates of a sweep's variants on the same responses, as `explain` returns them.

    Print it for a summary.

    Attributes:
        sweep: The sweep's name.
        baseline: The variant that the others are compared with.
        source: The trial or model that sampled the responses.
        step: The step of its checkpoint, if it is known.
        batches: The number of sampled batches.
        responses: The number of responses of each kind, such as "all wrong".
        levels: The mean length and entropy of the responses.
        variants: For each variant, its ``likeness`` to the baseline, the ``p`` of a difference, and the effects that
            one batch cannot show (``not_shown``).
        left_out: Why each of the other variants is missing.
        table: All estimates, with the columns variant, kind, quantity, value and half_width (of a 95% interval). The
            quantities "length" and "entropy" are the estimated change per step, as a share of `levels`.
        files: The files that were written.
    """

    sweep: str
    baseline: str
    source: str
    step: int | None
    batches: int
    responses: Mapping[str, int]
    levels: Mapping[str, float]
    variants: Mapping[str, Mapping[str, Any]]
    left_out: Mapping[str, str]
    table: pd.DataFrame
    files: tuple[Path, ...] = field(default=(), compare=False)

    def value(self, variant: str, quantity: str, kind: str = ALL_RESPONSES) -> tuple[float, float]:
        """Looks up one estimate in `table`.

        Args:
            variant: The variant's name.
            quantity: A quantity such as "cosine", "size", "signal", "length" or "entropy".
            kind: A kind of `responses`, or "all" for the whole update.

        Returns:
            The value, and the half width of its 95% interval.

        Raises:
            IndexError: If the table has no such row.
        """
        table = self.table
        row = table[(table["variant"] == variant) & (table["quantity"] == quantity) & (table["kind"] == kind)].iloc[0]
        return float(row["value"]), float(row["half_width"])

    def to_json(self) -> str:
        """Formats the result as JSON.

        Returns:
            The text that ``minrl explain --json`` prints.
        """
        plain = {name: value for name, value in vars(self).items() if name not in ("table", "files")}
        rows = json.loads(self.table.to_json(orient="records", double_precision=15))
        return json.dumps({"format": FORMAT, **plain, "table": rows}, indent=1)

    def save(self, folder: Path) -> Path:
        """Writes the result to explanation.json.

        Args:
            folder: The output folder.

        Returns:
            The path of the file.
        """
        write_atomically(folder / FILE, self.to_json())
        return folder / FILE

    # --- as text ------------------------------------------------------------------------------------------------------

    @property
    def where(self) -> str:
        """A phrase that names the number of responses and their checkpoint."""
        step_text = "" if self.step is None else f", step {self.step}"
        return f"{sum(self.responses.values()):,} responses of {self.source}{step_text}"

    @property
    def sentence(self) -> str:
        """The main result, in one sentence."""
        if math.isnan(self.value(self.baseline, COSINE)[0]):
            kind = max(self.responses, key=self.responses.__getitem__)
            return f"{self.baseline} makes no update on these responses, most of which are {kind}."
        alike, different = (
            self._select_variants(likeness) for likeness in (UpdateSimilarity.alike, UpdateSimilarity.different)
        )
        parts = [f"{_format_names_with_verb(alike)} nearly the same update as {self.baseline}"] if alike else []
        if different:
            parts.append(
                f"{_format_names_with_verb(different)} a different update" + ("" if alike else f" from {self.baseline}")
            )
        if self.variants.keys() <= {self.baseline}:
            return f"No variant can be compared with {self.baseline}."
        if not parts:
            return f"These responses show no clear difference from the update of {self.baseline}."
        return f"At this checkpoint, {', and '.join(parts)}."

    def _select_variants(self, likeness: UpdateSimilarity) -> list[str]:
        return [name for name, variant in self.variants.items() if variant["likeness"] == likeness]

    def __repr__(self) -> str:
        rows = [["", "update", "cosine", "size", "signal", "length", "entropy"], *map(self._format_row, self.variants)]
        units = (
            f"Length, entropy: the push of {self.baseline} in % per step, and of the others minus it, ± 95%.",
            f"Signal: the share of one step's update that is not noise. On {self.where}.",
        )
        return "\n".join([self.sentence, "", *align_columns(rows, "llrrrrr"), "", *units, *self._format_notes()])

    def _format_row(self, name: str) -> list[str]:
        cosine, _ = self.value(name, COSINE)
        size, _ = self.value(name, SIZE)
        signal, _ = self.value(name, SIGNAL)
        numbers = [(cosine, f"{cosine:.3f}"), (size, f"{size:.2f}"), (signal, f"{min(1, max(0, signal)):.0%}")]
        suffix = "" if name == self.baseline else MINUS_BASELINE
        for quantity in (LENGTH, ENTROPY):
            value, half_width = self.value(name, quantity + suffix)
            numbers.append((value, f"{100 * value:+.1f} ± {100 * half_width:.1f}"))
        cells = [text if math.isfinite(number) else "-" for number, text in numbers]
        return [name, self.variants[name]["likeness"], *cells]

    def _describe_length_effect(self) -> Iterator[str]:
        """The clearest difference in the push on length, and the kind of response that it mainly comes from."""
        gaps = {
            name: self.value(name, LENGTH + MINUS_BASELINE)
            for name in self._select_variants(UpdateSimilarity.different)
        }
        if clear := {
            name: value / width
            for name, (value, width) in gaps.items()
            if abs(value) > _MIN_CLEAR_DIFFERENCE * width > 0
        }:
            name = max(clear, key=lambda name: abs(clear[name]))
            kind = max(
                self.responses, key=lambda kind: clear[name] * self.value(name, LENGTH + MINUS_BASELINE, kind)[0]
            )
            more, less = (name, self.baseline) if clear[name] > 0 else (self.baseline, name)
            yield f"{more} pushes more towards long responses than {less}, mainly through those that are {kind}."

    def _format_notes(self) -> Iterator[str]:
        yield from self._describe_length_effect()
        if alike := self._select_variants(UpdateSimilarity.alike):
            yield f"Seeds are better spent on other variants than {join_truncated(alike, 3)}."
        names_by_effects: dict[str, list[str]] = {}
        for name, variant in self.variants.items():
            names_by_effects.setdefault(", ".join(variant["not_shown"]), []).append(name)
        for effects, names in names_by_effects.items():
            if effects:
                yield f"One batch cannot show {effects}, in {join_truncated(names, 8)}."
        for name, reason in self.left_out.items():
            yield f"{name} is left out, because {reason}."


def _format_names_with_verb(names: list[str]) -> str:
    """Formats the start of a sentence: ``a makes``, ``a and b make``."""
    if len(names) == 1:
        return f"{names[0]} makes"
    return f"{join_truncated(names, 3)} make" if len(names) > 3 else f"{', '.join(names[:-1])} and {names[-1]} make"


def find_explanation_file(runs: Runs) -> Path | None:
    """The file in the sweep's folder, if the runs were read from there."""
    files = (folder.parent / FOLDER / FILE for folder in runs.folders.values())
    return next((file for file in dict.fromkeys(files) if file.is_file()), None)


def read_explanation(file: Path) -> Explanation:
    """Reads a saved result. Raises `ConfigError` for a file of a newer release, or a corrupted one."""
    content = read_json(file)
    try:
        if content.pop("format") != FORMAT:
            raise ConfigError(f"{file} is from a newer release: run `minrl explain` again, or upgrade minrl")
        table = pd.DataFrame(content.pop("table")).astype({"value": float, "half_width": float})
        return Explanation(**content, table=table)
    except (KeyError, TypeError) as error:
        raise ConfigError(f"{file} is corrupted: run `minrl explain` again") from error

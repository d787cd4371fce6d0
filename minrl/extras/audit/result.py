"""The answer of an audit, as text and as JSON."""

import json
import math
import shlex
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from minrl.core.encodings import decode_text
from minrl.core.errors import ConfigError
from minrl.core.tables.text_files import name_file_in_errors
from minrl.core.text_table import align_columns
from minrl.extras.audit.checks import SOUND_CHECKS, SOUND_DESCRIPTIONS, describe_checks, read_format_1_checks
from minrl.extras.audit.expectation import ExpectedFormula, merge_fields
from minrl.extras.audit.formula import (
    ClipBoundRanges,
    GradientFormula,
    PartDescriptions,
    PartFields,
    get_part_label,
)

KIND, FORMAT = "minrl audit", 2
MATCHES, DIFFERS, IDENTIFIED, NOT_EXPLAINED = "matches", "differs", "identified", "not explained"
EXIT_CODES = {MATCHES: 0, IDENTIFIED: 0, DIFFERS: 3, NOT_EXPLAINED: 4}  # as those of the gate
_NUMBER_WORDS = ("no", "one", "two", "three", "four", "five", "six")


@dataclass(frozen=True)
class Audit:
    """The algorithm that a trainer computes, as `audit` returns it. Print it for a summary.

    Attributes:
        parts: A description of each part of the formula. None for a part that was not seen or is not explained.
        expected: The name of the expected algorithm, if there is one.
        expected_parts: The parts of the expected algorithm.
        differences: The parts that are shown to differ from the expected ones.
        unexplained: The parts that fit no known form.
        clues: What the tokens' weights show about the unexplained parts.
        equivalent: Other differences that would give the same gradient.
        notes: Further remarks about the trainer.
        not_seen: What this run could not test.
        settings: The minrl settings with the same gradient, apart from the parts in `lacking`.
        lacking: The parts for which minrl has no setting.
        run: The numbers of updates, responses and processes, the temperature, and the package versions.
        formula: The fitted formula, for comparison in a later audit. Its form may change.
        edges: The possible range of each clipping bound, for a later audit. Its form may change.
        checks: Further values that a later audit compares. Their form may change.
    """

    parts: PartDescriptions
    expected: str | None
    expected_parts: PartDescriptions
    unexplained: Sequence[str]
    clues: Sequence[str]
    equivalent: Sequence[str]
    notes: Sequence[str]
    not_seen: Sequence[str]
    settings: Sequence[str]
    lacking: Sequence[str]
    run: Mapping[str, Any]
    formula: GradientFormula
    edges: ClipBoundRanges
    differences: list[str] = field(default_factory=list, kw_only=True)
    checks: PartFields = field(default_factory=dict, kw_only=True)
    _trainable: GradientFormula | None = field(default=None, kw_only=True)  # the formula that `settings` describe

    @property
    def outcome(self) -> str:
        """One of "matches", "differs", "identified" (there is no expectation) and "not explained"."""
        if self.unexplained:
            return NOT_EXPLAINED
        if self.expected is None:
            return IDENTIFIED
        return DIFFERS if self.differences else MATCHES

    @property
    def exit_code(self) -> int:
        """The command's exit code.

        It is 0 if the algorithm matches or is identified, 3 if any part differs, and 4 if it is not explained.
        """
        return EXIT_CODES[DIFFERS if self.differences else self.outcome]

    def to_json(self) -> str:
        """Formats the result as JSON.

        Returns:
            The text that ``minrl audit --json`` prints. A later `audit` accepts a file with it as ``expect``.
        """
        names = ("outcome", "exit_code", "expected", "differences", "parts", "expected_parts", "unexplained", "clues")
        others = ("equivalent", "notes", "not_seen", "settings", "lacking", "run", "checks")
        content = {"kind": KIND, "format": FORMAT, **{name: getattr(self, name) for name in (*names, *others)}}
        edges = {name: [low, None if math.isinf(high) else high] for name, (low, high) in self.edges.items()}
        return json.dumps(content | {"formula": self.formula.plain(), "edges": edges}, indent=1, allow_nan=False)

    def __str__(self) -> str:
        blocks = [
            [self._format_headline()],
            self._format_table(),
            [*self.equivalent, *self.clues, *self.notes],
            self._describe_minrl_settings(),
        ]
        blocks.append(["This run could not see:", *(f"- {blind_spot}" for blind_spot in self.not_seen)])
        return "\n\n".join("\n".join(block) for block in blocks if block)

    def _format_headline(self) -> str:
        count = len(self.differences)
        parts = f"{_NUMBER_WORDS[count] if count < len(_NUMBER_WORDS) else count} part{'' if count == 1 else 's'}"
        differs = f"differs from {self.expected} in {parts}"
        if self.unexplained:
            unknown = " and ".join(map(get_part_label, self.unexplained))
            text = f"Your trainer's gradient is not explained: no known form fits its {unknown}."
            return f"{text} It also {differs}." if count else text
        if self.expected is None:
            return f"This formula gives your trainer's gradient in all {self.run['updates']} updates."
        return f"Your trainer {differs}." if count else f"Your trainer matches {self.expected}."

    def _format_table(self) -> list[str]:
        if self.differences:
            rows = [
                (get_part_label(name), self._describe_part(name), str(self.expected_parts[name]))
                for name in self.differences
            ]
            return align_columns([("part", "your trainer", str(self.expected)), *rows], "lll")
        names = [name for name, words in self.parts.items() if words not in (None, SOUND_DESCRIPTIONS.get(name))]
        known = [(get_part_label(name), self._describe_part(name)) for name in names]
        return align_columns([("part", "your trainer"), *known], "ll") if known else []

    def _describe_part(self, name: str) -> str:
        """The words for a part. A clip is marked if its distance from 1 is hardly known."""
        low, high = (self.edges.get(bound, (0.0, math.inf)) for bound in ("negative low", "positive high"))
        is_rough = any(0 < a < b < math.inf and b - a > abs(1 - (a + b) / 2) for a, b in (low, high))
        if name == "clip" and is_rough:
            return f"{self.parts[name]} (a guess: see the ranges below)"
        return str(self.parts[name])

    def _describe_minrl_settings(self) -> list[str]:
        if not self.settings:
            return []
        settings = f"  {shlex.join(self.settings)}"
        if not self.lacking:
            return ["The same gradient in minrl:", settings]
        lacking = ", ".join(map(get_part_label, self.lacking))
        return [f"minrl has no setting for these parts: {lacking}. The settings for the others are:", settings]


def read_stored_audit(file: Path) -> ExpectedFormula:
    """An earlier audit, from the output of `--json`. Raises `ConfigError` for any other file."""
    with name_file_in_errors(file):
        text = decode_text(file.read_bytes())
    try:
        content = json.loads(text)
        if content["kind"] != KIND:
            raise ValueError(content["kind"])
        is_newer = content["format"] > FORMAT
        if not is_newer:
            formula = GradientFormula.from_plain(content["formula"])
            if content["format"] == 1:
                checks = read_format_1_checks(content["parts"], content["run"]["temperature"])
            else:
                # A check that the earlier run could not make must be sound, as for a preset.
                checks = merge_fields(SOUND_CHECKS, content["checks"])
            formula.fields()  # these two calls fail for values that no audit writes
            describe_checks(checks)
            edges = {name: (float(low), float(high or math.inf)) for name, (low, high) in content["edges"].items()}
            unexplained = content["unexplained"]
    except (ValueError, LookupError, TypeError, AttributeError) as error:
        raise ConfigError(
            f"--expect {file} is not an audit: write one with `minrl audit --json -- COMMAND > FILE`"
        ) from error
    if is_newer:
        raise ConfigError(f"--expect {file} was written by a newer release of minrl: upgrade")
    if unexplained:
        raise ConfigError(f"--expect {file} is an audit that was not explained, so it has no formula: expect a preset")
    return ExpectedFormula(file.name, formula, is_preset=False, checks=checks, edges=edges)

"""The answer of an audit, as text and as JSON."""

from __future__ import annotations

import json
import math
import shlex
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from minrl.core.encodings import decoded
from minrl.core.errors import ConfigError
from minrl.core.text_table import aligned
from minrl.sweeps.studies.audit.formula import Formula, Parts, differences
from minrl.sweeps.studies.audit.stages import Edges

KIND, FORMAT = "minrl audit", 1
MATCHES, DIFFERS, IDENTIFIED, NOT_EXPLAINED = "matches", "differs", "identified", "not explained"
EXIT_CODES = {MATCHES: 0, IDENTIFIED: 0, DIFFERS: 3, NOT_EXPLAINED: 4}  # as those of the gate
# Parts that are shown without a formula, with what they are in any sound trainer.
SOUND: Parts = {
    "temperature": "the sampler's",
    "accumulation": "the sum of the update's backward passes",
    "context": "the prompt alone",
    "prompts": "each response's own",
}
_NUMBERS = ("no", "one", "two", "three", "four", "five", "six")


@dataclass(frozen=True)
class Expected:
    """A preset or an earlier audit. edges: where the bounds of its clip can be, if they were fitted."""

    name: str
    formula: Formula
    parts: Parts
    edges: Edges
    is_preset: bool


@dataclass(frozen=True)
class Audit:
    """What a trainer computes. Print it for the answer.

    - parts: the words for each part of its formula; None for one that was not seen, or is not explained
    - expected, expected_parts: the name and the parts of what it was compared with
    - unexplained: the parts that fit no known form. clues: what the tokens' weights show about them.
    - equivalent: other differences that would give the same gradient
    - not_seen: what this run cannot tell
    - settings: those of minrl with the same gradient, apart from the parts in `lacking`
    - run: the numbers of updates, responses and processes, the temperature, and the versions of packages
    - formula, edges: the numbers that a later audit needs for a comparison; their form may change
    """

    parts: Parts
    expected: str | None
    expected_parts: Parts
    unexplained: Sequence[str]
    clues: Sequence[str]
    equivalent: Sequence[str]
    notes: Sequence[str]
    not_seen: Sequence[str]
    settings: Sequence[str]
    lacking: Sequence[str]
    run: Mapping[str, Any]
    formula: Formula
    edges: Edges

    @property
    def differences(self) -> list[str]:
        """The parts that are shown to differ from the expected ones."""
        return differences(self.parts, self.expected_parts)

    @property
    def outcome(self) -> str:
        """One of "matches", "differs" and "not explained". Without an expectation, "identified" or the last."""
        if self.unexplained:
            return NOT_EXPLAINED
        if self.expected is None:
            return IDENTIFIED
        return DIFFERS if self.differences else MATCHES

    @property
    def exit_code(self) -> int:
        """That of the command: 0 if it matches or is identified, 3 if any part differs, 4 if it is not explained."""
        return EXIT_CODES[DIFFERS if self.differences else self.outcome]

    def to_json(self) -> str:
        """What `minrl audit --json` prints. A file with it can be the `expect` of a later audit."""
        names = ("outcome", "exit_code", "expected", "differences", "parts", "expected_parts", "unexplained", "clues")
        others = ("equivalent", "notes", "not_seen", "settings", "lacking", "run")
        content = {"kind": KIND, "format": FORMAT, **{name: getattr(self, name) for name in (*names, *others)}}
        edges = {name: [low, None if math.isinf(high) else high] for name, (low, high) in self.edges.items()}
        return json.dumps(content | {"formula": self.formula.plain(), "edges": edges}, indent=1, allow_nan=False)

    def __str__(self) -> str:
        blocks = [[self._headline()], self._table(), [*self.equivalent, *self.clues, *self.notes], self._in_minrl()]
        blocks.append(["This run could not see:", *(f"- {each}" for each in self.not_seen)])
        return "\n\n".join("\n".join(block) for block in blocks if block)

    def _headline(self) -> str:
        count = len(self.differences)
        parts = f"{_NUMBERS[count] if count < len(_NUMBERS) else count} part{'' if count == 1 else 's'}"
        differs = f"differs from {self.expected} in {parts}"
        if self.unexplained:
            said = f"Your trainer's gradient is not explained: no known form fits its {' and '.join(self.unexplained)}."
            return f"{said} It also {differs}." if count else said
        if self.expected is None:
            return f"This formula gives your trainer's gradient in all {self.run['updates']} updates."
        return f"Your trainer {differs}." if count else f"Your trainer matches {self.expected}."

    def _table(self) -> list[str]:
        if self.differences:
            rows = [(name, self._shown(name), str(self.expected_parts[name])) for name in self.differences]
            return aligned([("part", "your trainer", str(self.expected)), *rows], "lll")
        known = [(name, self._shown(name)) for name, it in self.parts.items() if it not in (None, SOUND.get(name))]
        return aligned([("part", "your trainer"), *known], "ll") if known else []

    def _shown(self, name: str) -> str:
        """The words for a part. A clip is marked if its distance from 1 is hardly known."""
        low, high = (self.edges.get(each, (0.0, math.inf)) for each in ("negative low", "positive high"))
        is_rough = any(0 < a < b < math.inf and b - a > abs(1 - (a + b) / 2) for a, b in (low, high))
        if name == "clip" and is_rough:
            return f"{self.parts[name]} (a guess: see the ranges below)"
        return str(self.parts[name])

    def _in_minrl(self) -> list[str]:
        if not self.settings:
            return []
        settings = f"  {shlex.join(self.settings)}"
        if not self.lacking:
            return ["The same gradient in minrl:", settings]
        return [
            f"minrl has no setting for these parts: {', '.join(self.lacking)}. The settings for the others are:",
            settings,
        ]


def read_expected(file: Path) -> Expected:
    """An earlier audit, from the output of `--json`. Raises `ConfigError` for any other file."""
    try:
        content = json.loads(decoded(file.read_bytes()))
        if content["kind"] != KIND:
            raise ValueError(content["kind"])
        is_newer = content["format"] > FORMAT
        if not is_newer:
            formula = Formula.from_plain(content["formula"])
            formula.parts()
            parts = {str(name): words and str(words) for name, words in content["parts"].items()}
            edges = {name: (float(low), float(high or math.inf)) for name, (low, high) in content["edges"].items()}
            unexplained = content["unexplained"]
    except (OSError, ValueError, LookupError, TypeError, AttributeError) as error:
        raise ConfigError(
            f"--expect {file} is not an audit: write one with `minrl audit --json -- COMMAND > FILE`"
        ) from error
    if is_newer:
        raise ConfigError(f"--expect {file} was written by a newer release of minrl: upgrade")
    if unexplained:
        raise ConfigError(f"--expect {file} is an audit that was not explained, so it has no formula: expect a preset")
    return Expected(file.name, formula, parts, edges, is_preset=False)

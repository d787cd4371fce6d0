"""The result of requirements on a new variant: an exit code for CI, lines for people, and a record for programs."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property

from minrl.analysis.compare.beside import everyone
from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.compare.difference import PairedDifference
from minrl.analysis.compare.methods import collapse_lines, method_lines, not_excluded
from minrl.analysis.compare.record import Record, of_requirements
from minrl.analysis.compare.require import Judged, lines, overall
from minrl.analysis.runs import Runs
from minrl.core.errors import ConfigError


@dataclass(frozen=True, repr=False)
class Gate:
    """Whether a variant meets requirements. It is true only if all of them are shown, and prints like the command."""

    _comparisons: Comparisons
    _against: str
    _judged: Sequence[Judged]
    _warnings: Sequence[str]

    @property
    def exit_code(self) -> int:
        """0: shown. 3: the opposite is shown, or runs have failed or are missing. 4: undecided."""
        return int(overall(self._judged))

    @property
    def passed(self) -> bool:
        """Whether all requirements are shown."""
        return self.exit_code == 0

    @property
    def verdict(self) -> str:
        """One of shown, undecided, opposite, alarm and incomplete."""
        return str(self.record["verdict"])

    @property
    def differences(self) -> list[PairedDifference]:
        """The new variant minus the baseline, for each requirement."""
        return [each.difference for each in self._judged]

    @cached_property
    def record(self) -> Record:
        """What `minrl compare --require --json` prints. docs/gate.md describes its fields."""
        return of_requirements(self._comparisons, self._against, self._judged, self._warnings)

    def __bool__(self) -> bool:
        return self.passed

    def __repr__(self) -> str:
        compared = [each.difference for each in self._judged if not each.flaws]
        notes = [line for each in compared for line in (*each.notes, *collapse_lines([each]))]
        after = dict.fromkeys(filter(None, [*notes, not_excluded(compared), *method_lines(compared)]))
        return "\n".join([*(line for each in self._judged for line in lines(each)), *after])


def only_other(sources: Sequence[Runs], against: str | None, purpose: str = "--require tests") -> str:
    """The only variant other than the baseline."""
    others = sorted(set(everyone(sources, against or "")) - {against or ""})
    if len(others) != 1:
        raise ConfigError(f"{purpose} one variant: name it with --of ({', '.join(others) or 'there is no other'})")
    return others[0]

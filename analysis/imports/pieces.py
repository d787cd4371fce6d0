"""The values of one run on one benchmark, as the reader passes them on, and its notes and questions."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from minrl.analysis.imports import LoggedRun
from minrl.analysis.imports.scores import ScoresByStep

PLACEHOLDER_STEP = 1  # the step of values that have none, until they are placed at the end of their run


@dataclass(frozen=True)
class ImportDoubt:
    """An open question: the files allow more than one reading. It makes the study a draft.

    variants: those whose results depend on it; empty for all.
    axis: it only asks whether to average over this axis, so --at answers it.
    is_of_headline: it only asks which metric is the main result, so naming a metric answers it.
    ambiguous: names of metrics that do not answer it.
    """

    question: str
    variants: tuple[str, ...] = ()
    axis: str = ""
    is_of_headline: bool = False
    ambiguous: tuple[str, ...] = ()


@dataclass(frozen=True)
class ImportNote:
    """A decision that the user must know. other: what another reading does. options: the arguments that choose it."""

    text: str
    other: str = ""
    options: tuple[str, ...] = ()


@dataclass(frozen=True)
class RunPiece:
    """Values of one run, of one split and benchmark. What is not known is None or empty.

    run: the values. benchmark: with the conditions, such as ``gsm8k shots=5``. label: its name, for messages.
    problems: if the values are means over problems, the ids of these problems.
    scores: the result on each of them, by metric.
    is_numbered: `seed` only numbers repeated runs.
    """

    run: LoggedRun
    variant: str = ""
    seed: int | None = None
    split: str = ""
    benchmark: str = ""
    axes: Mapping[str, str] = field(default_factory=dict)
    has_steps: bool = True
    problems: frozenset[str] = frozenset()
    scores: Mapping[str, ScoresByStep] = field(default_factory=dict)
    is_numbered: bool = False
    label: str = ""

    @property
    def run_key(self) -> tuple[str, int | None, tuple[tuple[str, str], ...]]:
        """Equal for the pieces of one run."""
        return self.variant, self.seed, tuple(self.axes.items())

    @property
    def slot(self) -> tuple[object, ...]:
        """Equal for pieces that would overwrite each other's values."""
        return self.run_key, self.split, self.benchmark, self.has_steps

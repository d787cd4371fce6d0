"""The possible x axes of curves."""

from collections.abc import Mapping
from enum import StrEnum

from minrl.core import keys
from minrl.core.errors import ConfigError


class XAxis(StrEnum):
    """Training steps, or a cost that a run accumulates during training (evaluation is not counted)."""

    step = "step"
    generated_tokens = "generated_tokens"
    trained_tokens = "trained_tokens"
    wall_time = "wall_time"
    samples = "samples"

    @property
    def key(self) -> str | None:
        """The cumulative metric for this axis; None for the step itself."""
        return {
            XAxis.step: None,
            XAxis.generated_tokens: keys.PERF_GENERATED_TOKENS,
            XAxis.trained_tokens: keys.PERF_TRAINED_TOKENS,
            XAxis.wall_time: keys.PERF_WALL_TIME,
            XAxis.samples: "samples",  # derived, not logged (`spent`)
        }[self]

    @property
    def label(self) -> str:
        """The axis title, with the unit."""
        return {
            XAxis.step: "training step",
            XAxis.generated_tokens: "generated tokens",
            XAxis.trained_tokens: "trained tokens",
            XAxis.wall_time: "training time (s)",
            XAxis.samples: "sampled responses",
        }[self]

    @property
    def amount(self) -> str:
        """What is spent, without a unit."""
        return "training time" if self is XAxis.wall_time else self.label

    @property
    def at_equal(self) -> str:
        """`` at equal generated tokens``, to follow the name of an endpoint; empty for steps."""
        return "" if self is XAxis.step else f" at equal {self.amount}"


# Budgets at which runs can be compared, as users write them.
BUDGETS: Mapping[str, XAxis] = {
    **{axis.value: axis for axis in (XAxis.step, XAxis.generated_tokens, XAxis.trained_tokens, XAxis.samples)},
    "time": XAxis.wall_time,
}


def parse_budget(name: str, error_prefix: str = "budget") -> XAxis:
    """The budget with this name of `BUDGETS` or `XAxis`. Raises `ConfigError`, which begins with `error_prefix`."""
    if name in BUDGETS or name in list(XAxis):
        return BUDGETS.get(name) or XAxis(name)
    raise ConfigError(f"{error_prefix} {name!r} must be one of {', '.join(BUDGETS)}")

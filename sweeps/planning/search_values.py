"""Plans the values that a search may add beyond the listed ones. Their trials start only if the race needs them.

So a submission has all that its search can train, and a runner never has to plan.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

from minrl.core.errors import ConfigError
from minrl.core.values import parse_scalar
from minrl.sweeps.file.spec import SweepSpec
from minrl.sweeps.grid.sweep_grid import Axes, Scalar
from minrl.sweeps.planning.trials import PlannedTrial, expand_to_trials


def expand_with_search(
    spec: SweepSpec, seeds: Sequence[int], missing: list[str] | None, runs_dir: Path | None
) -> list[PlannedTrial]:
    """`expand_to_trials`, with the further values. They end before an invalid one, such as a share above 1."""

    def is_valid(candidate: SweepSpec) -> bool:
        try:
            expand_to_trials(candidate, seeds[:1], [], runs_dir)
        except ConfigError:
            return False
        return True

    if spec.search is not None:
        if spec.search["by"] is not None:
            spec.trainer.check_metric(spec.search["by"], spec.evaluations)
        with suppress(ConfigError):  # usually all are valid. If not, the slower way reports real mistakes
            return expand_to_trials(_add_further_values(spec, lambda _: True), seeds, missing, runs_dir)
        spec = _add_further_values(spec, is_valid)
    return expand_to_trials(spec, seeds, missing, runs_dir)


def _add_further_values(spec: SweepSpec, is_valid: Callable[[SweepSpec], bool]) -> SweepSpec:
    """They follow the listed ones, because a sweep takes some defaults from its first trial."""
    search = spec.search
    assert search is not None

    def extend(axes: Axes, with_axes: Callable[[Axes], SweepSpec]) -> Axes:
        extended = dict(axes)
        for key in [key for key in axes if key in search["settings"]]:
            for further in _list_further_values(key, axes[key], search["max_added"]):
                while further and not is_valid(with_axes({**extended, key: (axes[key][0], *further)})):
                    further.pop()
                extended[key] = (*extended[key], *further)
        return extended

    def extend_own(label: str) -> Axes:
        return extend(spec.own_axes[label], lambda axes: replace(spec, own_axes={**spec.own_axes, label: axes}))

    shared = extend(spec.axes, lambda axes: replace(spec, axes=axes))
    return replace(spec, axes=shared, own_axes={label: extend_own(label) for label in spec.own_axes})


def _list_further_values(key: str, listed: Sequence[Scalar], count: int) -> Iterator[list[Scalar]]:
    """For each end, the next numbers, from the nearest on."""
    from minrl.analysis.compare.best_values import extend_axis  # only here, because pandas is slow to import
    from minrl.analysis.runs.axis_rules import are_numbers

    numbers: list[Any] = [parse_scalar(value) if isinstance(value, str) else value for value in listed]
    if not are_numbers(numbers):
        return
    for find_end in (min, max):
        tried = numbers
        for _ in range(count):
            tried = [*tried, *set(extend_axis(key, tried, [find_end(tried)])).difference(tried)]
        yield tried[len(numbers) :]

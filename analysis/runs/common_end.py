"""Chooses the step at which runs of different lengths are compared: their longest common end.

A trial has an *end* at each step at which it had finished, also if it has continued since. The choice depends only on
these steps and on the settings, never on a score. `analysis.runs.earlier_ends` reads the runs at the chosen step.
"""

from collections.abc import Collection, Iterator, Sequence
from typing import NamedTuple

from minrl.analysis.runs import Runs
from minrl.analysis.runs.comparability import find_varying_columns, may_have_config_mismatch
from minrl.core import keys

STEPS = "trainer.steps"


class CommonEnd(NamedTuple):
    """The step at which runs are compared.

    is_lasting: the plan lets some runs end there. Otherwise, all are on their way to a later end.
    excepted: the ids of the longer runs that keep their length, because the sweep file asks for it.
    """

    step: int
    is_lasting: bool = False
    excepted: frozenset[str] = frozenset()


class _RunEnds(NamedTuple):
    """length: the planned one. last: the step at which it has ended for good; None if it has not."""

    run_id: str
    variant: str
    cell: tuple[str, str]  # its sweep and its point
    seed: int
    length: int
    last: float | None
    earlier: Collection[int]

    def has_end_at(self, step: int) -> bool:
        """A run that has ended early, as by diverging, has that end at all later steps."""
        return step in self.earlier or (self.last is not None and min(self.last, self.length) <= step <= self.length)


def choose_common_end(sources: Sequence[Runs], variants: Collection[str] | None = None) -> CommonEnd | None:
    """The end at which these variants have the most pairs of runs; None if that needs no earlier end.

    If several have equally many, it is the one with the most runs, and then the longest.
    """
    if not any(source.earlier_ends for source in sources) or any(source.until is not None for source in sources):
        return None
    runs: list[_RunEnds] = []
    excepted: set[str] = set()
    for source in sources:
        of_source = list(_iter_run_ends(source))
        defined = _find_cells_defined_by_length(source, of_source)
        excepted |= {run.run_id for run in of_source if run.cell in defined}
        runs += [run for run in of_source if run.cell not in defined and run.variant in (variants or [run.variant])]
    steps = {step for run in runs for step in (*run.earlier, run.length)}
    step = max(steps, key=lambda candidate: (*_count_pairs_and_runs(runs, candidate), candidate), default=0)
    continued = {run.cell for run in runs if step in run.earlier}
    if not continued:
        return None
    is_lasting = any(run.length == step for run in runs)
    if is_lasting:
        excepted |= {run.run_id for run in runs if run.length > step and run.cell not in continued}
    return CommonEnd(step, is_lasting, frozenset(excepted))


def _iter_run_ends(runs: Runs) -> Iterator[_RunEnds]:
    columns = map(runs.read_column, ("run_id", "sweep", "variant", "point", "seed", STEPS, "state"))
    for run_id, sweep, variant, point, seed, length, state, last in zip(*columns, runs.step_ranges[1], strict=True):
        if length:  # a custom trainer has none
            end = last if state in keys.ENDED else None
            yield _RunEnds(run_id, variant, (sweep, point), seed, int(length), end, runs.earlier_ends.get(run_id, ()))


def _count_pairs_and_runs(runs: Sequence[_RunEnds], step: int) -> tuple[int, int]:
    ended = [run for run in runs if run.has_end_at(step)]
    return len({(run.variant, run.seed) for run in ended}) - len({run.seed for run in ended}), len(ended)


def _find_cells_defined_by_length(source: Runs, runs: Sequence[_RunEnds]) -> set[tuple[str, str]]:
    """The grid cells that differ from a shorter one only in their length. At its end, the two would be the same."""
    examples = {run.cell: run for run in runs}.values()
    return {
        longer.cell
        for longer in examples
        for shorter in examples
        if shorter.length < longer.length
        and shorter.cell[1] != longer.cell[1]
        and not may_have_config_mismatch(find_varying_columns(source, (shorter.run_id, longer.run_id)), (STEPS,))
    }

"""Finds the earlier verdicts on a pair of variants: with fewer seeds, or at another length of training.

They are verdicts on the variants, so it does not matter at which values these were best then.
"""

from collections.abc import Hashable, Iterator, Sequence
from itertools import chain
from typing import NamedTuple

from minrl.analysis.compare.former_cells import Values, find_former_cells
from minrl.analysis.compare.notes import ComparisonNote, NoteKind
from minrl.analysis.compare.run_usage import join_with_conjunction
from minrl.analysis.compare.selection import RunIdsByPair
from minrl.analysis.compare.tries import list_tried_ids
from minrl.analysis.runs import UNTRAINED_SUFFIX, Runs
from minrl.analysis.runs.axis_rules import BEST
from minrl.analysis.runs.replicates import BASE_SEED
from minrl.analysis.statistics.means import MIN_UNITS
from minrl.core import keys
from minrl.records.plan import EMPTY_PLAN


class EarlierLooks(NamedTuple):
    """sizes: the number of units at each look, and last the present one; empty if no seeds were added after a look.

    lengths: the other lengths of training at which the pair had a verdict.
    """

    sizes: tuple[int, ...] = ()
    lengths: tuple[Values, ...] = ()


def find_earlier_looks(pool: Runs, sides: Sequence[RunIdsByPair], is_paired: bool) -> EarlierLooks:
    """A look needs enough of the compared units for a test.

    So it is void once its trials are trained again, or left out by `--only-seeds`.
    """
    return EarlierLooks(_count_units_at_looks(pool, sides, is_paired), _list_other_lengths(pool, sides))


def note_earlier_looks(variants: Sequence[str], looks: EarlierLooks) -> Iterator[ComparisonNote]:
    if looks.sizes:
        sizes = join_with_conjunction(looks.sizes[:-1])
        text = f"seeds were added after a verdict on {sizes} seeds, so p is corrected"
        yield ComparisonNote(NoteKind.earlier_looks, variants, text, "tested again")
    if looks.lengths:
        lengths = join_with_conjunction(", ".join(f"{name}={n}" for name, n in length) for length in looks.lengths)
        text = f"there was a verdict with {lengths}, so p is corrected"
        yield ComparisonNote(NoteKind.earlier_looks, variants, text, "tested again")


def _count_units_at_looks(pool: Runs, sides: Sequence[RunIdsByPair], is_paired: bool) -> tuple[int, ...]:
    """Without pairs, the number is the mean of both sides."""
    looks = pool.cached(_iter_seen_runs, lambda: list(_iter_seen_runs(pool)))

    def count_units(seen: frozenset[str] | None) -> int:
        of, against = ({key.unit for key, row in side.items() if seen is None or seen >= set(row)} for side in sides)
        if is_paired:
            of = against = of & against
        return (len(of) + len(against) + 1) // 2 if min(len(of), len(against)) >= MIN_UNITS else 0

    sizes = sorted({count_units(seen) for seen in (*looks, None)} - {0}) if looks else []
    return tuple(sizes) if len(sizes) > 1 else ()


def _iter_seen_runs(pool: Runs) -> Iterator[frozenset[str]]:
    """For each look, the ids of the runs whose variant had a result with their seed, at any value."""
    places = _place_trials(pool)
    former = find_former_cells(pool)
    trial_ids = dict(zip(pool.read_column("run_id"), pool.read_column("trial_id"), strict=True))
    replaced = {
        run: {cell.result.trial["trial_id"] for cell in cells if cell.result and (cell.values or cell.length)}
        for run, cells in former.items()
    }
    for seen in _iter_seen_trials(pool):
        seen_places = {places.get(trial_id, trial_id) for trial_id in seen}
        yield frozenset(
            run
            for run, trial_id in trial_ids.items()
            if places.get(trial_id, trial_id) in seen_places or not seen.isdisjoint(replaced.get(run, ()))
        )


def _place_trials(pool: Runs) -> dict[str, Hashable]:
    """By trial id, what the trials have in common among which a best value is chosen."""
    places: dict[str, Hashable] = {}
    for source in pool.pooled_from or (pool,):
        bases = frozenset(source.read_column(BASE_SEED))
        for entry in (source.plan or EMPTY_PLAN).get("trials", ()):
            values = [pair for pair in entry["axes"].items() if pool.axis_rules.get(pair[0]) != BEST]
            places[entry["trial_id"]] = entry["variant"], entry["seed"], bases, repr(values)
    return places


def _iter_seen_trials(pool: Runs) -> Iterator[set[str]]:
    """For each look, the ids of the trials that had ended. The start of a pooled sweep is a look at earlier ones.

    Looks are submissions, so a sweep of a release that recorded none has no looks.
    """
    sources = [source for source in pool.pooled_from or (pool,) if source.are_trials and len(source.runs)]
    for source in sources:
        plan = source.plan or EMPTY_PLAN
        before: set[str] = set()
        for other in (other for other in sources if other is not source and "submission" in plan):
            is_earlier = other.runs["state"].isin(keys.ENDED) & (other.runs["started"] < source.runs["started"].min())
            before.update(other.runs.loc[is_earlier, "trial_id"].dropna())
        looks = plan.get("earlier_looks", ())
        for count in range(len(looks) + 1):
            if seen := before.union(chain.from_iterable(looks[:count])):
                yield seen


def _list_other_lengths(pool: Runs, sides: Sequence[RunIdsByPair]) -> tuple[Values, ...]:
    """Those of the side with more of them. One side may have stayed as it was, but it must have had its results.

    An earlier version counts once, as a try.
    """
    former = find_former_cells(pool)
    counted = list_tried_ids(pool)
    by_side = []
    for side in sides:
        units: dict[Values, set[tuple[int, int]]] = {}
        trained = [(key.unit, run) for key, row in side.items() for run in row if not run.endswith(UNTRAINED_SUFFIX)]
        for unit, run in trained:
            for cell in former.get(run, ()):
                if cell.result is not None and cell.result.trial["trial_id"] not in counted:
                    units.setdefault(cell.length, set()).add(unit)
        lengths = [length for length, seen in units.items() if len(seen) >= MIN_UNITS]
        if trained and not lengths:
            return ()
        by_side.append(tuple(filter(None, lengths)))
    return max(by_side, key=len)

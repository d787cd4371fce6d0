"""Finds the sizes at which a pair of variants already had a verdict, before seeds were added to their sweep."""

from collections.abc import Iterator, Sequence
from itertools import chain

from minrl.analysis.compare.notes import ComparisonNote, NoteKind
from minrl.analysis.compare.run_usage import join_with_conjunction
from minrl.analysis.compare.selection import RunIdsByPair
from minrl.analysis.runs import Runs
from minrl.analysis.statistics.means import MIN_UNITS
from minrl.records.plan import EMPTY_PLAN


def count_units_at_looks(pool: Runs, sides: Sequence[RunIdsByPair], is_paired: bool) -> tuple[int, ...]:
    """The number of units at each earlier look that allowed a test, and last the present number. Empty without any.

    Only the compared runs count. So a look is void once its trials are trained again, or left out by `--only-seeds`.
    Without pairs, the number is the mean of both sides.
    """
    looks = pool.cached(count_units_at_looks, lambda: list(_iter_seen_runs(pool)))

    def count_units(seen: frozenset[str] | None) -> int:
        of, against = ({key.unit for key, row in side.items() if seen is None or seen >= set(row)} for side in sides)
        if is_paired:
            of = against = of & against
        return (len(of) + len(against) + 1) // 2 if min(len(of), len(against)) >= MIN_UNITS else 0

    sizes = sorted({count_units(seen) for seen in (*looks, None)} - {0}) if looks else []
    return tuple(sizes) if len(sizes) > 1 else ()


def note_earlier_looks(variants: Sequence[str], sizes: Sequence[int]) -> Iterator[ComparisonNote]:
    if sizes:
        text = f"seeds were added after a verdict on {join_with_conjunction(sizes[:-1])} seeds, so p is corrected"
        yield ComparisonNote(NoteKind.earlier_looks, variants, text, "tested again")


def _iter_seen_runs(pool: Runs) -> Iterator[frozenset[str]]:
    """For each look of each sweep, the ids of the runs that had finished."""
    trial_ids = dict(zip(pool.read_column("run_id"), pool.read_column("trial_id"), strict=True))
    for source in pool.pooled_from or (pool,):
        looks = (source.plan or EMPTY_PLAN).get("earlier_looks", ())
        for count in range(1, len(looks) + 1):
            seen = set(chain.from_iterable(looks[:count]))
            yield frozenset(run for run, trial_id in trial_ids.items() if trial_id in seen)

"""Notes on variants that train on other data, skip updates, continue others, or train exactly like others."""

from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import chain
from statistics import fmean

from minrl.analysis.compare.compared_runs import ComparedRuns
from minrl.analysis.compare.notes import ComparisonNote, NoteKind
from minrl.analysis.measures.endpoints import FINAL_PREFIX, HELD_OUT_PREFIX
from minrl.analysis.measures.x_axis import XAxis
from minrl.core import keys
from minrl.core.guessed_verdicts import GUESSED_NOTE, has_guessed_verdicts
from minrl.core.values import join_truncated

# The metrics that record such a change, each with the text for its mean over the steps.
_DATA_CHANGE_TEXTS = {
    keys.BATCH_EXTRA_RESPONSES: "samples {size:.3g} {more} responses per step",
    keys.BATCH_EXTRA_UPDATES: "takes {size:.3g} {more} updates per step",
    keys.BATCH_OTHER_PROBLEMS: "trains on other problems or prompts ({size:.0%} of its responses)",
}
_START_FROM = "trainer.start_from"
_UPDATES_PER_STEP = "trainer.updates_per_step"
_MIN_SKIPPED_GAP = 0.01  # share of the updates; nearly every long run of a filter skips one or two
_TRAINING_METRICS = (
    keys.ACTOR_GRAD_NORM,
    keys.ROLLOUT_ENTROPY,
    keys.ROLLOUT_KL_K1,
    keys.REWARD_ACCURACY,
    HELD_OUT_PREFIX,
    FINAL_PREFIX,
)
_EQUAL_TOKENS_ADVICE = "also compare at equal tokens, with --budget generated_tokens"
_MIN_DISTINCT_VALUES = 5  # different values


def build_training_notes(runs: ComparedRuns, budget: XAxis) -> Iterator[ComparisonNote]:
    """The notes for both sides. Extra data favours a variant at equal steps, so they then suggest equal tokens."""
    for name, variants, side in zip(runs.names, runs.variants, runs.sides, strict=True):
        if changes := list(_describe_data_changes(runs, side)):
            advice = _EQUAL_TOKENS_ADVICE if budget is XAxis.step else ""
            yield ComparisonNote(NoteKind.other_data, variants, f"{name} {' and '.join(changes)}", advice=advice)
        if starts := _list_fork_origins(runs, side):
            text = (
                f"{name} continues {join_truncated(starts, 3)} of the same seed, so these runs are not independent of "
                "each other"
            )
            yield ComparisonNote(NoteKind.fork, variants, text)
    yield from _note_skipped_updates(runs)
    if runs.endpoint.is_share and has_guessed_verdicts(runs.histories.runs.all_keys):
        yield ComparisonNote(
            NoteKind.guessed_verdicts, runs.all_variants, GUESSED_NOTE, "trained without task.correct_from"
        )
    if _have_identical_curves(runs):
        text = "{} has logged the same curves as {}, so these runs show no effect of the change".format(*runs.names)
        yield ComparisonNote(NoteKind.identical, runs.all_variants, text)


def _note_skipped_updates(runs: ComparedRuns) -> Iterator[ComparisonNote]:
    """A note on each variant that skipped updates, unless all compared variants skipped about the same share."""
    pool = runs.histories.runs
    if keys.BATCH_EMPTY_UPDATES not in pool.logged:
        return
    skipped, planned = Counter[str](), Counter[str]()
    curves, extra = runs.curves(keys.BATCH_EMPTY_UPDATES), runs.curves(keys.BATCH_EXTRA_UPDATES)
    for run, variant, per_step in zip(*map(pool.read_column, ("run_id", "variant", _UPDATES_PER_STEP)), strict=True):
        if run in curves and per_step is not None:
            skipped[variant] += round(sum(curves[run]))
            planned[variant] += round(per_step * len(curves[run]) + sum(extra.get(run, ())))
    shares = [skipped[variant] / count for variant, count in planned.items() if count]
    if shares and max(shares) - min(shares) >= _MIN_SKIPPED_GAP:
        for variant in filter(skipped.get, planned):
            text = f"{pool.display_names.name_variant(variant)} skipped {skipped[variant]} of {planned[variant]}"
            yield ComparisonNote(NoteKind.skipped_updates, (variant,), text, "updates with only rejected responses")


def _have_identical_curves(runs: ComparedRuns) -> bool:
    """Whether both sides have the same curves of training. Imports report this when they read the files."""
    if not runs.are_planned:
        return False
    has_evidence = False
    for key in _TRAINING_METRICS if runs.has_standard_settings else runs.metrics:
        curves = runs.curves(key)
        of, against = (sorted(curves.get(run, []) for run in side) for side in runs.sides)
        if of != against:
            return False
        # All variants sample the same responses in their first step, and short curves of accuracy agree by chance.
        min_distinct = 2 if key == keys.ROLLOUT_ENTROPY else _MIN_DISTINCT_VALUES
        has_evidence |= any(len(set(curve)) >= min_distinct for curve in of)
    return has_evidence


def _describe_data_changes(runs: ComparedRuns, side: Sequence[str]) -> Iterator[str]:
    for key in _DATA_CHANGE_TEXTS:
        if key in runs.histories.runs.logged:
            curves = runs.curves(key)
            values = list(chain.from_iterable(curves.get(run, ()) for run in side))
            if values and (mean := fmean(values)):
                yield _DATA_CHANGE_TEXTS[key].format(size=abs(mean), more="more" if mean > 0 else "fewer")


def _list_fork_origins(runs: ComparedRuns, side: Sequence[str]) -> list[str]:
    pool = runs.histories.runs
    if _START_FROM not in pool.runs:
        return []
    by_run = pool.cached(
        _list_fork_origins, lambda: dict(zip(pool.read_column("run_id"), pool.read_column(_START_FROM), strict=True))
    )
    return sorted({by_run[run] for run in side if by_run.get(run) is not None})

"""Counts the results that the user has seen, and that the sweep file no longer has.

The rule: a try keeps the row that it had. It does not matter whether it differs from the present rows by a value, by
its code or by its label. p is corrected for these rows as if they were still in the table. The values of a search have
shared one row, so they stay one try, and `rivals` allows for the choice among them.
"""

from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from math import isclose
from typing import NamedTuple

from minrl.analysis.compare.endpoint_lookup import EndpointLookup
from minrl.analysis.compare.former_cells import CellSettings, TrialHistory, Values, list_seeds, read_trial_history
from minrl.analysis.compare.notes import ComparisonNote, NoteKind
from minrl.analysis.compare.rivals import measure_scores
from minrl.analysis.compare.run_usage import join_with_conjunction
from minrl.analysis.compare.selection import RunSelection
from minrl.analysis.measures.benchmarks import with_benchmark_mean
from minrl.analysis.runs import Runs
from minrl.core.errors import ConfigError
from minrl.core.values import join_truncated, pluralize
from minrl.records.display_names import DisplayNames
from minrl.records.tried import TriedTrial

_MAX_NAMED = 6
type _Place = tuple[str, tuple[int, int]]  # the settings without the length, and the seed with that of the base model


@dataclass(frozen=True)
class Try:
    """One former row.

    name: its label at that time. variant: the present variant of which it is an earlier version; None if there is none.
    cells: the settings at which it ran. seeds: those with a result, each with the seed of its base model.
    inputs: the hashes of its code and data.
    rivals: if it is a variant of another sweep, the present variants that have shared its table. It counts for these.
    """

    name: str
    variant: str | None
    cells: tuple[CellSettings, ...]
    seeds: frozenset[tuple[int, int]]
    trial_ids: frozenset[str]
    inputs: frozenset[str]
    rivals: frozenset[str] | None = None


class CountedTries(NamedTuple):
    """The tries with a result for one of a comparison's seeds.

    of_table: those that a table of all variants counts. of_pair: without what other present variants and other
    sweeps have tried.
    """

    of_table: Sequence[Try] = ()
    of_pair: Sequence[Try] = ()


def select_counted_tries(tries: Sequence[Try], selection: RunSelection) -> CountedTries:
    """An edit that trains both sides again is one more comparison. So the side with more versions counts."""
    seeds = {(run.place.seed, run.place.origin) for run in selection.runs if run.has_ended}
    seen = [tried for tried in tries if not seeds.isdisjoint(tried.seeds)]
    of_baseline = [tried for tried in seen if tried.variant in selection.against]
    of_others = [tried for tried in seen if tried.variant not in selection.against]
    of_others = [tried for tried in of_others if tried.rivals is None or not tried.rivals.isdisjoint(selection.of)]
    of_variant = [tried for tried in of_others if tried.variant in (None, *selection.of) and tried.rivals is None]
    return CountedTries(max(of_others, of_baseline, key=len), max(of_variant, of_baseline, key=len))


def note_tries(tries: Sequence[Try], variants: Collection[str], names: DisplayNames) -> Iterator[ComparisonNote]:
    versions = Counter(tried.variant for tried in tries if tried.variant is not None)
    removed = Counter(tried.name for tried in tries if tried.variant is None)
    parts = [f"{pluralize(count, 'earlier version')} of {names.name_variant(name)}" for name, count in versions.items()]
    parts += [name if count == 1 else f"{count} versions of {name}" for name, count in removed.items()]
    if parts:
        listed = join_with_conjunction(parts) if len(parts) <= _MAX_NAMED else join_truncated(parts, _MAX_NAMED)
        yield ComparisonNote(NoteKind.tries, variants, listed, "earlier tries, for which p is corrected")


def list_tries(runs: Runs) -> Sequence[Try]:
    """All former rows of the sweeps of these runs, oldest first."""
    history = read_trial_history(runs)
    return [] if history is None else runs.cached(Try, lambda: list(_iter_tries(runs, history)))


def list_tried_ids(runs: Runs) -> set[str]:
    """The ids of the trials of all tries."""
    return {trial_id for tried in list_tries(runs) for trial_id in tried.trial_ids}


class _Result(NamedTuple):
    """A recorded trial. headline: the name of its main result."""

    trial: TriedTrial
    settings: CellSettings
    headline: str

    @property
    def seeds(self) -> tuple[int, int]:
        return self.trial["seed"], self.trial["base_seed"]

    @property
    def place(self) -> _Place:
        return _format_values(self.settings.values), self.seeds

    @property
    def score(self) -> float | None:
        """None if the trial has failed in any way."""
        return None if self.trial.get("diverged") else self.trial["scores"].get(self.headline)


type _Version = dict[tuple[_Place, Values], _Result]  # the results of one row, by their place and length


def _iter_tries(runs: Runs, history: TrialHistory) -> Iterator[Try]:
    present, counted = _PresentResults(runs, history), list[_Version]()
    for name, version in _group_versions(history):
        variant = history.find_present_variant(name)
        # An edit after a divergence is a repair. But a variant that is removed after one has had a row.
        seen = [
            result
            for result in version.values()
            if result.trial["scores"] and not (variant is not None and result.trial.get("diverged"))
        ]
        is_present = _all_agree([present.has_result(result) for result in version.values()])
        if seen and not is_present and not any(_is_repeat(version, other) for other in counted):
            counted.append(version)
            cells = {repr(result.settings): result.settings for result in version.values()}
            trial_ids = frozenset(result.trial["trial_id"] for result in version.values())
            inputs = frozenset(result.trial["inputs"] for result in version.values())
            seeds = frozenset(result.seeds for result in seen)
            rivals = None if variant else _list_variants_of_source(history, name)
            yield Try(name, variant, tuple(cells.values()), seeds, trial_ids, inputs, rivals)


def _list_variants_of_source(history: TrialHistory, name: str) -> frozenset[str] | None:
    """For a name such as ``SWEEP/VARIANT``, the present variants that come from that sweep."""
    source, slash, _ = name.partition("/")
    names = {cell["variant"] for cell, _ in history.tried if cell["variant"].startswith(f"{source}/")}
    return frozenset(filter(None, map(history.find_present_variant, names))) if slash else None


def _group_versions(history: TrialHistory) -> list[tuple[str, _Version]]:
    """The recorded trials by their label, code, data and settings, apart from those with a best value.

    Trials that were trained again with all of these unchanged are a further version, as after an edit of another file.
    """
    versions: dict[tuple[str, str, str, int], _Version] = {}
    repeats, known = Counter[tuple[object, ...]](), set[str]()
    for cell, settings in history.tried:
        shared = _format_values(settings.values, settings.chosen)
        for trial in cell["trials"]:
            if trial["trial_id"] not in known:  # a new label or more steps record a trial again
                known.add(trial["trial_id"])
                result = _Result(trial, settings, cell["headline"])
                row, slot = (cell["variant"], trial["inputs"], shared), (result.place, settings.length)
                repeats[row, slot] += 1
                versions.setdefault((*row, repeats[row, slot]), {})[slot] = result
    return [(key[0], version) for key, version in versions.items()]


class _PresentResults:
    """The trials that the sweep file still has."""

    def __init__(self, runs: Runs, history: TrialHistory) -> None:
        self._endpoints, self._history = EndpointLookup(with_benchmark_mean(runs)), history
        self._scores: dict[str, Mapping[str, float]] = {}
        self._runs: dict[_Place, list[tuple[str, Values, str]]] = {}
        self._cells: dict[str, list[CellSettings]] = {}  # by the hash of their inputs
        for run_id, trial_id, seeds in list_seeds(runs):
            if (planned := history.find_planned(trial_id)) is not None:
                settings, inputs = planned
                place = _format_values(settings.values), seeds
                self._runs.setdefault(place, []).append((run_id, settings.length, inputs))
                if settings not in self._cells.setdefault(inputs, []):
                    self._cells[inputs].append(settings)

    def has_result(self, result: _Result) -> bool | None:
        """Whether one of them is this trial, or has repeated it. None if there are no two results to compare.

        The same training at another length is no try, but a look (`earlier_looks`). Neither is a value that has left
        the search of a present row.
        """
        runs = self._runs.get(result.place, ())
        is_continued = any(
            length != result.settings.length and inputs == result.trial["inputs"] for _, length, inputs in runs
        )
        if is_continued or self._history.find_planned(result.trial["trial_id"]) is not None:
            return True
        if not runs:
            chosen, cells = result.settings.chosen, self._cells.get(result.trial["inputs"], ())
            row = _format_values(result.settings.values, chosen)
            return True if chosen and any(_format_values(cell.values, chosen) == row for cell in cells) else None
        if result.score is None:
            return None
        return any(_are_equal(result.score, self._measure(result.headline).get(run_id)) for run_id, *_ in runs)

    def _measure(self, name: str) -> Mapping[str, float]:
        if name not in self._scores:
            try:
                self._scores[name] = measure_scores(self._endpoints.runs, name, self._endpoints.define(name)).by_run
            except ConfigError:  # the present trials log other metrics
                self._scores[name] = {}
        return self._scores[name]


def _is_repeat(version: _Version, other: _Version) -> bool:
    """An edit that has changed no result is no further try."""
    return version.keys() <= other.keys() and all(_are_equal(version[key].score, other[key].score) for key in version)


def _all_agree(answers: Sequence[bool | None]) -> bool:
    return set(answers) - {None} == {True}


def _are_equal(first: float | None, second: float | None) -> bool:
    return first is not None and second is not None and isclose(first, second, rel_tol=1e-12)


def _format_values(values: Mapping[str, object], left_out: Collection[str] = ()) -> str:
    return repr(sorted(pair for pair in values.items() if pair[0] not in left_out))

"""Handles replicates: the seeds of runs and of their base models, over which means are taken."""

import logging
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import cache
from typing import NamedTuple

import pandas as pd

from minrl.analysis.runs import Runs
from minrl.analysis.runs.contents import find_standard_runs
from minrl.core import keys
from minrl.core.seeds import format_seed_ranges as format_seed_ranges

BASE_SEED = "model.base_seed"
BaseModelIds = Sequence[str | None]  # of the base model of each run; None for a pretrained model

log = logging.getLogger(__name__)


def list_base_seeds(runs: Runs) -> list[int]:
    """The seeds of the base models in order; empty if the configuration has none."""
    if BASE_SEED not in runs.runs:
        return []
    return sorted(int(base) for base in runs.runs[BASE_SEED].dropna().unique())


def has_base_model_per_seed(runs: Runs) -> bool:
    """Whether each seed has its own base model, with the same seed (model.base_seed=null)."""
    return len(list_base_seeds(runs)) > 1 and bool((runs.runs[BASE_SEED] == runs.runs["seed"]).all())


def renumber_bases(sources: Sequence[Runs]) -> list[Runs]:
    """Gives copies of a trained base model their own numbers in `BASE_SEED`, if one run was made on several.

    The same recipe and seed result in different weights on other processors or with other code. The first of these base
    models keeps its seed. The next one gets a number that is 100 higher, or more if there are as many seeds, and a
    warning is logged. If the machines have only divided the runs among them, the copies count as one base model.
    """
    if len(sources) == 1 and sources[0].cached(renumber_bases, lambda: _has_unique_base_weights(sources[0])):
        return list(sources)
    seeds = [base for runs in sources for base in list_base_seeds(runs)]
    offset = 10 ** max(2, len(str(max(seeds, default=0))))
    by_seed: dict[int, dict[str, int]] = {}
    base_ids = _identify_base_models(sources)
    for runs, identifiers in zip(sources, base_ids, strict=True):
        for seed, weights in _list_distinct_bases(runs, identifiers):
            number_by_weights = by_seed.setdefault(seed, {})
            number_by_weights.setdefault(weights, seed + offset * len(number_by_weights))
    repeated = _find_bases_with_repeated_runs(sources, base_ids)
    ambiguous = {seed: numbers for seed, numbers in by_seed.items() if len(numbers) > 1 and seed in repeated}
    if not ambiguous:
        return list(sources)
    _warn_of_renumbering(
        format_seed_ranges(ambiguous),
        _format_first_two(dict.fromkeys(weights for numbers in ambiguous.values() for weights in numbers)),
        format_seed_ranges(number for numbers in ambiguous.values() for number in numbers.values()),
    )
    origins = {number: seed for seed, numbers in ambiguous.items() for number in numbers.values()}
    return [
        replace(runs, runs=_replace_base_seeds(runs.runs, identifiers, ambiguous), base_origins=origins)
        for runs, identifiers in zip(sources, base_ids, strict=True)
    ]


def get_base_weights_ids(runs: Runs) -> Mapping[str, str]:
    """Maps each run id to the identifier of its base model's weights, if minrl has trained that model."""

    def find() -> dict[str, str]:
        rows = zip(runs.read_column("run_id"), _identify_base_models([runs])[0], strict=True)
        return {run_id: weights for run_id, weights in rows if weights is not None}

    return runs.cached(get_base_weights_ids, find)


def _find_bases_with_repeated_runs(sources: Sequence[Runs], base_ids: Sequence[BaseModelIds]) -> set[int]:
    """The seeds of the base models that have one variant and seed on several copies."""
    copies: dict[tuple[int, str, int], set[str]] = {}
    for runs, identifiers in zip(sources, base_ids, strict=True):
        columns = map(runs.read_column, (BASE_SEED, "variant", "seed"))
        for base, variant, seed, weights in zip(*columns, identifiers, strict=True):
            if base is not None and weights is not None:
                copies.setdefault((int(base), variant, seed), set()).add(weights)
    return {base for (base, _, _), weights in copies.items() if len(weights) > 1}


def _has_unique_base_weights(runs: Runs) -> bool:
    seeds = [seed for seed, _ in _list_distinct_bases(runs, _identify_base_models([runs])[0])]
    return len(seeds) == len(set(seeds))


@cache
def _warn_of_renumbering(seeds: str, weights: str, numbers: str) -> None:
    """Warns once, although a page pools the same runs for each of its views."""
    log.warning(
        "for model.base_seed %s there are base models of several weights (%s): they are treated as separate bases, %s",
        seeds,
        weights,
        numbers,
    )


def _format_first_two(names: Iterable[str]) -> str:
    first, second, *more = names
    return f"{first}, {second} and {len(more)} more" if more else f"{first} and {second}"


def _list_distinct_bases(runs: Runs, base_ids: BaseModelIds) -> list[tuple[int, str]]:
    """The seed and the weights of each trained base model."""
    distinct = dict.fromkeys(zip(runs.read_column(BASE_SEED), base_ids, strict=True))
    return [(int(seed), weights) for seed, weights in distinct if seed is not None and weights is not None]


def _replace_base_seeds(
    table: pd.DataFrame, base_ids: BaseModelIds, numbers: Mapping[int, Mapping[str, int]]
) -> pd.DataFrame:
    if BASE_SEED not in table:
        return table
    rows = zip(table[BASE_SEED], base_ids, strict=True)
    return table.assign(**{BASE_SEED: [numbers.get(seed, {}).get(weights or "", seed) for seed, weights in rows]})


def _identify_base_models(sources: Sequence[Runs]) -> list[BaseModelIds]:
    """An identifier for the base model of each run, for each source.

    It is the hash of the weights. Runs of earlier versions did not record one. They get the hash of the other runs with
    their seed and kind of processor if these all agree, and otherwise the name of the processor.
    """
    by_source = [list(_read_base_records(runs)) for runs in sources]
    hashes: dict[tuple[int | None, str | None], set[str]] = {}
    for records in by_source:
        for seed, weights, processor in records:
            if seed is not None and weights is not None and processor is not None:
                hashes.setdefault((seed, processor), set()).add(weights)
    inferred = {machine: min(candidates) for machine, candidates in hashes.items() if len(candidates) == 1}
    return [
        [weights or inferred.get((seed, processor), processor) for seed, weights, processor in records]
        for records in by_source
    ]


class _BaseRecord(NamedTuple):
    """What a run has recorded about its base model. processor: None unless minrl has trained the model."""

    seed: int | None
    weights: str | None
    processor: str | None


def _read_base_records(runs: Runs) -> Iterator[_BaseRecord]:
    names = (BASE_SEED, keys.PARAM_BASE_WEIGHTS, "hardware", "model.path")
    rows = zip(*map(runs.read_column, names), find_standard_runs(runs.runs), strict=True)
    for seed, weights, hardware, model, is_standard in rows:
        has_processor = hardware is not None and model is None and is_standard
        # The number of cores does not matter, because base models are trained with their own number of threads.
        processor = re.sub(r"^\d+ cores of ", "", hardware) if has_processor else None
        yield _BaseRecord(seed, None if weights is None else str(weights), processor)

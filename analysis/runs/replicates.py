"""Handles replicates: the seeds of runs and of their base models, over which means are taken."""

from __future__ import annotations

import logging
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import cache
from typing import Any

import pandas as pd

from minrl.analysis.runs import Runs
from minrl.core import keys

BASE_SEED = "model.base_seed"

log = logging.getLogger(__name__)


def bases(runs: Runs) -> list[int]:
    """The seeds of the base models in order; empty if the configuration has none."""
    if BASE_SEED not in runs.runs:
        return []
    return sorted(int(base) for base in runs.runs[BASE_SEED].dropna().unique())


def own_bases(runs: Runs) -> bool:
    """Whether each seed has its own base model, with the same seed (model.base_seed=null)."""
    return len(bases(runs)) > 1 and bool((runs.runs[BASE_SEED] == runs.runs["seed"]).all())


def renumber_bases(sources: Sequence[Runs]) -> list[Runs]:
    """Gives copies of a trained base model their own numbers in `BASE_SEED`, if one run was made on several.

    The same recipe and seed result in different weights on other processors or with other code. The first of these base
    models keeps its seed. The next one gets a number that is 100 higher, or more if there are as many seeds, and a
    warning is logged. If the machines have only divided the runs among them, the copies count as one base model.
    """
    if len(sources) == 1 and sources[0].cached(renumber_bases, lambda: _has_one_base_per_seed(sources[0].runs)):
        return list(sources)
    seeds = [base for runs in sources for base in bases(runs)]
    offset = 10 ** max(2, len(str(max(seeds, default=0))))
    by_seed: dict[int, dict[str, int]] = {}
    trained = _trained_bases([runs.runs for runs in sources])
    for runs, identifiers in zip(sources, trained, strict=True):
        for seed, weights in _distinct_bases(runs.runs, identifiers):
            of_seed = by_seed.setdefault(seed, {})
            of_seed.setdefault(weights, seed + offset * len(of_seed))
    repeated = _with_repeated_runs(sources, trained)
    ambiguous = {seed: numbers for seed, numbers in by_seed.items() if len(numbers) > 1 and seed in repeated}
    if not ambiguous:
        return list(sources)
    _warn_of_renumbering(
        seed_range(ambiguous),
        _few(dict.fromkeys(weights for numbers in ambiguous.values() for weights in numbers)),
        seed_range(number for numbers in ambiguous.values() for number in numbers.values()),
    )
    origins = {number: seed for seed, numbers in ambiguous.items() for number in numbers.values()}
    return [
        replace(runs, runs=_renumbered(runs.runs, identifiers, ambiguous), base_origins=origins)
        for runs, identifiers in zip(sources, trained, strict=True)
    ]


def base_copies(runs: Runs) -> Mapping[str, str]:
    """By run_id, what identifies the weights of a base model that minrl has trained."""

    def find() -> dict[str, str]:
        table = runs.runs[["run_id"]].assign(weights=_trained_bases([runs.runs])[0]).dropna()
        return dict(zip(table["run_id"], table["weights"], strict=True))

    return runs.cached(base_copies, find)


def _with_repeated_runs(sources: Sequence[Runs], trained: Sequence[pd.Series[Any]]) -> set[int]:
    """The seeds of the base models that have one variant and seed on several copies."""
    copies: dict[tuple[int, str, int], set[str]] = {}
    for runs, identifiers in zip(sources, trained, strict=True):
        if BASE_SEED in runs.runs:
            table = runs.runs[[BASE_SEED, "variant", "seed"]].assign(weights=identifiers).dropna()
            for base, variant, seed, weights in table.itertuples(index=False):
                copies.setdefault((int(base), variant, seed), set()).add(weights)
    return {base for (base, _, _), weights in copies.items() if len(weights) > 1}


def _has_one_base_per_seed(table: pd.DataFrame) -> bool:
    recorded = _recorded(table)
    if recorded["weights"].isna().all() and recorded["processor"].nunique() < 2:  # such as all pretrained models
        return True
    seeds = [seed for seed, _ in _distinct_bases(table, _trained_bases([table])[0])]
    return len(seeds) == len(set(seeds))


@cache
def _warn_of_renumbering(seeds: str, weights: str, numbers: str) -> None:
    """Cached so that the warning appears once, although a page pools the same runs for each of its views."""
    log.warning(
        "for model.base_seed %s there are base models of several weights (%s): they are treated as separate bases, %s",
        seeds,
        weights,
        numbers,
    )


def _few(names: Iterable[str]) -> str:
    first, second, *more = names
    return f"{first}, {second} and {len(more)} more" if more else f"{first} and {second}"


def _distinct_bases(table: pd.DataFrame, trained: pd.Series[Any]) -> Iterator[tuple[int, str]]:
    """The seed and the weights of each trained base model."""
    if BASE_SEED in table:
        distinct = table[[BASE_SEED]].assign(weights=trained).dropna().drop_duplicates()
        yield from ((int(seed), str(weights)) for seed, weights in distinct.itertuples(index=False))


def _renumbered(table: pd.DataFrame, trained: pd.Series[Any], numbers: Mapping[int, Mapping[str, int]]) -> pd.DataFrame:
    if BASE_SEED not in table:
        return table
    rows = zip(table[BASE_SEED], trained, strict=True)
    return table.assign(**{BASE_SEED: [numbers.get(seed, {}).get(weights, seed) for seed, weights in rows]})


def _trained_bases(tables: Sequence[pd.DataFrame]) -> list[pd.Series[Any]]:
    """An identifier for the base model of each run, for each run table; NA for runs of a pretrained model.

    It is the hash of the weights. Runs of earlier versions did not record one. They get the hash of the other runs with
    their seed and kind of processor if these all agree, and otherwise the name of the processor.
    """
    records = pd.concat([_recorded(table) for table in tables], keys=range(len(tables)))
    by_machine = records.dropna(subset=["weights"]).groupby(["seed", "processor"])["weights"].agg(["first", "nunique"])
    hashes = by_machine.loc[by_machine["nunique"] == 1, "first"].rename("inferred")
    inferred = records.join(hashes, on=["seed", "processor"])["inferred"]
    weights = records["weights"].fillna(inferred).fillna(records["processor"])
    return [weights.loc[number] for number in range(len(tables))]


def _recorded(table: pd.DataFrame) -> pd.DataFrame:
    """What each run recorded about its base model: seed, weights and processor (NA unless minrl trained it)."""
    missing = pd.Series(pd.NA, index=table.index, dtype="string")
    weights, hardware = (table.get(name, missing).astype("string") for name in (keys.PARAM_BASE_WEIGHTS, "hardware"))
    # The number of cores does not matter, because base models are trained with their own number of threads.
    processor = hardware.str.replace(r"^\d+ cores of ", "", regex=True)
    is_external = [table[name].notna() for name in ("model.path", "model.fetched", "program.command") if name in table]
    if is_external:
        processor = processor.mask(pd.concat(is_external, axis=1).any(axis=1))
    return pd.DataFrame({"seed": table.get(BASE_SEED, missing), "weights": weights, "processor": processor})


def seed_range(seeds: Iterable[int]) -> str:
    """``0-4, 7``: consecutive seeds are shortened."""
    spans: list[list[int]] = []
    for seed in sorted(seeds):
        if spans and seed == spans[-1][1] + 1:
            spans[-1][1] = seed
        else:
            spans.append([seed, seed])
    return ", ".join(str(low) if low == high else f"{low}-{high}" for low, high in spans)

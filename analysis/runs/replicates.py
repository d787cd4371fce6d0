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


def numbered_apart(sources: Sequence[Runs]) -> list[Runs]:
    """Gives every trained base model its own number in `BASE_SEED`.

    The same recipe and seed result in different weights on other processors or with other code. The first of these base
    models keeps its seed. The next one gets a number that is 100 higher, or more if there are as many seeds, and a
    warning is logged.
    """
    if len(sources) == 1 and sources[0].cached(numbered_apart, lambda: _has_one_base_per_seed(sources[0].runs)):
        return list(sources)
    seeds = [base for runs in sources for base in bases(runs)]
    further = 10 ** max(2, len(str(max(seeds, default=0))))
    found: dict[int, dict[str, int]] = {}
    trained = _trained_bases([runs.runs for runs in sources])
    for runs, of in zip(sources, trained, strict=True):
        for seed, weights in _known_bases(runs.runs, of):
            of_seed = found.setdefault(seed, {})
            of_seed.setdefault(weights, seed + further * len(of_seed))
    twice = {seed: numbers for seed, numbers in found.items() if len(numbers) > 1}
    if not twice:
        return list(sources)
    _tell_apart(
        seed_range(twice),
        _few(dict.fromkeys(weights for numbers in twice.values() for weights in numbers)),
        seed_range(number for numbers in twice.values() for number in numbers.values()),
    )
    return [replace(runs, runs=_numbered(runs.runs, of, twice)) for runs, of in zip(sources, trained, strict=True)]


def _has_one_base_per_seed(table: pd.DataFrame) -> bool:
    recorded = _recorded(table)
    if recorded["weights"].isna().all() and recorded["processor"].nunique() < 2:  # such as all pretrained models
        return True
    seeds = [seed for seed, _ in _known_bases(table, _trained_bases([table])[0])]
    return len(seeds) == len({*seeds})


@cache
def _tell_apart(seeds: str, weights: str, numbers: str) -> None:
    """Cached so that the warning appears once, although a page pools the same runs for each of its views."""
    log.warning(
        "for model.base_seed %s there are base models of several weights (%s): they are treated as separate bases, %s",
        *(seeds, weights, numbers),
    )


def _few(names: Iterable[str]) -> str:
    first, second, *more = names
    return f"{first}, {second} and {len(more)} more" if more else f"{first} and {second}"


def _known_bases(table: pd.DataFrame, trained: pd.Series[Any]) -> Iterator[tuple[int, str]]:
    """The seed and the weights of each trained base model."""
    if BASE_SEED in table:
        known = table[[BASE_SEED]].assign(weights=trained).dropna().drop_duplicates()
        yield from ((int(seed), str(weights)) for seed, weights in known.itertuples(index=False))


def _numbered(table: pd.DataFrame, trained: pd.Series[Any], numbers: Mapping[int, Mapping[str, int]]) -> pd.DataFrame:
    if BASE_SEED not in table:
        return table
    of = zip(table[BASE_SEED], trained, strict=True)
    return table.assign(**{BASE_SEED: [numbers.get(seed, {}).get(weights, seed) for seed, weights in of]})


def _trained_bases(tables: Sequence[pd.DataFrame]) -> list[pd.Series[Any]]:
    """An identifier for the base model of each run, for each run table; NA for runs of a pretrained model.

    It is the hash of the weights. Runs of earlier versions do not have it. If all known base models of the seed on the
    same kind of processor have equal weights, it is their hash, otherwise the name of the processor.
    """
    told = pd.concat([_recorded(table) for table in tables], keys=range(len(tables)))
    of = told.dropna(subset=["weights"]).groupby(["seed", "processor"])["weights"].agg(["first", "nunique"])
    one = of.loc[of["nunique"] == 1, "first"].rename("known")
    weights = told["weights"].fillna(told.join(one, on=["seed", "processor"])["known"]).fillna(told["processor"])
    return [weights.loc[number] for number in range(len(tables))]


def _recorded(table: pd.DataFrame) -> pd.DataFrame:
    """What each run recorded about its base model: seed, weights and processor (NA unless minrl trained it)."""
    nothing = pd.Series(pd.NA, index=table.index, dtype="string")
    weights, hardware = (table.get(name, nothing).astype("string") for name in (keys.PARAM_BASE_WEIGHTS, "hardware"))
    # The number of cores does not matter, because base models are trained with their own number of threads.
    processor = hardware.str.replace(r"^\d+ cores of ", "", regex=True)
    given = [table[name].notna() for name in ("model.path", "model.fetched", "program.command") if name in table]
    if given:
        processor = processor.mask(pd.concat(given, axis=1).any(axis=1))
    return pd.DataFrame({"seed": table.get(BASE_SEED, nothing), "weights": weights, "processor": processor})


def seed_range(seeds: Iterable[int]) -> str:
    """``0-4, 7``: consecutive seeds are shortened."""
    spans: list[list[int]] = []
    for seed in sorted(seeds):
        if spans and seed == spans[-1][1] + 1:
            spans[-1][1] = seed
        else:
            spans.append([seed, seed])
    return ", ".join(str(low) if low == high else f"{low}-{high}" for low, high in spans)

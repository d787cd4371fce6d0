"""Uses the problems of evaluation files: joins shards such as ``shard_0.jsonl``, and finds benchmarks."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import replace
from itertools import takewhile
from pathlib import Path

import numpy as np

from analysis.imports.pieces import Note, Part, Piece
from analysis.imports.scores import of_shards
from analysis.imports.words import END, START

_SHARD = re.compile(r"[-_.]?" + START + r"(?:shard|part|chunk|gpu|worker)[-_]?\d+(?:[-_]?of[-_]?\d+)?" + END, re.I)


def without_shards(parts: Sequence[Part], notes: list[Note]) -> list[Part]:
    """One part for all shards of an evaluation. Each shard counts with its number of problems."""
    groups: dict[object, list[Part]] = defaultdict(list)
    for part in parts:
        is_plain = len(part.pieces) == 1 and part.pieces[0].problems and not part.pieces[0].run.has_curves
        groups[_whole(part.named_by) if is_plain and part.named_by else id(part)].append(part)
    found = []
    for path, same in groups.items():
        if isinstance(path, Path) and len({part.named_by for part in same}) == len(same) > 1:
            found.append(replace(same[0], named_by=path, pieces=[_joined([part.pieces[0] for part in same])]))
            notes.append(Note("numbered shards of an evaluation count as one"))
        else:
            found += same
    return found


def with_benchmarks(parts: Sequence[Part]) -> list[Part]:
    """Results on the same problems are of one benchmark. Its name is how all of their names begin or end."""
    pieces = [(part, piece) for part in parts for piece in part.pieces]
    if not all(piece.problems and not piece.benchmark for _, piece in pieces):
        return list(parts)
    groups = defaultdict(list)
    for part, piece in pieces:
        name = piece.run.name or (part.named_by.with_suffix("") if part.named_by else "")
        groups[piece.problems].append(re.split(r"(?<=[-_/])", f"{name}_"))
    for end in (1, -1):
        everywhere = _shared(end, [name for names in groups.values() for name in names])
        own = {problems: _shared(end, names)[len(everywhere) :][::end] for problems, names in groups.items()}
        titles = {problems: "".join(words).strip("-_/") for problems, words in own.items()}
        are_titles = all(titles.values()) and len({*titles.values()}) == len(groups) > 1
        if are_titles and min(map(len, groups.values())) > 1:
            return [
                replace(each, pieces=[replace(it, benchmark=titles[it.problems]) for it in each.pieces])
                for each in parts
            ]
    return list(parts)


def _shared(end: int, names: Sequence[Sequence[str]]) -> list[str]:
    """The words with which all names begin, or with -1 those with which they end, from the last one."""
    places = zip(*(name[::end] for name in names), strict=False)
    return [words[0] for words in takewhile(lambda words: len({*words}) == 1, places)]


def _whole(path: Path) -> Path:
    name = _SHARD.sub("", path.stem)
    return path if name == path.stem else path.parent / f"{name or 'results'}{path.suffix}"


def _joined(pieces: Sequence[Piece]) -> Piece:
    metrics, scores = {}, {}
    for key in dict.fromkeys(key for piece in pieces for key in piece.run.metrics):
        having = [piece for piece in pieces if key in piece.run.metrics]
        values, weights = [it.run.metrics[key][1][0] for it in having], [len(it.problems) for it in having]
        metrics[key] = having[0].run.metrics[key][0], np.array([np.average(values, weights=weights)])
        shards = [each for it in having for each in it.scores.get(key, {}).values()]
        scores[key] = dict.fromkeys(having[0].scores.get(key, {}), of_shards(shards)) if shards else {}
    problems = frozenset(problem for piece in pieces for problem in piece.problems)
    return replace(pieces[0], run=replace(pieces[0].run, metrics=metrics), problems=problems, scores=scores)

"""Looks for another split of the variants' names that gives a more regular table of runs."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from itertools import combinations

from minrl.analysis.measures.name_words import WORD_END, WORD_START
from minrl.core.values import join_truncated
from minrl.extras.imports.detection.names import look_like_setting_values
from minrl.extras.imports.groups import group_into_sets
from minrl.extras.imports.pieces import ImportDoubt

NameSplit = Mapping[str, tuple[str, str]]  # for each variant, its name without one part, and this part or ""
SeedsByVariant = Mapping[str, set[int | None]]  # by variant

_WORD_SEPARATOR = re.compile(r"[_/ ]+|(?<!\de)-")
_MAX_SINGLE_RUN_VARIANTS = 20  # variants with one run each; few studies train as many methods
_ID = re.compile(r"[a-z\d]{6,}")
_SETTING_VALUE = re.compile(r"[a-z]+=.+|[a-z]*\d+(\.\d+|e-\d+)+", re.IGNORECASE)  # of a setting: no seed, step or set
# Parts of a name that are about the evaluation of a model, and not about its training.
_EVALUATION_TAG = re.compile(
    WORD_START
    + r"(\d+[-_ ]?shots?|(?:few|zero)[-_ ]?shot|(?:pass|maj)[@_]\d+|(?:step|checkpoint|ckpt)[-_ ]?\d+)"
    + WORD_END,
    re.IGNORECASE,
)


def find_name_split_doubt(seeds: SeedsByVariant) -> ImportDoubt | None:
    """Returns a question if another split of the names gives a more regular table of runs; otherwise None."""
    variants = sorted(seeds)
    are_single = all(len(variant_seeds) == 1 for variant_seeds in seeds.values())
    if are_single and len(variants) > _MAX_SINGLE_RUN_VARIANTS:
        return ImportDoubt(
            f"are there {len(variants)} variants with one run each, or do their names include seeds or steps?"
        )
    if doubt := _find_same_model_doubt(variants):
        return doubt
    for split in _iter_name_splits(variants):
        parts_by_stem = group_into_sets(split.values())
        merged = tuple(name for name, (stem, _) in split.items() if len(parts_by_stem[stem]) > 1)
        if not merged or len(parts_by_stem) < 2:
            continue
        parts = join_truncated(
            sorted({split[name][1] for name in merged} - {""}, key=lambda part: (len(part), part)), 4
        )
        if _merging_completes_seeds(split, seeds):
            question = f"without {parts} in their names, the runs are {len(parts_by_stem)} variants with more seeds."
            return ImportDoubt(f"{question} Are these the variants?", merged)
        if are_single and (_is_grid(parts_by_stem) or _look_like_run_ids([part for _, part in split.values()])):
            return ImportDoubt(f"are {parts} in the names parts of the variants, or seeds, steps or test sets?", merged)
    return None


def _iter_name_splits(variants: Sequence[str]) -> Iterator[NameSplit]:
    """Takes out the folder or the word at one position, counted from the start or from the end."""
    for separator in (re.compile("/"), _WORD_SEPARATOR):
        words = {name: separator.split(name) for name in variants}
        max_words = max(map(len, words.values()), default=0)
        unsplit = {name: (" ".join(name_words), "") for name, name_words in words.items()}
        stems = {stem for stem, _ in unsplit.values()}
        for position in range(-max_words, max_words):
            split = {name: _remove_word_at(name_words, position) for name, name_words in words.items()}
            yield split
            # Only some names may have the part, as in `grpo` and `grpo_rerun`.
            yield {name: pair if pair[0] in stems else unsplit[name] for name, pair in split.items()}


def _remove_word_at(words: Sequence[str], position: int) -> tuple[str, str]:
    rest = list(words)
    part = rest.pop(position) if len(words) > 1 and -len(words) <= position < len(words) else ""
    return " ".join(rest), part


def _merging_completes_seeds(split: NameSplit, seeds: SeedsByVariant) -> bool:
    """Whether the merged variants have no seed twice, and most of their seeds have a partner in another variant."""
    runs = Counter((split[name][0], seed) for name, variant_seeds in seeds.items() for seed in variant_seeds)
    if max(runs.values()) > 1:
        return False
    variants_by_seed = Counter(seed for _, seed in runs)
    names_by_stem = Counter(stem for stem, _ in split.values())
    merged = [seed for stem, seed in runs if names_by_stem[stem] > 1]
    return 2 * sum(variants_by_seed[seed] > 1 for seed in merged) > len(merged)


def _is_grid(parts_by_stem: Mapping[str, set[str]]) -> bool:
    """Whether several stems come with the same two parts."""
    pairs = Counter(pair for parts in parts_by_stem.values() for pair in combinations(sorted(parts), 2))
    min_stems = 2 if len(parts_by_stem) <= 4 else 3
    crossed = {part for pair, stems in pairs.items() if stems >= min_stems for part in pair}
    if not crossed:
        return False
    # The same grid can be read in both directions.
    stems = [set(stem.split()) for stem, parts in parts_by_stem.items() if parts & crossed]
    varying = {word for stem in stems for word in stem if not all(word in other for other in stems)}
    return not _are_setting_values(crossed) and not _are_setting_values(varying)


def _are_setting_values(parts: set[str]) -> bool:
    if parts and all(map(str.isdecimal, parts)):
        return look_like_setting_values(list(map(int, parts)))
    return any(map(_SETTING_VALUE.fullmatch, parts))


def _look_like_run_ids(parts: Sequence[str]) -> bool:
    """Whether each name has another part of the same length, as trackers add them."""
    are_alike = len(set(map(len, parts))) == 1 and all(map(_ID.fullmatch, parts))
    return are_alike and len(set(parts)) == len(parts) and not all(map(str.isalpha, parts))


def _find_same_model_doubt(variants: Sequence[str]) -> ImportDoubt | None:
    """Asks about names that differ only in an evaluation, such as ``grpo_1shot`` and ``grpo_5shot``."""
    by_stem: dict[str, dict[str, str]] = {}
    for name in variants:
        if matches := list(_EVALUATION_TAG.finditer(name)):
            last = matches[-1]
            by_stem.setdefault((name[: last.start()].rstrip("-_/ ") + name[last.end() :]) or name, {})[last[0]] = name
    for stem, names in by_stem.items():
        if len(names) > 1:
            question = (
                f"are {join_truncated(sorted(names), 3)} in the names variants, or evaluations of one model, {stem}?"
            )
            return ImportDoubt(question, tuple(names.values()))
    return None

"""Spells the names of variants and the values of axes, and finds the variant that a user means."""

from __future__ import annotations

import re
import unicodedata
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Sequence

from minrl.analysis.imports.groups import lists_by_key
from minrl.analysis.imports.words import (
    GENERIC,
    words_of,
)
from minrl.core.tables import name_key
from minrl.core.terminal import escape_all
from minrl.core.values import few, kept_as_text, only_spelling, written

_TAKEN = ("model", "task", "state", "scale", "seed", "step", "key", "value", "point", "sweep", "variant", "hardware")

Named = Sequence[tuple[str, int | None]]  # the variant and seed of each run


def spellings(found: Named) -> tuple[dict[str, str], list[str]]:
    """The most frequent spelling for each other one, such as ``grpo`` for ``GRPO``, and warnings on similar names."""
    merged = {other: names[0] for names in _alike(found, _spelling) for other in names[1:]}
    warnings = [
        f"{other!r} counts as {name!r}, because they differ only in case or spaces: rename it if it is another variant"
        for other, name in merged.items()
    ]
    kept = [(merged.get(name, name), -1 - at if seed is None else seed) for at, (name, seed) in enumerate(found)]
    return merged, warnings + [
        f"{few([*map(repr, names)], 4)} count as different variants: use one spelling if they are the same"
        for names in _alike(kept, lambda name: name_key(name).rstrip(".,;"))
    ]


def core_words(name: str) -> tuple[str, ...]:
    """The words of a name that can tell runs apart."""
    return tuple(word for word in words_of(name) if word not in GENERIC)


def shared_words(names: Iterable[str]) -> frozenset[str]:
    """The words that all of several names have, such as the model."""
    words = [{*core_words(name)} for name in {*names}]
    return frozenset(set.intersection(*words)) if len(words) > 1 else frozenset()


def own_words(name: str, shared: Collection[str]) -> str:
    """What remains of a name without the shared words, and without separators."""
    return " ".join(word for word in core_words(name) if word not in shared)


def label_of(name: str) -> str:
    """The name as it is written, with accents in one form (NFC) and control characters escaped."""
    return escape_all(unicodedata.normalize("NFC", name).strip()) or "unnamed"


def variant_named(name: str, known: Collection[str]) -> str:
    """The one of the `known` variants that a user means by this name; `name` itself if there is none, or several."""
    if name in known:
        return name
    shared = shared_words(known)
    for form in (label_of, _spelling, _former_label, lambda text: own_words(text, shared) or core_words(text) or text):
        if len(same := [variant for variant in known if form(variant) == form(label_of(name))]) == 1:
            return same[0]
    folder = name.rpartition("/")[0]  # earlier releases kept the name of the file
    return folder if folder in known else name


def _former_label(name: str) -> str:
    """The label that earlier releases made of a name. Scripts and imported studies may still have it."""
    return re.sub(r"[^\w .,+=()%/:#-]+", "_", name).lstrip("=@. ")[:80].rstrip()


def axis_values(given: Iterable[str]) -> dict[str, str]:
    """The value of an axis for each text. Equal numbers get one spelling; ``1.10`` and ``0042`` stay text."""
    first: dict[str, str] = {}
    labels = {text: label_of(text) for text in given}
    return {
        text: first.setdefault(written(label), label) if only_spelling(label) else kept_as_text(label)
        for text, label in labels.items()
    }


def _spelling(name: str) -> str:
    return " ".join(name.lower().split())


def _alike(found: Named, key: Callable[[str], str]) -> list[list[str]]:
    """Groups of names with the same key, the most frequent first.

    A group in which two names have the same seed is left out: its names are meant to differ.
    """
    groups = lists_by_key((key(name), (name, seed)) for name, seed in found)
    distinct = [group for group in groups.values() if len(set(group)) == len({seed for _, seed in group})]
    counted = [Counter(name for name, _ in group) for group in distinct]
    return [[name for name, _ in names.most_common()] for names in counted if len(names) > 1]


def axis_name(column: str) -> str:
    """The run table has columns such as ``model`` already."""
    return "model_name" if column == "model.path" else f"{column}_name" if column in _TAKEN else column

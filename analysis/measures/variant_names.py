"""Finds the variant that a user means by a name."""

import unicodedata
from collections.abc import Collection, Iterable

from minrl.analysis.measures.name_words import GENERIC_WORDS, split_words
from minrl.core.terminal import escape_unprintable


def list_non_generic_words(name: str) -> tuple[str, ...]:
    """The words of a name that can tell runs apart."""
    return tuple(word for word in split_words(name) if word not in GENERIC_WORDS)


def find_shared_words(names: Iterable[str]) -> frozenset[str]:
    """The words that all of several names have, such as the model."""
    words = [set(list_non_generic_words(name)) for name in set(names)]
    return frozenset(set.intersection(*words)) if len(words) > 1 else frozenset()


def strip_shared_words(name: str, shared: Collection[str]) -> str:
    """The name without shared words and separators: ``grpo`` for ``qwen_grpo_results`` if all have ``qwen``."""
    return " ".join(word for word in list_non_generic_words(name) if word not in shared)


def list_variants_named(word: str, variants: Collection[str]) -> list[str]:
    """The variants that have this word, and otherwise only shared ones: ``Qwen-GRPO`` next to ``Qwen-DAPO``."""
    shared = find_shared_words(variants) - {word}
    return [name for name in variants if set(list_non_generic_words(name)) - shared == {word}]


def sanitize_label(name: str) -> str:
    """The name as it is written, with accents in one form (NFC) and control characters escaped."""
    return escape_unprintable(unicodedata.normalize("NFC", name).strip()) or "unnamed"


def resolve_variant_name(name: str, variants: Collection[str]) -> str:
    """The variant that a user means by this name; `name` itself if none fits, or several do."""
    if name in variants:
        return name
    shared = find_shared_words(variants)

    def by_words(text: str) -> object:
        return strip_shared_words(text, shared) or list_non_generic_words(text) or text

    for normalize in (sanitize_label, fold_case_and_spaces, by_words):
        if (
            len(matching := [variant for variant in variants if normalize(variant) == normalize(sanitize_label(name))])
            == 1
        ):
            return matching[0]
    return name


def fold_case_and_spaces(name: str) -> str:
    return " ".join(name.lower().split())

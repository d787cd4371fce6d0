"""Spells the names of variants and the values of axes."""

from collections import Counter
from collections.abc import Callable, Iterable, Sequence

from minrl.analysis.imports.groups import group_into_lists
from minrl.analysis.measures.variant_names import fold_case_and_spaces, sanitize_label
from minrl.core.tables import normalize_column_name
from minrl.core.values import format_scalar, is_lossless_to_format, join_truncated, quote_if_reformatted

_RESERVED_COLUMNS = (
    "model",
    "task",
    "state",
    "scale",
    "seed",
    "step",
    "key",
    "value",
    "point",
    "sweep",
    "variant",
    "hardware",
)

VariantsAndSeeds = Sequence[tuple[str, int | None]]  # the variant and seed of each run


def unify_variant_spellings(runs: VariantsAndSeeds) -> tuple[dict[str, str], list[str]]:
    """The most frequent spelling for each other one, such as ``grpo`` for ``GRPO``, and warnings on similar names."""
    merged = {other: names[0] for names in _group_similar_names(runs, fold_case_and_spaces) for other in names[1:]}
    warnings = [
        f"{other!r} counts as {name!r}, because they differ only in case or spaces: rename it if it is another variant"
        for other, name in merged.items()
    ]
    respelled = [
        (merged.get(name, name), -1 - index if seed is None else seed) for index, (name, seed) in enumerate(runs)
    ]
    return merged, warnings + [
        f"{join_truncated(list(map(repr, names)), 4)} count as different variants: use one spelling if they are the "
        "same"
        for names in _group_similar_names(respelled, lambda name: normalize_column_name(name).rstrip(".,;"))
    ]


def normalize_axis_values(texts: Iterable[str]) -> dict[str, str]:
    """The value of an axis for each text. Equal numbers get one spelling; ``1.10`` and ``0042`` stay text."""
    first_spellings: dict[str, str] = {}
    labels = {text: sanitize_label(text) for text in texts}
    return {
        text: first_spellings.setdefault(format_scalar(label), label)
        if is_lossless_to_format(label)
        else quote_if_reformatted(label)
        for text, label in labels.items()
    }


def _group_similar_names(runs: VariantsAndSeeds, key: Callable[[str], str]) -> list[list[str]]:
    """Groups of names with the same key, the most frequent first.

    A group in which two names have the same seed is left out: its names are meant to differ.
    """
    groups = group_into_lists((key(name), (name, seed)) for name, seed in runs)
    distinct = [group for group in groups.values() if len(set(group)) == len({seed for _, seed in group})]
    counted = [Counter(name for name, _ in group) for group in distinct]
    return [[name for name, _ in names.most_common()] for names in counted if len(names) > 1]


def to_unreserved_axis_name(column: str) -> str:
    """Renames a column whose name the run table already uses: ``model`` becomes ``model_name``."""
    if column == "model.path":
        return "model_name"
    if column in _RESERVED_COLUMNS:
        return f"{column}_name"
    return column

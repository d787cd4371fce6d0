"""Groups values by a key, and the rows of a table by their columns."""

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from itertools import pairwise, takewhile
from typing import NamedTuple

import numpy as np
import numpy.typing as npt
import pandas as pd

from minrl.analysis.runs.stores.history import Ints

Mask = npt.NDArray[np.bool_]


def group_into_lists[Key, Value](pairs: Iterable[tuple[Key, Value]]) -> defaultdict[Key, list[Value]]:
    """Groups the values by key, in the order in which keys appear. A missing key gives an empty list."""
    groups = defaultdict(list)
    for key, value in pairs:
        groups[key].append(value)
    return groups


def group_into_sets[Key, Value](pairs: Iterable[tuple[Key, Value]]) -> defaultdict[Key, set[Value]]:
    return defaultdict(set, {key: set(values) for key, values in group_into_lists(pairs).items()})


def common_prefix_length(sequences: Iterable[Sequence[object]]) -> int:
    """The number of first items that all sequences have in common: 2 for ``abc`` and ``abd``."""
    return sum(1 for _ in takewhile(lambda items: len(set(items)) == 1, zip(*sequences, strict=False)))


class TextColumn(NamedTuple):
    """A column as text. `codes` [num_rows] has the index of each cell in `texts`, and -1 for an empty one."""

    codes: Ints
    texts: list[str]

    @staticmethod
    def from_codes(codes: Ints, texts: Sequence[str | None]) -> TextColumn:
        """From codes into `texts`, which may have duplicates, and None for empty cells."""
        merged, unique_texts = pd.factorize(np.array(texts, object))
        return TextColumn(np.append(merged, -1)[codes], list(map(str, unique_texts)))

    def get_text(self, row: int) -> str | None:
        return self.texts[self.codes[row]] if self.codes[row] >= 0 else None

    def select_rows(self, rows: Mask) -> TextColumn:
        return TextColumn(self.codes[rows], self.texts)

    def replace_texts(self, values: Mapping[str, str]) -> TextColumn:
        """Replaces texts by this mapping. Its key ``null`` stands for empty cells."""
        texts = [*(values.get(text, text) for text in self.texts), values.get("null")]
        return TextColumn.from_codes(np.where(self.codes < 0, len(self.texts), self.codes), texts) if values else self


def compute_group_ids(columns: Iterable[TextColumn], start: Ints) -> Ints:
    """A group id from 0 for each row, [num_rows]. It is equal for rows that agree in `columns` and `start`."""
    groups = start
    for codes, texts in columns:
        groups = pd.factorize(groups * (len(texts) + 1) + codes + 1)[0]
    return groups


def positions_in_group(groups: Ints) -> Ints:
    """The index of each row within its group: ``[0, 1, 0, 2]`` for the groups ``[7, 7, 3, 7]``."""
    return np.asarray(pd.Series(groups).groupby(groups).cumcount(), np.int64)


def find_constant_spans(*sorted_by: Ints) -> list[tuple[int, int]]:
    """The start and end of each stretch of rows that agree in all of these columns."""
    changes = np.flatnonzero(np.any([np.diff(column) != 0 for column in sorted_by], axis=0)) + 1
    return list(pairwise([0, *changes.tolist(), len(sorted_by[0])])) if len(sorted_by[0]) else []


def split_indices_by_group(groups: Ints) -> list[Ints]:
    """The positions of the rows of each group, sorted by group."""
    order = np.argsort(groups, kind="stable")
    return [order[start:end] for start, end in find_constant_spans(groups[order])]

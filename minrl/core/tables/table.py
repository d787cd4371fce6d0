"""The common form of all tables, and the comparison of column names."""

import re
import unicodedata
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import lru_cache
from typing import Any

Row = Mapping[str, Any]


@dataclass(frozen=True)
class LazyTable:
    """The columns of a table in order, and a function that reads its rows with their numbers in the file, from 1.

    `read` starts from the first row at each call. It gets the names of the wanted columns, so formats that store
    columns separately read only these.
    """

    columns: Sequence[str]
    read: Callable[[Sequence[str]], Iterable[tuple[int, Row]]]

    def rows(self, columns: Sequence[str] = ()) -> Iterator[tuple[int, Row]]:
        yield from self.read(columns or self.columns)


@lru_cache(10_000)
def normalize_column_name(name: str) -> str:
    """A key that is equal for names that differ only in case, spaces, ``_`` and ``-``."""
    return re.sub(r"[\s_-]+", "_", unicodedata.normalize("NFKC", name).strip().casefold())

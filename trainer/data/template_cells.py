"""The values that templates get for cells, so that a template gives the same text for every file format. Pure."""

from collections.abc import Iterable
from decimal import Decimal

from minrl.trainer.data.cell_text import EMPTY_CELL, EmptyCell, is_empty_cell

# Spreadsheets save truth values in the user's language.
_FALSE_TEXTS = frozenset(("false", "0", "0.0", "falsch", "faux", "falso"))
_TRUE_TEXTS = frozenset(("true", "1", "1.0", "wahr", "vrai", "verdadero", "verdadeiro", "vero"))


class _FalseText(str):
    """A text that prints as it is, and is false in a condition."""

    def __bool__(self) -> bool:
        return False


class _PlainDecimal(Decimal):
    """A number that prints as 1.5 inside a list, too."""

    def __repr__(self) -> str:
        return str(self)


class ListCell(list[object]):
    """A list that the file has as text. Templates print that text."""

    text = ""

    def __str__(self) -> str:
        return self.text


def are_truth_values(cells: Iterable[object]) -> bool:
    """Whether a column has only texts such as TRUE and FALSE, or 1 and 0."""
    texts = {str(cell).strip().casefold() for cell in cells if not is_empty_cell(cell)}
    return bool(texts) and texts <= _FALSE_TEXTS | _TRUE_TEXTS


def to_template_value(cell: object, is_truth_value: bool = False) -> object:
    if isinstance(cell, str):
        return _FalseText(cell) if is_truth_value and cell.strip().casefold() in _FALSE_TEXTS else cell
    if isinstance(cell, dict):
        return {key: to_template_value(member) for key, member in cell.items()}
    if isinstance(cell, ListCell):
        members = ListCell(map(to_template_value, cell))
        members.text = cell.text
        return members
    if isinstance(cell, list):
        return list(map(to_template_value, cell))
    if isinstance(cell, Decimal):
        return _PlainDecimal(cell)
    return EMPTY_CELL if is_empty_cell(cell) else cell


def to_json_value(value: object) -> float | None:
    """What the filter `tojson` writes for a value that JSON does not know."""
    if isinstance(value, EmptyCell):
        return None
    if isinstance(value, Decimal):
        return float(value)
    raise TypeError(f"{type(value).__name__} cannot be written as JSON")

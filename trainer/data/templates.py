"""Fills a Jinja template with the cells of a row, as lm-evaluation-harness does, but in Jinja's sandbox."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from jinja2 import StrictUndefined, TemplateSyntaxError, Undefined, UndefinedError, nodes
from jinja2.sandbox import ImmutableSandboxedEnvironment

from minrl.core.errors import ConfigError, did_you_mean
from minrl.trainer.data.cell_text import is_empty_cell
from minrl.trainer.data.multiple_choice import format_choices, parse_choices

ROW_VARIABLE = "row"  # the variable with all cells, for columns whose names have spaces
# A backslash and an n, unless they begin a LaTeX command.
_LINE_BREAK = re.compile(
    r"(?<!\\)\\n(?!(?:e|eq|eg|u|i|ot|otin|abla|mid|leq|geq|ewline|oindent|exists|parallel|subseteq)(?![a-zA-Z]))"
)


def is_template(text: object) -> bool:
    return isinstance(text, str) and ("{{" in text or "{%" in text)


def uses_column_positions(text: str) -> bool:
    """Whether a template names a column by its position, as in ``row[0]``."""
    return is_template(text) and bool(re.search(rf"(?<![\w.]){ROW_VARIABLE}\[\s*\d+\s*\]", text))


def format_template_variable(column: str) -> str:
    """How a template names a column."""
    return column if all(part.isidentifier() for part in column.split(".")) else f'{ROW_VARIABLE}["{column}"]'


class RowTemplate:
    """A compiled template. `setting` names it in errors, and `used_columns` are those of `columns` that it reads."""

    def __init__(self, text: str, setting: str, columns: Sequence[str]) -> None:
        self._setting, self._columns = setting, columns
        sandbox = _Sandbox()
        try:
            tree = sandbox.parse(text)
            for literal in tree.find_all(nodes.TemplateData):
                literal.data = _LINE_BREAK.sub("\n", literal.data)
            self.used_columns = list(dict.fromkeys(_find_columns(tree, columns)))
            self._template = sandbox.from_string(tree)
        except TemplateSyntaxError as error:
            spaced = [name for name in columns if name in text and format_template_variable(name) not in text]
            remedy = (
                f"write {format_template_variable(spaced[0])} for that column" if spaced else "correct the template"
            )
            raise ConfigError(f"{setting} has an error in line {error.lineno} ({error.message}): {remedy}") from None

    def render(self, row: Mapping[str, Any], row_label: str) -> str:
        """The text for a row. Raises `ConfigError` with the row's `row_label` if the template fails."""
        try:
            return self._template.render({ROW_VARIABLE: row, **row})
        except UndefinedError as error:
            names = re.findall(r"'([^']*)'", str(error))
            hint = did_you_mean(names[-1], self._columns) if names else ""
            columns = ", ".join(self._columns)
            raise ConfigError(f"{row_label}: in {self._setting}, {error}{hint}. The columns are {columns}") from None
        except Exception as error:  # the user's expressions can raise anything
            raise ConfigError(
                f"{row_label}: {self._setting} fails ({error}): correct the template or the row"
            ) from None


class _Sandbox(ImmutableSandboxedEnvironment):
    def __init__(self) -> None:
        super().__init__(undefined=StrictUndefined, keep_trailing_newline=True, finalize=_check_output)
        self.filters["regex_replace"] = _regex_replace
        self.filters["lettered"] = lambda cell: format_choices(parse_choices(_check_output(cell)).texts)
        del self.filters["random"], self.globals["lipsum"]  # every trial must get the same prompts

    def getattr(self, obj: Any, attribute: str) -> Any:
        """Prefers a field such as `values` or `items` to the dictionary's method."""
        return obj[attribute] if isinstance(obj, Mapping) and attribute in obj else super().getattr(obj, attribute)

    def getitem(self, obj: Any, argument: Any) -> Any:
        """Reads ``row[0]`` as the column "0" of a file without a header."""
        if isinstance(obj, Mapping) and isinstance(argument, int) and str(argument) in obj:
            return obj[str(argument)]
        return super().getitem(obj, argument)


def _regex_replace(text: str, pattern: str, repl: str, count: int = 0) -> str:
    return re.sub(pattern, repl, text, count=count)


def _check_output(value: object) -> object:
    """The value to print. Jinja itself would print "None", a method's address, or "Undefined" inside a list."""
    if isinstance(value, Undefined):
        return str(value)  # raises, except for an `if` without `else`
    if isinstance(value, bytes):
        raise TypeError("it prints binary data")
    if callable(value) or isinstance(value, Iterator):
        raise TypeError("a method needs (), and a filter such as map needs | join or | list")
    if isinstance(value, list | tuple | dict):
        for member in value.values() if isinstance(value, dict) else value:
            _check_output(member)
    return "" if isinstance(value, float | None) and is_empty_cell(value) else value


def _find_columns(node: nodes.Node, columns: Sequence[str]) -> Iterator[str]:
    """The columns that a part of a template reads. For ``choices.text``, that is only the nested column."""
    path = _parse_attribute_path(node)
    if path is None:
        for child in node.iter_child_nodes():
            yield from _find_columns(child, columns)
        return
    is_row = path[0] == ROW_VARIABLE and ROW_VARIABLE not in columns
    path = path[1:] if is_row else path
    names = [name for length in range(len(path), 0, -1) if (name := ".".join(path[:length])) in columns]
    if names:
        yield names[0]
    elif is_row:
        yield from (name for name in columns if not any(name.startswith(f"{outer}.") for outer in columns))


def _parse_attribute_path(node: nodes.Node) -> list[str] | None:
    """The names in ``a.b["c"]``; None for other expressions."""
    match node:
        case nodes.Name(ctx="load"):
            return [node.name]
        case (
            nodes.Call(node=nodes.Getattr(node=parent, attr="get"), args=[nodes.Const(value=key)])
            | nodes.Getitem(node=parent, arg=nodes.Const(value=key))
            | nodes.Getattr(node=parent, attr=key)
        ):
            path = _parse_attribute_path(parent)
            return None if path is None else [*path, str(key)]
    return None

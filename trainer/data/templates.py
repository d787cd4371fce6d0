"""Fills a Jinja template with the cells of a row, as lm-evaluation-harness does, but in Jinja's sandbox."""

import math
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any

from jinja2 import StrictUndefined, TemplateSyntaxError, Undefined, UndefinedError, nodes
from jinja2.filters import do_float, do_int
from jinja2.sandbox import ImmutableSandboxedEnvironment

from minrl.core.errors import ConfigError, did_you_mean
from minrl.trainer.data.cell_text import EMPTY_CELL, is_empty_cell
from minrl.trainer.data.multiple_choice import format_choices, parse_choices
from minrl.trainer.data.template_cells import to_json_value

ROW_VARIABLE = "row"  # the variable with all cells, for columns whose names have spaces
_ESCAPE = re.compile(r"(?<!\\)\\n([a-zA-Z]*)")
_LATEX_COMMAND = re.compile(
    r"\\n(?:e|eq|eg|u|i|ot|otin|otag|abla|mid|leq|geq|gtr|cong|sim|exists|parallel|su[bp]seteq|atural|[ew]arrow|orm|"
    r"ew(?:line|page|command|theorem|environment)|o(?:indent|number|limits|rmalsize)|(?:[lL]eft|[rR]ight)arrow)"
)
_FORMULA = re.compile(r"\$(?!\d)[^$]+\$|\\\(.*?\\\)|\\\[.*?\\\]|\([^()]*\)")
_LIST_LABEL = re.compile(r"\\n(?:[a-z]|eg)[).:]")


def replace_line_breaks(text: str) -> str:
    r"""Turns ``\n`` into a line break, unless it begins a LaTeX command. Outside a formula, ``\ne)`` is no command."""
    formulas = [range(*match.span()) for match in _FORMULA.finditer(text)]

    def replace_escape(match: re.Match[str]) -> str:
        is_label = _LIST_LABEL.match(text, match.start()) and not any(match.start() in span for span in formulas)
        return match[0] if _LATEX_COMMAND.fullmatch(match[0]) and not is_label else f"\n{match[1]}"

    return _ESCAPE.sub(replace_escape, text)


def is_template(text: object) -> bool:
    return isinstance(text, str) and ("{{" in text or "{%" in text)


def uses_column_positions(text: str) -> bool:
    """Whether a template names a column by its position, as in ``row[0]``."""
    return is_template(text) and bool(re.search(rf"(?<![\w.]){ROW_VARIABLE}\[\s*\d+\s*\]", text))


def format_template_variable(column: str) -> str:
    """How a template names a column."""
    return column if all(part.isidentifier() for part in column.split(".")) else f'{ROW_VARIABLE}["{column}"]'


class RowTemplate:
    """A compiled template. `setting` names it in errors, and `used_columns` are those of `columns` that it reads.

    It passes `converted_columns` to `int` or `float`, and calculates with `operand_columns` as they are. `unescape`
    changes the text outside of tags, and `kept_escapes` are the words there that still begin with a backslash and an n.
    """

    def __init__(
        self, text: str, setting: str, columns: Sequence[str], unescape: Callable[[str], str] = replace_line_breaks
    ) -> None:
        self._setting, self._columns = setting, columns
        self.kept_escapes: list[str] = []
        sandbox = _Sandbox()
        try:
            tree = sandbox.parse(text)
            for literal in tree.find_all(nodes.TemplateData):
                literal.data = unescape(literal.data)
                self.kept_escapes += [match[0] for match in _ESCAPE.finditer(literal.data)]
            self.converted_columns = [name for call in _find_conversions(tree) for name in _find_columns(call, columns)]
            self.operand_columns = [name for node in _find_operands(tree) for name in _find_columns(node, columns)]
            _read_empty_as_zero_in_conditions(tree)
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
            cause = "it runs out of memory" if isinstance(error, MemoryError) else str(error) or type(error).__name__
            raise ConfigError(
                f"{row_label}: {self._setting} fails ({cause}): correct the template or the row"
            ) from None


class _Sandbox(ImmutableSandboxedEnvironment):
    def __init__(self) -> None:
        super().__init__(undefined=StrictUndefined, keep_trailing_newline=True, finalize=_check_output)
        self.filters["regex_replace"] = _regex_replace
        self.filters["lettered"] = _format_lettered
        self.filters["int"], self.filters["float"] = _convert_to_int, _convert_to_float
        self.tests["none"] = lambda value: value is None or value is EMPTY_CELL
        self.policies["json.dumps_kwargs"] = {"sort_keys": True, "default": to_json_value}
        del self.filters["random"], self.globals["lipsum"]  # every trial must get the same prompts

    def getattr(self, obj: Any, attribute: str) -> Any:
        """Prefers a field such as `values` or `items` to the dictionary's method."""
        return obj[attribute] if isinstance(obj, Mapping) and attribute in obj else super().getattr(obj, attribute)

    def getitem(self, obj: Any, argument: Any) -> Any:
        """Reads ``row[0]`` as the column "0" of a file without a header."""
        if isinstance(obj, Mapping) and isinstance(argument, int) and str(argument) in obj:
            return obj[str(argument)]
        return super().getitem(obj, argument)


def _convert_to_int(value: Any, default: Any = ..., base: int = 10) -> Any:
    return _require_number(do_int(value, default, base), value)


def _convert_to_float(value: Any, default: Any = ...) -> Any:
    return _require_number(do_float(value, default), value)


def _require_number(number: Any, cell: object) -> Any:
    """Raises ValueError if a cell was no number. Jinja's own filters would return 0."""
    if number is ... or (isinstance(number, float) and math.isnan(number)):
        shown = repr(str(cell)[:40]) if str(cell) else "an empty cell"
        raise ValueError(f"{shown} is not a plain number, and the filter has no default as in int(0)")
    return number


def _find_conversions(tree: nodes.Node) -> list[nodes.Filter]:
    calls = (tree, *tree.find_all(nodes.Filter))
    return [call for call in calls if isinstance(call, nodes.Filter) and call.name in ("int", "float")]


def _read_empty_as_zero_in_conditions(tree: nodes.Node) -> None:
    """Lets ``{% if count | int > 0 %}`` skip a row without a count."""
    for branch in [*tree.find_all(nodes.If), *tree.find_all(nodes.CondExpr)]:
        assert isinstance(branch, nodes.If | nodes.CondExpr)
        for call in _find_conversions(branch.test):
            if not call.args and not call.kwargs:
                call.node = nodes.Or(call.node, nodes.Const(0), lineno=call.lineno, environment=call.environment)


def _find_operands(tree: nodes.Node) -> Iterator[nodes.Node]:
    """The variables in operations that also work on texts, with another result: "1" + "2" is "12"."""
    pairs = [(node.left, node.right) for node in tree.find_all(nodes.BinExpr) if node.operator in ("+", "*")]
    pairs += [(node.expr, node.ops[0].expr) for node in tree.find_all(nodes.Compare) if "in" not in node.ops[0].op]
    for pair in pairs:
        numbers = [node for node in pair if isinstance(node, nodes.Const) and isinstance(node.value, int | float)]
        variables = [node for node in pair if _parse_attribute_path(node)]
        if len(numbers) + len(variables) == len(pair):
            yield from variables


def _regex_replace(text: str, pattern: str, repl: str, count: int = 0) -> str:
    return re.sub(pattern, repl, text, count=count)


def _format_lettered(cell: object) -> str:
    return format_choices(parse_choices(_check_output(cell)).texts)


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

"""Texts with placeholders, such as ``{variant}-s{seed}``, and arithmetic on columns, such as ``correct / total``."""

import re
from collections.abc import Callable
from dataclasses import dataclass
from functools import cache

import numpy as np

from minrl.analysis.runs.stores.history import Floats
from minrl.core.errors import ConfigError

ANY_PLACEHOLDER = "any"  # a placeholder whose value is not kept
_WILDCARD = re.compile(r"(\{[^{}]+\}|\*\*/|\*)")
_NUMERIC_FIELDS = ("seed", "step")
_OPERATOR = re.compile(r"\s+([-+*/])\s+(?![^{]*\})")
_NUMBER = re.compile(r"-?(\d+\.?\d*|\.\d+)(e-?\d+)?")
MAX_WILDCARDS = 12  # matching gets slow with more
# What a placeholder and a star match in a path, in a name, and in a line of text.
PATH_WILDCARDS, NAME_WILDCARDS, LINE_WILDCARDS = (r"[^/]+?", r"[^/]*?"), (r".+?", r".*?"), (r"[^\s,;|}]+", r".*?")


def list_placeholders(template: str) -> list[str]:
    """The names of the placeholders, each once."""
    return list(
        dict.fromkeys(
            part[1:-1] for part in _WILDCARD.findall(template) if part[0] == "{" and part[1:-1] != ANY_PLACEHOLDER
        )
    )


def list_template_columns(text: str) -> list[str]:
    """The columns that a role needs: the text itself, or its placeholders."""
    return list_placeholders(text) or [text]


def fill_template(template: str, values: dict[str, str]) -> str:
    return re.sub(r"\{([^{}]+)\}", lambda match: values[match[1]], template)


def is_literal(template: str) -> bool:
    return _WILDCARD.search(template) is None


@dataclass(frozen=True)
class CompiledTemplate:
    """A template that is compared with texts."""

    expression: re.Pattern[str]
    fields: tuple[str, ...]

    def match(self, text: str) -> dict[str, str] | None:
        """The value of each placeholder; None if the text has another form."""
        match = self.expression.fullmatch(text)
        return None if match is None else dict(zip(self.fields, match.groups(), strict=True))


@cache
def compile_template(
    template: str, kind: tuple[str, str] = NAME_WILDCARDS, before: str = "", after: str = ""
) -> CompiledTemplate:
    """Compiles a template for matching. A placeholder that occurs again must have the same value.

    before, after: regular expressions for the rest of the text.
    """
    fields: list[str] = []
    parts = _WILDCARD.split(template)
    if len(parts) // 2 > MAX_WILDCARDS:
        raise ConfigError(f"{template!r} has more than {MAX_WILDCARDS} placeholders: use fewer")
    for index, part in enumerate(parts):
        name = part[1:-1]
        if index % 2 == 0:
            parts[index] = (
                r"\s+".join(map(re.escape, re.split(r"\s+", part))) if kind == LINE_WILDCARDS else re.escape(part)
            )
        elif part == "**/":
            parts[index] = r"(?:[^/]+/)*"
        elif part == "*" or name == ANY_PLACEHOLDER:
            parts[index] = kind[1]
        elif name in fields:
            parts[index] = rf"(?:\{fields.index(name) + 1})"
        else:
            fields.append(name)
            parts[index] = r"(\d+)" if name in _NUMERIC_FIELDS else f"({kind[0]})"
    return CompiledTemplate(re.compile(before + "".join(parts) + after, re.DOTALL), tuple(fields))


def list_formula_columns(formula: str) -> list[str]:
    """The columns in a formula. Operators have spaces around them; a name in braces may contain any."""
    parts = _OPERATOR.split(formula.strip())[::2]
    return list(dict.fromkeys(_strip_braces(part) for part in parts if len(parts) == 1 or not _NUMBER.fullmatch(part)))


def evaluate_formula(formula: str, get_column: Callable[[str], Floats]) -> Floats:
    """The formula's value in each row, [num_rows]. Products and quotients come before sums."""
    parts = _OPERATOR.split(formula.strip())
    values = [
        float(part) if len(parts) > 1 and _NUMBER.fullmatch(part) else get_column(_strip_braces(part))
        for part in parts[::2]
    ]
    terms = [np.asarray(values[0], np.float64)]
    with np.errstate(all="ignore"):
        for operator, value in zip(parts[1::2], values[1:], strict=True):
            if operator in "*/":
                terms[-1] = terms[-1] * value if operator == "*" else terms[-1] / value
            else:
                terms.append(np.asarray(value if operator == "+" else -value))
        return np.asarray(sum(terms[1:], terms[0]), np.float64)


def _strip_braces(part: str) -> str:
    return part[1:-1] if part[0] == "{" and part[-1] == "}" else part

"""Reads users' YAML files, and formats values in a canonical form.

YAML is read with the core schema of version 1.2. PyYAML reads version 1.1, where ``1:30`` is 90, ``010`` is 8, ``no``
is false and ``1e-6`` is text.
"""

import json
import math
import re
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from decimal import Decimal
from itertools import chain
from pathlib import Path
from typing import Any

import yaml

from minrl.core.encodings import decode_text, fix_surrogates
from minrl.core.errors import ConfigError
from minrl.core.limits import MAX_NESTING, MAX_YAML_BYTES, LimitError, check_value_count, make_nesting_error
from minrl.core.masking import mask_for_name

_KEYWORDS = {"": None, "~": None, "null": None, "true": True, "false": False}  # also as Null and NULL
_INT = re.compile(r"[-+]?[0-9]+|0o[0-7]+|0x[0-9a-fA-F]+")
_FLOAT = re.compile(r"[-+]?(\.[0-9]+|[0-9]+(\.[0-9]*)?)([eE][-+]?[0-9]+)?")
_NOT_FINITE = re.compile(r"([-+]?)\.(inf|Inf|INF)|\.(nan|NaN|NAN)")
_ADVICE = {  # advice by PyYAML's message
    "mapping values are not allowed": "put a text that holds a colon in quotes, and indent related lines equally",
    "expected <block end>": "indent related lines equally",
    "could not find expected ':'": "write `key: value`, with a space after the colon",
    "cannot start any token": "indent with spaces, and put a text that begins with such a character in quotes",
    "expected ',' or": "a comma or a closing bracket is missing",
}
_USUAL_NUMBER = re.compile(r"[-+]?((0|[1-9]\d*)(\.0*)?|0?\.\d+|[1-9]\d*\.\d*[1-9]|\d+(\.\d*)?[eE][-+]?\d{1,3})")
# A no-break space where YAML needs a real one: in an indentation, or after a dash, colon or comma.
_NO_BREAK_SPACE = re.compile("(?:^ *|[-:,])[\u00a0\u2000-\u200a\u202f\u3000]", re.MULTILINE)
_FENCE = re.compile(r"(?:\A *|^)(?:```|~~~)[`~\w]*", re.MULTILINE)  # a later, indented one may be part of a prompt
_MAX_FLOAT_AS_INT = 1e21  # smaller floats without a fraction are written as integers


class UnquotedScalar(str):
    """A value that a YAML file has without quotes, as it is written there: ``1e-6``, ``True``, ``grpo``."""


def read_yaml(path: Path, as_text: bool = False, max_bytes: int = MAX_YAML_BYTES) -> Any:
    """The content of a file, with all keys as text. With `as_text`, values without quotes are `UnquotedScalar`.

    Raises `ConfigError` with file and line if it is not YAML, and for duplicate keys, of which YAML would keep the
    last. Also for a file with more than `max_bytes`, before it is parsed.
    """
    try:
        with open(path, "rb") as file:
            content = file.read(max_bytes + 1)
        if len(content) > max_bytes:
            raise LimitError(f"it is larger than the limit of {max_bytes / 2**20:g} MiB: split it into parts")
        return parse_yaml(decode_text(content), as_text)
    except OSError as error:
        raise ConfigError(f"{path} cannot be read: {error.strerror}") from error
    except ConfigError as error:
        raise ConfigError(f"{path}: {error}") from error


def parse_yaml(text: str, as_text: bool = False) -> Any:
    """The content of a YAML text. Like `read_yaml`, but an error names only the line."""
    try:
        return yaml.load(text, Loader=_UnquotedScalarLoader if as_text else _Yaml12Loader)
    except yaml.MarkedYAMLError as error:
        if fence := _FENCE.search(text):
            number = text.count("\n", 0, fence.start()) + 1
            raise ConfigError(
                f"not YAML: line {number}: {fence[0].strip()!r} is a Markdown fence: keep only the text inside"
            ) from error
        _reject_no_break_spaces(text, 1)
        line = f"line {error.problem_mark.line + 1}: " if error.problem_mark else ""
        problem = str(error.problem or error.context)
        hint = next((f" ({advice})" for message, advice in _ADVICE.items() if message in problem), "")
        raise ConfigError(f"not YAML: {line}{problem}{hint}") from error
    except yaml.YAMLError as error:
        raise ConfigError(f"not YAML: {str(error).splitlines()[0]}") from error
    except ConfigError:
        raise
    except (ArithmeticError, AttributeError, LookupError, TypeError, ValueError) as error:
        # PyYAML raises these for an invalid value after !!int, !!bool or !!timestamp.
        raise ConfigError(
            "not YAML: a value is not of the kind that its tag (!!...) names: leave the tag out"
        ) from error
    except RecursionError:
        raise make_nesting_error() from None


def _reject_no_break_spaces(text: str, first_line: int) -> None:
    if space := _NO_BREAK_SPACE.search(text):
        line = first_line + text.count("\n", 0, space.start())
        raise ConfigError(f"line {line} has a no-break space, as text from a web page does: type an ordinary space")


def parse_scalar(text: str) -> str | int | float | bool | None:
    """Parses an unquoted YAML scalar such as ``4``, ``1e-6``, ``true`` or ``null``. Other text stays text."""
    word = text.lower() if text in (text.lower(), text.upper(), text.capitalize()) else text
    if word in _KEYWORDS:
        return _KEYWORDS[word]
    if _INT.fullmatch(text) and len(text) < 1000:  # Python rejects longer ones
        return int(text, 0) if text[:2] in ("0o", "0x") else int(text)
    if _FLOAT.fullmatch(text):
        return float(text)
    if _NOT_FINITE.fullmatch(text):
        return float(text.replace(".", "").lower())
    return text


def format_scalar(value: object) -> str:
    """Formats a value canonically, as in an override: ``4`` for 4, 4.0 and "4.0", ``null`` for None and NaN.

    Two values are equal if their texts are.
    """
    if isinstance(value, str) and value:  # an empty text stays a text and does not become null
        value = parse_scalar(value)
    if value is None or isinstance(value, bool):
        return {None: "null", True: "true", False: "false"}[value]
    if isinstance(value, float):
        if math.isnan(value):
            return "null"
        if value.is_integer() and abs(value) < _MAX_FLOAT_AS_INT:
            return str(int(value))
    return str(value)


def is_lossless_to_format(text: str) -> bool:
    """Whether `format_scalar` changes at most the spelling of a number, boolean or null.

    That holds for ``1e-6``, ``1.0``, ``0.50`` and ``True``. It loses more of texts that may be versions or ids:
    ``1.10``, ``0042``, ``0x1F``, ``12e4567``.
    """
    if format_scalar(text) == text or parse_scalar(text) is None or isinstance(parse_scalar(text), bool):
        return True
    return bool(_USUAL_NUMBER.fullmatch(text)) and Decimal(text) == Decimal(format_scalar(text))


def quote_if_reformatted(text: str) -> str:
    """Quotes an axis value that `format_scalar` would change, so that ``1.10`` does not become 1.1."""
    return text if format_scalar(text) == text else f"'{text}'"


def quote_colliding_values(texts: Collection[str]) -> dict[str, str]:
    """Maps each text that would collide with another, as ``1.10`` does with ``1.1``, to its quoted form."""
    counts = Counter(map(format_scalar, set(texts)))
    return {
        text: quote_if_reformatted(text)
        for text in texts
        if counts[format_scalar(text)] > 1 and not is_lossless_to_format(text)
    }


def format_axis_values(values: Mapping[str, object]) -> list[str]:
    """Formats the values of a sweep's axes with the shortest unique names: ``["n=4", "lr_scale=0.3"]``.

    Different combinations of values always have different texts. Secrets are masked.
    """
    names, masked = _shorten_dotted_names(values), mask_for_name(values)
    return [f"{names[key]}={_quote_if_ambiguous(format_scalar(value))}" for key, value in masked.items()]


def format_rounded(value: float, decimals: int, sign: str = "") -> str:
    """A finite number whose ties go to the even digit, however it was calculated: 50.25 is always ``50.2``."""
    return format(Decimal(f"{value:.9f}"), f"{sign}.{decimals}f")


def pluralize(count: int, noun: str) -> str:
    """Formats a count with its noun: ``1 trial``, ``8 trials``."""
    return f"{count} {noun}{'' if count == 1 else 's'}"


def join_truncated(names: Sequence[str], max_shown: int, separator: str = ", ") -> str:
    """Joins the first names and counts the others: ``a, b and 3 more``."""
    num_hidden = len(names) - max_shown
    return separator.join(names[:max_shown]) + (f" and {num_hidden} more" if num_hidden > 0 else "")


def _quote_if_ambiguous(text: str) -> str:
    """The text in quotes if it could be taken for several settings."""
    return json.dumps(text, ensure_ascii=False) if re.search('[,="]', text) else text


def _shorten_dotted_names(names: Collection[str]) -> dict[str, str]:
    """Each dotted name shortened to its last parts, as long as it stays unique: lr for optim.lr."""

    def shorten(name: str) -> str:
        parts = name.split(".")
        tails = (".".join(parts[start:]) for start in range(len(parts) - 1, 0, -1))
        return next((tail for tail in tails if sum(f".{other}".endswith(f".{tail}") for other in names) == 1), name)

    return {name: shorten(name) for name in names}


class _Yaml12Loader(yaml.SafeLoader):
    def __init__(self, text: str) -> None:
        super().__init__(text)
        self._length, self._depth = len(text), 0
        self._sizes: dict[int, tuple[int, int]] = {}  # by the id of a finished list or mapping: levels, values

    def compose_node(self, parent: Any, index: Any) -> yaml.Node:
        """Checks the limits. An alias counts as all that it stands for, because a few aliases can make billions."""
        line = self.peek_event().start_mark.line + 1  # type: ignore[no-untyped-call]
        if self._depth > MAX_NESTING:
            raise LimitError(f"line {line}: {make_nesting_error()}")
        is_alias = self.check_event(yaml.AliasEvent)
        self._depth += 1
        node = super().compose_node(parent, index)
        self._depth -= 1
        if isinstance(node, yaml.ScalarNode) and node.style is None:  # without quotes
            _reject_no_break_spaces(node.value, line)
        if isinstance(node, yaml.CollectionNode) and id(node) not in self._sizes:
            children = chain.from_iterable(node.value) if isinstance(node, yaml.MappingNode) else node.value
            sizes = [self._sizes.get(id(child), (0, 1)) for child in children]
            levels = 1 + max((depth for depth, _ in sizes), default=0)
            values = 1 + sum(count for _, count in sizes)
            if is_alias or levels > MAX_NESTING:  # an alias of an unfinished node is inside of itself
                raise LimitError(f"line {line}: {make_nesting_error()}")
            check_value_count(values, self._length)
            self._sizes[id(node)] = levels, values
        return node

    def resolve(self, kind: Any, value: Any, implicit: Any) -> str:
        if kind is yaml.ScalarNode and implicit[0]:  # without quotes
            return "tag:yaml.org,2002:merge" if value == "<<" else _PLAIN_TAG
        return super().resolve(kind, value, implicit)

    def compose_mapping_node(self, anchor: Any) -> yaml.MappingNode:
        node = super().compose_mapping_node(anchor)
        seen: set[str] = set()
        for key, _ in node.value:
            if not isinstance(key, yaml.ScalarNode):
                raise ConfigError(f"line {key.start_mark.line + 1}: a key is a word, not a list or a mapping")
            if not key.value.isprintable():
                raise ConfigError(
                    f"line {key.start_mark.line + 1}: {key.value!r} is not a valid key: remove invisible characters"
                )
            if key.value in seen:
                raise ConfigError(f"line {key.start_mark.line + 1}: {key.value!r} is given twice: keep one")
            seen.add(key.value)
        return node

    def construct_mapping(self, node: yaml.MappingNode, deep: bool = False) -> dict[Any, Any]:
        self.flatten_mapping(node)
        return {key.value: self.construct_object(value, deep=deep) for key, value in node.value}


_PLAIN_TAG = "!plain"
_Yaml12Loader.add_constructor(_PLAIN_TAG, lambda loader, node: parse_scalar(node.value))
_Yaml12Loader.add_constructor("tag:yaml.org,2002:str", lambda loader, node: fix_surrogates(node.value))


class _UnquotedScalarLoader(_Yaml12Loader):
    pass


_UnquotedScalarLoader.add_constructor(
    _PLAIN_TAG, lambda loader, node: UnquotedScalar(node.value) if node.value else None
)


def select_evenly(values: Sequence[int], count: int) -> list[int]:
    """At most `count` of the values, evenly spread from the first to the last. `count` must be above 1."""
    if len(values) <= count:
        return list(values)
    return [values[round(index * (len(values) - 1) / (count - 1))] for index in range(count)]

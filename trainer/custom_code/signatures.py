"""Reads the signatures and type hints of users' functions and classes.

Python evaluates a hint only when something reads it. So a hint may use a name that is imported only for type checkers.

Read their signatures only through this module.
"""

import collections.abc
import inspect
import typing
from annotationlib import Format
from collections.abc import Callable, Mapping
from types import SimpleNamespace
from typing import Any


def read_signature(function: Callable[..., Any]) -> inspect.Signature:
    """Like `inspect.signature`, with its errors. A name in a hint that is not defined stays a `ForwardRef`."""
    return inspect.signature(function, annotation_format=Format.FORWARDREF)


def evaluate_hint(hint: Any, function: Callable[..., Any], names: Mapping[str, Any]) -> Any:
    """The value of a hint in the `read_signature` of `function`. Raises NameError for an unknown name.

    A name that the function's module lacks may be one of `names`, of `typing` or of `collections.abc`.
    """
    defined = getattr(inspect.unwrap(function), "__globals__", {})
    known = {**vars(typing), **vars(collections.abc), **names, **defined}
    return typing.get_type_hints(SimpleNamespace(__annotations__={"hint": hint}), known)["hint"]

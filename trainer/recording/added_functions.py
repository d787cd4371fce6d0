"""Recognizes an edit of a Python file that only adds functions, as for a new variant. It changes no earlier result."""

import ast
import re
from collections.abc import Iterator
from pathlib import Path

from minrl.core.code_copy import find_copied_source
from minrl.core.file_versions import hash_content, strip_python_comments

MAX_ADDED_FUNCTIONS = 10  # the file is hashed once for each run of so many neighbours or fewer


def has_only_gained_functions(path: str, version: str) -> bool:
    """Whether the file had this version before it got some adjacent functions that the rest of it does not name.

    A function with a decorator or with a call in its signature does not count, because its definition runs code.
    """
    if not path.endswith(".py"):
        return False
    try:
        source = find_copied_source(path) or Path(path).read_bytes()
        statements = ast.parse(source).body
    except OSError, SyntaxError, ValueError:
        return False
    lines = source.splitlines(keepends=True)
    for added in _iter_adjacent_functions(statements):
        rest = strip_python_comments(b"".join([*lines[: added[0].lineno - 1], *lines[added[-1].end_lineno :]]))
        if hash_content(rest) == version:
            return not any(re.search(rb"\b%b\b" % function.name.encode(), rest) for function in added)
    return False


def _iter_adjacent_functions(statements: list[ast.stmt]) -> Iterator[list[ast.FunctionDef | ast.AsyncFunctionDef]]:
    functions = {
        index: statement
        for index, statement in enumerate(statements)
        if isinstance(statement, ast.FunctionDef | ast.AsyncFunctionDef) and _is_inert(statement)
    }
    for count in range(1, MAX_ADDED_FUNCTIONS + 1):
        for start in functions:
            if all(start + offset in functions for offset in range(count)):
                yield [functions[start + offset] for offset in range(count)]


def _is_inert(function: ast.FunctionDef | ast.AsyncFunctionDef) -> bool:
    """Python itself calls a module's functions with names such as ``__getattr__``."""
    signature = (node for part in (function.args, function.returns) if part for node in ast.walk(part))
    has_call = any(isinstance(node, ast.Call) for node in signature)
    return not (function.decorator_list or has_call or function.name.startswith("__"))

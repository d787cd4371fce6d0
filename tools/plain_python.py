"""Finds tricks that save a line and cost the reader a second look. `make lint` runs it.

python -m tools.plain_python [FOLDER_OR_FILE ...]
"""

import ast
import re
import sys
from collections.abc import Iterator
from pathlib import Path

from tools.sources import ROOT, list_package_files, list_python_files

FROZEN = ROOT / "sweeps" / "specs"  # the code of these files is part of the ids of trials
_TRUTH_NAME = re.compile(r"_?(is|are|has|have|was|with|needs|may|can|does|uses)(_\w+)?")
_TRUTH_CALLS = {"all", "any", "bool", "isinstance", "startswith", "endswith", "exists"}


def find_tricks(tree: ast.AST) -> Iterator[tuple[int, str]]:
    """The line and the advice for each trick."""
    for node in ast.walk(tree):
        if _is_sequence_times_bool(node):
            yield node.lineno, "a product with a truth value: write an if statement"
        if isinstance(node, ast.IfExp) and any(isinstance(part, ast.IfExp) for part in (node.body, node.orelse)):
            yield node.lineno, "a nested conditional expression: write if statements"
        if isinstance(node, ast.Starred) and isinstance(node.value, ast.Tuple) and isinstance(node.ctx, ast.Load):
            yield node.lineno, "a starred tuple: write its items"
        if isinstance(node, ast.For | ast.comprehension) and _is_empty_on_a_condition(node.iter):
            yield node.iter.lineno, "a loop that stands for an if statement"
        if _is_one_starred_item(node):
            yield node.lineno, "brackets around one starred item: call list, set or tuple"
        if isinstance(node, ast.Call) and isinstance(node.func, ast.IfExp):
            yield node.lineno, "a call of a conditional expression: write an if statement"


def _is_one_starred_item(node: ast.AST) -> bool:
    if not isinstance(node, ast.List | ast.Set | ast.Tuple) or len(node.elts) != 1:
        return False
    return isinstance(node.elts[0], ast.Starred) and isinstance(node.elts[0].ctx, ast.Load)


def _is_sequence_times_bool(node: ast.AST) -> bool:
    if not isinstance(node, ast.BinOp) or not isinstance(node.op, ast.Mult):
        return False
    return (_is_sequence(node.left) and _looks_boolean(node.right)) or (
        _looks_boolean(node.left) and _is_sequence(node.right)
    )


def _is_sequence(node: ast.expr) -> bool:
    if isinstance(node, ast.Constant):
        return isinstance(node.value, str | bytes)
    return isinstance(node, ast.JoinedStr | ast.List | ast.Tuple | ast.ListComp)


def _looks_boolean(node: ast.expr) -> bool:
    """Whether the expression's syntax or name suggests a bool."""
    if isinstance(node, ast.Compare | ast.BoolOp):
        return True
    if isinstance(node, ast.UnaryOp):
        return isinstance(node.op, ast.Not)
    if isinstance(node, ast.Call):
        return _get_identifier(node.func) in _TRUTH_CALLS or _looks_boolean(node.func)
    return _TRUTH_NAME.fullmatch(_get_identifier(node)) is not None


def _get_identifier(node: ast.expr) -> str:
    if isinstance(node, ast.Attribute):
        return node.attr
    return node.id if isinstance(node, ast.Name) else ""


def _is_empty_on_a_condition(items: ast.expr) -> bool:
    if not isinstance(items, ast.IfExp):
        return False
    return any(isinstance(part, ast.Tuple | ast.List) and not part.elts for part in (items.body, items.orelse))


def main() -> None:
    paths = [Path(name).absolute() for name in sys.argv[1:]] or [
        *list_package_files(),
        *list_python_files("benchmarks", "tools"),
    ]
    files = [file for path in paths for file in (sorted(path.rglob("*.py")) if path.is_dir() else [path])]
    lines = [
        f"{file.relative_to(ROOT)}:{line}: {advice}"
        for file in files
        if file.parent != FROZEN
        for line, advice in sorted(set(find_tricks(ast.parse(file.read_text()))))
    ]
    sys.exit("\n".join(lines) or None)


if __name__ == "__main__":
    main()

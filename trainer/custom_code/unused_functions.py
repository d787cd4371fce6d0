"""Decides whether two versions of custom code differ only in functions that a trial cannot call.

In doubt, a function counts as used.
"""

import ast
import re
from collections.abc import Collection, Iterator
from pathlib import Path

from minrl.core.code_copy import CodeCopy, read_from_copy
from minrl.trainer.custom_code.source_hashes import parse_python_file

# With these, code can reach a function without naming it.
_LOOKUP_FUNCTIONS = {"globals", "locals", "vars", "dir", "eval", "exec", "__import__"}
_LOOKUP_NAMES = {
    "__dict__",
    "__globals__",
    "f_globals",
    "modules",
    "inspect",
    "importlib",
    "attrgetter",
    "methodcaller",
}


def differs_only_in_unused_functions(before: CodeCopy, after: CodeCopy, settings: str) -> bool:
    """Whether both versions do the same. `settings` is a text with all of the trial's settings."""
    if before.keys() != after.keys():
        return False
    names = set(re.findall(r"\w+", settings))
    try:
        return _dump_used_code(before, names) == _dump_used_code(after, names)
    except SyntaxError, ValueError:
        return False


def _dump_used_code(code: CodeCopy, named: Collection[str]) -> dict[str, list[str]]:
    """The statements of each file that can run if something outside the files uses the `named` ones."""
    with read_from_copy(code):
        statements = {file: parse_python_file(Path(file)).body for file in code}
    local_modules = {part.removesuffix(".py") for file in code for part in Path(file).parts}
    names = set(named)
    while True:
        used = {
            file: [statement for statement in body if _is_used(statement, names, local_modules)]
            for file, body in statements.items()
        }
        nodes = [node for body in used.values() for statement in body for node in ast.walk(statement)]
        mentioned = {name for node in nodes for name in _list_mentioned_names(node)}
        if mentioned <= names:
            break
        names |= mentioned
    if any(map(_is_dynamic_lookup, nodes)) or _passes_module_on(nodes, local_modules):
        used = statements
    return {file: [ast.dump(statement) for statement in body] for file, body in used.items()}


def _is_used(statement: ast.stmt, names: Collection[str], local_modules: Collection[str]) -> bool:
    """Unused imports of other packages do not count, as in a module's hash."""
    if isinstance(statement, ast.FunctionDef | ast.AsyncFunctionDef):
        signature = [node for part in (statement.args, statement.returns) if part for node in ast.walk(part)]
        runs_at_import = statement.decorator_list or any(isinstance(node, ast.Call) for node in signature)
        return bool(runs_at_import) or statement.name in names or statement.name.startswith("__")
    if isinstance(statement, ast.Import | ast.ImportFrom):
        words = re.findall(r"\w+|\*", ast.unparse(statement))
        bound = [alias.asname or alias.name.partition(".")[0] for alias in statement.names]
        has_effect = any(word in local_modules or word in ("*", "__future__") for word in words)
        return has_effect or any(name in names for name in bound)
    return True


def _list_mentioned_names(node: ast.AST) -> Iterator[str]:
    if isinstance(node, ast.Name):
        yield node.id
    elif isinstance(node, ast.Attribute):
        yield node.attr
    elif isinstance(node, ast.alias):
        yield node.name
    elif isinstance(node, ast.ImportFrom):
        yield node.module or ""
    elif isinstance(node, ast.Constant) and isinstance(node.value, str):
        yield from re.split(r"[.:]", node.value)


def _is_dynamic_lookup(node: ast.AST) -> bool:
    is_builtin = isinstance(node, ast.Name) and node.id in _LOOKUP_FUNCTIONS
    return is_builtin or not _LOOKUP_NAMES.isdisjoint(_list_mentioned_names(node))


def _passes_module_on(nodes: Collection[ast.AST], local_modules: Collection[str]) -> bool:
    """Whether a local module is used other than in ``module.name``, as in ``getattr(module, name)``."""
    modules = set()
    for node in nodes:
        if isinstance(node, ast.alias) and node.name.rpartition(".")[2] in local_modules:
            modules |= {node.asname} if node.asname else set(node.name.split("."))
    before_dots = {node.value for node in nodes if isinstance(node, ast.Attribute)}
    values = (node for node in nodes if isinstance(node, ast.Name | ast.Attribute) and node not in before_dots)
    return any(name in modules for node in values for name in _list_mentioned_names(node))

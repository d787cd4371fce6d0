"""Decides whether two versions of custom code differ only in functions and constants that a trial cannot reach.

In doubt, a statement counts as used.
"""

import ast
import re
import symtable
from collections.abc import Collection, Iterator, Mapping
from pathlib import Path
from typing import Any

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
_LITERALS = ast.Constant | ast.Tuple | ast.List | ast.Set | ast.Dict | ast.UnaryOp | ast.unaryop | ast.Load
_BEFORE_COLON = re.compile(r"[\w./-]+(?=:\w)")


def list_names_in_settings(settings: Mapping[str, Any]) -> set[str]:
    """The names by which settings can reach custom code: that after a colon, and any word in a parameter."""
    names = set()
    for key, value in settings.items():
        names.update(re.findall(r":(\w+)", str(value)))
        if "params." in key:
            names.update(re.findall(r"\w+", _BEFORE_COLON.sub("", str(value))))
    return names


def differs_only_in_unused_functions(before: CodeCopy, after: CodeCopy, named: Collection[str]) -> bool:
    """Whether both versions do the same if something outside the files uses only the `named` objects."""
    if before.keys() != after.keys():
        return False
    try:
        return _dump_used_code(before, named) == _dump_used_code(after, named)
    except SyntaxError, ValueError:
        return False


def _dump_used_code(code: CodeCopy, named: Collection[str]) -> dict[str, list[str]]:
    """The statements of each file that can have an effect."""
    with read_from_copy(code):
        statements = {file: parse_python_file(Path(file)).body for file in code}
    local_modules = {part.removesuffix(".py") for file in code for part in Path(file).parts}
    all_nodes = [node for body in statements.values() for statement in body for node in ast.walk(statement)]
    modules = _list_module_variables(all_nodes, local_modules)
    owners = modules | local_modules  # importing a part of a package also binds it in that package
    names = set(named)
    while True:
        used = {
            file: [statement for statement in body if _is_used(statement, names, local_modules)]
            for file, body in statements.items()
        }
        used_statements = [statement for body in used.values() for statement in body]
        reached = {name for statement in used_statements for name in _list_reached_names(statement, names, owners)}
        if reached <= names:
            break
        names |= reached
    nodes = [node for statement in used_statements for node in ast.walk(statement)]
    if any(map(_is_dynamic_lookup, nodes)) or _passes_module_on(nodes, modules):
        used = statements
    return {file: [ast.dump(statement) for statement in body] for file, body in used.items()}


def _is_used(statement: ast.stmt, names: Collection[str], local_modules: Collection[str]) -> bool:
    """Unused imports of other packages do not count, as in a module's hash."""
    match statement:
        case ast.FunctionDef(name) | ast.AsyncFunctionDef(name):
            signature = [node for part in (statement.args, statement.returns) if part for node in ast.walk(part)]
            runs_at_import = statement.decorator_list or any(isinstance(node, ast.Call) for node in signature)
            return bool(runs_at_import) or name in names or name.startswith("__")
        case ast.Assign([ast.Name(name)], value) | ast.AnnAssign(ast.Name(name), _, ast.expr() as value):
            return name in names or name.startswith("__") or not all(isinstance(n, _LITERALS) for n in ast.walk(value))
        case ast.Import() | ast.ImportFrom():
            words = re.findall(r"\w+|\*", ast.unparse(statement))
            bound = [alias.asname or alias.name.partition(".")[0] for alias in statement.names]
            has_effect = any(word in local_modules or word in ("*", "__future__") for word in words)
            return has_effect or any(name in names for name in bound)
    return True


def _list_reached_names(statement: ast.stmt, names: Collection[str], modules: Collection[str]) -> Iterator[str]:
    """The top-level names of any file that a statement can use. A local variable or `batch.rewards` is none."""
    if isinstance(statement, ast.ImportFrom):
        yield from (alias.name for alias in statement.names if alias.asname in names)
        return
    yield from _list_global_names(symtable.symtable(ast.unparse(statement), "", "exec"))
    for node in ast.walk(statement):
        match node:
            case ast.Attribute(ast.Name(owner) | ast.Attribute(attr=owner), name) if owner in modules:
                yield name
            case ast.ImportFrom():
                yield from (alias.name for alias in node.names)
            case ast.Constant(str(text)) if re.fullmatch(r"[\w./]*[.:]\w+", text):  # a library may import it
                yield re.split(r"[.:]", text)[-1]
            case ast.Constant(str(text)) if re.search(r"\bimport \w", text):  # code for a child process
                yield from re.findall(r"\w+", text)


def _list_global_names(scope: symtable.SymbolTable) -> Iterator[str]:
    """A class body can read a global before it assigns that name, so only a function has locals."""
    is_function = isinstance(scope, symtable.Function)
    for symbol in scope.get_symbols():
        if not is_function or symbol.is_global():
            yield symbol.get_name()
    for child in scope.get_children():
        yield from _list_global_names(child)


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


def _list_module_variables(nodes: Collection[ast.AST], local_modules: Collection[str]) -> set[str]:
    """The variables that imports may bind to a local module."""
    aliases = [node for node in nodes if isinstance(node, ast.alias)]
    modules: set[str] = set()
    while True:
        bound = set()
        for alias in aliases:
            if (name := alias.name.rpartition(".")[2]) in local_modules or name in modules:
                bound |= {alias.asname} if alias.asname else set(alias.name.split("."))
        if bound <= modules:
            return modules
        modules |= bound


def _passes_module_on(nodes: Collection[ast.AST], modules: Collection[str]) -> bool:
    """Whether a local module is used other than in ``module.name``, as in ``getattr(module, name)``."""
    before_dots = {node.value for node in nodes if isinstance(node, ast.Attribute)}
    values = (node for node in nodes if isinstance(node, ast.Name | ast.Attribute) and node not in before_dots)
    return any(name in modules for node in values for name in _list_mentioned_names(node))

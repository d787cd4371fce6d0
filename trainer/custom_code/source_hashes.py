"""Hashes custom Python code by what it does.

The hash of a definition covers its syntax tree and what the names in it refer to. The file that it is in, docstrings,
comments and layout do not count, so editing a comment invalidates no trials.
"""

from __future__ import annotations

import ast
import hashlib
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path

from minrl.core.code_copy import (
    read_source,
)


def parse_python_file(file: Path) -> ast.Module:
    """The syntax tree of a Python file. Raises `SyntaxError`."""
    return ast.parse(read_source(file))


def hash_module_asts(files: Mapping[str, Path], extra: Iterable[str] = ()) -> str:
    """16 hex digits over the top-level statements of `files`, which are given by module name, and over `extra`."""
    modules = _LazyModules(files)
    return _hash_strings([_hash_modules(modules, modules), *sorted(extra)])


def _hash_modules(names: Iterable[str], modules: Mapping[str, _ParsedModule]) -> str:
    return _hash_strings(sorted(digest for name in names for digest in _hash_statements(name, modules)))


@dataclass
class _ParsedModule:
    """The content of a file: digests of its statements with the names in them, and where these names come from."""

    statements: list[tuple[str, set[str]]] = field(default_factory=list)
    definitions: dict[str, str] = field(default_factory=dict)
    imported: dict[str, tuple[str, str]] = field(default_factory=dict)

    @classmethod
    def read(cls, file: Path) -> _ParsedModule:
        module = cls()
        for node in parse_python_file(file).body:
            tokens, used = list[str](), set[str]()
            _serialize_ast(node, tokens, used, module.imported)
            if tokens:
                module.statements.append((_hash_strings(tokens), used))
                module.definitions |= dict.fromkeys(_defined_names(node), module.statements[-1][0])
        return module


class _LazyModules(Mapping[str, _ParsedModule]):
    """Modules by name. Each file is read when it is first needed."""

    def __init__(self, files: Mapping[str, Path]) -> None:
        self._files = files
        self._cache = dict[str, _ParsedModule]()

    def __getitem__(self, name: str) -> _ParsedModule:
        if name not in self._cache:
            self._cache[name] = _ParsedModule.read(self._files[name])
        return self._cache[name]

    def __contains__(self, name: object) -> bool:
        return name in self._files

    def __iter__(self) -> Iterator[str]:
        return iter(self._files)

    def __len__(self) -> int:
        return len(self._files)


def _hash_statements(name: str, modules: Mapping[str, _ParsedModule]) -> Iterator[str]:
    """The digest of each statement of a module, including what the names in it refer to."""
    for digest, used in modules[name].statements:
        origins = {symbol: _resolve_name(symbol, name, modules) for symbol in used}
        yield _hash_strings(
            [digest, *(f"{symbol}={origin}" for symbol, origin in sorted(origins.items()) if origin is not None)]
        )


def _resolve_name(name: str, module: str, modules: Mapping[str, _ParsedModule]) -> str | None:
    """What `name` refers to in `module`: the digest of a definition in `modules`, or the address of anything else."""
    content = modules[module]
    if name in content.definitions:
        return content.definitions[name]
    if name not in content.imported:
        return None  # a builtin, or a local variable of the statement
    source, original = content.imported[name]
    if source not in modules:
        return f"{source}:{original}"
    return _resolve_name(original, source, modules) or original  # a module has no digest, so its name counts


def _defined_names(node: ast.AST) -> list[str]:
    if isinstance(node, ast.FunctionDef | ast.ClassDef):
        return [node.name]
    if isinstance(node, ast.Assign):
        targets = node.targets
    elif isinstance(node, ast.AnnAssign):
        targets = [node.target]
    else:
        return []
    return [part.id for target in targets for part in ast.walk(target) if isinstance(part, ast.Name)]


def _serialize_ast(node: ast.AST, tokens: list[str], used: set[str], imported: dict[str, tuple[str, str]]) -> None:
    """Appends a syntax tree to `tokens`, and its names to `used` and `imported`.

    Skips statements that do not count, and empty fields, because these differ between versions of Python.
    """
    if isinstance(node, ast.stmt) and _is_ignored_statement(node, used, imported):
        return
    tokens.append(node.__class__.__name__)
    if isinstance(node, ast.Constant):
        tokens.append(repr(node.value))
        return
    if isinstance(node, ast.Name):
        used.add(node.id)
    for name in node._fields:
        value = getattr(node, name, None)
        if value is None or value == [] or name == "ctx":  # whether a name is read or set follows from its place
            continue
        tokens.append(name)
        for child in value if isinstance(value, list) else (value,):
            if isinstance(child, ast.AST):
                _serialize_ast(child, tokens, used, imported)
            else:
                tokens.append(repr(child))
    tokens.append(")")


def _is_ignored_statement(node: ast.stmt, used: set[str], imported: dict[str, tuple[str, str]]) -> bool:
    """Whether a statement does not count: a docstring, `__all__`, or an import, which is added to `imported`."""
    if isinstance(node, ast.ImportFrom):
        source = "." * node.level + (node.module or "")
        imported |= {alias.asname or alias.name: (source, alias.name) for alias in node.names}
        return True
    if isinstance(node, ast.Import):
        imported |= {alias.asname or alias.name: (alias.name, "") for alias in node.names}
        return True
    if isinstance(node, ast.If) and isinstance(node.test, ast.Name) and node.test.id == "TYPE_CHECKING":
        for statement in node.body:
            _serialize_ast(statement, [], used, imported)
        return True
    if isinstance(node, ast.Expr):
        return isinstance(node.value, ast.Constant) and isinstance(node.value.value, str)
    return isinstance(node, ast.Assign) and _defined_names(node) == ["__all__"]


def _hash_strings(parts: Iterable[str]) -> str:
    return hashlib.sha256("\x1f".join(parts).encode()).hexdigest()[:16]

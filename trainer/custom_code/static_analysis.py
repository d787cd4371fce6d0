"""Finds in the source of custom code which settings it may read, and which of its imports choose what runs.

The source also covers trunks and branches of later steps.
"""

import ast
import hashlib
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from functools import lru_cache
from pathlib import Path

from minrl.config import TrialConfig
from minrl.config.schema import operational_settings
from minrl.core.errors import ConfigError
from minrl.trainer.custom_code.dependencies import file_mtime_and_size, find_module_dependencies
from minrl.trainer.custom_code.loading import resolve_module_and_file
from minrl.trainer.custom_code.source_hashes import parse_python_file
from minrl.trainer.custom_code.trial_hashes import list_custom_code_settings

# Each module with its file, and what an edit changes of that.
SourceFiles = tuple[tuple[str, Path, tuple[int, int]], ...]

_DEFINITIONS = (ast.FunctionDef, ast.AsyncFunctionDef, ast.ClassDef)
_DYNAMIC_LOOKUPS = {"getattr", "attrgetter", "vars", "globals", "asdict", "__dict__", "trainer_state"}
_VARIABLE_READ = re.compile(r"(?:os\.)?(?:getenv\(|environ\.get\(|environ\[)'(\w+)'")


def settings_read_by_custom_code(config: TrialConfig) -> set[str]:
    """The `OPERATIONAL` settings that the trial's custom code may read, from `step.config` or `trainer_state`."""
    names = names_used_by_custom_code(config)
    settings = set()
    if config.algorithm.step is not None and "config" in names:
        settings = {key for key in operational_settings() if names.issuperset(key.split("."))}
    if {"trainer_state", "max_steps"} <= names:
        settings.add("trainer.steps")
    return settings


def names_used_by_custom_code(config: TrialConfig) -> set[str]:
    """The attributes and arguments in the functions that the settings name, and in local ones that these may call."""
    return {name for function, files in _iter_function_sources(config) for name in _find_used_names(function, files)}


def list_read_environment_variables(config: TrialConfig) -> list[str]:
    """The environment variables that the trial's custom code may read, as far as its source spells out their names."""
    names = set()
    for function, files in _iter_function_sources(config):
        statements = [statement for _, file, _ in files for statement in parse_python_file(file).body]
        for node in _reachable_nodes(function, statements):
            is_lookup = isinstance(node, ast.Subscript) and isinstance(node.ctx, ast.Load)
            if (is_lookup or isinstance(node, ast.Call)) and (match := _VARIABLE_READ.match(ast.unparse(node))):
                names.add(match[1])
    return sorted(names)


def hash_indirect_imports(config: TrialConfig) -> dict[str, str]:
    """For each custom function, the hash of the imports that `hash_module_asts` misses, if there are any."""
    imports = {}
    for function, files in _iter_function_sources(config):
        module = files[0][0]
        imports[f"an import for {module}:{function}"] = _find_indirect_imports(function, files)
    return {key: hashlib.sha256(repr(lines).encode()).hexdigest()[:16] for key, lines in imports.items() if lines}


def _iter_function_sources(config: TrialConfig) -> Iterator[tuple[str, SourceFiles]]:
    """The name of each function, and its local modules, its own first. Imports nothing."""
    for _, name in list_custom_code_settings(config):
        with suppress(ConfigError, ValueError):  # it has no file, like a notebook's __main__, or loading reports it
            modules = find_module_dependencies(*resolve_module_and_file(name))
            yield (
                name.partition(":")[2],
                tuple((module, file, file_mtime_and_size(file)) for module, file in modules.items()),
            )


@lru_cache(256)  # a sweep asks for each of its trials
def _find_used_names(function: str, files: SourceFiles) -> frozenset[str]:
    statements = [statement for _, file, _ in files for statement in parse_python_file(file).body]
    nodes = _reachable_nodes(function, statements)
    if any(isinstance(node, ast.Name) and node.id in ("globals", "getattr") for node in nodes):
        nodes = [node for statement in statements for node in ast.walk(statement)]
    names = {node.attr for node in nodes if isinstance(node, ast.Attribute)}
    names |= {node.arg for node in nodes if isinstance(node, ast.arg)}
    texts = {node.value for node in nodes if isinstance(node, ast.Constant) and isinstance(node.value, str)}
    if _DYNAMIC_LOOKUPS & (_referenced_names(nodes) | texts):
        names |= {part for text in texts for part in text.split(".")}
    return frozenset(names)


def _reachable_nodes(function: str, statements: list[ast.stmt]) -> list[ast.AST]:
    """The nodes of all statements, except of definitions that nothing names. A decorator may register its function."""
    aliases = [node for statement in statements for node in ast.walk(statement) if isinstance(node, ast.alias)]
    names = {function}
    while True:
        num_names = len(names)
        names |= {alias.name for alias in aliases if alias.asname in names}
        reached = [
            statement
            for statement in statements
            if not isinstance(statement, _DEFINITIONS) or statement.decorator_list or statement.name in names
        ]
        nodes = [node for statement in reached for node in ast.walk(statement)]
        names |= _referenced_names(nodes)
        if len(names) == num_names:
            return nodes


def _referenced_names(nodes: Iterable[ast.AST]) -> set[str]:
    names = set()
    for node in nodes:
        if isinstance(node, ast.Name):
            names.add(node.id)
        elif isinstance(node, ast.Attribute):
            names.add(node.attr)
    return names


@lru_cache(256)
def _find_indirect_imports(function: str, files: SourceFiles) -> tuple[str, ...]:
    """The imports that decide which code runs, but that the hash of the modules misses.

    That hash covers an import through the statements that use its name, and only the last import of that name. So it
    misses a name that is only re-exported, a name with several meanings, and which local module an alias means.
    """
    trees = {module: parse_python_file(file) for module, file, _ in files}
    requested = set()
    for node in (node for tree in trees.values() for node in ast.walk(tree)):
        if isinstance(node, ast.Attribute):
            requested.add(node.attr)
        elif isinstance(node, ast.ImportFrom):
            requested |= {alias.name for alias in node.names if _may_be_reexported(node, trees)}
    for tree in trees.values():
        if "*" in _origins_by_name(tree):
            requested |= _referenced_names(ast.walk(tree))
    lines = []
    for index, tree in enumerate(trees.values()):
        exported = {function} | requested if index else {function}  # the first module is the one that the setting names
        used = {node.id for node in ast.walk(tree) if isinstance(node, ast.Name)}
        for name, origins in _origins_by_name(tree).items():
            is_reexported = name in exported and name not in used and origins[-1] not in ("", name)
            is_alias = len(trees) > 2 and origins[-1] != name and origins[-1] in trees
            if is_reexported or is_alias or len(set(origins)) > 1:
                lines.append(f"{name}={origins}")
    return tuple(sorted(lines))


def _may_be_reexported(node: ast.ImportFrom, trees: Mapping[str, ast.Module]) -> bool:
    """Whether it imports from a local module that may have imported the name itself."""
    if node.level:
        return True
    if node.module is None or node.module not in trees:
        return False
    bindings = _origins_by_name(trees[node.module])
    return any(any(bindings.get(alias.name, ())) for alias in node.names)


def _origins_by_name(tree: ast.Module) -> dict[str, list[str]]:
    """Where each name comes from, in the order of the file. A definition has the origin ""."""
    origins: dict[str, list[str]] = defaultdict(list)
    for statement in tree.body:
        if isinstance(statement, _DEFINITIONS):
            origins[statement.name].append("")
        for node in ast.walk(statement):
            if isinstance(node, ast.Import | ast.ImportFrom):
                source = f"{'.' * node.level}{node.module or ''}." if isinstance(node, ast.ImportFrom) else ""
                for alias in node.names:
                    origins[alias.asname or alias.name].append(source + alias.name)
    return origins

"""Finds the scripts and modules that custom code may run in another process, so that its copy has them, too.

Their names must be in strings of that code, as in ``[sys.executable, "helper.py"]`` or ``"python -m helper"``.
"""

import ast
import os
import re
from collections.abc import Collection, Iterator
from functools import lru_cache
from pathlib import Path

from minrl.core.code_copy import find_copied_source, normalize_code_path, read_source, source_exists
from minrl.core.errors import ConfigError
from minrl.core.files import is_module_name
from minrl.core.package import OWN
from minrl.trainer.custom_code.dependencies import find_module_dependencies, list_local_folders
from minrl.trainer.custom_code.trial_hashes import is_site_packages_or_stdlib

MAX_PATH_PARTS = 4  # of a path that the code joins from strings
_WORD = re.compile(r"[\w./-]+|>")


def find_started_scripts(modules: Collection[Path]) -> set[Path]:
    """The Python files that these modules name, and those that these import or name in turn. Imports nothing."""
    found, pending, folders = set(modules), list(filter(_is_local, modules)), list_local_folders()
    while pending:
        module = pending.pop()
        for name in _list_named_files(read_source(module)):
            paths = (Path(normalize_code_path(folder / name)) for folder in (module.parent, *folders))
            for script in [path for path in paths if path not in found and source_exists(path) and _is_local(path)]:
                new_files = _list_with_imports(script) - found
                found |= new_files
                pending += filter(_is_local, new_files)
    return found - set(modules)


def _is_local(file: Path) -> bool:
    """Whether the file is readable, and belongs neither to minrl nor to an installed package."""
    is_readable = find_copied_source(file) is not None or os.access(file, os.R_OK)
    return is_readable and not any(folder == OWN or is_site_packages_or_stdlib(folder) for folder in file.parents)


def _list_with_imports(script: Path) -> set[Path]:
    try:
        return {script, *find_module_dependencies(script.name, script).values()}
    except ConfigError:  # it may be a template, or for another Python
        return {script}


@lru_cache(1024)  # a sweep asks for each of its variants
def _list_named_files(source: bytes) -> set[str]:
    """The paths that the strings of a file may mean. A file that follows a shell's ``>`` is generated."""
    words = [word for text in _list_strings(source) for word in _WORD.findall(text)]
    generated = {word for index, word in enumerate(words) if index and words[index - 1] == ">"}
    return {path for index, word in enumerate(words) if word not in generated for path in _iter_paths(words, index)}


def _iter_paths(words: list[str], index: int) -> Iterator[str]:
    word = words[index]
    if word.endswith(".py"):
        for start in range(max(0, index + 1 - MAX_PATH_PARTS), index + 1):
            path = "/".join(words[start : index + 1])
            yield from (path, path.lstrip("/"))  # the folder may come from a variable
    elif index and words[index - 1] in ("-m", "import", "from") and is_module_name(word):
        stem = word.replace(".", "/")
        yield from (f"{stem}.py", f"{stem}/__init__.py", f"{stem}/__main__.py")


def _list_strings(source: bytes) -> list[str]:
    """In the order of the file, and without docstrings."""
    try:
        nodes = list(ast.walk(ast.parse(source)))
    except SyntaxError, ValueError:
        return []
    docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
    strings = [
        (node.lineno, node.col_offset, node.value)
        for node in nodes
        if isinstance(node, ast.Constant) and isinstance(node.value, str) and node not in docstrings
    ]
    return [text for _, _, text in sorted(strings)]

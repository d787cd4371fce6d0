"""Finds the paths, modules and variables that a command, a script or a config file names. It runs nothing."""

import ast
import re
import warnings
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from functools import lru_cache

from minrl.core.masking import mask_secrets
from minrl.core.no_inputs import CACHE_VARIABLES, is_machine_variable

UNKNOWN = "\1"  # a part of a path that is known only while the code runs
SKIPPED = "\0"  # a part that makes a path no input, such as the trial's own folder
_MAX_PATH_LENGTH = 1024
_COMMENT = re.compile(r"(?:^|(?<=\s))#(?![!{]).*")
_VARIABLE = re.compile(
    r"\$(?:(?P<plain>\w+)|\{(?:oc\.env:)?(?P<braced>\w+)(?:(?::?[-=]|,)(?P<default>[^{}]*))?[^{}]*\})"
)
_PLACEHOLDER = re.compile(r"\{[^{}\s,]*\}|%\w")
_QUOTED = re.compile(r"'([^'\n]*)'|\"([^\"\n]*)\"|(?<=: )(.+)")
_SEPARATOR = re.compile(r"[\s=,:;|&<>()\[\]{}`@]+")
_CACHE_SETTING = re.compile(rf"\b(?:{'|'.join(CACHE_VARIABLES)})[\"'\]]*\s*[=:,]\s*[\"']?([^\s\"')]+)")
_CAPITALS = re.compile(r"\b[A-Z][A-Z\d_]+\b")
_MODULE = re.compile(r"[A-Za-z_]\w*(?:\.[A-Za-z_]\w*)*")
_PATH_VARIABLES = ("HOME", "USER")  # of the machine, but equal for all trials
_PATH_CALLS = ("join", "joinpath", "Path", "PurePath")


@dataclass(frozen=True)
class Mentions:
    """What one text names.

    Attributes:
        texts: Those that may have paths. Python has them in its strings.
        is_python: A string of several words is then more likely a sentence than a command.
        modules: The imported ones. A relative import has its dots.
        variables: Those that it certainly reads, which count even if they are not set.
        words: Further ones that may be variables. One that ends with an underscore stands for all that begin so.
        caches: The folders to which it moves the caches of libraries.
    """

    texts: tuple[str, ...]
    is_python: bool = False
    modules: frozenset[str] = field(default_factory=frozenset)
    variables: frozenset[str] = field(default_factory=frozenset)
    words: frozenset[str] = field(default_factory=frozenset)
    caches: tuple[str, ...] = ()

    def list_variables(self, environment: Mapping[str, str]) -> list[str]:
        prefixes = tuple(word for word in self.words if word.endswith("_"))
        present = (name for name in environment if name in self.words or name.startswith(prefixes))
        return sorted(name for name in self.variables.union(present) if not is_machine_variable(name))

    def list_paths(self, environment: Mapping[str, str]) -> list[str]:
        """Each word that may be a path or a pattern, with its variables filled in. It may have `UNKNOWN` parts."""
        expanded = {match["plain"] or match["braced"] for text in self.texts for match in _VARIABLE.finditer(text)}
        paths = [environment.get(name, "") for name in self.list_variables(environment) if name not in expanded]
        paths += [part for value in paths for part in _SEPARATOR.split(value)]
        for text in self.texts:
            text = expand_variables(text, environment)
            paths += [text, *("".join(groups).strip() for groups in _QUOTED.findall(text))]
            paths += [
                word for word in _split_words(text) if not self.is_python or "/" in word or "." in word.strip(".")
            ]
        return sorted({path for path in paths if 0 < len(path) < _MAX_PATH_LENGTH and not re.search("[\0\n]", path)})

    def list_modules(self) -> list[str]:
        """Also the words that may name a module, as after ``python -m`` or in ``_target_: rewards.exact``."""
        words = (word for text in self.texts for word in _split_words(text) if _MODULE.fullmatch(word))
        return sorted(self.modules.union(word for word in words if not self.is_python or "." in word))


def _split_words(text: str) -> list[str]:
    return _SEPARATOR.split(text.replace('"', "").replace("'", " "))


def expand_variables(text: str, environment: Mapping[str, str]) -> str:
    def fill(match: re.Match[str]) -> str:
        name = match["plain"] or match["braced"]
        if name == "PWD":
            return "."
        if is_machine_variable(name) and name not in _PATH_VARIABLES:
            return SKIPPED
        return environment.get(name) or match["default"] or UNKNOWN

    return _PLACEHOLDER.sub(UNKNOWN, _VARIABLE.sub(fill, text))


@lru_cache(maxsize=4096)
def find_mentions(text: str, is_python: bool = False) -> Mentions:
    """Code that Python cannot parse is read like a shell script."""
    caches = tuple(_CACHE_SETTING.findall(text))
    if is_python and (tree := _parse(text)) is not None:
        texts = tuple(dict.fromkeys(_iter_strings(tree)))
        words = frozenset(word for string in texts for word in _CAPITALS.findall(string))
        return Mentions(texts, True, frozenset(_iter_imports(tree)), frozenset(_iter_variables(tree)), words, caches)
    text = _COMMENT.sub("", text)
    # A name is stored even if no such variable is set, and a password may have a dollar sign.
    names = {match["plain"] or match["braced"] for match in _VARIABLE.finditer(mask_secrets(text))}
    variables = frozenset(filter(_CAPITALS.fullmatch, names))
    return Mentions((text,), variables=variables, words=frozenset({*names, *_CAPITALS.findall(text)}), caches=caches)


def _parse(source: str) -> ast.Module | None:
    try:
        with warnings.catch_warnings(action="ignore"):
            return ast.parse(source)
    except SyntaxError, ValueError, RecursionError:
        return None


def _iter_strings(tree: ast.AST) -> Iterator[str]:
    """The strings without docstrings. Those that the code joins to a path are one."""
    pending = [tree]
    while pending:
        node = pending.pop()
        if isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant):
            continue
        if isinstance(node, ast.Constant) and isinstance(node.value, str):
            yield node.value
        elif (parts := _split_path(node)) is not None:
            yield "".join(part if isinstance(part, str) else UNKNOWN for part in parts)
            pending += [part for part in parts if not isinstance(part, str)]
        else:
            pending += ast.iter_child_nodes(node)


def _split_path(node: ast.AST) -> list[str | ast.AST] | None:
    """The texts and other expressions that `node` joins; None if it joins nothing."""
    match node:
        case ast.Constant(str(text)):
            return [text]
        case ast.Call(ast.Attribute(attr="home"), []):
            return ["~"]
        case ast.JoinedStr(operands):
            separator = ""
        case ast.BinOp(left, ast.Add() | ast.Div() as operator, right):
            operands, separator = [left, right], "/" if isinstance(operator, ast.Div) else ""
        case ast.Call(ast.Name(name) | ast.Attribute(ast.Name() | ast.Attribute(), name), operands) if (
            name in _PATH_CALLS
        ):
            separator = "/"
        case _:
            return None
    return [part for operand in operands for part in (separator, *(_split_path(operand) or [operand]))][1:]


def _iter_imports(tree: ast.AST) -> Iterator[str]:
    for node in ast.walk(tree):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            package = "." * node.level + (f"{node.module}." if node.module else "")
            yield from (package + alias.name for alias in node.names)


def _iter_variables(tree: ast.AST) -> Iterator[str]:
    for node in ast.walk(tree):
        match node:
            case (
                ast.Call(reader, [ast.Constant(str(name)), *_])
                | ast.Subscript(reader, ast.Constant(str(name)), ast.Load())
                | ast.Compare(ast.Constant(str(name)), _, [reader])
            ) if isinstance(reader, ast.Name | ast.Attribute) and re.search("environ|getenv", ast.unparse(reader)):
                yield name

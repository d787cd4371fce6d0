"""The reference of the public Python names, from their signatures and docstrings."""

from __future__ import annotations

import inspect
import re
from collections.abc import Iterator
from dataclasses import fields, is_dataclass
from enum import Enum
from functools import cached_property
from itertools import pairwise
from typing import Any

import minrl

_NAMES = r"`?[a-z_]+`?(?:, `?[a-z_]+`?)*"  # of arguments or attributes, before their description
_LONGEST = 100  # characters of a signature in one line


def reference() -> str:
    names = sorted(minrl.__all__, key=lambda name: (inspect.isclass(getattr(minrl, name)), name))
    return "\n\n".join(part for name in names for part in _described(name, getattr(minrl, name)))


def _described(name: str, value: Any) -> Iterator[str]:
    yield f"## {name}"
    if not inspect.isclass(value):
        yield _signature(f"minrl.{name}", value)
    yield _text(value)
    if not inspect.isclass(value):
        return
    if issubclass(value, Enum):
        yield f"Values: {', '.join(f'`{member.name}`' for member in value)}."
        return
    yield from map(_text, _field_groups(value))
    if is_dataclass(value) and (public := [field.name for field in fields(value) if not field.name.startswith("_")]):
        yield f"Attributes: {', '.join(f'`{field}`' for field in public)}."
    for member_name, member in _members(value):
        yield f"### {name}.{member_name}"
        if inspect.isfunction(member):
            yield _signature(member_name, member, is_method=True)
        yield _text(member)


def _field_groups(kind: type) -> list[type]:
    """The private dataclasses from which a class inherits fields, in the order of these fields."""
    return [base for base in reversed(kind.__mro__[1:]) if is_dataclass(base) and base.__name__.startswith("_")]


def _members(kind: type) -> Iterator[tuple[str, Any]]:
    """The documented methods and properties, except those of a base class that has its own entry."""
    public = [getattr(minrl, name) for name in minrl.__all__]
    for name in sorted(dir(kind)):
        owner = next((base for base in kind.__mro__ if name in vars(base)), object)
        if name.startswith("_") or not owner.__module__.startswith("minrl") or (owner is not kind and owner in public):
            continue
        member = vars(owner)[name]
        if (inspect.isfunction(member) or isinstance(member, property | cached_property)) and member.__doc__:
            yield name, member


def _signature(name: str, function: Any, is_method: bool = False) -> str:
    signature = inspect.signature(function)
    plain = [each.replace(annotation=each.empty) for each in signature.parameters.values()]
    if is_method:
        del plain[0]
    arguments = str(inspect.Signature(plain))[1:-1]
    returned = "" if signature.return_annotation in (signature.empty, "None") else f" -> {signature.return_annotation}"
    line = f"{name}({arguments}){returned}"
    if len(line) > _LONGEST:
        line = f"{name}(\n    " + re.sub(r", (?=[\w*]+(=|,|$))", ",\n    ", arguments) + f",\n){returned}"
    return f"```python\n{line}\n```"


def _text(value: Any) -> str:
    """The docstring as Markdown: descriptions of arguments become the items of a list."""
    summary, *paragraphs = (inspect.getdoc(value) or "").replace("``", "`").split("\n\n")
    return "\n\n".join([summary, *map(_paragraph, paragraphs)])


def _paragraph(text: str) -> str:
    if text.startswith("    "):
        return f"```python\n{inspect.cleandoc(text)}\n```"
    text = re.sub(r"(?<![.])\n *(?!- )", " ", text)  # joins the lines of a sentence
    blocks: list[str] = []
    for part in re.split(rf"\n|(?<=\.) (?={_NAMES}: )", text):
        if entry := re.fullmatch(rf"(?:- )?({_NAMES}): (.*)", part):
            names = ", ".join(f"`{name.strip('`')}`" for name in entry[1].split(", "))
            blocks.append(f"- {names}: {entry[2]}")
        else:
            blocks.append(part)
    text = blocks[0]
    for before, block in pairwise(blocks):
        text += "\n" if before.startswith("- ") == block.startswith("- ") else "\n\n"
        text += block
    return text

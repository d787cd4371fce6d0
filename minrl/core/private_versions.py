"""Keeps the hashes of private files in the runs folder, because anyone could try guesses of a password on them.

A record lists its *private versions*. Wherever it leaves the runs folder, a keyed hash takes the place of each hash
that begins with one of them.
"""

from collections.abc import Collection, Mapping
from typing import cast

from minrl.core.file_versions import VERSION_DIGITS
from minrl.core.private_hash import hash_privately

_KEYED = "keyed-"


def key_version(version: str) -> str:
    return version if is_keyed(version) else _KEYED + hash_privately(version, VERSION_DIGITS)


def is_keyed(version: str) -> bool:
    return version.startswith(_KEYED)


def is_same_version(first: str, second: str) -> bool:
    """One of them may be keyed. Versions with different keys are never the same."""
    return first == second or (is_keyed(first) != is_keyed(second) and key_version(first) == key_version(second))


def mask_versions[T](content: T, private: Collection[str]) -> T:
    """A text, or nested lists and mappings, with a keyed hash for each of the `private` versions."""
    if not private:
        return content
    if isinstance(content, Mapping):
        return cast(T, {key: mask_versions(value, private) for key, value in content.items()})
    if isinstance(content, list | tuple):
        return cast(T, [mask_versions(value, private) for value in content])
    return (
        cast(T, key_version(content)) if isinstance(content, str) and content[:VERSION_DIGITS] in private else content
    )

"""Compares stored JSON with the types that describe it."""

import json
import zipfile
from collections.abc import Iterator, Mapping
from dataclasses import fields, is_dataclass
from enum import Enum
from pathlib import Path
from typing import Any, Literal, TypeAliasType, Union, get_args, get_origin, get_type_hints, is_typeddict

from minrl.core.files import CHECKSUM_KEY
from minrl.records.archive import MANIFEST_FILE, ArchiveManifest
from minrl.records.directory import TrialIdentity, TrialStatus
from minrl.records.environment import TrialEnvironment
from minrl.records.origin import Origin
from minrl.records.place import TrialPlace
from minrl.records.plan import Plan
from minrl.records.runners import ProgressTiming, TrialLease
from minrl.records.search import SearchRecord
from minrl.records.source import TrialSource
from minrl.records.submissions import SubmissionRecord
from minrl.records.tracking.contents import MirrorLink

# By a pattern of paths in a runs folder.
RECORD_TYPES = {
    "*/plan.json": Plan,
    "*/submissions/*.json": SubmissionRecord,
    "*/search.json": SearchRecord,
    "*/.progress.json": ProgressTiming,
    "*/.leases/*/lease.json": TrialLease,
    "*/*/trial.json": TrialIdentity,
    "*/*/environment.json": TrialEnvironment,
    "*/*/status.json": TrialStatus,
    "*/*/source.json": TrialSource,
    "*/*/origin.json": Origin,
    "*/*/place.json": TrialPlace,
    "*/*/mlflow.json": MirrorLink,
}


def read_records(folder: Path) -> Iterator[tuple[Path, Any, type]]:
    """Each record in a user's folder, with its content and its type. An archive stands for its manifest."""
    for pattern, kind in RECORD_TYPES.items():
        for file in sorted(folder.glob(f"runs/{pattern}")):
            yield file, json.loads(file.read_bytes()), kind
    for file in sorted(folder.rglob("*.zip")):
        with zipfile.ZipFile(file) as archive:
            yield file, json.loads(archive.read(MANIFEST_FILE)), ArchiveManifest


def list_mismatches(value: Any, kind: Any, place: str = "") -> list[str]:
    """Where a JSON value has an unknown key, lacks a required one, or has a value of another type."""
    origin, arguments = get_origin(kind), get_args(kind)
    if kind is Any:
        return []
    if isinstance(kind, TypeAliasType):
        return list_mismatches(value, kind.__value__, place)
    if origin is Union:
        return min((list_mismatches(value, option, place) for option in arguments), key=len)
    if isinstance(value, dict) and (is_typeddict(kind) or is_dataclass(kind)):
        return _list_field_mismatches(value, kind, place)
    if isinstance(value, dict) and origin in (dict, Mapping):
        return [line for key, item in value.items() for line in list_mismatches(item, arguments[1], f"{place}.{key}")]
    if isinstance(value, list) and origin not in (None, dict, Mapping, Literal):
        kinds = arguments if origin is tuple and ... not in arguments else arguments[:1] * len(value)
        if len(kinds) == len(value):
            pairs = zip(value, kinds, strict=True)
            return [line for item, item_kind in pairs for line in list_mismatches(item, item_kind, f"{place}[]")]
    return [] if _is_scalar_of(value, kind) else [f"{place}: {value!r:.60} is no {kind}"]


def _list_field_mismatches(value: dict[str, Any], kind: Any, place: str) -> list[str]:
    hints = get_type_hints(kind)
    known = hints.keys() if is_typeddict(kind) else {field.name for field in fields(kind)}
    required = kind.__required_keys__ if is_typeddict(kind) else set()  # the reader of a dataclass checks its own
    lines = [f"{place}.{key}: unknown" for key in sorted(value.keys() - known - {CHECKSUM_KEY})]
    lines += [f"{place}.{key}: missing" for key in sorted(required - value.keys())]
    for key in sorted(value.keys() & known):
        lines += list_mismatches(value[key], hints[key], f"{place}.{key}")
    return lines


def _is_scalar_of(value: Any, kind: Any) -> bool:
    if get_origin(kind) is Literal:
        return value in get_args(kind)
    if isinstance(kind, type) and issubclass(kind, Enum):
        return value in kind
    return type(value) is kind or (kind is float and type(value) is int)

"""Problems of reasoning-gym as plain data. They are made in a separate process, and cached if that takes long.

The same request gives the same problems in the same order, in every process and on every machine, because the datasets
draw from nothing that differs there (`gym_audit`).
"""

import gzip
import hashlib
import json
import logging
import os
import subprocess
import sys
import time
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import asdict, dataclass
from functools import cache
from pathlib import Path
from typing import Any

from minrl.core.errors import ConfigError
from minrl.core.files import cache_folder, write_atomically
from minrl.core.processes import child_process
from minrl.trainer.tasks.environments import DETERMINISTIC_ENV

MAKER_SCRIPT = Path(__file__).with_name("gym_maker.py")
MIN_SECONDS_TO_CACHE = 5.0
LOG_EVERY_S = 20.0

log = logging.getLogger(__name__)


@dataclass(frozen=True)
class GymRequest:
    """A request for `problems` of one dataset with `config`, without the questions in `refused`."""

    name: str
    config: Mapping[str, Any]
    seed: int
    problems: int
    refused: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class GymItem:
    """One problem. `answer` is the reference, and `literal` the whole item for its scorer, as a Python literal."""

    name: str
    question: str
    answer: str
    difficulty: str
    literal: str


def generate_gym_items(parts: Sequence[GymRequest], version: str, limit_s: float) -> list[GymItem]:
    """The items of all parts, in order. `version` is the library's, and is part of the cache's key.

    `limit_s` is the limit of processor time in seconds. Raises `ConfigError` if a dataset has fewer problems, or makes
    fewer in that time.
    """
    request = json.dumps({"parts": [asdict(part) for part in parts], "seconds": limit_s}, sort_keys=True)
    return list(_load_or_generate(request, version))


@cache  # a task is created several times during a trial
def _load_or_generate(request: str, version: str) -> tuple[GymItem, ...]:
    path = _cache_path(request, version)
    lines = _read_cache(path)
    if lines is None:
        started_at = time.monotonic()
        lines = _run_maker_script(request)
        if path is not None and time.monotonic() - started_at > MIN_SECONDS_TO_CACHE:
            _write_cache(path, lines)
    parts = json.loads(request)["parts"]
    return tuple(GymItem(parts[index]["name"], *fields) for index, *fields in map(json.loads, lines))


def _run_maker_script(request: str) -> list[str]:
    """The output lines of the maker, without the last one, which contains how it ended."""
    parts = json.loads(request)["parts"]
    total = sum(part["problems"] for part in parts)
    with child_process(
        [sys.executable, "-P", str(MAKER_SCRIPT)],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.DEVNULL,
        env={**os.environ, **DETERMINISTIC_ENV},
        text=True,
    ) as process:
        assert process.stdin is not None
        assert process.stdout is not None
        process.stdin.write(request)
        process.stdin.close()
        lines = _read_lines_with_progress(process.stdout, total)
        process.wait()
    status = json.loads(lines.pop()) if lines and lines[-1].startswith("{") else {"made": [], "ended": "lost"}
    if status["ended"] is not None:
        raise _make_generation_error(parts, **status)
    return lines


def _read_lines_with_progress(lines: Iterable[str], total: int) -> list[str]:
    """All lines. Logs the progress if it takes long."""
    received, started_at = list[str](), time.monotonic()
    logged_at = started_at
    for line in lines:
        received.append(line)
        if time.monotonic() - logged_at > LOG_EVERY_S:
            logged_at = time.monotonic()
            log.warning(
                "reasoning-gym: %d of %d problems made after %.0f s", len(received), total, logged_at - started_at
            )
    return received


def _make_generation_error(parts: Sequence[Mapping[str, Any]], made: Sequence[int], ended: str) -> ConfigError:
    if not made:
        return ConfigError(
            f"the process that makes problems of {', '.join(part['name'] for part in parts)} ended early: "
            "ask for fewer problems, or raise task.params.making_limit_s"
        )
    part = parts[len(made) - 1]
    wanted, generated = f"{part['problems']:,} problems", f"{made[-1]:,}"
    heldout_note = f" beside the {len(part['refused']):,} held-out ones" if part["refused"] else ""
    if ended not in ("late", "exhausted"):
        return ConfigError(f"{part['name']} cannot make problems with these settings: {ended}")
    if ended == "late":
        return ConfigError(
            f"{part['name']} made {generated} of {wanted} in the time of task.params.making_limit_s: "
            "ask for fewer, or raise it"
        )
    return ConfigError(
        f"{part['name']} has {generated} different problems with these settings{heldout_note}, "
        f"not {part['problems']:,}: ask for fewer, or widen its task.params.config"
    )


# --- the cache --------------------------------------------------------------------------------------------------------


def _cache_path(request: str, version: str) -> Path | None:
    folder = cache_folder()
    key_parts = [request, version, sys.version.split()[0].rpartition(".")[0], MAKER_SCRIPT.read_text()]
    name = hashlib.sha256("\x1f".join(key_parts).encode()).hexdigest()[:24]
    return None if folder is None else folder / "reasoning_gym" / f"{name}.json.gz"


def _read_cache(path: Path | None) -> list[str] | None:
    """The cached lines; None if there are none or they are damaged. The last line is a hash of the others."""
    if path is None:
        return None
    try:
        *lines, digest = gzip.decompress(path.read_bytes()).decode().splitlines()
    except OSError, EOFError, ValueError:
        return None
    return lines if digest == _hash_lines(lines) else None


def _write_cache(path: Path, lines: Sequence[str]) -> None:
    stripped = [line.rstrip("\n") for line in lines]
    try:
        write_atomically(path, gzip.compress("\n".join([*stripped, _hash_lines(stripped)]).encode(), 6))
    except OSError:  # a full or read-only home folder only makes the next command slower
        return


def _hash_lines(lines: Sequence[str]) -> str:
    return hashlib.sha256("\n".join(lines).encode()).hexdigest()

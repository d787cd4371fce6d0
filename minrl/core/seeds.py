"""Derives random seeds from names, so that a trial has no hidden random state to save.

Every source of randomness uses ``derive_seed(run_seed, "purpose", step)``. So a resumed trial, or another variant with
the same seed, draws the same numbers for the same purpose at the same step.

This includes the global generators for custom code (`trainer.custom_code.isolation`).
"""

import hashlib
import re
from collections.abc import Iterable

from minrl.core.errors import ConfigError

MAX_SEED = 2**63 - 1
MAX_NUM_SEEDS = 10_000  # in one list


def derive_seed(seed: int, *names: str | int) -> int:
    """A 63-bit seed that depends only on `seed` and `names`."""
    text = "\x1f".join([str(seed), *map(str, names)])
    return int.from_bytes(hashlib.sha256(text.encode()).digest()[:8], "big") >> 1


def parse_seeds(text: str) -> tuple[int, ...]:
    """Seeds as written on a command line: ``5``, ``5,7`` or ``5-9`` (including both ends)."""
    seeds: list[int] = []
    for part in text.split(","):
        match = re.fullmatch(r"\s*(\d{1,20})(?:\s*-\s*(\d{1,20}))?\s*", part)
        first, last = (0, -1) if match is None else (int(match[1]), int(match[2] or match[1]))
        if not first <= last <= MAX_SEED:
            raise ConfigError(f"{text!r} is not a list of seeds: write for example 5,7 or 5-9")
        if last - first >= MAX_NUM_SEEDS:
            raise ConfigError(f"{text!r} are more than {MAX_NUM_SEEDS:,} seeds: write for example 5-9")
        seeds += range(first, last + 1)
    return tuple(dict.fromkeys(seeds))


def format_seed_ranges(seeds: Iterable[int]) -> str:
    """Formats seeds with consecutive ones as ranges: ``0-4, 7``."""
    spans: list[list[int]] = []
    for seed in sorted(seeds):
        if spans and seed == spans[-1][1] + 1:
            spans[-1][1] = seed
        else:
            spans.append([seed, seed])
    return ", ".join(str(low) if low == high else f"{low}-{high}" for low, high in spans)

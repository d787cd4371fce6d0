"""Machines as users write them."""

from __future__ import annotations

import re

import pytest

from minrl.core.errors import ConfigError
from minrl.trainer.config.accelerators import ACCELERATORS, Machine, machine_of


@pytest.mark.parametrize(
    ("text", "machine"),
    [
        ("8xH100", Machine("h100-80gb", 8)),
        ("H100", Machine("h100-80gb", 1)),
        ("1x4090", Machine("rtx4090-24gb", 1)),
        ("2 x RTX 4090", Machine("rtx4090-24gb", 2)),
        ("4xA100-40GB", Machine("a100-40gb", 4)),
        ("4xa100-80", Machine("a100-80gb", 4)),
        ("2x8xH200", Machine("h200-141gb", 8, nodes=2)),
        ("1xH20", Machine("h20-96gb", 1)),  # not an H200
        ("3xL4", Machine("l4-24gb", 3)),  # not an L40S
    ],
)
def test_a_machine_is_understood(text: str, machine: Machine) -> None:
    assert machine_of(text) == machine


@pytest.mark.parametrize("name", ACCELERATORS)
def test_every_type_is_understood_by_its_own_name(name: str) -> None:
    assert machine_of(f"2x{name}") == Machine(name, 2)


@pytest.mark.parametrize(
    ("text", "says"),
    [
        ("8xH1000", f"unknown GPU 'H1000': use one of {', '.join(ACCELERATORS)}"),
        ("8x", "unknown GPU '8x'"),
        ("8xA100", "A100 has several sizes: write a100-40gb or a100-80gb"),
        ("0xH100", "--machine 0xH100: there must be at least one GPU, e.g. 1xH100"),
        ("", "--machine needs a number and a type of GPU, e.g. 8xH100, not ''"),
    ],
)
def test_what_is_not_understood_is_an_error_with_what_to_write(text: str, says: str) -> None:
    with pytest.raises(ConfigError, match=re.escape(says)):
        machine_of(text)

"""Machines as users write them."""

import re

import pytest

from minrl.config.accelerators import ACCELERATORS, MachineSpec, parse_machine
from minrl.core.errors import ConfigError


@pytest.mark.parametrize(
    ("text", "machine"),
    [
        ("8xH100", MachineSpec("h100-80gb", 8)),
        ("H100", MachineSpec("h100-80gb", 1)),
        ("1x4090", MachineSpec("rtx4090-24gb", 1)),
        ("2 x RTX 4090", MachineSpec("rtx4090-24gb", 2)),
        ("4xA100-40GB", MachineSpec("a100-40gb", 4)),
        ("4xa100-80", MachineSpec("a100-80gb", 4)),
        ("2x8xH200", MachineSpec("h200-141gb", 8, nodes=2)),
        ("1xH20", MachineSpec("h20-96gb", 1)),  # not an H200
        ("3xL4", MachineSpec("l4-24gb", 3)),  # not an L40S
    ],
)
def test_machine_is_parsed(text: str, machine: MachineSpec) -> None:
    assert parse_machine(text) == machine


@pytest.mark.parametrize("name", ACCELERATORS)
def test_every_type_is_understood_by_its_own_name(name: str) -> None:
    assert parse_machine(f"2x{name}") == MachineSpec(name, 2)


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
def test_invalid_machine_is_rejected_with_advice(text: str, says: str) -> None:
    with pytest.raises(ConfigError, match=re.escape(says)):
        parse_machine(text)

"""What a machine has: cores, by the time that control groups allow, and packages."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from minrl.core.errors import MissingError
from minrl.trainer.config import machine
from minrl.trainer.config.compose import compose
from minrl.trainer.config.machine import available_cores

V1 = "5:memory:/pod\n4:cpuacct,cpu:/docker/77\n1:name=systemd:/\n0::/\n"


@pytest.mark.parametrize(
    ("groups", "files", "cores"),
    [
        ("0::/\n", {}, 64),  # nothing is limited
        ("0::/\n", {"cpu.max": "max 100000\n"}, 64),
        ("0::/\n", {"cpu.max": "250000 100000\n"}, 2),  # a container's own group, as it sees it
        ("0::/\n", {"cpu.max": "50000 100000\n"}, 1),
        ("0::/a/b\n", {"a/cpu.max": "300000 50000\n", "a/b/cpu.max": "max 100000\n"}, 6),  # by one above it
        (V1, {"cpu/cpu.cfs_quota_us": "-1\n", "cpu/cpu.cfs_period_us": "100000\n"}, 64),
        (V1, {"cpu/cpu.cfs_quota_us": "400000\n", "cpu/cpu.cfs_period_us": "100000\n"}, 4),
        (V1, {"cpu/docker/77/cpu.cfs_quota_us": "300000\n", "cpu/docker/77/cpu.cfs_period_us": "100000\n"}, 3),
    ],
)
def test_cores_are_those_that_there_is_time_for(
    groups: str, files: dict[str, str], cores: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(os, "sched_getaffinity", lambda process: range(64), raising=False)
    monkeypatch.setattr(machine, "GROUPS", tmp_path / "groups")
    monkeypatch.setattr(machine, "OWN_GROUPS", tmp_path / "own")
    (tmp_path / "own").write_text(groups)
    for name, content in files.items():
        file = tmp_path / "groups" / name
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(content)
    assert available_cores() == cores


def test_without_control_groups_all_cores_count(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(machine, "OWN_GROUPS", tmp_path / "none")
    assert available_cores() == (len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count())


def test_a_missing_client_of_wandb_is_reported_with_the_command_that_installs_it(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(machine, "find_spec", lambda name: None)
    machine.check_wandb(compose([]))
    with pytest.raises(MissingError, match=r"needs the package wandb, which is not installed: run .*install .*wandb"):
        machine.check_wandb(compose(["tracking.wandb=true"]))


@pytest.mark.parametrize(
    ("own", "file"), [("0::/job", "memory.max"), ("4:memory:/job", "memory/memory.limit_in_bytes")]
)
def test_a_containers_memory_limit_counts(tmp_path, monkeypatch, own, file):
    monkeypatch.setattr(machine, "OWN_GROUPS", tmp_path / "own")
    monkeypatch.setattr(machine, "GROUPS", tmp_path)
    (tmp_path / "own").write_text(own)
    (tmp_path / "memory").mkdir()
    (tmp_path / file).write_text("1000\n")
    assert machine.total_memory() == 1000
    (tmp_path / file).write_text("max\n")
    assert machine.total_memory() > 2**28

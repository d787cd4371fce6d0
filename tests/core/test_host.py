"""Cores and memory within a container's limits."""

import os
from pathlib import Path

import pytest

from minrl.core import host
from minrl.core.host import available_cores, read_host_memory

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
def test_cores_follow_the_cgroup_cpu_limit(
    groups: str, files: dict[str, str], cores: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(os, "sched_getaffinity", lambda process: range(64), raising=False)
    monkeypatch.setattr(host, "CGROUP_ROOT", tmp_path / "groups")
    monkeypatch.setattr(host, "PROCESS_CGROUPS", tmp_path / "own")
    (tmp_path / "own").write_text(groups)
    for name, content in files.items():
        file = tmp_path / "groups" / name
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(content)
    assert available_cores() == cores


def test_without_control_groups_all_cores_count(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(host, "PROCESS_CGROUPS", tmp_path / "none")
    assert available_cores() == (len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count())


V1_MEMORY = {
    "memory/memory.limit_in_bytes": "1000",
    "memory/memory.usage_in_bytes": "900",
    "memory/memory.stat": "inactive_file 1\ntotal_inactive_file 200\ntotal_active_file 100",
}


@pytest.mark.parametrize(
    ("groups", "files", "expected"),
    [
        ("", {}, (8192, 4096)),
        ("0::/", {"memory.max": "max", "memory.current": "900"}, (8192, 4096)),
        ("0::/", {"memory.max": "1000", "memory.current": "900", "memory.stat": "inactive_file 300"}, (1000, 400)),
        ("0::/", {"memory.max": "8000", "memory.current": "10"}, (8000, 4096)),  # others use the host's memory
        ("0::/a/b", {"a/memory.max": "2000", "a/memory.current": "1900", "a/b/memory.max": "1000"}, (1000, 100)),
        (V1, V1_MEMORY, (1000, 400)),
        (V1, {**V1_MEMORY, "memory/memory.limit_in_bytes": "9223372036854771712"}, (8192, 4096)),
    ],
)
def test_memory_is_within_the_containers_limit(tmp_path, monkeypatch, groups, files, expected):
    monkeypatch.setattr(host, "CGROUP_ROOT", tmp_path)
    monkeypatch.setattr(host, "PROCESS_CGROUPS", tmp_path / "own")
    monkeypatch.setattr(host, "MEMINFO", tmp_path / "meminfo")
    meminfo = "MemTotal: 8 kB\nMemFree: 1 kB\nMemAvailable: 4 kB"
    for name, content in {"own": groups, "meminfo": meminfo, **files}.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(content + "\n")
    assert read_host_memory() == expected


def test_memory_is_known_without_the_files_of_linux(tmp_path, monkeypatch):
    monkeypatch.setattr(host, "MEMINFO", tmp_path / "none")
    memory = read_host_memory()
    assert 0 < memory.available <= memory.limit

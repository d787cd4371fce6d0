"""The cores and the memory that this process may use, within the limits of its container (cgroup v1 or v2).

`make install-gpu` imports this module before anything is installed, so it needs only the standard library on Linux.
"""

from __future__ import annotations

import math
import os
from pathlib import Path
from typing import NamedTuple

PROCESS_CGROUPS = Path("/proc/self/cgroup")
CGROUP_ROOT = Path("/sys/fs/cgroup")
MEMINFO = Path("/proc/meminfo")
# For cgroup v2 and v1: the file with the limit, the file with the usage, and the prefix of the keys in memory.stat.
MEMORY_FILES = (("memory.max", "memory.current", ""), ("memory.limit_in_bytes", "memory.usage_in_bytes", "total_"))


class HostMemory(NamedTuple):
    """Bytes of host memory."""

    limit: int
    """The machine's memory, or the container's limit if that is lower."""
    available: int
    """What processes can still allocate. It includes the file cache, which the kernel frees on demand."""


def read_host_memory() -> HostMemory:
    """The memory of this machine, within the limits of this process's control groups and their parents."""
    limit, available = _read_machine_memory()
    for group in _list_cgroup_folders("memory"):
        for limit_file, usage_file, prefix in MEMORY_FILES:
            group_limit = _read_number(group / limit_file)
            if group_limit is None:
                continue
            counters = _read_counters(group / "memory.stat")
            cache = sum(counters.get(f"{prefix}{state}_file", 0) for state in ("active", "inactive"))
            used = max(0, (_read_number(group / usage_file) or 0) - cache)
            limit, available = min(limit, group_limit), min(available, max(0, group_limit - used))
    return HostMemory(limit, available)


def available_cores() -> int:
    """The number of cores that this process may use, by its affinity and by the CPU limits of its control groups.

    A container with a limit of two cores on a node with 64 sees all 64, and may run on each.
    """
    cores = len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1
    return max(1, int(min([cores, *map(_read_cpu_limit, _list_cgroup_folders("cpu"))])))


def _read_machine_memory() -> HostMemory:
    kibibytes = _read_counters(MEMINFO)
    if kibibytes:
        return HostMemory(1024 * kibibytes["MemTotal"], 1024 * kibibytes.get("MemAvailable", kibibytes["MemFree"]))
    if "SC_AVPHYS_PAGES" in getattr(os, "sysconf_names", {}):  # Linux without /proc, where psutil fails
        page = os.sysconf("SC_PAGE_SIZE")
        return HostMemory(page * os.sysconf("SC_PHYS_PAGES"), page * os.sysconf("SC_AVPHYS_PAGES"))
    import psutil  # not Linux

    memory = psutil.virtual_memory()
    return HostMemory(memory.total, memory.available)


def _list_cgroup_folders(controller: str) -> list[Path]:
    """The folders of this process's control groups, and of their parents."""
    folders: list[Path] = []
    for line in _read_text(PROCESS_CGROUPS).splitlines():
        _, controllers, path = line.split(":", 2)  # version 2 has a single group, without controllers
        if controllers and controller not in controllers.split(","):
            continue
        # Inside a container, the group's path may be that of the host. Then only the topmost folder exists, which is
        # the container's own group.
        group = (CGROUP_ROOT / controller if controllers else CGROUP_ROOT) / path.strip("/")
        folders += (group, *group.parents)[: len(Path(path).parts)]
    return folders


def _read_cpu_limit(group: Path) -> float:
    """The CPU limit of a control group in cores, in the format of version 2 or 1: ``200000 100000`` is two cores."""
    quota, period = _read_text(group / "cpu.max").split() or (
        _read_text(group / f"cpu.cfs_{name}_us") for name in ("quota", "period")
    )
    return int(quota) / int(period) if quota.isdigit() and period.isdigit() else math.inf


def _read_counters(file: Path) -> dict[str, int]:
    rows = (line.replace(":", " ").split() for line in _read_text(file).splitlines())
    return {row[0]: int(row[1]) for row in rows if len(row) > 1 and row[1].isdigit()}


def _read_number(file: Path) -> int | None:
    text = _read_text(file)
    return int(text) if text.isdigit() else None  # "max" means no limit


def _read_text(file: Path) -> str:
    """The text of a kernel file; empty on a system that does not offer it."""
    try:
        return file.read_text().strip()
    except OSError:
        return ""

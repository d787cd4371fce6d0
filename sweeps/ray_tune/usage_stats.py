"""Keeps Ray's usage statistics from contacting other hosts.

Even with RAY_USAGE_STATS_ENABLED=0, a head node asks the metadata addresses of Azure, Google and AWS. After
`ray start`, it also reports to Ray's makers that statistics are off. Both requests come from `UsageStatsHead.run` in
the dashboard's process, which Ray starts even without a dashboard. No setting turns them off.
"""

import os

from ray._private import services

# Runs in the dashboard's process, and gets the dashboard's script and options as arguments.
LAUNCHER = """
import runpy, sys
from ray.dashboard.modules.usage_stats.usage_stats_head import UsageStatsHead

async def do_nothing(*arguments):
    pass

UsageStatsHead.run = do_nothing
del sys.argv[0]
runpy.run_path(sys.argv[0], run_name="__main__")
"""

_start_ray_process = services.start_ray_process


def disable_usage_stats() -> None:
    """Applies to every Ray that this process starts afterwards."""
    os.environ["RAY_USAGE_STATS_ENABLED"] = "0"
    # Needed until tests/upstream/test_ray.py::test_usage_stats fails.
    services.start_ray_process = _start_without_usage_stats


def _start_without_usage_stats(command: list[str], process_type: str, *arguments: object, **options: object) -> object:
    if process_type == "dashboard":
        script = next(index for index, part in enumerate(command) if part.endswith("dashboard.py"))
        # With -P, a module in the current folder cannot hide one of Python's.
        command = [command[0], "-P", "-c", LAUNCHER, *command[script:]]
    return _start_ray_process(command, process_type, *arguments, **options)

"""Checks every node of a Ray cluster. `sweeps.ray_tune.clusters.checks` runs this in a separate process.

    python -m minrl.sweeps.ray_tune.clusters.nodes ADDRESS FILE

A separate process is needed because Ray tries for minutes to reach a cluster that does not answer, reports the reason
only on standard error, and cannot be interrupted. The function that runs on the nodes is in `__main__`, so that Ray
sends its code: a node may lack minrl. What it needs is imported there.
"""

import json
import logging
import sys
from typing import Any

CONNECTED = "connected"
NODE_TIMEOUT_S = 60.0  # for a node to start a process that imports Ray


def inspect_this_node(file: str) -> dict[str, Any]:
    """Describes the node on which it runs, and checks whether `file`, a path or an fsspec address, is visible there."""
    import os
    import platform

    report: dict[str, Any] = {"python": platform.python_version(), "sees": os.path.exists(file)}
    if "://" in file:
        try:
            import fsspec

            system, path = fsspec.core.url_to_fs(file)
            report["sees"] = system.exists(path)
        except Exception as error:  # each service has its own errors, and a package may be missing
            report["why"] = " ".join(str(error).split()) or type(error).__name__
    try:
        from minrl.core.gpus import read_visible_gpus
        from minrl.trainer.recording.environment import collect_environment
    except ImportError as error:
        return {**report, "lacks": str(error.name)}
    gpus = read_visible_gpus({}).values()  # all of them, because Ray may hide the GPUs from a task that reserves none
    report["gpu"] = max(((gpu.total_mib, gpu.name) for gpu in gpus if gpu and gpu.total_mib), default=None)
    node_environment = collect_environment()
    return {**report, **{key: node_environment[key] for key in ("versions", "code_hash")}}


def main(address: str, file: str) -> None:
    import ray  # only here, because `sweeps.ray_tune.clusters.checks` uses this module's names without Ray
    from ray.util.scheduling_strategies import NodeAffinitySchedulingStrategy

    from minrl.sweeps.ray_tune.connection import make_job_config

    try:
        ray.init(address=address, log_to_driver=False, logging_level=logging.CRITICAL, job_config=make_job_config())
    except Exception as error:  # raised in many kinds, with many lines; only the last printed line is read
        sys.exit(" ".join(str(error).split()))
    print(CONNECTED, flush=True)
    nodes = [node for node in ray.nodes() if node["Alive"]]
    task = ray.remote(num_cpus=0, max_retries=0)(inspect_this_node)
    futures = [
        task.options(scheduling_strategy=NodeAffinitySchedulingStrategy(node["NodeID"], soft=False)).remote(file)
        for node in nodes
    ]
    ready, _ = ray.wait(futures, num_returns=len(futures), timeout=NODE_TIMEOUT_S)
    # Ray lists a node as alive for some seconds after it has died. Its task fails when Ray notices.
    still_alive = {node["NodeID"] for node in ray.nodes() if node["Alive"]}
    reports = [
        {
            "address": node["NodeManagerAddress"],
            "cpus": node["Resources"].get("CPU", 0.0),
            "gpus": node["Resources"].get("GPU", 0.0),
            "seen": ray.get(future) if future in ready else None,
        }
        for node, future in zip(nodes, futures, strict=True)
        if node["NodeID"] in still_alive
    ]
    print(json.dumps(reports), flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])

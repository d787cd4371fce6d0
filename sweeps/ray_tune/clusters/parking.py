"""Keeps trials off the GPUs and nodes of a cluster that they must avoid (`sweeps.running.set_aside`).

Ray cannot be asked for any GPU but one. So a process that Ray has put there does not run its job. It is *parked*: it
holds these resources while the job starts again, and Ray has to choose others.
"""

import math
from collections.abc import Collection, Iterable, Sequence

import ray

from minrl.sweeps.running.job import TrialJob
from minrl.sweeps.running.start_log import read_start_log
from minrl.trainer.trial.gpus import SHARE_TOLERANCE


def must_park(job: TrialJob) -> bool:
    """Whether the job avoids its place. It may have waited in Ray since before that was set aside."""
    if job.avoided is None:
        return False
    shared = job.storage.open_folder(job.path.parent)
    return not job.avoided.union(read_start_log(shared).history.find_set_aside()).isdisjoint(job.slots)


def has_room_elsewhere(job: TrialJob, avoided: Collection[str], parked: Iterable[TrialJob]) -> bool:
    """Whether the cluster could run the job without the `avoided` slots, and next to the parked processes."""
    nodes = {node["NodeID"]: node["Resources"] for node in ray.nodes() if node["Alive"]}
    all_ranks = usable_ranks = 0
    for node, resources in nodes.items():
        cpus, gpus = resources.get("CPU", 0.0), resources.get("GPU", 0.0)
        all_ranks += _count_ranks(job, cpus, gpus)
        if job.gpus or node not in avoided:
            usable_ranks += _count_ranks(job, cpus, gpus - sum(slot.startswith(f"{node}/") for slot in avoided))
    held_ranks = sum(other.config.engine.ranks * _count_displaced_ranks(job, other) for other in parked)
    return min(usable_ranks, all_ranks - held_ranks) >= job.config.engine.ranks


def _list_needs(job: TrialJob) -> Sequence[float]:
    return job.config.resources.cpus, job.gpus or 0.0


def _count_ranks(job: TrialJob, cpus: float, gpus: float) -> int:
    shares = (available / need for available, need in zip((cpus, gpus), _list_needs(job), strict=True) if need)
    return math.floor(min(shares, default=1.0) + SHARE_TOLERANCE)


def _count_displaced_ranks(job: TrialJob, other: TrialJob) -> int:
    """How many ranks of `job` one rank of `other` keeps out, at most."""
    shares = (held / need for held, need in zip(_list_needs(other), _list_needs(job), strict=True) if need)
    return math.ceil(max(shares, default=0.0))

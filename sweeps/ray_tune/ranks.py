"""Starts the ranks of a distributed trial as Ray actors in the trial's placement group.

Ray Tune reserves one bundle per rank before the trial starts, so trials never wait for resources that another one
holds. The actors end with the trial's process, and the bundles with the trial, so a stopped or killed trial leaves
nothing reserved. Ray Train could also start ranks. But its placement group stays after Tune has stopped a trial, and it
runs the loop in every rank. Here one rank runs the loop and the others follow.
"""

from __future__ import annotations

import traceback
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

import ray
from ray import tune
from ray.util import get_current_placement_group, get_node_ip_address
from ray.util.scheduling_strategies import PlacementGroupSchedulingStrategy

from minrl.config import ResourcesConfig, TrialConfig
from minrl.records.log import redirect_output_to_log
from minrl.trainer.custom_code.loading import move_cwd_last_in_sys_path

if TYPE_CHECKING:  # the driver of a sweep uses `make_placement_group` and needs no torch
    from minrl.trainer.engines.distributed.launch import RankConfig


def make_placement_group(config: TrialConfig, gpus: float | None = None) -> tune.PlacementGroupFactory:
    """The resources that Tune reserves for a trial: one bundle per rank, on as few nodes as possible.

    The first bundle is for the trial's own process. gpus: GPUs for each rank; default: `resources.gpus`.
    """
    reserved = config.resources if gpus is None else replace(config.resources, gpus=gpus)
    return tune.PlacementGroupFactory([_make_resource_bundle(reserved)] * config.engine.ranks, strategy="PACK")


class RayLauncher:
    """A `trainer.engines.distributed.launch.RankLauncher` for trials under Tune.

    Ray assigns the devices of each rank.
    """

    def __init__(self, resources: ResourcesConfig, log: Path) -> None:
        self.host: str = get_node_ip_address()
        self._resources = resources
        self._log = log
        self._actors: dict[int, Any] = {}
        self._futures: dict[int, Any] = {}

    def start(self, seats: Sequence[RankConfig]) -> None:
        group = get_current_placement_group()
        for rank_config in seats:
            strategy = PlacementGroupSchedulingStrategy(group, placement_group_bundle_index=rank_config.rank)
            actor = ray.remote(_RankActor).options(
                num_cpus=self._resources.cpus, num_gpus=self._resources.gpus, scheduling_strategy=strategy
            )
            self._actors[rank_config.rank] = actor.remote()
            self._futures[rank_config.rank] = self._actors[rank_config.rank].follow.remote(rank_config, self._log)

    def list_dead_ranks(self) -> list[int]:
        if not self._futures:
            return []
        ended, _ = ray.wait(list(self._futures.values()), num_returns=len(self._futures), timeout=0)
        return [rank for rank, future in self._futures.items() if future in ended]

    def end(self, patience_s: float) -> None:
        # Imported here, because it brings torch.
        from minrl.trainer.engines.distributed.launch import EXIT_TIMEOUT_S

        self._wait_for_ranks(patience_s)
        for actor in self._actors.values():
            ray.kill(actor)
        self._wait_for_ranks(EXIT_TIMEOUT_S)  # `ray.kill` returns before the process has ended
        self._actors.clear()
        self._futures.clear()

    def _wait_for_ranks(self, timeout_s: float) -> None:
        if self._futures:
            ray.wait(list(self._futures.values()), num_returns=len(self._futures), timeout=timeout_s)


class _RankActor:
    """The process of one rank."""

    def follow(self, rank_config: RankConfig, log: Path) -> None:
        move_cwd_last_in_sys_path()
        redirect_output_to_log(log)
        try:
            # Imported in the actor, because a trial with a single rank needs no DeepSpeed.
            from minrl.trainer.trial.rank_worker import run_worker_rank

            run_worker_rank(rank_config)
        except Exception:  # it could not reach rank 0, and Ray would keep the error in a result that nobody reads
            traceback.print_exc()
            raise


def _make_resource_bundle(resources: ResourcesConfig) -> dict[str, float]:
    return {kind: number for kind, number in (("CPU", resources.cpus), ("GPU", resources.gpus)) if number}

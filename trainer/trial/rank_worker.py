"""The part of a DeepSpeed trial on each rank: a shard of the engine and, with vLLM, a sampler.

Rank 0's part is in the trial's process. The others run as `python -m minrl.trainer.trial.rank_worker`.
"""

from collections.abc import Sequence
from dataclasses import dataclass

import torch

from minrl.config import every_rank_samples
from minrl.config.device import pick_device
from minrl.core.code_copy import (
    import_from_copy,
)
from minrl.core.nonfatal import protect_output
from minrl.trainer.custom_code.loading import set_code_search_folder
from minrl.trainer.engines.deepspeed_frozen import FrozenModelsShard
from minrl.trainer.engines.deepspeed_shard import DeepSpeedShard
from minrl.trainer.engines.distributed.controller import exit_on_error, run_command_loop
from minrl.trainer.engines.distributed.launch import RankConfig, read_rank_config
from minrl.trainer.engines.distributed.process_group import TrialProcessGroup
from minrl.trainer.models.attention import get_compute_dtype
from minrl.trainer.models.lora import load_training_models
from minrl.trainer.sampling import SampledGroups, SampleRequest
from minrl.trainer.sampling.build import build_sampler
from minrl.trainer.sampling.distributed import select_share
from minrl.trainer.sampling.sampler import Sampler
from minrl.trainer.trial.gpus import keep_gpus_reserved


@dataclass(frozen=True)
class RankWorker:
    """The object that runs rank 0's commands. `sampler` is None if only rank 0 samples."""

    shard: DeepSpeedShard
    sampler: Sampler | None
    frozen: FrozenModelsShard
    world: TrialProcessGroup

    def sample_share(self, requests: Sequence[SampleRequest]) -> list[SampledGroups]:
        assert self.sampler is not None
        return self.sampler.sample_together(
            [select_share(each, self.world.rank, self.world.ranks) for each in requests]
        )


def build_rank_worker(rank_config: RankConfig, world: TrialProcessGroup) -> RankWorker:
    """Builds one rank's engine shard and sampler. Policy, reference and sampler start from the base model."""
    config = rank_config.config
    torch.set_num_threads(config.engine.threads)
    device = pick_device(config)
    local_sampler = None
    if every_rank_samples(config):  # first, because vLLM's whole share must be free at its start
        lengths = rank_config.prompt_tokens, rank_config.later_limit
        local_sampler = build_sampler(config, rank_config.base, None, device, *lengths)
    try:
        dtype = get_compute_dtype(config.engine, device)
        policy, reference = load_training_models(rank_config.base, dtype, config, device)
        shard = DeepSpeedShard(policy, reference, config, device, world)
    except BaseException:
        if local_sampler is not None and world.rank == 0:  # the others must report the error at once, and are killed
            local_sampler.close()
        raise
    if local_sampler is not None:
        local_sampler.follow(shard)
    return RankWorker(shard, local_sampler, FrozenModelsShard(config, shard, device, world), world)


def run_worker_rank(rank_config: RankConfig) -> None:
    """Runs a rank other than 0. Returns when rank 0 ends the trial. Any error ends the process."""
    keep_gpus_reserved()  # it may outlive rank 0
    world = TrialProcessGroup(rank_config)
    with exit_on_error(world):
        if rank_config.beside is not None:
            set_code_search_folder(rank_config.beside)
        with import_from_copy(rank_config.code), world:
            worker = build_rank_worker(rank_config, world)
            run_command_loop(worker, world)
            worker.shard.close()
            if worker.sampler is not None:
                worker.sampler.close()


if __name__ == "__main__":
    with protect_output():
        run_worker_rank(read_rank_config())

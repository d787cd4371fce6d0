"""The float32 weights and Adam's moments of one rank of a DeepSpeed trial: gathered, in parts, and restored.

All ranks call the same method at the same time with the same arguments. DeepSpeed is imported in functions, after the
process's environment has been set for it.
"""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from threading import Thread
from typing import Any

import torch
from torch import Tensor
from transformers import PreTrainedModel

from minrl.core.files import atomic_path
from minrl.trainer.engines.distributed.error_reports import ErrorReport
from minrl.trainer.engines.distributed.messages import OnlyOnRank0
from minrl.trainer.engines.distributed.process_group import TrialProcessGroup
from minrl.trainer.engines.sharded_checkpoints import AVERAGE_KEY, START_KEY, WEIGHT_KEY
from minrl.trainer.engines.weight_average import RunningAverage
from minrl.trainer.models.lora import trainable_parameters

ADAM_MOMENTS = ("exp_avg", "exp_avg_sq")
WRITER_JOIN_TIMEOUT_S = 1.0  # for a file that is complete: rank 0 waits for the others before it ends


class ShardState:
    """One rank's weights and optimizer state in the DeepSpeed `engine` of `policy`.

    plain: whether the engine has float32 weights without ZeRO, which are complete on every rank.
    steps_are_numbers: as in the state of DeepSpeed's own Adam.
    """

    def __init__(
        self,
        policy: PreTrainedModel,
        engine: Any,
        stage: int,
        plain: bool,
        steps_are_numbers: bool,
        device: torch.device,
        world: TrialProcessGroup,
    ) -> None:
        self._policy = policy
        self._engine = engine
        self._stage = stage
        self._is_unsharded = plain
        self._steps_are_numbers = steps_are_numbers
        self._device = device
        self._world = world
        self.updates = 0  # optimizer steps taken
        self.version = 0  # as in `Engine`
        self._parts: dict[str, dict[str, Any]] = {}
        # ZeRO-3 copies each offloaded weight to the GPU to read it. A thread would hold all these copies at once.
        reads_copies = stage == 3 and engine.zero_offload_optimizer() is not None
        self.average = RunningAverage(device, one_by_one=reads_copies)  # of this rank's part of each float32 weight
        self._writer: Thread | None = None

    # --- complete -----------------------------------------------------------------------------------------------------

    def gather(self) -> Iterator[tuple[str, Tensor, dict[str, Tensor]]]:
        """Name, float32 weight and Adam's moments of each trained parameter, complete and on the CPU.

        Before the first update there are no moments. Only rank 0 gets values: eight ranks on one machine would need
        eight copies.
        """
        from deepspeed.utils import safe_get_full_fp32_param, safe_get_full_optimizer_state

        moment_keys = self._moment_keys()
        for name, parameter in trainable_parameters(self._policy).items():
            if self._is_unsharded:
                weight = parameter.detach()
                moments = {key: self._engine.optimizer.state[parameter][key] for key in moment_keys}
            else:
                weight = safe_get_full_fp32_param(parameter)
                moments = {key: safe_get_full_optimizer_state(parameter, key) for key in moment_keys}
            if self._world.rank > 0:  # other ranks only take part in gathering
                yield name, torch.empty(0), {}
                continue
            # These must be copies: on a CPU, some are the tensors that the next update changes.
            yield (
                name,
                weight.to("cpu", copy=True),
                {key: moment.to("cpu", copy=True) for key, moment in moments.items()},
            )

    def set_updates(self, updates: int) -> None:
        """Prepares the optimizer to resume after `updates` steps. `set_moments` then sets its moments."""
        self.updates = updates
        optimizer = self._engine.optimizer
        inner = optimizer if self._is_unsharded else optimizer.optimizer
        inner.state.clear()
        # ZeRO 1 and 2 keep views of the moments for each parameter.
        is_linked = not self._is_unsharded and self._stage < 3
        if is_linked:
            optimizer._hp_optimizer_states_linked = False
        if updates == 0:
            return
        for flat in self._list_optimizer_tensors(inner):
            inner.state[flat] = {
                "step": updates if self._steps_are_numbers else torch.tensor(float(updates)),
                **{k: torch.zeros_like(flat) for k in ADAM_MOMENTS},
            }
        if is_linked:
            optimizer._lazy_init_hp_params_optimizer_state()

    def _list_optimizer_tensors(self, optimizer: torch.optim.Optimizer) -> list[Tensor]:
        """The tensors that the inner optimizer updates. With ZeRO-3 it has them only during a step."""
        if self._stage == 3:
            return list(self._engine.optimizer.fp32_partitioned_groups_flat)
        return [flat for group in optimizer.param_groups for flat in group["params"]]

    def begin_change(self) -> None:
        """Call it before the trained weights change."""
        self.average.wait()
        self.version += 1

    @torch.no_grad()
    def set_weights(self, weights: OnlyOnRank0[Mapping[str, Tensor]]) -> None:
        """Sets the trained parameters from rank 0's complete ones. Each rank receives only its part."""
        self.begin_change()
        if self._stage == 3:  # an update leaves small parameters gathered, and these copies would keep their values
            self._engine.optimizer.empty_partition_cache()
        for name, parameter in trainable_parameters(self._policy).items():
            self._set_local_part(parameter, WEIGHT_KEY, None if weights.value is None else weights.value[name])
        if not self._is_unsharded and self._stage < 3:  # as after an update, all ranks gather the model's weights
            self._engine.optimizer.update_lp_params()

    @torch.no_grad()
    def set_moments(self, moments: OnlyOnRank0[Mapping[int, Mapping[str, Tensor]]]) -> None:
        """Sets Adam's moments from rank 0's, which are numbered as in AdamW's state. Those that it lacks stay 0."""
        for index, parameter in enumerate(trainable_parameters(self._policy).values()):
            saved = {} if moments.value is None else moments.value.get(index, {})
            for key in self._world.broadcast([key for key in self._moment_keys() if key in saved]):
                self._set_local_part(parameter, key, saved.get(key))

    def _set_local_part(self, parameter: Any, key: str, full: Tensor | None) -> None:
        """Sets this rank's part of the weight or of a moment. Only rank 0 has the `full` tensor."""
        from deepspeed.utils import safe_set_local_fp32_param, safe_set_local_optimizer_state

        if self._stage == 3:
            size = parameter.ds_tensor.numel()
            start = min(size * self._world.rank, parameter.ds_numel)
            part = self._world.scatter(full, parameter.ds_shape, start, min(size, parameter.ds_numel - start))
            padded = slice_padded_shard(part, size, rank=0).to(self._device)  # the part has only one shard
            if key == WEIGHT_KEY:
                safe_set_local_fp32_param(parameter, padded)
                parameter.ds_tensor.copy_(padded)
            else:
                safe_set_local_optimizer_state(parameter, padded, key)
            return
        if self._is_unsharded:  # every rank holds everything
            start, local = 0, parameter if key == WEIGHT_KEY else self._engine.optimizer.state[parameter][key]
        else:
            start, views = self._get_local_shard(parameter, () if key == WEIGHT_KEY else (key,))
            local = views[key]
        local.copy_(self._world.scatter(full, parameter.shape, start, local.numel()).view(local.shape))

    # --- the average --------------------------------------------------------------------------------------------------

    def add_to_average(self, kept: float) -> None:
        """Averages the optimizer's float32 weights: in bfloat16, most small updates are lost."""
        local = (
            (name, self._get_local_shard(parameter, ())[1][WEIGHT_KEY])
            for name, parameter in trainable_parameters(self._policy).items()
        )
        self.average.add(local, kept)

    def part_of_average(self, name: str) -> tuple[int, Tensor]:
        """Where this rank's part starts in the flat parameter, and its values."""
        return self._get_local_shard(self._policy.get_parameter(name), ())[0], self.average.get()[name]

    def set_average(self, weights: OnlyOnRank0[Mapping[str, Tensor]]) -> None:
        for name, parameter in trainable_parameters(self._policy).items():
            start, local = self._get_local_shard(parameter, ())
            full = None if weights.value is None else weights.value[name]
            part = self._world.scatter(full, get_full_shape(parameter), start, local[WEIGHT_KEY].numel())
            self.average.set([(name, part)])

    # --- in parts, one file for each rank -----------------------------------------------------------------------------

    def sees(self, folder: Path) -> bool:
        """Whether this rank can write to `folder`. Nodes may have only object storage in common."""
        return folder.is_dir()

    def stage(self) -> None:
        """Copies this rank's part of each trained parameter to the host's memory, for `write`."""
        self._parts = {}
        for name, parameter in trainable_parameters(self._policy).items():
            start, values = self._get_local_shard(parameter, self._moment_keys())
            if average := self.average.get():
                values[AVERAGE_KEY] = average[name]
            self._parts[name] = {
                START_KEY: start,
                **{key: tensor.to("cpu", copy=True) for key, tensor in values.items()},
            }
        if self._world.rank > 0:
            self._writer = Thread(target=self.write, name="checkpoint", daemon=True)
            self._writer.start()

    def write(self, folder: Path | None = None) -> None:
        """Writes what was staged, in a thread on each rank. Only rank 0's caller knows the folder, and gets errors."""
        target: Path = self._world.broadcast_in_background(folder, source=0)
        parts = self._parts
        self._parts = {}
        failure = None
        try:
            with atomic_path(target / shard_file_name(self._world.rank)) as temporary, open(temporary, "wb") as file:
                torch.save(parts, file)
        except Exception as error:  # the other ranks wait for this rank's answer
            failure = error
        rank, ranks = self._world.rank, self._world.ranks
        report = None if failure is None else ErrorReport.from_error(failure, rank, ranks)
        reports = [self._world.broadcast_in_background(report, source) for source in range(ranks)]
        if rank == 0 and (first_report := next(filter(None, reports), None)) is not None:
            raise failure or first_report.rebuild_error()

    def _get_local_shard(self, parameter: Any, moment_keys: Sequence[str]) -> tuple[int, dict[str, Tensor]]:
        """Where this rank's part of the flat parameter starts, and its float32 weight and moments, without padding."""
        from deepspeed.utils import safe_get_local_fp32_param, safe_get_local_optimizer_state

        rank, ranks = self._world.rank, self._world.ranks
        if self._is_unsharded:
            size = -(-parameter.numel() // ranks)
            state = self._engine.optimizer.state[parameter]
            full = {WEIGHT_KEY: parameter.detach(), **{key: state[key] for key in moment_keys}}
            return size * rank, {key: tensor.flatten()[size * rank : size * (rank + 1)] for key, tensor in full.items()}
        if self._stage == 3:
            size, numel = parameter.ds_tensor.numel(), parameter.ds_numel
            local = {WEIGHT_KEY: safe_get_local_fp32_param(parameter)}
            local |= {key: safe_get_local_optimizer_state(parameter, key) for key in moment_keys}
            return size * rank, {key: strip_shard_padding(tensor, numel, rank) for key, tensor in local.items()}
        mapping = parameter._hp_mapping  # DeepSpeed's functions for ZeRO 1 and 2 gather the complete parameter
        if mapping is None:
            return 0, {key: torch.empty(0) for key in (WEIGHT_KEY, *moment_keys)}
        moments = {key: mapping.get_hp_fragment(key) for key in moment_keys}
        return mapping.lp_fragment_address.start, {WEIGHT_KEY: mapping.get_hp_fragment(), **moments}

    def _moment_keys(self) -> tuple[str, ...]:
        return ADAM_MOMENTS if self.updates else ()

    def close(self) -> None:
        if self._writer is not None:
            self._writer.join(WRITER_JOIN_TIMEOUT_S)


def shard_file_name(rank: int) -> str:
    """The name of a rank's file in a checkpoint."""
    return f"rank_{rank}.pt"


def get_full_shape(parameter: Tensor) -> tuple[int, ...]:
    """The shape of the complete parameter, also while ZeRO-3 has released it."""
    return tuple(getattr(parameter, "ds_shape", parameter.shape))


@contextmanager
def gathered_parameter(parameter: torch.nn.Parameter, stage: int) -> Iterator[None]:
    """Provides the complete parameter within the block, for reading."""
    if stage < 3:
        yield
        return
    import deepspeed

    with deepspeed.zero.GatheredParameters([parameter]):
        yield


def slice_padded_shard(full: Tensor, size: int, rank: int) -> Tensor:
    """The flat shard [size] of `full` on rank `rank`, padded with 0.

    Example: 5 values on 2 ranks have shards of 3. Rank 1 holds the last two, and a 0.
    """
    local = full.flatten()[size * rank : size * (rank + 1)]
    return torch.nn.functional.pad(local, (0, size - len(local)))


def strip_shard_padding(shard: Tensor, numel: int, rank: int) -> Tensor:
    """A shard without its padding, which was never written. `numel` is the number of values in the whole tensor."""
    return shard.flatten()[: max(0, numel - shard.numel() * rank)]

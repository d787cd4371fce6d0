"""The part of a DeepSpeed trial on each rank: a shard of policy and optimizer, and a complete reference.

All ranks call the same method at the same time with the same arguments. Each rank has a complete copy of the reference.
It has no optimizer state, which is three quarters of the memory for training, and which ZeRO shards. A policy with
adapters needs no reference.

DeepSpeed is imported in functions, after the process's environment has been set for it.

After its last pass, each method of `DeepSpeedShard` must release the weights that ZeRO-3 has prefetched.
"""

import logging
import math
import os
import warnings
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import replace
from typing import Any

import torch
from torch import Tensor
from transformers import PreTrainedModel

from minrl.config import AlgorithmConfig, TrialConfig
from minrl.config.choices import Dtype, Offload
from minrl.config.device import runs_on_gpu
from minrl.core.errors import ConfigError
from minrl.core.gpus import name_gpus_by_number
from minrl.core.rollout import Rollout, Scores, Scoring
from minrl.trainer.algorithm.mini_batches import MiniBatch
from minrl.trainer.engines.deepspeed_settings import (
    build_deepspeed_config,
    count_logit_chunks,
    deepspeed_clips_gradients,
)
from minrl.trainer.engines.deepspeed_state import ShardState, gathered_parameter, strip_shard_padding
from minrl.trainer.engines.distributed.process_group import TrialProcessGroup
from minrl.trainer.engines.forward_backward import MicroBatchRunner
from minrl.trainer.engines.token_weights import TokenWeights
from minrl.trainer.engines.update import apply_update, are_tensors_finite
from minrl.trainer.engines.update_metrics import compute_actor_metrics, merge_loss_totals
from minrl.trainer.models.attention import get_compute_dtype
from minrl.trainer.models.collate import TokenBatch
from minrl.trainer.models.head import HeadOptions
from minrl.trainer.models.linker_path import quote_torch_library_path
from minrl.trainer.models.logprobs import score_tokens
from minrl.trainer.models.lora import (
    adapter_autocast,
    iter_policy_weights,
    list_unmerged_lora_layers,
    trainable_parameters,
)


class _PolicyWrapper(torch.nn.Module):
    """The module that DeepSpeed wraps.

    ZeRO-3 gathers only weights that are used in its forward pass, so the head is here.
    """

    def __init__(self, policy: PreTrainedModel, device: torch.device) -> None:
        super().__init__()
        self.policy = policy
        self._autocast = adapter_autocast(policy, device)

    def forward(self, tokens: TokenBatch, options: HeadOptions) -> tuple[Tensor, ...]:
        with self._autocast:  # here, because DeepSpeed turns off one around its engine
            return score_tokens(self.policy, tokens, options)


class DeepSpeedShard:
    """One rank's part of the DeepSpeed engine, and its `TrainedWeights`.

    `policy` and `reference` have the dtype in which the trial computes. DeepSpeed takes over the policy.
    """

    def __init__(
        self,
        policy: PreTrainedModel,
        reference: PreTrainedModel | None,
        config: TrialConfig,
        device: torch.device,
        world: TrialProcessGroup,
    ) -> None:
        self._world = world
        self._stage = config.engine.zero_stage
        self._grad_clip = config.optim.grad_clip
        bf16 = get_compute_dtype(config.engine, device) is torch.bfloat16
        if bf16 and self._stage == 0:
            raise ConfigError(
                "engine.zero_stage=0 trains float32 weights, and these are bfloat16: "
                "set engine.zero_stage to 1, 2 or 3, or engine.dtype=float32"
            )
        self._deepspeed_clips = deepspeed_clips_gradients(config.engine, bf16)
        self.policy = policy.eval()  # evaluation mode, for the same reasons as in the torch engine
        self.reference = None if reference is None else reference.to(device).eval().requires_grad_(False)
        self._min_chunks = count_logit_chunks(config.engine) if runs_on_gpu(config) else 1
        self._pass_config = replace(config.engine, dtype=Dtype.float32)  # no autocast: the weights themselves are bf16
        self._passes = MicroBatchRunner(
            self._pass_config,
            config.rollout.max_response_length,
            device,
            world.rank,
            world.ranks,
            self._forward,
            world.gather,
            config.rollout.temperature,
        )
        self._engine = _initialize_deepspeed(_PolicyWrapper(policy, device), config, bf16)
        uses_cpu_adam = config.engine.offload is not Offload.none
        self.state = ShardState(
            self.policy, self._engine, self._stage, not self._deepspeed_clips, uses_cpu_adam, device, world
        )

    # --- training -----------------------------------------------------------------------------------------------------

    @torch.no_grad()
    def score(self, rollouts: list[Rollout], models: Scoring = Scoring.both) -> tuple[list[int], Scores]:
        """This rank's share of the rows of `rollouts`, ascending, and their scores."""
        share = self._passes.score(self.policy, self.reference, rollouts, models)
        self._release_gathered_weights()
        return share

    def update(
        self, mini_batch: MiniBatch, scores: Scores, algorithm: AlgorithmConfig, lr: float
    ) -> Mapping[str, float]:
        """Like `Engine.update`. Raises `DivergedError` on all ranks or on none."""
        num_passes = len(self._passes.local_micro_batches(self.policy, mini_batch, algorithm))
        totals = self._passes.forward_backward(
            self.policy, mini_batch, scores, algorithm, self._make_backward_fn(num_passes)
        )
        self._release_gathered_weights()
        totals = merge_loss_totals(self._world.gather(totals))
        return compute_actor_metrics(totals, apply_update(self, totals, lr), lr, algorithm)

    def clip_gradient(self) -> float:
        if self._deepspeed_clips:
            return 0.0
        return torch.nn.utils.clip_grad_norm_(trainable_parameters(self.policy).values(), self._grad_clip).item()

    def step(self, lr: float) -> float | None:
        for group in self._engine.optimizer.param_groups:
            group["lr"] = lr
        self.state.begin_change()
        self._engine.step()
        norm = None
        if self._deepspeed_clips:  # it skips the step after an overflow
            norm = math.inf if self._engine.optimizer.overflow else float(self._engine.get_global_grad_norm())
        self.state.updates += norm is None or math.isfinite(norm)
        return norm

    def are_finite(self) -> bool:
        return all(
            self._world.gather(are_tensors_finite([each for each in self._iter_local_weights() if each.numel()]))
        )

    def token_weights(self) -> Mapping[int, TokenWeights]:
        """Those of this rank's share in the last update."""
        return self._passes.token_weights.read()

    def store_gradient(self, mini_batch: MiniBatch, scores: Scores, algorithm: AlgorithmConfig) -> Mapping[str, float]:
        """An `update` that changes no weight, and leaves its clipped gradient as Adam's first moment."""
        [group] = self._engine.optimizer.param_groups
        betas = group["betas"]
        group["betas"] = (0.0, betas[1])
        try:
            return self.update(mini_batch, scores, algorithm, lr=0.0)
        finally:
            group["betas"] = betas

    def resize_passes(self, micro_batch_tokens: int, logit_chunk_tokens: int) -> None:
        self._pass_config.micro_batch_tokens = micro_batch_tokens
        self._pass_config.logit_chunk_tokens = logit_chunk_tokens

    def _forward(self, policy: PreTrainedModel, tokens: TokenBatch, options: HeadOptions) -> tuple[Tensor, ...]:
        """Runs the policy through DeepSpeed's engine."""
        outputs: tuple[Tensor, ...] = self._engine(tokens, replace(options, sync_num_chunks=self._sync_num_chunks))
        return outputs

    def _release_gathered_weights(self) -> None:
        """Leaves each rank with only its shards. Each method that runs passes calls this after the last one.

        ZeRO-3 prefetches weights for the pass that it expects next, such as a backward pass after scoring. They cannot
        be read or set until they are released, and they take memory that the sampler needs.
        """
        if self._stage == 3:  # the engine's method of this name also runs Python's garbage collector
            self._engine.optimizer.empty_partition_cache()

    def _sync_num_chunks(self, chunks: int) -> int:
        """The number of chunks for all ranks, because with ZeRO-3 they gather the head together for each chunk.

        On a GPU it is also the same in all passes. ZeRO-3 fetches weights ahead only while passes repeat the first one.
        """
        if self._stage != 3:
            return chunks
        max_chunks: int = max(self._world.gather(chunks))
        return max(max_chunks, self._min_chunks)

    def _make_backward_fn(self, num_passes: int) -> Callable[[Tensor], None]:
        """Makes gradients the sum over ranks. DeepSpeed averages them, but the denominators already count all ranks."""
        remaining = iter(range(num_passes - 1, -1, -1))

        def backward(loss: Tensor) -> None:
            self._engine.set_gradient_accumulation_boundary(next(remaining) == 0)
            self._engine.backward(loss * self._world.ranks)

        return backward

    def _iter_local_weights(self) -> Iterator[Tensor]:
        parameters: Iterable[Any] = trainable_parameters(self.policy).values()  # which have more attributes with ZeRO-3
        for parameter in parameters:
            if self._stage == 3:
                yield strip_shard_padding(parameter.ds_tensor, parameter.ds_numel, self._world.rank)
            else:
                yield parameter.detach()

    # --- complete weights ---------------------------------------------------------------------------------------------

    @property
    def version(self) -> int:
        return self.state.version

    def weights(self) -> Iterator[tuple[str, Tensor]]:
        """All weights, tied ones under each of their names.

        With ZeRO-3 they are gathered one at a time, each as a copy.
        """
        return iter_policy_weights(self.policy, self._gather_full_weight)

    def _gather_full_weight(self, parameter: torch.nn.Parameter) -> Tensor:
        with gathered_parameter(parameter, self._stage):
            return parameter.detach().clone() if self._stage == 3 else parameter.detach()

    def close(self) -> None:
        self.state.close()
        self._engine.destroy()


def _load_deepspeed_ops(offloaded: bool) -> None:
    """Compiles the operators that an engine will use, or finds them compiled.

    `offloaded`: an optimizer runs on the host. Compiling takes about half a minute per operator, once per home folder;
    loading takes well under a second. Every rank must call this before any collective, because one rank may have to
    wait here for another.
    """
    from deepspeed.accelerator import get_accelerator

    quote_torch_library_path()
    names = ["ShareMemCommBuilder"]
    if offloaded:
        names.append("CPUAdamBuilder")
    for name in names:
        builder = get_accelerator().create_op_builder(name)
        if builder is None or not builder.is_compatible(verbose=False):  # shared-memory collectives are for CPUs only
            continue
        builder.load()


def _initialize_deepspeed(root: _PolicyWrapper, config: TrialConfig, bf16: bool) -> Any:
    """Creates DeepSpeed's engine. DeepSpeed is imported only here, because it reads its environment when imported."""
    if not runs_on_gpu(config):
        os.environ.setdefault("DS_ACCELERATOR", "cpu")
    import deepspeed

    deepspeed.utils.logger.setLevel(logging.ERROR)
    # torch warns about names that DeepSpeed uses.
    warnings.filterwarnings("ignore", category=FutureWarning, module="torch.distributed")
    _reset_deepspeed_counters()
    _load_deepspeed_ops(offloaded=config.engine.offload is not Offload.none)
    _import_muon()
    name_gpus_by_number(os.environ)
    if config.engine.zero_stage == 3:  # it would gather a submodule's weights only when that is called
        for layer in list_unmerged_lora_layers(root):
            for parameter in layer.parameters():
                deepspeed.zero.register_external_parameter(layer, parameter)
    engine, *_ = deepspeed.initialize(
        model=root,
        optimizer=_build_adamw(root, config),
        config=build_deepspeed_config(config.engine, config.optim, bf16),
        dist_init_required=False,
    )
    return engine


def _import_muon() -> None:
    """Imports DeepSpeed's Muon optimizer without compiling it.

    DeepSpeed imports it to check whether our optimizer is one. It would compile Muon's functions, which takes seconds
    to import torch's compiler, but nothing calls them here.
    """
    from deepspeed.runtime import compiler

    compile_function = compiler.compile
    compiler.compile = lambda *_, **__: lambda function: function
    try:
        import deepspeed.runtime.zero.muon.muon_optimizer  # noqa: F401
    finally:
        compiler.compile = compile_function


def _reset_deepspeed_counters() -> None:
    """Resets the numbers that DeepSpeed gives to modules and parameters.

    DeepSpeed compares them between ranks, and rank 0's process may already have counted those of another trial. There
    is no public function for this.
    """
    from deepspeed.runtime.zero.parameter_offload import DeepSpeedZeRoOffload
    from deepspeed.runtime.zero.partition_parameters import Init

    Init.param_id = 0
    DeepSpeedZeRoOffload._register_deepspeed_module.__defaults__[0][0] = 0


def _build_adamw(root: _PolicyWrapper, config: TrialConfig) -> torch.optim.Optimizer:
    """AdamW. With its state offloaded to the host, DeepSpeed's version, which is several times faster there."""
    optim = config.optim
    betas, decay = (optim.beta1, optim.beta2), optim.weight_decay
    parameters = list(trainable_parameters(root).values())
    if config.engine.offload is Offload.none:
        return torch.optim.AdamW(parameters, lr=0.0, betas=betas, weight_decay=decay)
    from deepspeed.ops.adam import DeepSpeedCPUAdam

    optimizer: torch.optim.Optimizer = DeepSpeedCPUAdam(parameters, lr=0.0, betas=betas, weight_decay=decay)
    return optimizer

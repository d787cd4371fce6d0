"""The engine for models that are too large for one device: DeepSpeed with ZeRO 0 to 3, on one or more ranks.

Rank 0 is the trial's own process, and the only one that the training loop sees. It commands the others
(`trainer.engines.distributed.controller`). Each mini-batch is distributed over the ranks but keeps its denominators. So
losses and updates equal those of the torch engine, except for rounding in another order of summation.

A trial can resume with another number of ranks, another ZeRO stage, or the torch engine. For this, each rank writes its
part of every parameter's float32 weight and moments to a checkpoint, with its place in the parameter, and
`trainer.engines.sharded_checkpoints` joins them. Only if nodes share no folder, rank 0 gathers and writes the complete
state. To resume, rank 0 reads one parameter at a time, and sends each rank its part. So no other rank needs the files.

Two other formats were not taken. DeepSpeed's universal checkpoint needs another program to convert the normal one, and
does not exist without ZeRO. torch.distributed.checkpoint reshards, too, but it needs wrappers around DeepSpeed's flat
tensors, has no checksums, and its metadata is a pickle, which can run code.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

import torch
from torch import Tensor
from transformers import PreTrainedModel

from minrl.config import AlgorithmConfig, TrialConfig
from minrl.core.errors import ConfigError
from minrl.core.rollout import Rollout, Scores, Scoring
from minrl.trainer.algorithm.mini_batches import MiniBatch
from minrl.trainer.engines import ShardWriter
from minrl.trainer.engines.deepspeed_frozen import DistributedFrozenModels
from minrl.trainer.engines.deepspeed_shard import DeepSpeedShard
from minrl.trainer.engines.deepspeed_state import get_full_shape, shard_file_name
from minrl.trainer.engines.distributed.controller import RankController
from minrl.trainer.engines.distributed.messages import OnlyOnRank0
from minrl.trainer.engines.frozen_models import FrozenModels
from minrl.trainer.engines.sharded_checkpoints import join_tensor_shards
from minrl.trainer.engines.token_weights import TokenWeights
from minrl.trainer.models.lora import has_adapters, trainable_parameters
from minrl.trainer.models.lora_files import save_lora_policy
from minrl.trainer.models.saving import save_model

# `Scores.values` needs a critic, which `trainer.engines.deepspeed_critic` adds.
_SCORE_FIELDS = ("logprobs", "entropies", "ref_logprobs")


class DeepSpeedEngine:
    """Trains the shards that `controller` commands. Closing the engine ends the other ranks."""

    def __init__(self, config: TrialConfig, controller: RankController) -> None:
        self._config = config
        self._controller = controller
        self._shard: DeepSpeedShard = controller.served.shard

    def build_frozen_models(self, base: Path, others: Mapping[str, Path], device: torch.device) -> FrozenModels:
        """The other models of a step function, on all ranks."""
        if self._config.engine.ranks == 1:
            return FrozenModels(self._config, base, others, device)
        return DistributedFrozenModels(self._config, base, others, device, self._controller)

    @property
    def policy(self) -> PreTrainedModel:
        """The trained module. With ZeRO-3 it has its weights only during a forward pass of the engine."""
        return self._shard.policy

    @property
    def version(self) -> int:
        return self._shard.version

    def score(self, rollouts: Sequence[Rollout], models: Scoring = Scoring.both) -> Scores:
        shares: list[tuple[list[int], Scores]] = self._controller.call("shard.score", list(rollouts), models)
        return _merge_rank_scores(shares)

    def update(self, mini: MiniBatch, scores: Scores, algorithm: AlgorithmConfig, lr: float) -> Mapping[str, float]:
        rows = [sample.index for sample in mini.samples]  # the scores of other mini-batches are not sent
        samples = tuple(replace(sample, index=index) for index, sample in enumerate(mini.samples))
        batch_scores = scores.of_rows(rows)
        metrics: list[Mapping[str, float]] = self._controller.call(
            "shard.update", replace(mini, samples=samples), batch_scores, algorithm, lr
        )
        return metrics[0]

    def token_weights(self) -> Mapping[int, TokenWeights]:
        shares: list[Mapping[int, TokenWeights]] = self._controller.call("shard.token_weights")
        return dict(sorted(entry for share in shares for entry in share.items()))

    def gradient(self, mini: MiniBatch, scores: Scores, algorithm: AlgorithmConfig) -> dict[str, Tensor]:
        raise ConfigError("step.gradient needs the whole gradient in one process: set engine=torch")

    def probe_gradient(
        self, mini: MiniBatch, scores: Scores, algorithm: AlgorithmConfig
    ) -> tuple[Mapping[str, float], Iterator[tuple[str, Tensor]]]:
        """The metrics of an update, and the clipped gradient that its optimizer gets, one parameter at a time.

        Only for rehearsals: the weights stay the same, but Adam's moments are overwritten.
        """
        metrics = self._controller.call("shard.store_gradient", mini, scores, algorithm)[0]
        gathered = self._controller.stream("shard.state.gather")
        return metrics, ((name, moments["exp_avg"]) for name, _, moments in gathered)

    def resize_passes(self, micro_batch_tokens: int, logit_chunk_tokens: int) -> None:
        """Changes these two settings on all ranks, so that a rehearsal's small batch takes several passes."""
        self._controller.call("shard.resize_passes", micro_batch_tokens, logit_chunk_tokens)

    def weights(self) -> Iterator[tuple[str, Tensor]]:
        """With ZeRO-3 this is a collective. Read it to its end, or close it, before the next call to the engine."""
        return (
            self._controller.stream("shard.weights") if self._config.engine.zero_stage == 3 else self._shard.weights()
        )

    def add_to_average(self, kept: float) -> None:
        self._controller.call("shard.state.add_to_average", kept)

    def average(self) -> dict[str, Tensor]:
        parts = partial(self._controller.call, "shard.state.part_of_average")
        return {name: join_tensor_shards(parts(name), shape) for name, shape in self._parameter_shapes().items()}

    def set_average(self, weights: Mapping[str, Tensor]) -> None:
        self._controller.call("shard.state.set_average", OnlyOnRank0(weights))

    def set_trained_weights(self, weights: Mapping[str, Tensor]) -> None:
        self._controller.call("shard.state.set_weights", OnlyOnRank0(weights))

    def state(self) -> dict[str, Any]:
        policy: dict[str, Tensor] = {}
        moments: dict[int, dict[str, Tensor]] = {}
        for index, (name, weight, parameter_moments) in enumerate(self._controller.stream("shard.state.gather")):
            policy[name] = weight
            if parameter_moments:
                moments[index] = {"step": torch.tensor(float(self._shard.state.updates)), **parameter_moments}
        weights = {name: policy[canonical] for name, canonical in self._canonical_parameter_names().items()}
        return {"policy": weights, "optimizer": {"state": moments, "param_groups": self._param_groups(len(policy))}}

    def snapshot(self, trial: Path, is_last: bool = False) -> tuple[dict[str, Any], ShardWriter | None]:
        if self._config.engine.ranks == 1 or not all(self._controller.call("shard.state.sees", trial)):
            return self.state(), None
        self._controller.call("shard.state.stage")
        layout = {
            "files": [shard_file_name(rank) for rank in range(self._config.engine.ranks)],
            "names": self._canonical_parameter_names(),
            "shapes": self._parameter_shapes(),
            "updates": self._shard.state.updates,
            "param_groups": self._param_groups(len(self._parameter_shapes())),
        }
        return layout, self._write_shards

    def _write_shards(self, folder: Path) -> None:
        self._controller.run_in_background(partial(self._shard.state.write, folder))

    def load_state(self, state: dict[str, Any]) -> None:
        moments = state["optimizer"]["state"]
        self._controller.call("shard.state.set_updates", int(moments[0]["step"]) if moments else 0)
        self._controller.call("shard.state.set_moments", OnlyOnRank0(moments))
        self.set_trained_weights(state["policy"])

    def save_policy(self, path: Path, merged: bool = True) -> None:
        policy = self._shard.policy
        if has_adapters(policy):
            save_lora_policy(policy, path, self.state()["policy"], self.weights() if merged else None)
        else:
            save_model(policy, path, {name: weight.cpu() for name, weight in self.weights()})

    def close(self) -> None:
        """Ends the other ranks and leaves the process group, so that the process can run another trial."""
        self._controller.close(self._shard.close)

    def _parameter_shapes(self) -> dict[str, tuple[int, ...]]:
        """The complete shape of each trained parameter."""
        return {name: get_full_shape(value) for name, value in trainable_parameters(self._shard.policy).items()}

    def _canonical_parameter_names(self) -> dict[str, str]:
        """Maps each name of a trained parameter to its first name. They differ only for tied parameters."""
        names = self._shard.policy.named_parameters(remove_duplicate=False)
        first = {id(parameter): name for name, parameter in trainable_parameters(self._shard.policy).items()}
        return {name: first[id(parameter)] for name, parameter in names if id(parameter) in first}

    def _param_groups(self, count: int) -> list[dict[str, Any]]:
        """The parameter groups in the format of the torch engine's AdamW."""
        optim = self._config.optim
        parameters = [torch.nn.Parameter(torch.zeros(1)) for _ in range(count)]
        optimizer = torch.optim.AdamW(
            parameters, betas=(optim.beta1, optim.beta2), weight_decay=optim.weight_decay, fused=True
        )
        groups: list[dict[str, Any]] = optimizer.state_dict()["param_groups"]
        return groups


def _merge_rank_scores(shares: Sequence[tuple[Sequence[int], Scores]]) -> Scores:
    """The scores of all rows in order, from each rank's rows and their scores."""
    by_row = {row: (scores, i) for rows, scores in shares for i, row in enumerate(rows)}
    order = [by_row[row] for row in sorted(by_row)]
    logprobs, entropies, references = ([getattr(scores, name)[i] for scores, i in order] for name in _SCORE_FIELDS)
    return Scores(logprobs, entropies, references)

"""Training engines: PyTorch and DeepSpeed.

An engine holds the policy, the reference and the optimizer.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Protocol

from torch import Tensor

from minrl.config import AlgorithmConfig
from minrl.core.rollout import Rollout, Scores, Scoring
from minrl.trainer.algorithm.mini_batches import MiniBatch
from minrl.trainer.engines.token_weights import TokenWeights

ShardWriter = Callable[[Path], None]


class Engine(Protocol):
    """What the training loop needs from an engine. `trainer.engines.torch_engine` is the default one."""

    @property
    def version(self) -> int:
        """Changes whenever the policy's weights do. A sampler then asks for `weights`."""

    def score(self, rollouts: Sequence[Rollout], models: Scoring = Scoring.both) -> Scores:
        """Log-probabilities, entropies and, with a critic, values of `rollouts`, in order, without gradients.

        The scores of a model that is not among `models` are empty.
        """

    def update(self, mini: MiniBatch, scores: Scores, algorithm: AlgorithmConfig, lr: float) -> Mapping[str, float]:
        """Takes one optimizer step on a mini-batch with at least one sample. Returns the actor/* and critic/* metrics.

        Sample.index points into `scores`. Raises `DivergedError` if anything is not finite. If it is the loss or a
        gradient, the policy is not changed.
        """

    def token_weights(self) -> Mapping[int, TokenWeights]:
        """The tokens' weights in the last `update`, by the row of `MiniBatch.samples`. Absent rows have none."""

    def gradient(self, mini: MiniBatch, scores: Scores, algorithm: AlgorithmConfig) -> dict[str, Tensor]:
        """The gradient that `update` would clip, by the name of each trained parameter. Changes nothing."""

    def weights(self) -> Iterator[tuple[str, Tensor]]:
        """The policy's parameters in layer order. Tied ones appear under each of their names.

        In bfloat16, LoRA's adapters are separate entries. `trainer.models.adapter_weights.merge_adapters` adds them.
        """

    def set_trained_weights(self, weights: Mapping[str, Tensor]) -> None:
        """Replaces the trained parameters: all, or only the adapters. The optimizer's moments do not change."""

    def add_to_average(self, kept: float) -> None:
        """Sets average = kept * average + (1 - kept) * weight for each trained parameter. Gathers no weights."""

    def average(self) -> dict[str, Tensor]:
        """The complete average, in float32 in the host's memory. Later steps do not change these tensors."""

    def set_average(self, weights: Mapping[str, Tensor]) -> None: ...

    def state(self) -> dict[str, Any]:
        """Everything that a resumed trial needs to compute the same results, bit for bit.

        The tensors are copies in the host's memory, which later updates do not change.
        """

    def snapshot(self, trial: Path, is_last: bool = False) -> tuple[dict[str, Any], ShardWriter | None]:
        """The state for a checkpoint in the folder `trial`.

        With several ranks, the state is only the layout, and the function writes a file of each rank to a folder, with
        its part of the average. Call it once, in another thread: training continues.

        is_last: no update follows until the state is written. So only the weights have to be copies.
        """

    def load_state(self, state: dict[str, Any]) -> None: ...

    def save_policy(self, path: Path, merged: bool = True) -> None:
        """Writes the policy in Hugging Face format. With adapters, writes these, and the `merged` model on request."""

    def close(self) -> None:
        """Releases what the engine holds besides memory. Called once at the end, before the sampler's `close`."""

"""Checks that a saved policy has exactly the engine's weights.

Log-probabilities cannot show this: two steps change them by less than rounding does.
"""

import zlib
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from torch import nn

from minrl.config import TrialConfig
from minrl.config.machine import ADAPTER_DIR
from minrl.trainer.engines import Engine
from minrl.trainer.models.adapter_weights import NamedWeights, merge_adapters
from minrl.trainer.trial.rehearsal.float32_model import load_float32_model
from minrl.trainer.trial.rehearsal.job import RehearsalError


@dataclass(frozen=True)
class WeightChecksums:
    """Checksums by tensor name. `model` is empty if only the adapter is saved, and `adapter` without LoRA."""

    model: Mapping[str, int]
    adapter: Mapping[str, int]


def checksum_engine_weights(engine: Engine, config: TrialConfig) -> WeightChecksums:
    has_adapter = bool(config.model.lora_rank)
    saves_model = config.model.lora_merge or not has_adapter
    return WeightChecksums(
        model=_checksum_tensors(merge_adapters(engine.weights())) if saves_model else {},
        adapter=_checksum_tensors(engine.state()["policy"].items()) if has_adapter else {},
    )


def check_saved_weights(expected: WeightChecksums, policy: Path, base: Path) -> None:
    """Loads `policy` as a user would. Raises `RehearsalError` if any tensor differs."""
    if expected.model:
        _compare_checksums(expected.model, load_float32_model(policy), policy.name)
    if expected.adapter:
        _compare_checksums(
            expected.adapter, load_float32_model(base, policy / ADAPTER_DIR), f"{policy.name}/{ADAPTER_DIR}"
        )


def _compare_checksums(expected: Mapping[str, int], model: nn.Module, folder: str) -> None:
    loaded = _checksum_tensors((name, weight) for name, weight in model.state_dict().items() if name in expected)
    wrong = [name for name in expected if loaded.get(name) != expected[name]]
    if wrong:
        raise RehearsalError(
            f"{len(wrong)} of {len(expected)} saved weights in {folder} differ from the engine's, such as {wrong[0]}. "
            "Please send us the report"
        )


def _checksum_tensors(weights: NamedWeights) -> dict[str, int]:
    """The CRC-32 of each tensor in float32, which holds bfloat16 exactly. Adding zero removes the sign of -0."""
    return {name: zlib.crc32((weight.detach().cpu().float().flatten() + 0.0).numpy().data) for name, weight in weights}

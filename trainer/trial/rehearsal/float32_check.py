"""Compares what the engine has computed (`probe`) with the saved policy in plain float32 (`float32_model`)."""

import gc
from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path

import torch
from torch import Tensor

from minrl.config import TrialConfig
from minrl.config.device import pick_device
from minrl.config.machine import ADAPTER_DIR
from minrl.trainer.models.attention import get_compute_dtype
from minrl.trainer.trial.rehearsal.float32_model import Float32Model, load_float32_model
from minrl.trainer.trial.rehearsal.gradients import ALL_PARAMETERS, GradientDeviation, GradientSketch, compare_gradients
from minrl.trainer.trial.rehearsal.job import RehearsalError
from minrl.trainer.trial.rehearsal.probe import EngineProbeResult, recompute_gradient_in_float32
from minrl.trainer.trial.rehearsal.probe_batch import GROUP_SIZE

FLOAT32_LOGPROB_LIMIT = 1e-3  # mean difference in nats
LOGPROB_ROUNDING_FACTOR = 4.0  # what rounding adds to that limit, in multiples of the plain model's rounding error
ROUNDING_GRIDS = (1.0, 1.19, 1.41, 1.68)
WIDE_LIMIT = 0.5  # a limit from here on lets gross errors pass


@dataclass(frozen=True)
class Float32Comparison:
    logprob_difference: float
    logprob_limit: float
    deviations: Sequence[GradientDeviation]

    @property
    def worst(self) -> GradientDeviation:
        return max(self.deviations, key=lambda deviation: deviation.share_of_limit)

    def overall_deviation(self, aspect: str) -> GradientDeviation:
        overall = [
            deviation
            for deviation in self.deviations
            if (deviation.parameters, deviation.aspect) == (ALL_PARAMETERS, aspect)
        ]
        return max(overall, key=lambda deviation: deviation.error)

    def measurements(self) -> dict[str, float]:
        return {
            "float32_logprob_difference": self.logprob_difference,
            "float32_gradient_difference": self.overall_deviation("size").error,
            "float32_direction_difference": self.overall_deviation("direction").error,
            "float32_gradient_limit_share": self.worst.share_of_limit,
        }

    def list_unchecked(self) -> list[str]:
        """The parameters whose gradient is too much affected by rounding."""
        return list(
            dict.fromkeys(deviation.parameters for deviation in self.deviations if deviation.limit >= WIDE_LIMIT)
        )

    def check(self) -> None:
        """Raises `RehearsalError` if a difference exceeds its limit."""
        if not self.logprob_difference <= self.logprob_limit:  # also true for NaN
            raise RehearsalError(
                f"the engine's log-probabilities differ from plain float32 by {self.logprob_difference:.2g} nats a "
                f"token (limit {self.logprob_limit:.2g}). Please send us the report"
            )
        worst = self.worst
        if worst.share_of_limit > 1:
            failed = sum(deviation.share_of_limit > 1 for deviation in self.deviations)
            raise RehearsalError(
                f"the engine's gradient differs from plain float32: for {worst.parameters}, its {worst.aspect} is "
                f"wrong by {worst.error:.1%} of its norm (limit {worst.limit:.1%}). {failed} of {len(self.deviations)} "
                "comparisons fail. Please send us the report"
            )


def compare_with_float32(probe: EngineProbeResult, policy: Path, base: Path, config: TrialConfig) -> Float32Comparison:
    """Compares the engine's log-probabilities and gradient with those of the saved policy in float32.

    Only one float32 model is in memory at a time.
    """

    def compare_first_group(folder: Path, logprobs: Sequence[Tensor]) -> float:
        plain = Float32Model(load_float32_model(folder), config).score(probe.batch.rollouts[:GROUP_SIZE])
        return _mean_abs_difference(plain, logprobs[:GROUP_SIZE])

    def load_plain_model() -> Float32Model:
        model = load_float32_model(base, policy / ADAPTER_DIR) if probe.adapter else load_float32_model(policy)
        for name, weight in probe.adapter.items():
            model.get_parameter(name).data.copy_(weight)
        return Float32Model(model, config)

    differences = [compare_first_group(base, probe.scores.ref_logprobs)]
    if probe.adapter and (policy / "config.json").is_file():
        differences.append(compare_first_group(policy, probe.saved_logprobs))
    plain = load_plain_model()
    logprobs, exact = plain.forward_backward(probe.batch)
    differences.append(_mean_abs_difference(logprobs, probe.scores.logprobs))
    difference = torch.tensor(differences).max().item()  # Python's max would drop a NaN

    def compare_within_rounding(model: Float32Model, computed: GradientSketch, dtype: torch.dtype) -> Float32Comparison:
        rounded: list[GradientSketch] = []
        # One rounding error can be small by chance, so a failure needs several. In float32, a grid of 1 has none.
        for grid in ROUNDING_GRIDS[1:] if dtype is torch.float32 else ROUNDING_GRIDS:
            with model.rounding_to(dtype, grid):
                rounded_logprobs, gradient = model.forward_backward(probe.batch)
            rounded.append(gradient)
            limit = FLOAT32_LOGPROB_LIMIT + LOGPROB_ROUNDING_FACTOR * _mean_abs_difference(logprobs, rounded_logprobs)
            result = Float32Comparison(difference, limit, compare_gradients(computed, exact, rounded))
            if len(rounded) == 1 and result.worst.share_of_limit <= 1:
                break
        return result

    compute_dtype = get_compute_dtype(config.engine, pick_device(config))
    comparison = compare_within_rounding(plain, probe.gradient, compute_dtype)
    if compute_dtype is torch.float32:
        return comparison
    device = pick_device(config) if plain.device == "cuda" else torch.device("cpu")
    del plain
    gc.collect()
    repeated = recompute_gradient_in_float32(probe, base if probe.adapter else policy, config, device)
    gc.collect()
    precise = [
        replace(deviation, aspect=f"{deviation.aspect} in float32")
        for deviation in compare_within_rounding(load_plain_model(), repeated, torch.float32).deviations
    ]
    return replace(comparison, deviations=[*comparison.deviations, *precise])


def _mean_abs_difference(first: Sequence[Tensor], second: Sequence[Tensor]) -> float:
    return (torch.cat(list(first)) - torch.cat(list(second))).abs().mean().item()

"""Compares two gradients in direction and size: as a whole, for each kind of parameter, and for each parameter.

The rounding error depends on the model and on the parameter. So its limits are multiples of the error that rounding
causes in the plain model, on the same batch. `benchmarks/gradient_errors.py` measures how much of them is used.
"""

import math
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass

import torch
from torch import Tensor

SKETCH_SIZE = 16381  # a prime, so that the columns of a matrix do not line up
ALL_PARAMETERS = "all parameters together"
NEGLIGIBLE_NORM_SHARE = (
    1e-4  # of the whole gradient's norm. Some gradients are zero in theory, such as that of a bias of keys
)
FLOAT32_LIMIT = 0.005
# What rounding adds to that limit, in multiples of the plain model's rounding error.
DIRECTION_FACTOR = 4.0
# Rounding changes the size less, the more parameters are taken together.
SIZE_FACTOR_OF_ALL, SIZE_FACTOR_OF_KIND, SIZE_FACTOR_OF_PARAMETER = 1.25, 2.0, 3.0


@dataclass(frozen=True)
class GradientSketch:
    """A short random projection of each parameter's gradient, and the exact norm of the whole."""

    sketches: Mapping[str, Tensor]
    norm: float


@dataclass(frozen=True)
class GradientDeviation:
    """The error in the gradient of some `parameters`, as a share of its true norm.

    aspect: "size" for the error along the true gradient, and "direction" for the error at a right angle to it.
    """

    parameters: str
    aspect: str
    error: float
    limit: float

    @property
    def share_of_limit(self) -> float:
        share = self.error / self.limit
        return math.inf if math.isnan(share) else share


def sketch_gradient(tensors: Iterable[tuple[str, Tensor | None]]) -> GradientSketch:
    """Cuts each tensor into pieces, and adds them with random signs. That nearly preserves norms and angles."""
    sketches, norms = {}, []
    for name, tensor in tensors:
        if tensor is None:
            continue
        values = tensor.detach().cpu().float().flatten()
        width = min(SKETCH_SIZE, len(values))
        pieces = torch.nn.functional.pad(values, (0, -len(values) % width)).view(-1, width)
        signs = 2.0 * torch.randint(2, (len(pieces),), generator=torch.Generator().manual_seed(0)) - 1
        sketches[name] = signs @ pieces
        norms.append(pieces.norm(dim=1).double().norm().item())
    return GradientSketch(sketches, math.hypot(*norms))


def compare_gradients(
    engine: GradientSketch, exact: GradientSketch, rounded: Sequence[GradientSketch]
) -> list[GradientDeviation]:
    """The deviations of the engine's gradient from the exact one, each with its limit.

    `rounded` are gradients of the float32 model with further rounding, in the engine's precision.
    """
    groups = _group_parameters(exact.sketches)
    rounding = {label: _root_mean_square_error(rounded, exact, names) for label, names in groups.items()}

    def with_limits(label: str, errors: Mapping[str, float]) -> Iterator[GradientDeviation]:
        # One of them may be small by chance.
        expected = max(rounding[label], rounding[_mask_layer_index(label)], rounding[ALL_PARAMETERS])
        size_factor = SIZE_FACTOR_OF_PARAMETER if label in exact.sketches else SIZE_FACTOR_OF_KIND
        factors = {
            "direction": DIRECTION_FACTOR,
            "size": SIZE_FACTOR_OF_ALL if label == ALL_PARAMETERS else size_factor,
        }
        for aspect, error in errors.items():
            yield GradientDeviation(label, aspect, error, FLOAT32_LIMIT + factors[aspect] * expected)

    deviations = list(with_limits(ALL_PARAMETERS, {"size": abs(engine.norm / exact.norm - 1)}))
    for label, names in groups.items():
        direction, size = _direction_and_size_errors(engine, exact, names)
        deviations += with_limits(label, {"direction": direction, "size": size})
    return deviations


def _group_parameters(names: Iterable[str]) -> dict[str, list[str]]:
    groups: dict[str, list[str]] = {}
    for name in names:
        for label in dict.fromkeys((ALL_PARAMETERS, _mask_layer_index(name), name)):
            groups.setdefault(label, []).append(name)
    return groups


def _mask_layer_index(name: str) -> str:
    return re.sub(r"\.\d+\.", ".*.", name)


def _root_mean_square_error(gradients: Sequence[GradientSketch], exact: GradientSketch, names: Sequence[str]) -> float:
    errors = [error for gradient in gradients for error in _direction_and_size_errors(gradient, exact, names)]
    return math.hypot(*errors) / math.sqrt(len(gradients)) if gradients else 0.0


def _direction_and_size_errors(
    gradient: GradientSketch, exact: GradientSketch, names: Sequence[str]
) -> tuple[float, float]:
    """The errors of direction and size, for these parameters together. A missing gradient counts as zero."""
    true = torch.cat([exact.sketches[name] for name in names]).double()
    error = torch.cat([gradient.sketches.get(name, 0.0) - exact.sketches[name] for name in names]).double()
    unit = torch.nn.functional.normalize(true, dim=0)
    along = error @ unit
    scale = max(true.norm().item(), NEGLIGIBLE_NORM_SHARE * exact.norm)
    return (error - along * unit).norm().item() / scale, along.abs().item() / scale

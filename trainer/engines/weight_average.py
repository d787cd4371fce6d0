"""Updates a running average of tensors in the host's memory. Each rank of an engine has one, for its own weights."""

from __future__ import annotations

from collections.abc import Iterable

import torch
from torch import Tensor


def update_running_average(average: dict[str, Tensor], weights: Iterable[tuple[str, Tensor]], kept: float) -> None:
    """Sets average = kept * average + (1 - kept) * weight, in place. With `kept` 0, the average begins again."""
    for name, weight in weights:
        if kept and name in average:
            torch.lerp(weight.detach().cpu(), average[name], kept, out=average[name])
        else:
            average[name] = weight.detach().to("cpu", copy=True)

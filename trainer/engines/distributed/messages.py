"""Turns messages between ranks into bytes that `pickle.loads` reads.

torch pickles each tensor as an archive of its own. With three tensors for each response, that would take seconds in
each step, while the GPUs wait. So a list of flat tensors travels as one array with their lengths.
"""

import io
import pickle
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, TypeGuard

import numpy as np
import torch
from torch import Tensor

from minrl.core.rollout import Episode, EpisodeHistory, Scores


@dataclass(frozen=True)
class OnlyOnRank0[T]:
    """An argument of a command that is not sent, such as weights. On the other ranks, `value` is None."""

    value: T | None = None


def serialize_message(message: Any) -> bytes:
    with io.BytesIO() as file:
        _MessagePickler(file, pickle.HIGHEST_PROTOCOL).dump(message)
        return file.getvalue()


class _MessagePickler(pickle.Pickler):
    def reducer_override(self, value: Any) -> Any:
        if _is_plain_cpu_tensor(value):
            return torch.from_numpy, (value.numpy(),)
        if type(value) in (Episode, EpisodeHistory):  # no rank reads them, and a state may be anything
            return type(None), ()
        if type(value) is OnlyOnRank0:
            return OnlyOnRank0, ()
        if type(value) is Scores:
            fields = value.logprobs, value.entropies, value.ref_logprobs, value.values
            return Scores, (
                *(_TensorList(rows) if rows and all(map(_is_plain_cpu_tensor, rows)) else rows for rows in fields),
                value.from_sampler,
            )
        if type(value) is _TensorList:
            return _split_into_tensors, (torch.cat(list(value.rows)).numpy(), [row.shape[0] for row in value.rows])
        return NotImplemented


class _TensorList:
    """Marks tensors that travel together, and arrive as a list."""

    def __init__(self, rows: Sequence[Tensor]) -> None:
        self.rows = rows


def _is_plain_cpu_tensor(value: object) -> TypeGuard[Tensor]:
    return type(value) is Tensor and value.dtype is torch.float32 and value.is_cpu and not value.requires_grad


def _split_into_tensors(flat: np.ndarray, lengths: Sequence[int]) -> list[Tensor]:
    """Splits a flat array into tensors. They are copies, because torch would save the whole array with each view."""
    split: Any = torch.split_with_sizes_copy  # its declared result is None
    return list(split(torch.from_numpy(flat), lengths))

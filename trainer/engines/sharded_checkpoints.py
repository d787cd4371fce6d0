"""Joins the state of an engine whose ranks have each written a part of every parameter to a checkpoint.

The layout is in ``state.pt``. A file of a rank contains, for each parameter, where its part starts in the flat tensor,
and the flat parts of the float32 weight, of Adam's moments and of the averaged weight. Tensors are joined only when
they are read, so the complete state is never in memory.
"""

import math
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

import torch
from torch import Tensor

FILES_KEY = "files"  # in the layout: the names of the ranks' files
AVERAGE_KEY = "average"  # in the layout and in a complete state: that of `trainer.trial.averaging`, if there is one
STEP_STATE_KEY = "method"  # the same for `trainer.step.state`
CRITIC_KEYS = ("critic", "critic_optimizer")  # the same for PPO's critic, which is not sharded
WEIGHT_KEY = "weight"
START_KEY = "start"


def load_sharded_state(layout: Mapping[str, Any], files: Iterable[Path]) -> dict[str, Any]:
    """The complete state, as an engine with a single rank saves it. The ranks' files stay open as long as it exists."""
    shapes: Mapping[str, Sequence[int]] = layout["shapes"]
    shards = [torch.load(file, map_location="cpu", weights_only=True, mmap=True) for file in files]

    def join_shards(name: str, value: str) -> Tensor:
        return join_tensor_shards([(shard[name][START_KEY], shard[name][value]) for shard in shards], shapes[name])

    names = list(shapes)
    step = torch.tensor(float(layout["updates"]))

    def join_moments(index: int) -> dict[str, Tensor]:
        name = names[index]
        moment_keys = [key for key in shards[0][name] if key not in (WEIGHT_KEY, START_KEY, AVERAGE_KEY)]
        return {"step": step.clone(), **{key: join_shards(name, key) for key in moment_keys}}

    policy = _LazyMapping(layout["names"], lambda name: join_shards(layout["names"][name], WEIGHT_KEY))
    state = _LazyMapping(range(len(names)) if layout["updates"] else (), join_moments)
    others = {key: layout[key] for key in (AVERAGE_KEY, STEP_STATE_KEY, *CRITIC_KEYS) if key in layout}
    if AVERAGE_KEY in others and "weights" not in others[AVERAGE_KEY]:  # earlier releases have them in the layout
        others[AVERAGE_KEY] = {
            **others[AVERAGE_KEY],
            "weights": _LazyMapping(names, lambda name: join_shards(name, AVERAGE_KEY)),
        }
    return {"policy": policy, "optimizer": {"state": state, "param_groups": layout["param_groups"]}, **others}


def join_tensor_shards(shards: Iterable[tuple[int, Tensor]], shape: Sequence[int]) -> Tensor:
    """A float32 tensor from flat parts, each with its start."""
    flat = torch.empty(math.prod(shape))
    for start, shard in shards:
        flat[start : start + len(shard)] = shard
    return flat.view(tuple(shape))


class _LazyMapping[K, V](Mapping[K, V]):
    """Values that are made each time they are read."""

    def __init__(self, keys: Iterable[K], make: Callable[[K], V]) -> None:
        self._keys, self._make = dict.fromkeys(keys), make

    def __getitem__(self, key: K) -> V:
        if key not in self._keys:
            raise KeyError(key)
        return self._make(key)

    def __iter__(self) -> Iterator[K]:
        return iter(self._keys)

    def __len__(self) -> int:
        return len(self._keys)

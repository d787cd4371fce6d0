"""A running average of tensors in the host's memory. Each rank of an engine has one, for its own weights.

Copying the weights from a GPU and adding them takes seconds for a billion parameters. They do not change before the
next step's first update, so a thread does this work while the GPU samples.
"""

from collections.abc import Iterable, Mapping
from concurrent.futures import Future, ThreadPoolExecutor

import torch
from torch import Tensor


class RunningAverage:
    """The average of weights on `device`. After `add`, call `wait` before anything changes these weights.

    one_by_one: `add` uses each weight before it asks for the next one, and so starts no thread.
    """

    def __init__(self, device: torch.device, one_by_one: bool = False) -> None:
        self._device = device
        self._uses_thread = device.type == "cuda" and not one_by_one  # on a CPU, it would take the sampler's cores
        self._average: dict[str, Tensor] = {}
        self._shared: set[str] = set()  # the names of tensors that `share` has given away
        self._pending: Future[None] | None = None

    def add(self, weights: Iterable[tuple[str, Tensor]], kept: float) -> None:
        """Sets average = kept * average + (1 - kept) * weight. With `kept` 0, the average begins again."""
        self.wait()
        if not self._uses_thread:
            self._add_now(weights, kept)
            return
        views = [(name, weight.detach()) for name, weight in weights]
        stream = torch.cuda.Stream(self._device)  # on the current one, the sampler would wait for the copies
        stream.wait_stream(torch.cuda.current_stream(self._device))  # the optimizer's kernels may still be running

        def add_on_stream() -> None:
            with torch.cuda.stream(stream):
                self._add_now(views, kept)

        executor = ThreadPoolExecutor(1, "weight average")
        self._pending = executor.submit(add_on_stream)
        executor.shutdown(wait=False)

    def wait(self) -> None:
        """Returns when the last `add` has read all weights, and raises its error if it has failed."""
        if self._pending is not None:
            self._pending.result()

    def get(self) -> Mapping[str, Tensor]:
        """The averages, which the next `add` changes in place."""
        self.wait()
        return self._average

    def share(self) -> dict[str, Tensor]:
        """The averages, which nothing changes afterwards. They are not copied: the next `add` makes new tensors."""
        self._shared = set(self.get())
        return dict(self._average)

    def set(self, weights: Iterable[tuple[str, Tensor]]) -> None:
        self.wait()
        self._add_now(weights, 0.0)

    def _add_now(self, weights: Iterable[tuple[str, Tensor]], kept: float) -> None:
        for name, weight in weights:
            if kept and name in self._average:
                target = None if name in self._shared else self._average[name]
                self._average[name] = torch.lerp(weight.detach().cpu(), self._average[name], kept, out=target)
            else:
                self._average[name] = weight.detach().to("cpu", copy=True)
            self._shared.discard(name)

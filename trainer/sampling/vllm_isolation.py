"""Isolates vLLM inside the trial's process: undoes its changes to the process whenever other code runs.

vLLM assumes that the process is its own:

- It opens torch.distributed's default group, which an engine with several ranks needs, and closes any group when it
  ends.
- Its worker sets the number of threads.
- In its batch-invariant mode, it replaces kernels of PyTorch for good. So it never sees that variable.
- At its end, the garbage collector checks all modules again, although trials have frozen them.
"""

import gc
import itertools
import os
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager
from functools import cache
from typing import Any

import torch
import torch.distributed.distributed_c10d as c10d

from minrl.core.garbage import freeze_imports

VLLM_ENVIRONMENT = {
    "VLLM_ENABLE_V1_MULTIPROCESSING": "0",  # in this process: weights by reference, and the same schedule every time
    # FlashInfer's sampler compiles with nvcc when vLLM starts, and requests with seeds never use it.
    "VLLM_USE_FLASHINFER_SAMPLER": "0",
    "VLLM_NO_USAGE_STATS": "1",
    "VLLM_HOST_IP": "127.0.0.1",  # otherwise vLLM may open a socket to a public DNS server to find its own address
    "VLLM_LOGGING_LEVEL": "ERROR",
}
BATCH_INVARIANT_VARIABLE = "VLLM_BATCH_INVARIANT"
# The default group is an attribute of _world. The others are torch's registry of groups.
GROUP_TABLES = ("_pg_map", "_pg_names", "_pg_group_ranks", "_pg_backend_config", "_tags_to_pg", "_pg_to_tag")
# torch names groups by a counter, and a process can use each name only once.
GROUP_COUNTER_STARTS = itertools.count(1_000_000, 1_000)


class VllmIsolation:
    """Confines vLLM's changes to the process. Every use of vLLM must be inside ``with isolation():``.

    That includes its start and its end.
    """

    def __init__(self) -> None:
        self._groups: dict[str, Any] = {name: {} for name in GROUP_TABLES}
        self._groups |= {"_world": c10d._World(), "_group_count": next(GROUP_COUNTER_STARTS)}
        self._threads: int | None = None  # as vLLM has left them

    @contextmanager
    def __call__(self) -> Iterator[None]:
        with ExitStack() as undo:
            undo.enter_context(self._swapped_process_groups())
            undo.enter_context(self._use_vllm_thread_count())
            undo.enter_context(_keep_modules_frozen())
            for name, value in VLLM_ENVIRONMENT.items():
                os.environ.setdefault(name, value)
            if (users_value := os.environ.pop(BATCH_INVARIANT_VARIABLE, None)) is not None:
                undo.callback(os.environ.update, {BATCH_INVARIANT_VARIABLE: users_value})
            yield

    def iter_with_trainer_groups[T](self, items: Iterable[T]) -> Iterator[T]:
        """The `items`, each created with the process's own groups: an engine may gather weights from its ranks."""
        iterator = iter(items)
        while True:
            with self._swapped_process_groups():
                try:
                    item = next(iterator)
                except StopIteration:
                    return
            yield item

    @contextmanager
    def _use_vllm_thread_count(self) -> Iterator[None]:
        """Keeps vLLM's number of threads to its blocks. With another number, its compiled code would compile again."""
        threads = torch.get_num_threads()
        torch.set_num_threads(self._threads or threads)
        try:
            yield
        finally:
            self._threads = torch.get_num_threads()
            torch.set_num_threads(threads)

    @contextmanager
    def _swapped_process_groups(self) -> Iterator[None]:
        """Swaps the process's groups and vLLM's during the block. Inside vLLM's block, this swaps them back."""
        self._swap_process_groups()
        try:
            yield
        finally:
            self._swap_process_groups()

    def _swap_process_groups(self) -> None:
        current = {name: getattr(c10d, name) for name in self._groups}
        for name, value in self._groups.items():
            setattr(c10d, name, value)
        self._groups = current


@cache
def import_vllm_class() -> Any:
    """The class `vllm.LLM`. Call it inside the `VllmIsolation` block. The first call takes seconds.

    A vLLM engine collects garbage eight times between its start and end. The modules are frozen here, which saves three
    seconds per trial.
    """
    with freeze_imports():
        from vllm import LLM  # here, because it may only be imported inside the `VllmIsolation` block
    return LLM


@contextmanager
def _keep_modules_frozen() -> Iterator[None]:
    freezing = (gc.freeze, gc.unfreeze)
    gc.freeze = gc.unfreeze = lambda: None
    try:
        yield
    finally:
        gc.freeze, gc.unfreeze = freezing

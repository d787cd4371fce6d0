"""Makes gloo follow NCCL's documented rules in each trial with several ranks. gloo forgives what hangs on GPUs.

The rules hold for each group that would use NCCL on GPUs, which is all but the groups for commands:

- All ranks call the same collectives in the same order, also across groups. They pass the same sizes, dtypes, root and
  reduction. Otherwise NCCL hangs or computes wrong values. Here all ranks raise `NcclRuleError`.
- Tensors are contiguous, and their dtype and reduction exist in NCCL.
- The normal end of a group is a collective, too. An abort is not.
- A dead peer does not wake a waiting rank, and neither does a Python exception. Only an abort does.

Not simulated: CUDA streams, the device of a tensor, NCCL's time limit, and point-to-point calls, which minrl makes only
in the groups for commands. `tests.miniature.scaling` calls `enforce_nccl_rules` in each process of the tests.
"""

import threading
import zlib
from collections.abc import Callable, Iterator
from functools import wraps
from types import ModuleType
from typing import Any

ROOTED_LISTS = ("gather", "scatter")  # only the root passes a list of tensors
COLLECTIVES = (
    *("allreduce", "allreduce_coalesced", "broadcast", "reduce", "barrier", *ROOTED_LISTS),
    *("allgather", "allgather_coalesced", "all_gather_single", "all_gather_single_coalesced", "_allgather_base"),
    *("reduce_scatter", "reduce_scatter_single", "reduce_scatter_single_coalesced", "_reduce_scatter_base"),
    *("allgather_into_tensor_coalesced", "reduce_scatter_tensor_coalesced"),
    *("alltoall", "alltoall_base", "all_to_all_single"),
)
UNSUPPORTED = ("torch.int16", "BAND", "BOR", "BXOR")
CALL_BYTES = 160

_checker: _CallChecker | None = None  # of the trial that this process runs


class NcclRuleError(AssertionError):
    """A call that gloo accepts, and that would fail or hang with NCCL."""


class _CallChecker:
    """Compares each collective of this rank with those of the other ranks, before it starts."""

    def __init__(self, world: Any, all_gather: Callable[..., Any]) -> None:
        self.aborted = threading.Event()
        self.has_left = False
        self._world = world
        self._all_gather = all_gather
        self._default_group: Any = None

    def applies_to(self, group: Any) -> bool:
        gloo_groups = [getattr(self._world, name, None) for name in ("_command_group", "_background_group")]
        return group.size() > 1 and all(group is not other for other in gloo_groups)

    def compare_call(self, call: str) -> None:
        import torch
        import torch.distributed as dist

        self._default_group = self._default_group or dist.group.WORLD
        text = f"{zlib.crc32(call.encode()):08x} {call}".encode()[:CALL_BYTES].ljust(CALL_BYTES)
        ours = torch.frombuffer(bytearray(text), dtype=torch.uint8)
        calls = [torch.empty_like(ours) for _ in range(self._world.ranks)]
        if not self.aborted.is_set():
            try:
                self._all_gather(self._default_group, [calls], [ours]).wait()
            except RuntimeError:  # gloo has noticed a dead peer
                self.aborted.wait()
        if self.aborted.is_set():
            raise dist.DistBackendError("NCCL communicator was aborted")
        if not all(torch.equal(ours, other) for other in calls):
            texts = [bytes(other.tolist()).decode().strip() for other in calls]
            raise NcclRuleError(f"the ranks call different collectives: {texts}")


def enforce_nccl_rules(process_group: ModuleType) -> None:
    """Patches torch's groups, and the module `minrl.trainer.engines.distributed.process_group`."""
    group_class, world_class = process_group.dist.ProcessGroup, process_group.TrialProcessGroup
    all_gather, abort, shutdown = group_class.allgather, group_class.abort, group_class.shutdown
    enter, leave = world_class.__enter__, world_class._leave

    def enter_with_rules(world: Any) -> Any:
        global _checker
        _checker = _CallChecker(world, all_gather) if world.ranks > 1 else None
        return enter(world)

    def leave_and_forget(world: Any, abort: bool) -> None:
        global _checker
        leave(world, abort)
        _checker = None

    def abort_and_wake(group: Any) -> None:
        if (checker := _checker) is not None and checker.applies_to(group):
            checker.aborted.set()
        abort(group)

    def shutdown_together(group: Any) -> None:
        checker = _checker
        if checker is not None and checker.applies_to(group) and not checker.has_left and not checker.aborted.is_set():
            checker.has_left = True
            checker.compare_call("destroy")
        shutdown(group)

    world_class.__enter__, world_class._leave = enter_with_rules, leave_and_forget
    group_class.abort, group_class.shutdown = abort_and_wake, shutdown_together
    for name in COLLECTIVES:
        if hasattr(group_class, name):  # versions of torch differ in these names
            setattr(group_class, name, _with_rules(name, getattr(group_class, name)))


def _with_rules(name: str, collective: Callable[..., Any]) -> Callable[..., Any]:
    @wraps(collective)
    def call(group: Any, *arguments: Any, **options: Any) -> Any:
        if (checker := _checker) is not None and checker.applies_to(group):
            parts = list(_describe_arguments([*arguments, *options.values()]))
            if name in ROOTED_LISTS:
                parts = sorted(set(parts))
            checker.compare_call(f"{name}({', '.join(parts)}) in group {group.group_name}")
        return collective(group, *arguments, **options)

    return call


def _describe_arguments(value: Any) -> Iterator[str]:
    """What all ranks must agree on. Raises `NcclRuleError` for what NCCL rejects on any rank."""
    if isinstance(value, list | tuple):
        for item in value:
            yield from _describe_arguments(item)
    elif hasattr(value, "is_contiguous"):
        if not value.is_contiguous():
            raise NcclRuleError(f"a tensor of shape {tuple(value.shape)} is not contiguous")
        yield f"{value.numel()} x {_require_support(str(value.dtype))}"
    else:
        if hasattr(value, "rootRank"):
            yield f"root {value.rootRank}"
        if hasattr(value, "reduceOp"):
            yield _require_support(value.reduceOp.op.name)


def _require_support(name: str) -> str:
    if name in UNSUPPORTED:
        raise NcclRuleError(f"NCCL has no {name}")
    return name

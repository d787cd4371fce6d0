"""Compiles DeepSpeed's operators before its first start, one process at a time, also after an interrupted build.

torch 2.13, which vLLM needs, marks a running build with a file. If the process is killed, the file stays, and all later
processes wait for its removal, forever and without a message. So the operators are compiled here, before DeepSpeed asks
for them, under a kernel lock. That lock ends with its process, also on other hosts that share the home folder. If a
process has the lock and no process on this machine has torch's file open, the file is a leftover.

DeepSpeed is imported in functions, because it takes seconds and most trials do not need it.
"""

import os
from collections.abc import Callable
from pathlib import Path

from torch.utils import cpp_extension

from minrl.core.locks import hold_file_lock
from minrl.trainer.models.linker_path import quote_torch_library_path

TORCH_LOCK_FILE = "lock"


def load_deepspeed_ops(offloaded: bool) -> None:
    """Compiles the operators that an engine will use, or finds them compiled.

    `offloaded`: an optimizer runs on the host. Compiling takes about half a minute per operator, once per home folder;
    loading takes well under a second. Every rank must call this before any collective, because one rank may have to
    wait here for another.
    """
    from deepspeed.accelerator import get_accelerator

    names = ["ShareMemCommBuilder"]
    if offloaded:
        names.append("CPUAdamBuilder")
    for name in names:
        builder = get_accelerator().create_op_builder(name)
        if builder is None or not builder.is_compatible(verbose=False):  # shared-memory collectives are for CPUs only
            continue
        build_extension_under_lock(builder.name, builder.load)


def build_extension_under_lock(name: str, load: Callable[[], object]) -> None:
    """Calls `load`, which makes torch build the extension `name`, while no other process does."""
    quote_torch_library_path()
    folder = Path(cpp_extension._get_build_directory(name, verbose=False))
    with hold_file_lock(folder.parent / "minrl.lock"):
        remove_stale_lock(folder / TORCH_LOCK_FILE)
        load()


def remove_stale_lock(lock: Path) -> None:
    """Removes the file `lock` unless a process on this machine has it open."""
    if lock.exists() and not _is_open_in_any_process(lock):
        lock.unlink(missing_ok=True)


def _is_open_in_any_process(file: Path) -> bool:
    """Whether a process has the file open, as far as this user can see. Other users build in other folders."""
    target = os.path.realpath(file)
    for descriptor in Path("/proc").glob("[0-9]*/fd/*"):
        try:
            if os.readlink(descriptor) == target:
                return True
        except OSError:  # the process has ended, or belongs to another user
            continue
    return False

"""Starts verl's trainer with the same arguments, so that several trials can share a machine.

verl sends weights to vLLM through a socket in /tmp that is named after Ray's job id. Each trial starts its own Ray,
whose first job always has the id 1. Trials would then receive each other's weights.
"""

from __future__ import annotations

import os
import runpy
import sys
from importlib.util import find_spec

PACKAGES = ("verl", "vllm", "flash_attn", "transfer_queue", "ray")
FILES = ("data.train_files", "data.val_files")


def check(arguments: list[str]) -> None:
    """Exits if a package or a data file is missing. verl would notice some of them only after it has loaded a model."""
    if missing := [name for name in PACKAGES if find_spec(name) is None]:
        sys.exit(f"{', '.join(missing)} not found by {sys.executable}: install verl 0.9 with its extras vllm and fsdp")
    for name, _, value in (argument.partition("=") for argument in arguments):
        file = value.strip("'\"")
        if name in FILES and not file.startswith("[") and not os.path.isfile(os.path.expanduser(file)):
            sys.exit(f"{name}: {file} not found. Create it with a script of verl's examples/data_preprocess")


def use_own_job_id() -> None:
    """Makes the id of this process Ray's job id. Ray has no public setting for it."""
    import ray  # here, so that `check` can report that it is missing

    if not hasattr(ray._private.state, "next_job_id"):
        sys.exit(f"cannot set the job id of Ray {ray.__version__}: install Ray 2.60")
    ray._private.state.next_job_id = lambda: ray.JobID.from_int(os.getpid())


if __name__ == "__main__":
    check(sys.argv[1:])
    use_own_job_id()
    runpy.run_module("verl.trainer.main_ppo", run_name="__main__", alter_sys=True)

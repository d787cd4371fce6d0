"""Compiles DeepSpeed's operators before its first start.

DeepSpeed is imported in a function, because it takes seconds and most trials do not need it.
"""

from minrl.trainer.models.linker_path import quote_torch_library_path


def load_deepspeed_ops(offloaded: bool) -> None:
    """Compiles the operators that an engine will use, or finds them compiled.

    `offloaded`: an optimizer runs on the host. Compiling takes about half a minute per operator, once per home folder;
    loading takes well under a second. Every rank must call this before any collective, because one rank may have to
    wait here for another.
    """
    from deepspeed.accelerator import get_accelerator

    quote_torch_library_path()
    names = ["ShareMemCommBuilder"]
    if offloaded:
        names.append("CPUAdamBuilder")
    for name in names:
        builder = get_accelerator().create_op_builder(name)
        if builder is None or not builder.is_compatible(verbose=False):  # shared-memory collectives are for CPUs only
            continue
        builder.load()

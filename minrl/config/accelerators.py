"""The specifications of GPU types, and machines with such GPUs."""

import re
from dataclasses import dataclass

from minrl.core.errors import ConfigError


@dataclass(frozen=True, slots=True)
class Accelerator:
    """One type of GPU.

    - memory_gib: the memory that a program can use
    - tflops: dense bfloat16
    - bandwidth: of its memory, in TB/s
    """

    memory_gib: float
    tflops: float
    bandwidth: float


# From the makers' data sheets. The memory is what the driver reports, which is a little less than the name says.
ACCELERATORS = {
    "rtx3090-24gb": Accelerator(23.6, 71, 0.94),
    "rtx4090-24gb": Accelerator(23.6, 165, 1.01),
    "rtx5090-32gb": Accelerator(31.4, 210, 1.79),
    "rtxa6000-48gb": Accelerator(47.4, 155, 0.77),
    "l4-24gb": Accelerator(22.5, 121, 0.30),
    "a10g-24gb": Accelerator(22.5, 70, 0.60),
    "l40s-48gb": Accelerator(44.7, 362, 0.86),
    "a100-40gb": Accelerator(39.4, 312, 1.56),
    "a100-80gb": Accelerator(79.2, 312, 2.04),
    "h20-96gb": Accelerator(95.1, 148, 4.00),
    "h100-80gb": Accelerator(79.2, 989, 3.35),
    "h200-141gb": Accelerator(139.8, 989, 4.80),
    "b200-180gb": Accelerator(178.3, 2250, 7.70),
}
GPUS_WITHOUT_BFLOAT16 = ("t4", "v100", "p100")  # they have no bfloat16
NO_BFLOAT16_ADVICE = (
    "set engine.dtype=float32. This needs more memory, so use a small model, or add model.lora_rank=16 to train an "
    "adapter"
)
MEMORY_TOLERANCE = 0.08  # error correction takes a sixteenth of some GPUs' memory
MACHINE_PATTERN = re.compile(r"(?:(\d{1,6})\s*x\s*)?(?:(\d{1,6})\s*x\s*)?(.+)", re.IGNORECASE)


@dataclass(frozen=True, slots=True)
class MachineSpec:
    """`gpus` GPUs of one type in each of `nodes` computers."""

    accelerator: str
    gpus: int = 1
    nodes: int = 1

    def __str__(self) -> str:
        one_node = f"{self.gpus} x {self.accelerator}"
        return f"{self.nodes} x {one_node}" if self.nodes > 1 else one_node


def parse_machine(text: str) -> MachineSpec:
    """The machine in a text like ``8xH100``, ``4xA100-40GB``, ``1x4090``, or ``2x8xH100`` for two computers.

    Raises `ConfigError` for anything else.
    """
    match = MACHINE_PATTERN.fullmatch(text.strip())
    if match is None:
        raise ConfigError(f"--machine needs a number and a type of GPU, e.g. 8xH100, not {text!r}")
    first, second, name = match.groups()
    nodes, gpus = (int(first), int(second)) if second else (1, int(first or 1))
    if nodes < 1 or gpus < 1:
        raise ConfigError(f"--machine {text}: there must be at least one GPU, e.g. 1x{name}")
    return MachineSpec(_parse_gpu_name(name), gpus, nodes)


def identify_accelerator(name: str, memory_gib: float) -> str | None:
    """The key in `ACCELERATORS` for a name from nvidia-smi, such as ``NVIDIA A100-SXM4-40GB``; None if unknown."""
    words = re.split(r"[\s-]+", name.lower().replace("rtx ", "rtx"))
    for key, accelerator in ACCELERATORS.items():
        has_size = abs(memory_gib / accelerator.memory_gib - 1) < MEMORY_TOLERANCE
        if key.partition("-")[0] in words and has_size:
            return key
    return None


def find_named_accelerator(text: str) -> str | None:
    """The key in `ACCELERATORS` for the GPU that a text such as ``gpu:a100_40gb:2`` names; None if it names none.

    If several fit, it is the largest.
    """
    words = re.split(r"[^a-z0-9]+", re.sub(r"rtx[\s_-]", "rtx", text.lower()))
    named = [key for key in ACCELERATORS if {(kind := key.partition("-")[0]), kind.removeprefix("rtx")} & set(words)]
    sized = [key for key in named if {(size := key.partition("-")[2]), size[:-1], size[:-2]} & set(words)]
    return max(sized or named, key=lambda key: ACCELERATORS[key].memory_gib, default=None)


def _parse_gpu_name(text: str) -> str:
    """The key in `ACCELERATORS` for a name such as ``H100`` or ``RTX 4090``."""
    name = re.sub(r"[\s_-]+", "-", text.strip().lower()).replace("rtx-", "rtx")
    pattern = re.compile(rf"(rtx)?{re.escape(name)}(gb|-.*)?")
    matches = [key for key in ACCELERATORS if pattern.fullmatch(key)]
    if name.split("-")[0] in GPUS_WITHOUT_BFLOAT16:
        raise ConfigError(
            f"minrl has no forecast for a {text}, which has no bfloat16. To train on it, {NO_BFLOAT16_ADVICE}"
        )
    if not matches:
        raise ConfigError(f"unknown GPU {text!r}: use one of {', '.join(ACCELERATORS)}")
    if len(matches) > 1:
        raise ConfigError(f"{text} has several sizes: write {' or '.join(matches)}")
    return matches[0]

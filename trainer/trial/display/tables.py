"""The table of a trial's estimated needs, for the terminal."""

from minrl.core.machine_check import format_bytes
from minrl.core.text_table import TextTable
from minrl.trainer.trial.forecast.estimate import TrialEstimate
from minrl.trainer.trial.forecast.memory import GIB, RESERVED_GIB

_REUSED = "reuses the memory of updates"
_MEMORY_REMARKS = {  # parts of a trial's memory, with remarks
    "process": "Python and libraries",
    "checkpoint": "a copy, while it is written",
    "average": "of the weights, over the steps",
    "weights": "",
    "optimizer": "",
    "reference": "",
    "others": "the frozen models of model.others",
    "copy": "of the weights, for sampling",
    "gradients": "",
    "activations": "",
    "logits": "of one chunk, with the head's gradient",
    "casts": "of the weights, to bfloat16",
    "scoring": _REUSED,
    "sampler": "",
}

_DISK_REMARKS = {  # parts of what a trial writes, with remarks
    "checkpoints": "two during training",
    "policies": "",
    "samples": "",
    "metrics": "with MLflow's copy",
}


def build_estimate_table(estimate: TrialEstimate, title: str) -> TextTable:
    """Memory of the fullest GPU (or of the process), and the work and time of a step.

    Parts that are zero are left out.
    """
    memory = estimate.memory
    work = estimate.work
    seconds = estimate.seconds
    rows: list[list[str]] = []
    where = f"of one {estimate.accelerator or 'GPU'}"
    rows.append(["parameters", format_with_si_prefix(estimate.parameters)])
    source = "of the task's problems" if estimate.prompt_known else "as rollout.max_prompt_length and the model allow"
    rows.append(["longest prompt", f"{estimate.prompt_tokens:,} tokens", source])
    rows.append(["memory", format_bytes(memory.needed), "of the process" if memory.process else where])
    for name, remark in _MEMORY_REMARKS.items():
        if getattr(memory, name) and (name not in ("checkpoint", "average") or memory.process):
            note = _REUSED if name == "sampler" and memory.lent else remark
            rows.append([f"  {name}", format_bytes(getattr(memory, name)), note])
    if not memory.process:
        rows.append(["  reserve", format_bytes(RESERVED_GIB * GIB), "for the driver, and for fragmented memory"])
    if estimate.host_bytes != memory.needed:
        offloaded = ", with what is offloaded" if memory.host else ""
        rows.append(["host memory", format_bytes(estimate.host_bytes), f"of all processes{offloaded}"])
    disk = estimate.disk
    rows.append(["disk", format_bytes(disk.peak), f"during training, and {format_bytes(disk.after)} afterwards"])
    for name, remark in _DISK_REMARKS.items():
        rows.append([f"  {name}", format_bytes(getattr(disk, name)), remark])
    short, long = estimate.response_range
    response = f"{estimate.lengths.response:,.0f} tokens ({short:,.0f} to {long:,.0f})"
    mean = f"assumed: {response}, prompts {estimate.lengths.prompt:,.0f}"
    rows.append(["a step's responses", f"{work.responses:,}", mean])
    for name in ("sample", "score", "update"):
        operations = f"{format_with_si_prefix(getattr(work, f'{name}_flops'))}FLOP"
        rows.append([f"  {name}", operations, _format_seconds(getattr(seconds, name)) if seconds else ""])
    if seconds:
        ranks = f"on {estimate.ranks} x {estimate.accelerator}"
        rows.append(["the start", _format_seconds(seconds.start), "until the models are loaded"])
        rows.append(["a step's time", _format_seconds(seconds.step), ranks])
        rows.append(["an evaluation", _format_seconds(seconds.evaluation), ranks])
        if seconds.final:
            rows.append(["the final evaluation", _format_seconds(seconds.final), ranks])
        rows.append(["checkpoints and policies", _format_seconds(seconds.saving), "time that training waits"])
    return TextTable(["", "estimate", ""], rows, title=title, framed=True)


def _format_seconds(value: float) -> str:
    return f"{value:,.0f} s" if value >= 10 else f"{value:.2g} s"


def format_with_si_prefix(value: float) -> str:
    """The number with a prefix: ``3.2 P``, ``1.024 k``, ``12 ``. A unit can follow."""
    for unit, size in (("P", 1e15), ("T", 1e12), ("G", 1e9), ("M", 1e6), ("k", 1e3)):
        if value >= size:
            return f"{value / size:,.4g} {unit}"
    return f"{value:,.0f} "

"""Runs the user's command with the probe, and says why if it has recorded nothing that an audit can use."""

import json
import os
import shlex
import shutil
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path

from minrl.core.errors import ConfigError
from minrl.core.terminal import escape_unprintable
from minrl.extras.audit import minrl_probe
from minrl.extras.audit.model import write_probe_model
from minrl.extras.audit.recording import ProbeEvent, read_events, select_events
from minrl.sweeps.trainers.custom.process import start_guarded_command

PROBE_ENV_VARS = {
    "WANDB_MODE": "disabled",  # the probe's run does not belong among the user's
    "TORCHDYNAMO_DISABLE": "1",  # compiled code skips hooks
    "NVIDIA_TF32_OVERRIDE": "0",  # TF32 rounds as much as bfloat16
    "PYTHONUNBUFFERED": "1",
    "PYTHONUTF8": "1",  # scripts print the probe's Greek letters
}
MAX_OUTPUT_LINES = 12  # of the command's output, in an error
GRACE_S = 2.0  # for a command to end before it is killed


def write_probe_files(folder: Path) -> None:
    """The model, the recorder, and the prompts as a file."""
    write_probe_model(folder / "model")
    shutil.copy(minrl_probe.__file__, folder)
    (folder / "prompts.jsonl").write_text("".join(json.dumps(row) + "\n" for row in minrl_probe.rows()))


def run_command_with_probe(command: Sequence[str], folder: Path, timeout_s: float) -> dict[int, list[ProbeEvent]]:
    """Runs the command, with the probe in the empty `folder`. Returns the events of each of its ranks.

    No process of the command is left afterwards. Raises `ConfigError` if it crashes, hangs or never updates the model.
    """
    write_probe_files(folder)
    model, prompts = str(folder / "model"), str(folder / "prompts.jsonl")
    argv = [word.replace("{model}", model).replace("{prompts}", prompts) for word in command]
    variables = {**os.environ, **PROBE_ENV_VARS}
    variables["PYTHONPATH"] = os.pathsep.join(filter(None, [str(folder), os.environ.get("PYTHONPATH")]))
    if shutil.which(argv[0]) is None:  # `python` is then that of minrl's environment
        variables["PATH"] = os.pathsep.join([str(Path(sys.executable).parent), variables.get("PATH", "")])
    if shutil.which(argv[0], path=variables.get("PATH")) is None:
        raise ConfigError(f"command {argv[0]!r} not found: write the whole command after --, as in -- python train.py")
    output = folder / "output.txt"
    with (
        output.open("wb") as file,
        start_guarded_command(shlex.join(argv), folder / "lock", Path.cwd(), variables, file) as running,
    ):
        try:
            exit_code = running.wait(timeout_s)
        finally:
            running.stop(GRACE_S)
    events = read_events(folder)
    if (reason := _explain_unauditable_run(events, exit_code, timeout_s)) is not None:
        raise ConfigError(reason + _format_output_tail(output) if exit_code != 0 else reason)
    return events


def _explain_unauditable_run(
    events: Mapping[int, Sequence[ProbeEvent]], exit_code: int | None, timeout_s: float
) -> str | None:
    """Why the run cannot be audited, or None. `exit_code` is None if the command was stopped at the time limit."""
    if low := select_events(events, "low precision"):
        return (
            f"the model computes with {low[0]['precision']}, whose rounding would hide the formula. Run it in float32 "
            "for the audit, without mixed precision (in TRL: bf16=False)"
        )
    # A launcher may fail when the probe ends its ranks.
    has_ended = exit_code == 0 or bool(select_events(events, "end"))
    updates = len(select_events(events, "update"))
    if not has_ended and exit_code is None:
        return (
            f"the command was stopped after {timeout_s:g} s and {updates} updates. If it is only slow, raise --timeout"
        )
    if not has_ended:
        return f"the command failed with exit code {exit_code}"
    if not events:
        return "the command never imports the probe: add `import minrl_probe as probe` (docs/reference/audit.md)"
    if not select_events(events, "reward"):
        return "the command never calls probe.reward: use it as the only reward, in the process that trains"
    if not select_events(events, "pass"):
        return "the command makes no backward pass through the probe's model: load probe.MODEL with transformers"
    if not updates:
        return (
            "no optimizer has updated the probe's model: check that the script trains, and run it without DeepSpeed or "
            "FSDP, whose optimizers have their own copy of the weights"
        )
    return None


def _format_output_tail(output: Path) -> str:
    with output.open("rb") as file:
        file.seek(max(0, output.stat().st_size - 8000))
        lines = [line for line in file.read().decode(errors="replace").splitlines() if line.strip()]
    tail = "".join(f"\n  {escape_unprintable(line)}" for line in lines[-MAX_OUTPUT_LINES:])
    return f". Its last output:{tail[-850:]}" if tail else ""

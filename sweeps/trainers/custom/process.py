"""Starts the command of a custom trainer with what docs/reference/custom_trainers.md promises it, and stops it."""

import os
import random
import re
import socket
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import IO

from minrl.config import TrialConfig
from minrl.core.errors import MachineError
from minrl.core.gpus import name_gpus_by_number, remove_amd_device_list
from minrl.records.directory import OUTPUT_DIR
from minrl.records.owner import SUBPROCESS_LOCK_FILE
from minrl.sweeps.trainers.custom.commands import format_shell_command

GUARD_SCRIPT = Path(__file__).with_name("guard.py")
PORTS = range(20_000, 29_400)  # below those that Linux hands out, and below the usual ports of launchers


class RunningCommand:
    """A running command. text: what the shell runs."""

    def __init__(self, process: subprocess.Popen[bytes], text: str) -> None:
        self._process, self.text = process, text

    def wait(self, seconds: float | None) -> int | None:
        """The exit code, once all of its processes have ended; None if they have not after so many seconds."""
        with suppress(subprocess.TimeoutExpired):
            return self._process.wait(seconds)
        return None

    def stop(self, grace_s: float | None) -> None:
        """Sends SIGTERM, and returns when all processes have ended. They are killed after `grace_s` seconds."""
        assert self._process.stdin is not None
        if self._process.poll() is None:
            with suppress(BrokenPipeError):
                self._process.stdin.write(b"stop\n")
            self.wait(grace_s)
        self._process.stdin.close()
        self._process.wait()


@contextmanager
def start_trial_command(
    config: TrialConfig, variant: str, path: Path, command: str | None, stand_ins: Mapping[str, Path]
) -> Iterator[RunningCommand]:
    """Runs a command of the trial in the folder `path`. After the block, none of its processes is left.

    stand_ins: the files that replace those of these names. They are removed when the command has ended.
    """
    with _reserve_free_port() as port:
        text = format_shell_command(command, config, variant, path, port)
        for name, stand_in in stand_ins.items():
            text = os.path.join(os.path.dirname(name), stand_in.name).join(compile_mention(name).split(text))
        scripts = list(stand_ins.values())
        variables = _build_env_vars(config, path / OUTPUT_DIR, port)
        with start_guarded_command(
            text, path.absolute() / SUBPROCESS_LOCK_FILE, config.program.folder, variables, temporary_files=scripts
        ) as running:
            yield running


def compile_mention(name: str) -> re.Pattern[str]:
    """Matches a file's name in a command, but not as a part of a longer path."""
    return re.compile(rf"(?<![\w./-]){re.escape(name)}(?![\w./-])")


@contextmanager
def start_guarded_command(
    text: str,
    lock: Path,
    folder: Path | str | None,
    variables: Mapping[str, str],
    output: IO[bytes] | None = None,
    temporary_files: Sequence[Path] = (),
) -> Iterator[RunningCommand]:
    """Runs a shell command in `folder`. After the block, none of its processes is left.

    output: a file for all that it prints; by default it prints like this process.
    temporary_files: are removed when the command has ended, even if this process is killed.
    """
    temp_dir = tempfile.mkdtemp(prefix="t")
    arguments = [sys.executable, "-I", "-S", str(GUARD_SCRIPT), text, str(lock), temp_dir]
    process = subprocess.Popen(
        [*arguments, *map(str, temporary_files)],
        bufsize=0,
        cwd=folder,
        env={**variables, "TMPDIR": temp_dir},
        stdin=subprocess.PIPE,
        stdout=output,
        stderr=output,
    )
    try:
        yield RunningCommand(process, text)
    finally:
        assert process.stdin is not None
        process.stdin.close()
        process.wait()


def wait_for_previous_attempt(path: Path) -> None:
    """Returns when no process of an earlier attempt is left, as after minrl was killed."""
    if (path / SUBPROCESS_LOCK_FILE).exists():
        with subprocess.Popen(
            [sys.executable, "-I", "-S", str(GUARD_SCRIPT), ":", str(path / SUBPROCESS_LOCK_FILE)],
            stdin=subprocess.PIPE,
        ) as guard:
            guard.wait()


def _build_env_vars(config: TrialConfig, output: Path, port: int) -> dict[str, str]:
    """Builds the command's environment variables. If no other environment is active, `python` is minrl's.

    A trainer that uses Ray starts its own: on the sweep's Ray it would wait for the GPUs that its trial has reserved.
    """
    logs = {"VERL_FILE_LOGGER_ROOT": str(output), "TENSORBOARD_DIR": str(output / "tensorboard")}
    variables = {"WANDB_DIR": str(output), **os.environ, **logs, "RAY_ADDRESS": "local"}
    variables |= dict.fromkeys(("MASTER_PORT", "PET_MASTER_PORT"), str(port))  # torchrun reads the second
    if (config.program.metrics or "").startswith("wandb"):
        variables["WANDB_DIR"] = str(output)
    if config.program.hides_gpus:
        variables["CUDA_VISIBLE_DEVICES"] = ""
    name_gpus_by_number(variables)
    remove_amd_device_list(variables)
    if not variables.keys() & {"VIRTUAL_ENV", "CONDA_PREFIX"}:
        variables["PATH"] = os.pathsep.join([str(Path(sys.executable).parent), variables.get("PATH", "")])
    return variables


@contextmanager
def _reserve_free_port() -> Iterator[int]:
    """A free port. No other trial on this machine gets it during the block, even before the command opens it."""
    for port in random.SystemRandom().sample(PORTS, 200):
        with socket.socket(socket.AF_UNIX) as reservation:
            try:
                reservation.bind(f"\0minrl-port-{port}")  # a name without a file, which ends with this process
                with socket.socket() as probe:
                    probe.bind(("127.0.0.1", port))
            except OSError:
                continue
            yield port
            return
    raise MachineError(f"no port from {PORTS[0]} to {PORTS[-1]} is free: end the programs that use them")

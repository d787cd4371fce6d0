"""What is done to a run: each kind disturbs one, at a random moment, and leaves the rest to the same command."""

import os
import random
import shutil
import signal
import subprocess
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import psutil

from tests.command import Command
from tools.chaos.place import (
    CUSTOM_COMMAND,
    CUSTOM_SWEEP_COMMAND,
    STORE,
    SWEEP_COMMAND,
    TRAIN_COMMAND,
    ChaosWorkspace,
    WrongEndError,
)

# The last argument is the duration of an undisturbed run in seconds.
FaultInjector = Callable[[ChaosWorkspace, random.Random, float], None]
STOP_TIMEOUT_S = 30.0


@dataclass(frozen=True)
class ChaosFault:
    """A kind of fault to inject into a run.

    `told` is its label in the table, `weight` its share of the rounds, and `command` the command to disturb.
    """

    told: str
    disturb: FaultInjector
    weight: int = 2
    command: Sequence[str] = TRAIN_COMMAND


def _run_and_kill(workspace: ChaosWorkspace, rng: random.Random, duration_s: float) -> None:
    if rng.random() < 0.3:  # and so during its first start, in which MLflow makes its tables
        (workspace.runs / STORE).unlink()
    for _ in range(rng.choice((1, 1, 2))):
        command = workspace.start()
        time.sleep(rng.uniform(0, duration_s))
        command.send(signal.SIGKILL)
        command.wait()


def _make_signal_fault(signum: signal.Signals) -> FaultInjector:
    def stop(workspace: ChaosWorkspace, rng: random.Random, duration_s: float) -> None:
        command = workspace.start()
        time.sleep(rng.uniform(0, duration_s))
        command.send(signum)
        code = command.wait(STOP_TIMEOUT_S)
        if code not in (0, 128 + signum, -signum):
            raise WrongEndError(f"exit code {code} after {signum.name}")

    return stop


def _run_on_full_disk(workspace: ChaosWorkspace, rng: random.Random, duration_s: float) -> None:
    """Runs on a small tmpfs that may fill up, and then enlarges it for the second command."""
    used = sum(file.stat().st_size for file in workspace.runs.rglob("*") if file.is_file())
    backup = workspace.folder / "aside"
    workspace.runs.rename(backup)
    workspace.runs.mkdir()
    size = used + 400_000 + rng.randrange(1_200_000)
    subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={size}", "disk", workspace.runs], check=True)
    shutil.copytree(backup, workspace.runs, dirs_exist_ok=True)
    code = workspace.start().wait()
    if code not in (0, 1, 2):
        raise WrongEndError(f"exit code {code} on a full disk")
    subprocess.run(["mount", "-o", "remount,size=200m", workspace.runs], check=True)


def _make_corruption_fault(run_first: FaultInjector) -> FaultInjector:
    """A fault that corrupts one file after a stopped or finished run.

    The rounds go through all files, and then through all files again with the next type of corruption.
    """

    def damage(workspace: ChaosWorkspace, rng: random.Random, duration_s: float) -> None:
        run_first(workspace, rng, duration_s)
        files = workspace.files()
        file = files[workspace.turn % len(files)]
        content = file.read_bytes()
        offset = rng.randrange(len(content))
        flipped = content[:offset] + bytes([content[offset] ^ (1 << rng.randrange(8))]) + content[offset + 1 :]
        corruptions = (("emptied", b""), ("cut", content[:offset]), ("flipped", flipped))
        label, corrupted = corruptions[workspace.turn // len(files) % len(corruptions)]
        workspace.note(f"{file.relative_to(workspace.folder)} {label} at {offset}")
        file.write_bytes(corrupted)
        workspace.corrupted = file

    return damage


def _run_to_completion(workspace: ChaosWorkspace, rng: random.Random, duration_s: float) -> None:
    if workspace.start().wait() != 0:
        raise WrongEndError("an undisturbed run failed")


def _corrupt_mlflow_store(workspace: ChaosWorkspace, rng: random.Random, duration_s: float) -> None:
    """Deletes, rolls back, truncates or overwrites MLflow's database while no process writes to it."""
    file = workspace.runs / STORE
    backup = file.read_bytes()
    rng.choice((_run_and_kill, _run_to_completion))(workspace, rng, duration_s)
    for sidecar in workspace.runs.glob(f"{STORE}-*"):
        sidecar.unlink()
    content = file.read_bytes() if file.exists() else backup
    label = rng.choice(("lost", "put back", "cut", "written over"))
    workspace.note(f"store {label}")
    if label == "lost":
        file.unlink(missing_ok=True)
    else:
        file.write_bytes(
            {"put back": backup, "cut": content[: rng.randrange(len(content))], "written over": b"x" * 5000}[label]
        )


def _kill_and_move_folder(workspace: ChaosWorkspace, rng: random.Random, duration_s: float) -> None:
    """Kills the run, and copies or renames its folder. The run then resumes in the new folder."""
    _run_and_kill(workspace, rng, duration_s)
    destination = workspace.folder.with_name(f"{workspace.folder.name} moved")
    if rng.random() < 0.5:
        workspace.folder.rename(destination)
    else:
        shutil.copytree(workspace.folder, destination)
        workspace.runs.rename(workspace.folder / "no runs")
    workspace.folder = destination


def _start_concurrently(workspace: ChaosWorkspace, rng: random.Random, duration_s: float) -> None:
    """Starts the same run two to five times in quick succession. Exactly one of them must train."""
    commands = []
    window_s = rng.choice((0.05, 1.0, duration_s, 10.0))
    moments = sorted(rng.uniform(0, window_s) for _ in range(rng.randint(2, 5)))
    start = time.monotonic()
    for moment in moments:
        time.sleep(max(0.0, start + moment - time.monotonic()))
        commands.append(workspace.start())
    codes = [command.wait() for command in commands]
    if 0 not in codes or set(codes) - {0, 2}:
        raise WrongEndError(f"exit codes {codes}")
    trained = workspace.said.read_text().count("step 6/6")
    if trained != 1:
        raise WrongEndError(f"{trained} of {len(codes)} have trained")


# --- sweeps -----------------------------------------------------------------------------------------------------------


def _list_process_tree(command: Command) -> list[psutil.Process]:
    """The processes of a sweep: its driver first, then Ray's daemons and the trials."""
    driver = psutil.Process(command.pid)
    return [driver, *driver.children(recursive=True)]


def _signal_all_processes(workspace: ChaosWorkspace, rng: random.Random, duration_s: float) -> None:
    """Sends a stop signal to all processes of the run, as systemd and Slurm do."""
    command = workspace.start()
    time.sleep(rng.uniform(0, duration_s))
    signum = rng.choice((signal.SIGTERM, signal.SIGUSR1, signal.SIGINT))
    if command.running():
        for process in _list_process_tree(command):
            with suppress(psutil.NoSuchProcess):
                process.send_signal(signum)
    code = command.wait(STOP_TIMEOUT_S * 2)
    if code not in (0, 128 + signum, -signum):
        raise WrongEndError(f"exit code {code} after {signum.name}")


def _kill_random_process(workspace: ChaosWorkspace, rng: random.Random, duration_s: float) -> None:
    """Kills the driver, one of Ray's daemons, or a trial."""
    command = workspace.start()
    time.sleep(rng.uniform(0, duration_s))
    if command.running():
        processes = _list_process_tree(command)
        chosen = processes[0] if rng.random() < 0.3 else rng.choice(processes)
        with suppress(psutil.NoSuchProcess):
            workspace.note(f"{chosen.name()} of {len(processes)} processes killed")
            chosen.kill()
    command.wait()


FAULT_KINDS: Mapping[str, ChaosFault] = {
    "kill": ChaosFault("SIGKILL, once or twice", _run_and_kill, 4),
    "term": ChaosFault("SIGTERM to the group", _make_signal_fault(signal.SIGTERM)),
    "int": ChaosFault("SIGINT to the group", _make_signal_fault(signal.SIGINT)),
    "hup": ChaosFault("SIGHUP to the group", _make_signal_fault(signal.SIGHUP)),
    "usr1": ChaosFault("SIGUSR1 to the group", _make_signal_fault(signal.SIGUSR1)),
    "disk": ChaosFault("a full disk", _run_on_full_disk),
    "harm_stopped": ChaosFault(
        "a file emptied, truncated or with a bit changed, after a kill", _make_corruption_fault(_run_and_kill), 4
    ),
    "harm_done": ChaosFault("the same, after the end", _make_corruption_fault(_run_to_completion), 12),
    "store": ChaosFault("MLflow's database deleted, rolled back, truncated or overwritten", _corrupt_mlflow_store, 3),
    "move": ChaosFault("the folder moved or copied, after a kill", _kill_and_move_folder),
    "starts": ChaosFault("two to five starts within ten seconds", _start_concurrently, 5),
    "sweep_stop": ChaosFault(
        "a sweep: SIGTERM, SIGINT or SIGUSR1 to all its processes", _signal_all_processes, 2, SWEEP_COMMAND
    ),
    "sweep_kill": ChaosFault(
        "a sweep: SIGKILL to its driver, a daemon of Ray's or a trial", _kill_random_process, 2, SWEEP_COMMAND
    ),
    "custom_stop": ChaosFault(
        "a custom trainer: SIGTERM, SIGINT or SIGUSR1 to all processes", _signal_all_processes, 4, CUSTOM_COMMAND
    ),
    "custom_kill": ChaosFault(
        "a custom trainer: SIGKILL to minrl or to any of its processes", _kill_random_process, 4, CUSTOM_COMMAND
    ),
    "custom_sweep_stop": ChaosFault(
        "a custom trainer under Ray: the same signals", _signal_all_processes, 1, CUSTOM_SWEEP_COMMAND
    ),
    "custom_sweep_kill": ChaosFault(
        "a custom trainer under Ray: the same SIGKILL", _kill_random_process, 1, CUSTOM_SWEEP_COMMAND
    ),
}


def can_inject_fault(name: str) -> bool:
    """Whether the fault can be injected. A full disk needs the permission to mount a tmpfs."""
    return name != "disk" or (os.getuid() == 0 and os.access("/proc/self/ns/mnt", os.R_OK))


def unmount(folder: Path) -> None:
    if os.path.ismount(folder):
        subprocess.run(["umount", folder], check=True)

"""What is done to a run: each kind disturbs one, at a random moment, and leaves the rest to the same command."""

from __future__ import annotations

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
from tools.chaos.place import CUSTOM, CUSTOM_SWEEP, STORE, SWEEP, TRIAL, Place, WrongEndError

Disturb = Callable[
    [Place, random.Random, float], None
]  # the place, what is drawn, seconds that an undisturbed run takes
STOPPED_WITHIN_S = 30.0


@dataclass(frozen=True)
class Kind:
    """`told` is for the table; `weight` is its share of the rounds; `command` what is disturbed."""

    told: str
    disturb: Disturb
    weight: int = 2
    command: Sequence[str] = TRIAL


def _kill(place: Place, draw: random.Random, lasts: float) -> None:
    if draw.random() < 0.3:  # and so during its first start, in which MLflow makes its tables
        (place.runs / STORE).unlink()
    for _ in range(draw.choice((1, 1, 2))):
        command = place.start()
        time.sleep(draw.uniform(0, lasts))
        command.send(signal.SIGKILL)
        command.wait()


def _stop(number: signal.Signals) -> Disturb:
    def stop(place: Place, draw: random.Random, lasts: float) -> None:
        command = place.start()
        time.sleep(draw.uniform(0, lasts))
        command.send(number)
        code = command.wait(STOPPED_WITHIN_S)
        if code not in (0, 128 + number, -number):
            raise WrongEndError(f"exit code {code} after {number.name}")

    return stop


def _full_disk(place: Place, draw: random.Random, lasts: float) -> None:
    """On a disk of its own, which has some room when the run begins, and more for the second command."""
    used = sum(file.stat().st_size for file in place.runs.rglob("*") if file.is_file())
    aside = place.folder / "aside"
    place.runs.rename(aside)
    place.runs.mkdir()
    size = used + 400_000 + draw.randrange(1_200_000)
    subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={size}", "disk", place.runs], check=True)
    shutil.copytree(aside, place.runs, dirs_exist_ok=True)
    code = place.start().wait()
    if code not in (0, 1, 2):
        raise WrongEndError(f"exit code {code} on a full disk")
    subprocess.run(["mount", "-o", "remount,size=200m", place.runs], check=True)


def _damage(first: Disturb) -> Disturb:
    """Of one file, after a run that was stopped or has ended: round after round another, then the next harm."""

    def damage(place: Place, draw: random.Random, lasts: float) -> None:
        first(place, draw, lasts)
        files = place.files()
        file = files[place.turn % len(files)]
        content = file.read_bytes()
        at = draw.randrange(len(content))
        flipped = content[:at] + bytes([content[at] ^ (1 << draw.randrange(8))]) + content[at + 1 :]
        harms = (("emptied", b""), ("cut", content[:at]), ("flipped", flipped))
        how, harmed = harms[place.turn // len(files) % len(harms)]
        place.note(f"{file.relative_to(place.folder)} {how} at {at}")
        file.write_bytes(harmed)

    return damage


def _finish(place: Place, draw: random.Random, lasts: float) -> None:
    if place.start().wait() != 0:
        raise WrongEndError("an undisturbed run failed")


def _store(place: Place, draw: random.Random, lasts: float) -> None:
    """Lost, put back as it was before the run, cut or written over, while nobody writes it."""
    file = place.runs / STORE
    backup = file.read_bytes()
    draw.choice((_kill, _finish))(place, draw, lasts)
    for beside in place.runs.glob(f"{STORE}-*"):
        beside.unlink()
    now = file.read_bytes() if file.exists() else backup
    how = draw.choice(("lost", "put back", "cut", "written over"))
    place.note(f"store {how}")
    if how == "lost":
        file.unlink(missing_ok=True)
    else:
        file.write_bytes({"put back": backup, "cut": now[: draw.randrange(len(now))], "written over": b"x" * 5000}[how])


def _move(place: Place, draw: random.Random, lasts: float) -> None:
    """The whole runs folder, copied or renamed to another name and gone on with there."""
    _kill(place, draw, lasts)
    other = place.folder.with_name(f"{place.folder.name} moved")
    if draw.random() < 0.5:
        place.folder.rename(other)
    else:
        shutil.copytree(place.folder, other)
        place.runs.rename(place.folder / "no runs")
    place.folder = other


def _starts(place: Place, draw: random.Random, lasts: float) -> None:
    """Two to five of one run within ten seconds or less: one trains, the others say who does, or find it done."""
    commands = []
    within = draw.choice((0.05, 1.0, lasts, 10.0))
    moments = sorted(draw.uniform(0, within) for _ in range(draw.randint(2, 5)))
    begun = time.monotonic()
    for moment in moments:
        time.sleep(max(0.0, begun + moment - time.monotonic()))
        commands.append(place.start())
    codes = [command.wait() for command in commands]
    if 0 not in codes or set(codes) - {0, 2}:
        raise WrongEndError(f"exit codes {codes}")
    trained = place.said.read_text().count("step 6/6")
    if trained != 1:
        raise WrongEndError(f"{trained} of {len(codes)} have trained")


# --- sweeps -----------------------------------------------------------------------------------------------------------


def _all_of(command: Command) -> list[psutil.Process]:
    """Of a sweep: its driver first, then Ray's daemons and the trials."""
    driver = psutil.Process(command.pid)
    return [driver, *driver.children(recursive=True)]


def _signal_all(place: Place, draw: random.Random, lasts: float) -> None:
    """As systemd and Slurm do."""
    command = place.start()
    time.sleep(draw.uniform(0, lasts))
    number = draw.choice((signal.SIGTERM, signal.SIGUSR1, signal.SIGINT))
    if command.running():
        for process in _all_of(command):
            with suppress(psutil.NoSuchProcess):
                process.send_signal(number)
    code = command.wait(STOPPED_WITHIN_S * 2)
    if code not in (0, 128 + number, -number):
        raise WrongEndError(f"exit code {code} after {number.name}")


def _kill_one(place: Place, draw: random.Random, lasts: float) -> None:
    """The driver, one of Ray's daemons, or a trial."""
    command = place.start()
    time.sleep(draw.uniform(0, lasts))
    if command.running():
        processes = _all_of(command)
        chosen = processes[0] if draw.random() < 0.3 else draw.choice(processes)
        with suppress(psutil.NoSuchProcess):
            place.note(f"{chosen.name()} of {len(processes)} processes killed")
            chosen.kill()
    command.wait()


KINDS: Mapping[str, Kind] = {
    "kill": Kind("SIGKILL, once or twice", _kill, 4),
    "term": Kind("SIGTERM to the group", _stop(signal.SIGTERM)),
    "int": Kind("SIGINT to the group", _stop(signal.SIGINT)),
    "hup": Kind("SIGHUP to the group", _stop(signal.SIGHUP)),
    "usr1": Kind("SIGUSR1 to the group", _stop(signal.SIGUSR1)),
    "disk": Kind("a full disk", _full_disk),
    "harm_stopped": Kind("a file emptied, cut or with a bit changed, after a kill", _damage(_kill), 4),
    "harm_done": Kind("the same, after the end", _damage(_finish), 12),
    "store": Kind("MLflow's database lost, put back, cut or written over", _store, 3),
    "move": Kind("the folder moved or copied, after a kill", _move),
    "starts": Kind("two to five starts within ten seconds", _starts, 5),
    "sweep_stop": Kind("a sweep: SIGTERM, SIGINT or SIGUSR1 to all its processes", _signal_all, 2, SWEEP),
    "sweep_kill": Kind("a sweep: SIGKILL to its driver, a daemon of Ray's or a trial", _kill_one, 2, SWEEP),
    "custom_stop": Kind("a custom trainer: SIGTERM, SIGINT or SIGUSR1 to all processes", _signal_all, 4, CUSTOM),
    "custom_kill": Kind("a custom trainer: SIGKILL to minrl or to any of its processes", _kill_one, 4, CUSTOM),
    "custom_sweep_stop": Kind("a custom trainer under Ray: the same signals", _signal_all, 1, CUSTOM_SWEEP),
    "custom_sweep_kill": Kind("a custom trainer under Ray: the same SIGKILL", _kill_one, 1, CUSTOM_SWEEP),
}


def available(name: str) -> bool:
    """Whether this machine can do it: a disk of its own needs the right to mount one."""
    return name != "disk" or (os.getuid() == 0 and os.access("/proc/self/ns/mnt", os.R_OK))


def unmount(folder: Path) -> None:
    if os.path.ismount(folder):
        subprocess.run(["umount", folder], check=True)

"""Saves the output of each process that runs a sweep, and reads it for `minrl logs`."""

import codecs
import os
import socket
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
from pathlib import Path

from rich.console import Console, ConsoleRenderable, RenderHook

from minrl.core.errors import MachineError
from minrl.core.nonfatal import NonfatalStream
from minrl.core.repeater import PeriodicThread
from minrl.core.terminal import open_console
from minrl.sweeps.storage.shared_folder import LOGS_DIR, SharedFolder
from minrl.sweeps.storage.slurm_jobs import list_job_scripts

SWEEP_LOG = "the log of the sweep"  # for a warning if it fails
LOG_WIDTH = 120
PUBLISH_EVERY_S = 10.0
POLL_S = 1.0


class SweepLog(RenderHook):
    """Copies what a console prints to `file`. Its own `console` prints only there."""

    def __init__(self, file: Path, console: Console) -> None:
        self.file, self.console = file, console

    def process_renderables(self, renderables: list[ConsoleRenderable]) -> list[ConsoleRenderable]:
        for renderable in renderables:
            self.console.print(renderable, soft_wrap=True)
        return renderables


@contextmanager
def save_output(shared: SharedFolder, console: Console) -> Iterator[SweepLog | None]:
    """Writes what `console` prints within the block to a new log of the sweep, unless Slurm writes one already."""
    if _is_output_in_folder(shared.path / LOGS_DIR):
        yield None
        return
    file = shared.path / LOGS_DIR / f"{datetime.now(UTC):%Y%m%d-%H%M%S}-{socket.gethostname()}-{os.getpid()}.txt"
    file.parent.mkdir(exist_ok=True)

    def publish() -> None:
        with suppress(MachineError, OSError):  # the trials report a storage that does not answer
            shared.publish(file)

    stream = open(file, "a", encoding="utf-8")  # noqa: SIM115  # closing it must not fail on a full disk
    log = SweepLog(file, open_console(file=NonfatalStream(stream), width=LOG_WIDTH, force_terminal=False))
    console.push_render_hook(log)
    try:
        with PeriodicThread(publish, PUBLISH_EVERY_S, "shares the log"):
            yield log
    finally:
        console.pop_render_hook()
        with suppress(OSError):
            stream.close()
        publish()


def _is_output_in_folder(folder: Path) -> bool:
    with suppress(OSError):
        return any(os.path.samestat(os.fstat(1), file.stat()) for file in folder.glob("slurm-*"))
    return False


def follow_logs(shared: SharedFolder, is_running: Callable[[], bool]) -> Iterator[str]:
    """Yields all logs, oldest first, and then their new text while the sweep runs. A heading names each log."""
    offsets: dict[str, int] = {}
    is_explained = False
    last_name = None
    while True:
        was_running = is_running()
        for name, size in sorted(shared.list_file_sizes(LOGS_DIR).items()):
            offset = offsets.get(name, 0)
            if size <= offset:
                continue
            text, num_bytes = codecs.utf_8_decode(shared.read_bytes(f"{LOGS_DIR}/{name}")[offset:], "replace")
            offsets[name] = offset + num_bytes
            yield text if name == last_name else f"==> {name} <==\n{text}"
            last_name = name
        if not offsets and not is_explained and list_job_scripts(shared.path):
            is_explained = True
            yield f"{shared.path.name} has no log yet, because none of its Slurm jobs has started: see `minrl status`\n"
        if not was_running:
            if not offsets and not is_explained:
                yield f"{shared.path.name} has no log of its own: see log.txt in the folders of its trials\n"
            return
        time.sleep(POLL_S)

"""Calls a function in a new process, so that Ray, signal handlers and GPU memory never stay in the caller's.

The process prints through the caller's streams, which a notebook shows. It receives the caller's Ctrl-C, and stops like
a command after SIGTERM if the caller ends first.
"""

from __future__ import annotations

import codecs
import copyreg
import importlib
import io
import os
import pickle
import selectors
import signal
import subprocess
import sys
import tempfile
import threading
from collections.abc import Sequence
from pathlib import Path
from typing import Any, TextIO

from minrl.core.errors import ConfigError, MachineError
from minrl.core.files import path_of
from minrl.core.moved import OWN
from minrl.core.nonfatal import NonfatalStream, protect_output
from minrl.core.signals import repeat_lost_interrupts, signals_blocked
from minrl.core.terminal import guarded
from minrl.trainer.custom_code.loading import custom_errors

CALL, RESULT = "call", "result"  # files in a folder that only this user can read


def call_in_child(function: str, *arguments: Any, path: Sequence[Path] = (), **options: Any) -> Any:
    """Returns what ``module:function`` returns, or raises its `ConfigError`, `MachineError` or `OSError`.

    path: further folders with modules. After Ctrl-C, raises `KeyboardInterrupt` when the process has ended.
    """
    with tempfile.TemporaryDirectory(prefix="minrl-") as folder:
        Path(folder, CALL).write_bytes(_pickled((function, arguments, options)))
        code = _run(folder, path)
        if not Path(folder, RESULT).is_file():
            how = f"by signal {-code}, perhaps out of memory" if code < 0 else f"with exit code {code}"
            raise MachineError(f"minrl's process ended {how}: see its output above. Call again to resume")
        found = pickle.loads(Path(folder, RESULT).read_bytes())
    if isinstance(found, Exception):
        raise found
    return found


def _pickled(value: Any) -> bytes:
    """Paths travel as bytes: the new process decodes file names as UTF-8, whatever the caller's locale is."""
    with io.BytesIO() as file:
        pickler = pickle.Pickler(file)
        pickler.dispatch_table = {**copyreg.dispatch_table, type(Path()): lambda it: (path_of, (os.fsencode(it),))}
        pickler.dump(value)
        return file.getvalue()


def _run(folder: str, path: Sequence[Path]) -> int:
    is_checkout = (OWN.parent / "pyproject.toml").is_file()  # which may not be installed
    folders = [os.environ.get("PYTHONPATH", ""), *map(str, path)]
    if is_checkout:
        folders.insert(0, str(OWN.parent))
    more = {"PYTHONPATH": os.pathsep.join(filter(None, folders)), "PYTHONUTF8": "1", "PYTHONUNBUFFERED": "1"}
    environment = {**os.environ, **more}
    streams = sys.stdout, sys.stderr
    is_terminal = sys.stdout is sys.__stdout__ and sys.stderr is sys.__stderr__ and os.isatty(1) and os.isatty(2)
    if not is_terminal:
        environment.pop("FORCE_COLOR", None)  # Jupyter sets it, but cannot redraw a live table
    output = None if is_terminal else subprocess.PIPE
    ended, alive = os.pipe()
    command = [sys.executable, "-P", "-m", __name__, folder, str(ended)]
    try:
        with subprocess.Popen(
            command,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            env=environment,
            pass_fds=[ended],
            start_new_session=True,  # or it would receive a Ctrl-C twice, and the second one does not wait for steps
        ) as process:
            try:
                _follow(process, streams)
            finally:
                os.close(alive)
            return process.returncode
    finally:
        os.close(ended)


def _follow(process: subprocess.Popen[bytes], streams: tuple[TextIO, TextIO]) -> None:
    """Prints the process's output until it ends. Its own children may keep the pipes open for longer."""
    interrupt: KeyboardInterrupt | None = None
    with selectors.DefaultSelector() as selector:
        for pipe, stream in zip((process.stdout, process.stderr), streams, strict=True):
            if pipe is not None:
                selector.register(
                    pipe, selectors.EVENT_READ, (stream, codecs.getincrementaldecoder("utf-8")("replace"))
                )
        while True:
            try:
                has_ended = process.poll() is not None
                if not _relay(selector, 0 if has_ended else 0.1) and has_ended:
                    break
            except KeyboardInterrupt as error:
                interrupt = error
                process.send_signal(signal.SIGINT)
    if interrupt is not None:
        raise interrupt


def _relay(selector: selectors.BaseSelector, seconds: float) -> bool:
    """Prints what has arrived within this time. Returns whether there was anything."""
    ready = selector.select(seconds)
    for key, _ in ready:
        stream, decoder = key.data
        if received := os.read(key.fd, 2**16):
            print(decoder.decode(received), end="", file=NonfatalStream(stream), flush=True)
        else:
            selector.unregister(key.fileobj)
    return bool(ready)


def _serve(folder: Path, ended: int) -> None:
    """The new process."""
    signal.signal(signal.SIGINT, signal.default_int_handler)  # a job in the background of a shell ignores it
    repeat_lost_interrupts()
    os.set_inheritable(ended, False)
    with signals_blocked():  # Ray's handler of SIGTERM must not run in this thread
        threading.Thread(target=_stop_with_caller, args=(ended,), daemon=True).start()
    function, arguments, options = pickle.loads((folder / CALL).read_bytes())
    module, _, name = function.partition(":")
    try:
        with protect_output(), guarded(), custom_errors():
            found = getattr(importlib.import_module(module), name)(*arguments, **options)
    except (ConfigError, MachineError, OSError) as error:
        found = error
    except KeyboardInterrupt:
        sys.exit(128 + signal.SIGINT)
    if folder.is_dir():
        (folder / RESULT).write_bytes(_pickled(found))


def _stop_with_caller(ended: int) -> None:
    os.read(ended, 1)  # returns when the caller has closed its end
    nowhere = os.open(os.devnull, os.O_WRONLY)
    for output in (1, 2):
        os.dup2(nowhere, output)
    os.kill(os.getpid(), signal.SIGTERM)


if __name__ == "__main__":
    _serve(Path(sys.argv[1]), int(sys.argv[2]))

"""Calls a function in a new process, so that Ray, signal handlers and GPU memory never stay in the caller's.

The process prints through the caller's streams, which a notebook shows. It receives the caller's Ctrl-C, and stops like
a command after SIGTERM if the caller ends first.
"""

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
from contextlib import nullcontext
from pathlib import Path
from typing import Any, TextIO

from minrl.core.errors import ConfigError, MachineError
from minrl.core.files import path_from_bytes
from minrl.core.nonfatal import NonfatalStream, protect_output
from minrl.core.package import EDITABLE_DIR
from minrl.core.signals import block_scheduler_signals, resend_lost_interrupts
from minrl.core.terminal import escape_terminal_output
from minrl.trainer.custom_code.loading import wrap_custom_code_errors

CALL_FILE, RESULT_FILE = "call", "result"  # files in a folder that only this user can read
DETACHED_FILE = "detached"

_detached = threading.Event()


def call_in_child(
    function: str, *arguments: Any, path: Sequence[Path] = (), may_detach: bool = False, **options: Any
) -> Any:
    """Returns what ``module:function`` returns, or raises its `ConfigError`, `MachineError` or `OSError`.

    path: further folders with modules. After Ctrl-C, raises `KeyboardInterrupt` when the process has ended.
    may_detach: the function may call `detach_from_caller`.
    """
    with tempfile.TemporaryDirectory(prefix="minrl-") as folder:
        Path(folder, CALL_FILE).write_bytes(_pickle_with_byte_paths((function, arguments, options)))
        exit_code = _run_child_process(folder, path, may_detach)
        if not Path(folder, RESULT_FILE).is_file():
            cause = f"by signal {-exit_code}, perhaps out of memory" if exit_code < 0 else f"with exit code {exit_code}"
            raise MachineError(f"minrl's process ended {cause}: see its output above. Call again to resume")
        result = pickle.loads(Path(folder, RESULT_FILE).read_bytes())
    if isinstance(result, Exception):
        raise result
    return result


def _pickle_with_byte_paths(value: Any) -> bytes:
    """Pickles a value with its paths as bytes, because the child uses UTF-8 whatever the caller's locale is."""
    with io.BytesIO() as file:
        pickler = pickle.Pickler(file)
        pickler.dispatch_table = {
            **copyreg.dispatch_table,
            type(Path()): lambda path: (path_from_bytes, (os.fsencode(path),)),
        }
        pickler.dump(value)
        return file.getvalue()


def _run_child_process(folder: str, module_dirs: Sequence[Path], may_detach: bool) -> int:
    folders = [os.environ.get("PYTHONPATH", ""), *map(str, module_dirs)]
    if EDITABLE_DIR.is_dir():  # a checkout, which may not be installed
        folders.insert(0, str(EDITABLE_DIR))
    child_variables = {"PYTHONPATH": os.pathsep.join(filter(None, folders)), "PYTHONUTF8": "1", "PYTHONUNBUFFERED": "1"}
    environment = {**os.environ, **child_variables}
    streams = sys.stdout, sys.stderr
    is_terminal = sys.stdout is sys.__stdout__ and sys.stderr is sys.__stderr__ and os.isatty(1) and os.isatty(2)
    is_terminal = is_terminal and not may_detach
    if not is_terminal:
        environment.pop("FORCE_COLOR", None)  # Jupyter sets it, but cannot redraw a live table
    output = None if is_terminal else subprocess.PIPE
    read_fd, write_fd = os.pipe()
    command = [sys.executable, "-P", "-c", f"import {__name__} as child; child.main()", folder, str(read_fd)]
    try:
        process = subprocess.Popen(
            command,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            env=environment,
            pass_fds=[read_fd],
            start_new_session=True,  # or it would receive a Ctrl-C twice, and the second one does not wait for steps
        )
        with process.stdout or nullcontext(), process.stderr or nullcontext():
            _relay_output_until_exit(process, streams, folder)
        return process.returncode or 0
    finally:
        os.close(write_fd)
        os.close(read_fd)


def _relay_output_until_exit(process: subprocess.Popen[bytes], streams: tuple[TextIO, TextIO], folder: str) -> None:
    """Prints the process's output until it ends or detaches. Its own children may keep the pipes open for longer."""
    interrupt: KeyboardInterrupt | None = None
    # A Ctrl-C within `poll` can leave its lock taken, and the process would then never seem to end.
    threading.Thread(target=process.wait, daemon=True).start()
    with selectors.DefaultSelector() as selector:
        for pipe, stream in zip((process.stdout, process.stderr), streams, strict=True):
            if pipe is not None:
                selector.register(
                    pipe, selectors.EVENT_READ, (stream, codecs.getincrementaldecoder("utf-8")("replace"))
                )
        while True:
            try:
                has_ended = process.returncode is not None or Path(folder, DETACHED_FILE).exists()
                if not _relay_pending_output(selector, 0 if has_ended else 0.1) and has_ended:
                    break
            except KeyboardInterrupt as error:
                interrupt = error
                process.send_signal(signal.SIGINT)
    if interrupt is not None:
        raise interrupt


def _relay_pending_output(selector: selectors.BaseSelector, seconds: float) -> bool:
    """Prints what has arrived within this time. Returns whether there was anything."""
    ready = selector.select(seconds)
    for key, _ in ready:
        stream, decoder = key.data
        if received := os.read(key.fd, 2**16):
            print(decoder.decode(received), end="", file=NonfatalStream(stream), flush=True)
        else:
            selector.unregister(key.fileobj)
    return bool(ready)


def _execute_pickled_call(folder: Path, parent_fd: int) -> None:
    """Runs in the child: reads the call from `folder`, and writes its result or error there."""
    signal.signal(signal.SIGINT, signal.default_int_handler)  # a job in the background of a shell ignores it
    resend_lost_interrupts()
    os.set_inheritable(parent_fd, False)
    with block_scheduler_signals():  # Ray's handler of SIGTERM must not run in this thread
        threading.Thread(target=_stop_when_parent_exits, args=(parent_fd,), daemon=True).start()
    function, arguments, options = pickle.loads((folder / CALL_FILE).read_bytes())
    module, _, name = function.partition(":")
    try:
        with protect_output(), escape_terminal_output(), wrap_custom_code_errors():
            result = getattr(importlib.import_module(module), name)(*arguments, **options)
    except (ConfigError, MachineError, OSError) as error:
        result = error
    except KeyboardInterrupt:
        sys.exit(128 + signal.SIGINT)
    if _detached.is_set():
        if isinstance(result, Exception):
            sys.exit(f"error: {result}")
    elif folder.is_dir():
        (folder / RESULT_FILE).write_bytes(_pickle_with_byte_paths(result))


def detach_from_caller(result: Any, log: Path) -> None:
    """Runs in the child: lets `call_in_child` return `result`, and continues alone. Errors then go to the `log`."""
    _detached.set()
    signal.signal(signal.SIGHUP, signal.SIG_IGN)
    sys.stdout.flush()
    with open(os.devnull, "w") as devnull, open(log, "a") as errors:
        os.dup2(devnull.fileno(), 1)
        os.dup2(errors.fileno(), 2)
    folder = Path(sys.argv[1])
    (folder / RESULT_FILE).write_bytes(_pickle_with_byte_paths(result))
    (folder / DETACHED_FILE).touch()


def _stop_when_parent_exits(parent_fd: int) -> None:
    os.read(parent_fd, 1)  # returns when the caller has closed its end
    if _detached.is_set():
        return
    devnull = os.open(os.devnull, os.O_WRONLY)
    for output in (1, 2):
        os.dup2(devnull, output)
    os.kill(os.getpid(), signal.SIGTERM)


def main() -> None:
    _execute_pickled_call(Path(sys.argv[1]), int(sys.argv[2]))

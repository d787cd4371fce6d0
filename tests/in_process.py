"""`minrl` inside the process of the tests: a command costs what it does, and no start of Python or PyTorch.

What a command changes in the process is put back, so that tests do not see each other. Signals, exit codes of killed
processes and imports at the start need a real one: `tests.command`.
"""

import io
import os
import signal
import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, redirect_stderr, redirect_stdout
from pathlib import Path
from types import ModuleType

import minrl

SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGUSR1)
# What a process keeps of a custom task: another test has another module of that name.
KEPT_BY_NAME = (
    ("minrl.trainer.custom_code.trial_hashes", "task_source_hash"),
    ("minrl.trainer.custom_code.task_loading", "data_path_parameters"),
)


def run_minrl(
    arguments: Sequence[str], folder: Path, environment: Mapping[str, str]
) -> subprocess.CompletedProcess[str]:
    """``minrl ARGUMENTS`` in `folder`, with `environment` as its whole environment."""
    out, err = (io.TextIOWrapper(io.BytesIO(), encoding="utf-8", write_through=True) for _ in range(2))
    with _restored(), redirect_stdout(out), redirect_stderr(err):
        os.environ.clear()
        os.environ.update(environment)
        os.chdir(folder)
        sys.argv = ["minrl", *arguments]
        try:
            minrl.main()
            code = 0
        except SystemExit as end:
            code = end.code if isinstance(end.code, int) else int(end.code is not None)
    texts = (stream.buffer.getvalue().decode() for stream in (out, err))  # type: ignore[attr-defined]
    return subprocess.CompletedProcess(arguments, code, *texts)


@contextmanager
def _restored() -> Iterator[None]:
    """Puts back the process's folder, environment, arguments, signals, modules and PyTorch's settings."""
    folder, environment, arguments = os.getcwd(), dict(os.environ), sys.argv
    handlers = {number: signal.getsignal(number) for number in SIGNALS}
    hook = sys.unraisablehook
    torch = sys.modules.get("torch")
    settings = (torch.get_num_threads(), torch.are_deterministic_algorithms_enabled()) if torch else None
    try:
        with own_modules():
            yield
    finally:
        os.chdir(folder)
        os.environ.clear()
        os.environ.update(environment)
        sys.argv, sys.unraisablehook = arguments, hook
        for number, handler in handlers.items():
            signal.signal(number, handler)
        if torch and settings:
            torch.set_num_threads(settings[0])
            torch.use_deterministic_algorithms(settings[1], warn_only=True)


@contextmanager
def own_modules() -> Iterator[None]:
    """Puts back Python's path, and forgets modules from outside the installed packages and the checkout."""
    path, modules = list(sys.path), list(sys.modules)
    try:
        yield
    finally:
        sys.path[:] = path
        if list(sys.modules) != modules:  # most tests import nothing, and this is far quicker than the sets
            for name in set(sys.modules) - set(modules):
                if not _installed(sys.modules[name], path):
                    del sys.modules[name]
        for module, function in KEPT_BY_NAME:
            if module in sys.modules:
                getattr(sys.modules[module], function).cache_clear()


def _installed(module: ModuleType, path: Sequence[str]) -> bool:
    """Also what is built in, and has no file. A folder without ``__init__.py`` has a path alone."""
    known = getattr(module, "__dict__", {})  # asked for an attribute, a lazy module of transformers imports others
    file = known.get("__file__") or next(iter(known.get("__path__", ())), None)
    return file is None or any(place and file.startswith(place) for place in path)

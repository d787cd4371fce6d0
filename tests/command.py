"""`minrl` in a process of its own, which begins with everything imported: hundreds of them would import for an hour."""

import os
import signal
import sys
import tempfile
from collections.abc import Mapping, Sequence
from contextlib import suppress
from importlib import import_module
from multiprocessing import get_context
from multiprocessing.connection import Connection
from pathlib import Path

import minrl

LONGEST_S = 180.0

# A process without threads, in which no test has changed anything: what it forks is as new as what a shell starts.
SERVER = get_context("forkserver")
PRELOADED = [
    "tests.miniature.preload",
    "mlflow.store.tracking.sqlalchemy_store",
    "peft",
    "transformers.models.auto.tokenization_auto",
    "transformers.models.llama.modeling_llama",
    "transformers.models.qwen2.modeling_qwen2",
    "minrl.cli.train",
    "minrl.trainer.trial.run",
    "minrl.sweeps.run",
    "minrl.sweeps.ray_tune.tuner",
    "tests.extras.audit.forked",
    __name__,
    "tests.freeze_server",
]
SERVER.set_forkserver_preload(PRELOADED)


class Command:
    """A running ``minrl ARGUMENTS`` in `folder`, leader of its own group.

    What it prints, and what it prints as errors, is added to the two files `said`. `environment` is all of its own, but
    for what a package reads while it is imported.
    """

    def __init__(
        self, arguments: Sequence[str], folder: Path, said: tuple[Path, Path], environment: Mapping[str, str]
    ) -> None:
        leads, tells = SERVER.Pipe(duplex=False)
        given = (tuple(arguments), folder, said, dict(environment), tells)
        self._process = SERVER.Process(target=_become, args=given)
        self._process.start()
        tells.close()
        with suppress(EOFError):
            leads.recv()  # which ends once there is a group that can be sent a signal
        assert self._process.pid is not None
        self.pid = self._process.pid

    def running(self) -> bool:
        return self._process.is_alive()

    def send(self, number: signal.Signals) -> None:
        """To the whole group, if it is still there."""
        with suppress(ProcessLookupError):
            os.killpg(self.pid, number)

    def wait(self, seconds: float = LONGEST_S) -> int:
        """The exit code, negative for a signal. Kills the group, and raises `TimeoutError`, where it takes longer."""
        self._process.join(seconds)
        if self.running():
            self.send(signal.SIGKILL)
            self._process.join()
            raise TimeoutError(f"still running after {seconds:.0f} s")
        assert self._process.exitcode is not None
        return self._process.exitcode


class Started(Command):
    """The same with the methods of `subprocess.Popen` that tests use. Its output and its errors are one text."""

    def __init__(self, arguments: Sequence[str], folder: Path, environment: Mapping[str, str]) -> None:
        self._scratch = tempfile.TemporaryDirectory()
        self._said = Path(self._scratch.name, "said")
        super().__init__(arguments, folder, (self._said, self._said), environment)

    def poll(self) -> int | None:
        return self._process.exitcode

    @property
    def returncode(self) -> int | None:
        return self.poll()

    def send_signal(self, number: signal.Signals) -> None:
        """To this process alone, if it is still there."""
        if self.running():
            os.kill(self.pid, number)

    def kill(self) -> None:
        self.send_signal(signal.SIGKILL)

    def communicate(self, timeout: float = 600.0) -> tuple[str, None]:
        self.wait(timeout)
        return self._said.read_text(), None


def _become(
    arguments: Sequence[str], folder: Path, said: tuple[Path, Path], environment: Mapping[str, str], tells: Connection
) -> None:
    os.setsid()
    tells.close()
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler if number == signal.SIGINT else signal.SIG_DFL)
    for stream, file in enumerate(said, start=1):
        os.dup2(os.open(file, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o644), stream)
    os.environ.clear()
    os.environ.update(environment)
    os.chdir(folder)
    from ray._raylet import Config  # here, because this process has it already

    Config.initialize("")  # Ray has read RAY_AUTH_MODE and others from the environment while it was imported
    folders = environment["PYTHONPATH"].split(os.pathsep) if "PYTHONPATH" in environment else []
    sys.path[1:1] = folders
    if any(Path(folder, "sitecustomize.py").exists() for folder in folders):  # a new interpreter would import it
        sys.modules.pop("sitecustomize", None)
        import_module("sitecustomize")
    sys.argv = ["minrl", *arguments]
    minrl.main()

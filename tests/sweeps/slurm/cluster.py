"""Runs commands on the login node of a real Slurm, which `cluster.sh` starts in namespaces of its own."""

import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import cache
from pathlib import Path

import psutil
import pytest

from minrl.core.locks import hold_file_lock
from minrl.core.nonfatal import STRICT_VARIABLE
from minrl.sweeps.planning.ledger import TrialRow, read_ledger
from tests.sweeps.conftest import ROOT

SCRIPT = Path(__file__).with_name("cluster.sh")
PRINT_ENVIRONMENT = "import json, os; print(json.dumps(dict(os.environ)), flush=True); input()"
REQUEUED = "PENDING"  # the ending of a job that has requeued itself
FOLDER_NAME = """my "best" $HOME; it's 5%j"""  # each test's paths have what a shell or Slurm could interpret


class Cluster:
    """user: an ordinary one, or root if others cannot use this Python. folder: the user's project."""

    def __init__(self, pid: int, environment: dict[str, str]) -> None:
        self.root, self.environment = Path(environment["CLUSTER"]), environment
        self._init = psutil.Process(pid)
        self._enter = ["nsenter", f"--target={pid}", "--net", "--uts", "--mount", "--pid"]
        self.folder = self.root / "home" / "user1" / FOLDER_NAME
        self.folder.mkdir()
        os.chown(self.folder, self.folder.parent.stat().st_uid, self.folder.parent.stat().st_gid)
        self.user = "user1"
        if self.run("python", "-c", "import minrl.core.slurm", check=False).returncode:
            self.user = "root"

    def start(self, *command: str, user: str | None = None, **options) -> subprocess.Popen[str]:
        user = user or self.user
        prefix = [] if user == "root" else ["setpriv", f"--reuid={user}", "--regid=lab", "--clear-groups"]
        identity = {"USER": user, "LOGNAME": user, "HOME": str(self.root / "home" / user)}
        command = (*self._enter, *prefix, "env", f"--chdir={self.folder}", *command)
        return subprocess.Popen(
            command, env=self.environment | identity, stdin=subprocess.DEVNULL, text=True, **options
        )

    def run(self, *command: str, user: str | None = None, check: bool = True) -> subprocess.CompletedProcess[str]:
        """Errors are in `stdout`, too."""
        process = self.start(*command, user=user, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        output, _ = process.communicate()
        assert not check or process.returncode == 0, output
        return subprocess.CompletedProcess(command, process.returncode, output)

    def minrl(self, *arguments: str) -> str:
        return self.run("minrl", *arguments).stdout

    def list_jobs(self, state: str = "PENDING,RUNNING,COMPLETING") -> list[str]:
        return self.run("squeue", "--noheader", "--array", f"--states={state}", "--format=%i").stdout.split()

    def list_endings(self) -> list[str]:
        """The state in which each attempt of a job has ended."""
        words = (self.root / "jobs.txt").read_text().split()
        return [word.removeprefix("JobState=") for word in words if word.startswith("JobState=")]

    def read_rows(self, sweep: str = "small") -> list[TrialRow]:
        sweep_dir = self.folder / "runs" / sweep
        return read_ledger(sweep_dir) if (sweep_dir / "plan.json").exists() else []

    def read_logs(self) -> str:
        files = [*self.folder.glob("runs/*/sweep-logs/slurm-*"), *self.folder.glob("slurm-*.out")]
        return "".join(f"==> {file.name} <==\n{file.read_text()}" for file in sorted(files))

    def wait_until(self, condition: Callable[[], object]) -> None:
        """Fails if the queue is empty before. Requeued jobs need not wait out Slurm's two minutes."""
        while True:  # or pytest ends it
            jobs = self.run("squeue", "--noheader", "--array", "--format=%i %r").stdout.splitlines()
            if condition():
                return
            assert jobs, "all jobs have ended"
            for job in jobs:
                if job.endswith(" BeginTime"):
                    time.sleep(3)  # a node rejects a job that starts within the second of its last end
                    self.run("scontrol", "update", f"job={job.split()[0]}", "StartTime=now", user="root", check=False)
            time.sleep(1)

    def wait_for_empty_queue(self) -> None:
        self.wait_until(lambda: not self.list_jobs())

    def preempt_all(self) -> None:
        options = ["--partition=urgent", "--nodes=2", "--exclusive", "--chdir=/", "--output=/dev/null", "--wrap=true"]
        self.run("sbatch", "--wait", *options, user="root")

    @contextmanager
    def pause_controller(self) -> Iterator[None]:
        """Within the block, Slurm's commands time out."""
        controllers = [each for each in self._init.children() if each.name() == "slurmctld"]
        assert controllers
        for controller in controllers:
            controller.suspend()
        try:
            yield
        finally:
            for controller in controllers:
                controller.resume()

    def find_job_process(self, label: str) -> psutil.Process:
        """The main process of a job of an array."""
        for process in self._init.children(recursive=True):
            with suppress(psutil.NoSuchProcess):
                if "minrl.sweeps.slurm.job" in process.cmdline():
                    variables = process.environ()
                    if f"{variables['SLURM_ARRAY_JOB_ID']}_{variables['SLURM_ARRAY_TASK_ID']}" == label:
                        return process
        raise LookupError(label)

    def kill_node(self, node: str) -> None:
        """Kills its daemon and the processes of its jobs. Slurm notices that after `SlurmdTimeout`."""
        self._kill(self._list_processes(node))

    def kill_jobs(self) -> None:
        """Kills the processes of all jobs, as a lack of memory does. `scancel` would send SIGTERM first."""
        of_jobs = []
        for process in (*self._list_processes("n1"), *self._list_processes("n2")):
            with suppress(psutil.NoSuchProcess):
                if not process.name().startswith("slurm"):
                    of_jobs.append(process)
        self._kill(of_jobs)

    @staticmethod
    def _kill(processes: list[psutil.Process]) -> None:
        for action in (psutil.Process.suspend, psutil.Process.kill):  # so that none sees another one die
            for process in processes:
                with suppress(psutil.NoSuchProcess):
                    action(process)

    def list_hosts_with(self, library: str) -> set[str]:
        """The nodes on which a process has loaded a library with this text in its path."""
        nodes = set()
        for node in ("n1", "n2"):
            for process in self._list_processes(node):
                with suppress(OSError):
                    if library in Path(f"/proc/{process.pid}/maps").read_text():
                        nodes.add(node)
        return nodes

    def _list_processes(self, node: str) -> list[psutil.Process]:
        processes = []
        for process in self._init.children(recursive=True):
            with suppress(OSError, psutil.NoSuchProcess):
                processes.append((process, process.cmdline()[1:3], os.readlink(f"/proc/{process.pid}/ns/uts")))
        host = next(namespace for _, arguments, namespace in processes if arguments == ["-N", node])
        return [process for process, _, namespace in processes if namespace == host]


@contextmanager
def start_cluster(**options: str) -> Iterator[Cluster]:
    """options: the variables of `cluster.sh`. Skips the test if this machine cannot run Slurm."""
    if reason := _why_unavailable():
        pytest.skip(f"cannot start Slurm: {reason}")
    environment = {name: value for name, value in os.environ.items() if not name.startswith(("MINRL_", "SLURM_"))}
    environment.pop("MLFLOW_TRACKING_URI", None)
    environment |= {"SLURM_ROOT": str(_get_packages_folder()), STRICT_VARIABLE: "1", "COLUMNS": "200", **options}
    environment["PATH"] = f"{Path(sys.executable).parent}{os.pathsep}{environment['PATH']}"
    command = ["bash", str(SCRIPT), "run", sys.executable, "-c", PRINT_ENVIRONMENT]
    with subprocess.Popen(
        command, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as process:
        line = process.stdout.readline()
        assert line.startswith("{"), line + process.stdout.read()
        [init] = psutil.Process(process.pid).children()[0].children()
        inside = json.loads(line)
        inside["PYTHONPATH"] += f"{os.pathsep}{ROOT}"
        cluster = Cluster(init.pid, inside)
        try:
            yield cluster
        finally:
            print(cluster.read_logs())  # pytest shows it after a failure
            process.communicate("\n")


def _get_packages_folder() -> Path:
    return Path(os.environ.get("SLURM_ROOT") or Path(sys.prefix, "slurm"))


@cache
def _why_unavailable() -> str | None:
    if os.geteuid():
        return "it needs root"
    for program in ("unshare", "nsenter", "setpriv", "ip", "mount"):
        if shutil.which(program) is None:
            return f"`{program}` is not installed"
    if subprocess.run(["unshare", "--net", "--uts", "--mount", "--pid", "--fork", "true"]).returncode:
        return "this machine allows no new namespaces"
    folder = _get_packages_folder()
    with hold_file_lock(Path(tempfile.gettempdir(), "minrl-tests-slurm.lock")):
        if not (folder / "usr" / "bin" / "sbatch").exists():
            fetch = subprocess.run(["bash", str(SCRIPT), "fetch", str(folder)], capture_output=True, text=True)
            if fetch.returncode or not (folder / "usr" / "bin" / "sbatch").exists():
                return f"Debian's packages did not download, so run `apt-get update`: {fetch.stderr[-200:]}"
    return None

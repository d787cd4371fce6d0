"""A real queue and schedule, whose jobs the test starts and ends itself."""

import io
import tempfile
from types import SimpleNamespace

import pytest
from rich.console import Console

from minrl.core.host import HostMemory
from minrl.core.machine_check import GIB
from minrl.sweeps.file.spec import load_spec
from minrl.sweeps.planning.estimate import duration
from minrl.sweeps.ray_tune import scheduling
from minrl.sweeps.running.options import RunOptions
from minrl.sweeps.running.plan_report import PlanReport
from minrl.sweeps.running.queue import JobQueue
from minrl.sweeps.running.submission import Submission, plan_sweep
from minrl.sweeps.running.submitting import build_submission_record, publish_submission
from minrl.sweeps.storage.shared_folder import SharedFolder
from minrl.sweeps.storage.stopping import StopRequest
from minrl.trainer.trial.gpus import VisibleGpu
from tests.sweeps.conftest import SECOND_LONG
from tests.sweeps.without_ray import recorded


class Lab:
    """A machine with 8 cores and the GPUs 2 and 3. Each trial needs 1 GiB, and the clock stands still."""

    def __init__(self, write_spec, runs_dir):
        self.now, self.memory, self.output = 0.0, HostMemory(100 * GIB, 100 * GIB), io.StringIO()
        self.base_devices = []
        self.bases = SimpleNamespace(num_running=0, add=lambda _, folder, devices=(): self.base_devices.append(devices))
        self._write_spec, self._runs_dir = write_spec, runs_dir
        self._console = Console(file=self.output)

    def submit(self, *settings, seeds=3, address=None, **keys):
        keys = {"concurrency": None, "variants": {"grpo": ["algorithm=grpo"]}, "seeds": list(range(seeds))} | keys
        spec = load_spec(self._write_spec(overrides=[*SECOND_LONG, *settings], **keys))
        options = RunOptions(address=address)
        sweep = plan_sweep(Submission(spec, self._runs_dir, options=options))
        record, shared = (
            build_submission_record(sweep, options, PlanReport(), self._console),
            SharedFolder(sweep.sweep_dir),
        )
        publish_submission(shared, record, sweep.trials)
        return sweep, options, record, shared

    def open(self, *settings, with_nodes=None, **keys):
        sweep, options, record, shared = self.submit(*settings, **keys)
        queue = JobQueue(sweep, options, record, shared, None, StopRequest(shared.path, None), self._console)
        self.schedule = scheduling.JobSchedule(queue, self.bases, with_nodes or shared, self._console)
        return self.schedule

    def start_all(self):
        return list(iter(self.schedule.start_next, None))

    def complete(self, job):
        recorded(job)
        self.schedule.finish(job.path.name)


@pytest.fixture
def lab(write_spec, tmp_path, monkeypatch):
    lab = Lab(write_spec, tmp_path / "runs")
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    monkeypatch.setattr("minrl.trainer.trial.gpus.list_visible_gpus", lambda: {n: VisibleGpu(n) for n in "23"})
    monkeypatch.setattr(scheduling, "time", SimpleNamespace(monotonic=lambda: lab.now))
    monkeypatch.setattr(scheduling, "read_host_memory", lambda: lab.memory)
    monkeypatch.setattr(
        "minrl.trainer.trial.machine_needs.estimate_largest_host_bytes", lambda configs: GIB if configs else None
    )
    for module in (scheduling, duration):
        monkeypatch.setattr(module, "available_cores", lambda: 8)
    return lab

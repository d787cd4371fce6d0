"""A study whose trials take milliseconds. Only Ray and the learning are replaced.

A trial's accuracy follows from its seed, its learning rate and what its function in ideas.py returns. So a trial that
runs the wrong code gets other numbers. `between_steps` lets a test act as the user while the sweep runs.
"""

import json
import os
import random
import socket
import sys
import time
from contextlib import closing, contextmanager, nullcontext
from unittest.mock import patch

import yaml

from minrl.core.code_copy import read_from_copy
from minrl.core.copy_importer import CopyImporter
from minrl.records.directory import LifecycleState, TrialRecord, TrialStatus
from minrl.records.owner import lock_trial_dir, run_heartbeat
from minrl.records.result_versions import RESULTS_VERSION
from minrl.sweeps.file.spec import SPECS_DIR
from minrl.sweeps.planning.ledger import read_ledger
from minrl.sweeps.running.job import ERROR_KEY, TrialRunner
from minrl.trainer.custom_code.loading import SEARCH_FOLDER_ENV_VAR, import_custom_object
from minrl.trainer.evaluation.size import final_evaluation_size
from minrl.trainer.recording.input_hashes import clear_hash_caches, input_hashes_entry
from minrl.trainer.recording.origin_recorder import OriginRecorder
from minrl.trainer.recording.resuming import update_record_for_resume
from tests.in_process import run_minrl
from tests.sweeps.conftest import ROOT
from tests.sweeps.without_ray import NoBases, run_jobs

ACCURACY = "val/all/average_at_4"


class Killed(BaseException):
    """Ends the sweep, and leaves its trial as SIGKILL does."""


class Study:
    """The user's files, and what was trained: `steps_taken` and `finished` have (value, rate, seed, step)."""

    def __init__(self, folder, monkeypatch):
        self.folder, self.sweep_dir = folder, folder / "runs" / "week"
        self.ideas = {"first": 1, "second": 2}
        self.variants = {"a": "first", "b": "second"}
        self.seeds = [0, 1]
        self.settings = {"trainer.steps": 2, "optim.lr": 0.1}
        self.steps_taken, self.finished = [], []
        self.between_steps = lambda job: None
        self.is_running = False
        monkeypatch.delenv(SEARCH_FOLDER_ENV_VAR, raising=False)  # an earlier test may have read a sweep file
        self.environment = {**os.environ, "PYTHONPATH": str(ROOT), "XDG_CACHE_HOME": str(folder / "cache")}
        monkeypatch.delitem(sys.modules, "ideas", raising=False)  # an earlier test may have loaded the built-in one
        specs = os.path.realpath(SPECS_DIR)
        monkeypatch.setattr("sys.path", [path for path in sys.path if os.path.realpath(path) != specs])
        monkeypatch.setattr("sys.dont_write_bytecode", True)
        monkeypatch.setattr("minrl.sweeps.ray_tune.starting._start_ray_early", lambda *_: nullcontext())
        monkeypatch.setattr("minrl.sweeps.ray_tune.runner.BaseModelTraining", NoBases)
        monkeypatch.setattr("minrl.sweeps.ray_tune.tuner.run_jobs", self._run_jobs)
        monkeypatch.setattr("minrl.sweeps.storage.trial.wait_for_base_model", lambda *_: True)
        monkeypatch.setattr("minrl.sweeps.running.job.redirect_output_to_log", lambda path: None)
        monkeypatch.setattr("minrl.sweeps.trainers.built_in.trainer.import_trainer", lambda: self._train)
        monkeypatch.setattr("minrl.sweeps.running.ending.describe_sweep", lambda *_: None)
        monkeypatch.setattr("minrl.sweeps.running.ending.print_sweep_summary", lambda *_, **__: None)

    def save(self):
        functions = [f"def {name}(step):\n    return {value}\n" for name, value in self.ideas.items()]
        (self.folder / "ideas.py").write_text("\n".join(functions))
        small = {"task.params.train_problems": 64, "task.params.heldout_problems": 32, "evaluation.final_k": "null"}
        content = {
            "name": "week",
            "overrides": [f"{key}={value}" for key, value in (small | self.settings).items()],
            "variants": {label: [f"algorithm.step=ideas:{name}"] for label, name in self.variants.items()},
            "seeds": self.seeds,
        }
        (self.folder / "week.yaml").write_text(yaml.safe_dump(content))

    @contextmanager
    def as_new_process(self):
        """Like another process, the block shares no custom code with a running trial."""
        self.forget_modules()
        clear_hash_caches()
        finders = [finder for finder in sys.meta_path if not isinstance(finder, CopyImporter)]
        with read_from_copy({}), patch("sys.meta_path", finders), patch("minrl.core.copy_importer._importers", []):
            try:
                yield
            finally:
                self.forget_modules()

    def forget_modules(self):
        sys.modules.pop("ideas", None)

    def minrl(self, *arguments, codes=(0,)):
        with self.as_new_process():
            done = run_minrl(arguments, self.folder, self.environment)
        assert done.returncode in codes, done.stdout + done.stderr
        return done.stdout + ("" if "--json" in arguments else done.stderr)

    def submit(self, *options, codes=(0,)):
        self.save()
        return self.minrl("sweep", "week.yaml", "--offline", *options, codes=codes)

    def compare(self, runs_dir="runs"):
        printed = self.minrl("compare", "week", "--against", min(self.variants), "--json", "--runs-dir", runs_dir)
        return json.loads(printed)["comparisons"]

    def rows(self):
        return read_ledger(self.sweep_dir)

    def once(self, action):
        """Calls `action` after the next step of a trial."""

        def act(job):
            self.between_steps = lambda job: None
            action()

        self.between_steps = act

    def step_through(self, job):
        """Yields between the job's steps. Returns its error, or None."""
        runner = TrialRunner(job)
        try:
            while not (result := runner.step()):
                self.between_steps(job)
                yield
        except Killed:
            status = TrialRecord(job.path).status()
            runner.close()
            TrialRecord(job.path).write_status(status)
            raise
        finally:
            runner.close()
        return result.get(ERROR_KEY)

    def _run_jobs(self, schedule, on_tick):
        def work(job):
            with closing(self.step_through(job)) as steps:
                while True:
                    try:
                        next(steps)
                    except StopIteration as end:
                        return end.value
                    on_tick()

        self.is_running = True
        try:
            run_jobs(work, schedule, on_tick)
        finally:
            self.is_running = False

    def take_step(self, config, path, step):
        return import_custom_object("algorithm.step", config.algorithm.step, "function")(None)

    def evaluate(self, record, size):
        """This study has no final evaluation."""

    def _train(self, config, identity, path, *_, **__):
        with lock_trial_dir(path):
            yield from self.train_locked(config, identity, path)

    def train_locked(self, config, identity, path, **environment):
        record, steps = TrialRecord(path), config.trainer.steps

        def write_status(state):
            now = time.time()
            record.write_status(TrialStatus(state, step, steps, now, now, os.getpid(), socket.gethostname()))

        with run_heartbeat(path):
            if not record.exists:
                record.create(
                    config,
                    identity,
                    {"code_hash": RESULTS_VERSION, "model_contents": None, **input_hashes_entry(config), **environment},
                )
                record.append_metrics(0, {ACCURACY: 0.0})
            update_record_for_resume(record, config)
            step = record.repair_metrics()[-1].step
            origin = OriginRecorder(record, config, step)
            while step < steps:
                step += 1
                value = self.take_step(config, path, step)
                origin.add_loaded_files(step - 1)
                self.steps_taken.append((value, config.optim.lr, config.seed, step))
                record.append_metrics(step, {ACCURACY: compute_accuracy(self.steps_taken[-1])})
                (path / "checkpoints" / f"step_{step}").mkdir(parents=True, exist_ok=True)
                if step == steps:
                    self.finished.append(self.steps_taken[-1])
                    self.evaluate(record, final_evaluation_size(config))
                    break
                write_status(LifecycleState.running)
                try:
                    yield record.status()
                except GeneratorExit:
                    write_status(LifecycleState.interrupted)
                    raise
            write_status(LifecycleState.done)


def compute_accuracy(step_taken):
    return random.Random(repr(step_taken)).random()

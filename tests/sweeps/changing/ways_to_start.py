"""The ways to start the sweep of a `Study`. Each takes the study and options, and returns what it has printed.

Workers and Python train in this process. Slurm is two scripts that stand in for `sbatch` and `squeue`.
"""

import os
import pkgutil
import re
import shlex
import sys
from contextlib import chdir, redirect_stdout, suppress
from io import StringIO
from pathlib import Path
from unittest.mock import patch

import minrl
from minrl.core.errors import TrialError
from minrl.records.directory import TrialRecord
from minrl.sweeps.running.workers.process import TrialProcessResult
from tests.sweeps.without_ray import NoBases

SBATCH = """#!/bin/sh
for script; do :; done
[ "$1" = --test-only ] || { cp "$script" "$(dirname "$0")/queued"; echo 1; }
"""


def by_sweep(study, *options, codes=(0,)):
    return study.minrl("sweep", "week.yaml", "--offline", *options, codes=codes)


def by_worker(study, *options, codes=(0,)):
    return _work(study, "week.yaml", "--offline", *options, codes=codes)


def by_slurm(study, *options, codes=(0,)):
    """Submits, and then runs one job, if any was queued."""
    programs = study.folder.parent / "slurm"
    programs.mkdir(exist_ok=True)
    for name, text in {"sbatch": SBATCH, "squeue": "#!/bin/sh\n"}.items():
        (programs / name).write_text(text)
        (programs / name).chmod(0o755)
    with patch.dict(study.environment, PATH=f"{programs}{os.pathsep}{study.environment['PATH']}"):
        printed = study.minrl("submit", "week.yaml", "--slurm", "--offline", *options, codes=codes)
        if (script := programs / "queued").exists():
            words = shlex.split(script.read_text().splitlines()[-1])
            script.unlink()
            _work(study, *words[words.index("work") + 1 :], codes=codes)
    return printed


def by_python(study, *options, codes=(0,)):
    """Knows only options without a value."""
    arguments = {option.removeprefix("--").replace("-", "_"): True for option in options}
    with (
        study.as_new_process(),
        chdir(study.folder),
        patch.dict(os.environ, study.environment),
        patch("minrl.api.sweep_calls.call_in_child", _call_here),
        patch("sys.path", list(sys.path)),
        redirect_stdout(StringIO()) as output,
        suppress(*[TrialError] * (codes != (0,))),
    ):
        minrl.sweep("week.yaml", Path("runs"), offline=True, **arguments)
    return output.getvalue()


WAYS_TO_START = (by_sweep, by_worker, by_slurm, by_python)


def train(study, *arguments, codes=(0,)):
    """`minrl train` with the study's trainer. Returns the trial's folder if it has ended, and what was printed."""

    def run_locked_trial(setup):
        yield from study.train_locked(setup.config, setup.identity, setup.path, given=setup.overrides)
        (setup.path / "policy").mkdir(exist_ok=True)
        yield TrialRecord(setup.path).status()

    with (
        patch("minrl.trainer.trial.run.run_locked_trial", run_locked_trial),
        patch("minrl.trainer.trial.base_models.ensure.ensure_base_model"),
    ):
        printed = study.minrl("train", "--offline", *arguments, codes=codes)
    model = re.search(r"done: (\S+)/policy", printed)
    return model and study.folder / model[1], printed


def _call_here(function, *arguments, path):
    return pkgutil.resolve_name(function)(*arguments)


def _work(study, *arguments, codes):
    class Process:
        """A `TrialProcess` whose job takes one step in each `wait`."""

        has_stepped = True
        steps = None

        def __enter__(self):
            return self

        def __exit__(self, *_):
            if self.steps is not None:
                self.steps.close()

        def start_job(self, job):
            self.steps = study.step_through(job)

        def wait(self, seconds):
            try:
                next(self.steps)
            except StopIteration as end:
                return TrialProcessResult(end.value)
            return None

    with patch.multiple(
        "minrl.sweeps.running.workers.worker", TrialProcess=Process, BaseModelTraining=NoBases, RETRY_INTERVAL_S=0.02
    ):
        return study.minrl("work", *arguments, codes=codes)

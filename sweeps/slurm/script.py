"""Writes the job script of a sweep, with the resources that its trials need."""

import hashlib
import math
import os
import re
import shlex
import sys
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from minrl.core.addresses import default_tracking_uri, redact_credentials
from minrl.core.errors import ConfigError
from minrl.core.machine_check import GIB
from minrl.core.nonfatal import warn_on_error
from minrl.core.slurm import parse_slurm_duration
from minrl.sweeps.planning.trials import PlannedTrial, estimate_needs
from minrl.sweeps.running.submission import Submission
from minrl.sweeps.storage.shared_folder import LOGS_DIR
from minrl.sweeps.storage.slurm_jobs import SCRIPTS_DIR
from minrl.trainer.trial.forecast.placement import max_trials_per_gpu
from minrl.trainer.trial.gpus import count_reserved_gpus

MEMORY_MARGIN = 1.25  # on the estimate of a trial
RUNNER_BYTES = 3 * GIB  # of a worker with MLflow's client, or of Ray's processes on a node
FURTHER_WORKER_BYTES = GIB
DEFAULT_WARNING_S = 600  # before the time limit
MAX_WARNING_S = 65535  # Slurm's limit
MAX_WARNING_SHARE = 0.25  # of the time limit, unless the sweep sets `grace`
SAVING_S = 60  # after the last step: for MLflow, and to requeue

# By each of minrl's options: the user's options that replace it.
_REPLACED_BY = {
    "--gres": ("--gres", "--gpus", "-G", "--gpus-per-node", "--gpus-per-task", "--gpus-per-socket"),
    "--cpus-per-task": ("--cpus-per-task", "-c", "--cpus-per-gpu"),
    "--mem": ("--mem", "--mem-per-cpu", "--mem-per-gpu"),
}
_REJECTED_OPTIONS = {
    ("--array", "-a"): "minrl chooses the array: set the number of jobs with --concurrency",
    ("--wrap",): "minrl writes the job script",
    ("--chdir", "-D"): "jobs run in the folder in which you submit",
    ("--wait", "-W"): "write it before the --",
    ("--dry-run",): "write it before the --",
    ("--test-only",): "write --dry-run before the --",
    ("--clusters", "-M"): "minrl could not find these jobs again: set SLURM_CLUSTERS instead",
}
_START_CONDITIONS = ("--hold", "-H", "--begin", "-b", "--dependency", "-d", "--deadline")
_WARNING_PATTERN = re.compile(r"(B|RB|BR):((SIG)?USR1|10)(@\d+)?", re.IGNORECASE)
_SIZE_PATTERN = re.compile(r"(\d+)nodes-(\d+)cpus-(\d+)gpus(?:-(\d+)workers)?")


class SbatchOptions(tuple[str, ...]):
    """The user's options for `sbatch`."""

    def find_value(self, *names: str) -> str | None:
        """The value of the last option with one of these names; None if there is none."""
        value = None
        for word, following in zip(self, (*self[1:], ""), strict=False):
            for name in names:
                prefix = f"{name}=" if name.startswith("--") else name
                if word == name:
                    value = following
                elif word.startswith(prefix):
                    value = word.removeprefix(prefix)
        return value

    def without_start_conditions(self) -> SbatchOptions:
        """Without options such as ``--hold`` and ``--dependency``, which are meant for one submission."""
        kept, is_dropped = [], False
        for word in self:
            if word.startswith("-"):  # other words are values of the option before them
                is_dropped = SbatchOptions([word]).find_value(*_START_CONDITIONS) is not None
            if not is_dropped:
                kept.append(word)
        return SbatchOptions(kept)

    def check(self) -> None:
        """Raises `ConfigError` for what would not start the sweep's jobs."""
        for names, advice in _REJECTED_OPTIONS.items():
            if self.find_value(*names) is not None:
                raise ConfigError(f"{names[0]} is not supported among sbatch's options: {advice}")
        if "SBATCH_CLUSTERS" in os.environ:
            raise ConfigError(f"SBATCH_CLUSTERS is not supported: {_REJECTED_OPTIONS['--clusters', '-M']}")
        if (warning := self.find_value("--signal")) is not None and not _WARNING_PATTERN.fullmatch(warning):
            raise ConfigError(
                f"--signal={warning} would not warn minrl of the time limit: write --signal=B:USR1@SECONDS"
            )
        if (nodes := self.find_value("--nodes", "-N")) is not None and not (nodes.isdecimal() and int(nodes)):
            raise ConfigError(f"--nodes={nodes}: write one number of nodes, such as --nodes=2")
        for previous, word in zip(("", *self), self, strict=False):
            if not word.startswith("-") and (not previous.startswith("-") or "=" in previous):
                raise ConfigError(f"{word!r} is no option of sbatch: write minrl's settings before the --")


@dataclass(frozen=True)
class JobSize:
    """What a job asks for. cpus, gpus: on each node. One node runs `workers`, and several run Ray."""

    nodes: int
    cpus: int
    gpus: int
    workers: int = 1

    def __str__(self) -> str:
        return f"{self.nodes}nodes-{self.cpus}cpus-{self.gpus}gpus" + (
            f"-{self.workers}workers" if self.workers > 1 else ""
        )

    @classmethod
    def from_script_name(cls, script: str) -> JobSize | None:
        match = _SIZE_PATTERN.match(Path(script).name)
        return None if match is None else cls(*map(int, match.groups(default="1")))

    @property
    def uses_ray(self) -> bool:
        return self.nodes > 1

    def can_replace(self, other: JobSize) -> bool:
        is_enough = self.nodes >= other.nodes and self.cpus >= other.cpus and self.gpus >= other.gpus
        return is_enough and self.uses_ray == other.uses_ray and self.workers == other.workers


@dataclass(frozen=True)
class JobScript:
    """A script, and how `sbatch` gets it. environment: secrets, which must not be in a file of the runs folder."""

    size: JobSize
    text: str
    options: SbatchOptions
    sweep_dir: Path
    environment: dict[str, str]

    @property
    def file(self) -> Path:
        """Jobs with the same file have the same script and options, and the same user."""
        options = self.options.without_start_conditions()
        digest = hashlib.sha256(ascii((self.text, options, os.getuid())).encode()).hexdigest()
        return self.sweep_dir / SCRIPTS_DIR / f"{self.size}-{digest[:8]}.sh"

    def build_command(self, num_jobs: int) -> list[str]:
        """Paths are arguments, because `sbatch` reads the lines of a script by other rules than a shell."""
        array = [] if self.size.uses_ray else [f"--array=1-{num_jobs}"]
        log = "slurm-%j.txt" if self.size.uses_ray else "slurm-%A_%a.txt"
        output = f"{str(self.sweep_dir).replace('%', '%%')}/{LOGS_DIR}/{log}"
        return ["sbatch", "--parsable", *array, f"--output={output}", *self.options, str(self.file)]


def count_job_workers(trials: Sequence[PlannedTrial], shares: Mapping[str, float], concurrency: int | None) -> int:
    """How many trials share the GPUs of a job on one node. shares: what each rank reserves, by trial id."""
    fitting = (max_trials_per_gpu(share) for share in shares.values() if share)
    workers = min(max(fitting, default=1), len(trials), concurrency or len(trials))
    if concurrency is None:
        return workers
    # All jobs are alike, so six trials at a time need two jobs with three workers.
    balanced = concurrency // math.ceil(concurrency / workers)
    return balanced if concurrency % balanced < concurrency % workers else workers


def compute_job_size(trials: Sequence[PlannedTrial], nodes: int, workers: int = 1) -> JobSize:
    """The smallest nodes on which each trial fits, if its ranks are spread evenly over so many."""
    cpus = gpus = 0
    for count, group in _group_by_trials_at_once(trials, workers).items():
        for trial in group:
            resources, ranks = trial.config.resources, math.ceil(trial.config.engine.ranks / nodes)
            cpus = max(cpus, math.ceil(resources.cpus * ranks * count))
            gpus = max(gpus, count_reserved_gpus(resources.gpus, ranks) if resources.gpus else 0)
    return JobSize(nodes, max(cpus, 1), gpus, workers)


def estimate_node_bytes(trials: Sequence[PlannedTrial], nodes: int, workers: int = 1) -> float | None:
    """The memory for each node; None if it is unknown."""
    with warn_on_error("the estimate of the trials' memory"):
        needs = [
            count * trial_bytes
            for count, group in _group_by_trials_at_once(trials, workers).items()
            if (trial_bytes := estimate_needs(group).estimate_host_bytes()) is not None
        ]
        if needs:
            ranks = max(trial.config.engine.ranks for trial in trials)
            # Rank 0 needs more than its share, so a node gets that of one further rank.
            share = min(1.0, (math.ceil(ranks / nodes) + 1) / ranks)
            return MEMORY_MARGIN * share * max(needs) + RUNNER_BYTES + (workers - 1) * FURTHER_WORKER_BYTES
    return None


def _group_by_trials_at_once(trials: Sequence[PlannedTrial], workers: int) -> dict[int, list[PlannedTrial]]:
    """The trials, by how many like them run at the same time in a job with so many workers."""
    counts = [count_reserved_gpus(trial.config.resources.gpus, trial.config.engine.ranks) for trial in trials]
    groups: dict[int, list[PlannedTrial]] = {}
    job_gpus = max(counts)
    for trial, count in zip(trials, counts, strict=True):
        share = trial.config.resources.gpus
        fitting = job_gpus * max_trials_per_gpu(share) // count if share else workers
        groups.setdefault(min(workers, fitting), []).append(trial)
    return groups


def build_job_script(
    submission: Submission, size: JobSize, node_bytes: float | None, options: SbatchOptions
) -> JobScript:
    """Raises `ConfigError` for a runs folder that Slurm cannot name."""
    if re.search(r"[\\\n\r]", str(submission.sweep_dir)):
        raise ConfigError(
            f"Slurm cannot write logs to {submission.runs_dir}: choose a --runs-dir without backslashes and line breaks"
        )
    environment = {} if submission.options.notify is None else {"MINRL_NOTIFY": submission.options.notify}
    arguments = [os.path.abspath(submission.spec.source), f"--follow={submission.spec.name}"]
    arguments.append(f"--runs-dir={submission.runs_dir}")
    if submission.options.uri is None:
        arguments.append("--offline")
    elif redact_credentials(submission.options.uri) != submission.options.uri:
        environment["MLFLOW_TRACKING_URI"] = submission.options.uri
    elif submission.options.uri != default_tracking_uri(submission.runs_dir) or "MLFLOW_TRACKING_URI" in os.environ:
        arguments.append(f"--tracking-uri={submission.options.uri}")
    if size.workers > 1:
        arguments.append(f"--workers={size.workers}")
    command = [sys.executable, "-P", "-m", "minrl.sweeps.slurm.job", "sweep" if size.uses_ray else "work", *arguments]
    lines = [
        "#!/bin/bash",
        *(f"#SBATCH {option}" for option in _list_default_options(submission, size, node_bytes, options)),
        f"cd {shlex.quote(os.getcwd())} || exit",
        f"exec {shlex.join(command)}",
    ]
    return JobScript(size, "\n".join(lines) + "\n", options, submission.sweep_dir, environment)


def _list_default_options(
    submission: Submission, size: JobSize, node_bytes: float | None, options: SbatchOptions
) -> Iterator[str]:
    yield f"--job-name=minrl-{submission.spec.name}"
    yield f"--nodes={size.nodes}"
    yield "--ntasks-per-node=1"
    resources = {
        "--cpus-per-task": str(size.cpus),
        "--gres": f"gpu:{size.gpus}" if size.gpus else None,
        "--mem": None if node_bytes is None else f"{math.ceil(node_bytes / GIB)}G",
    }
    for name, value in resources.items():
        if value is not None and options.find_value(*_REPLACED_BY[name]) is None:
            yield f"{name}={value}"
    yield f"--signal=B:USR1@{choose_warning_seconds(submission.spec.grace_s, options)}"
    yield "--requeue"
    yield "--open-mode=append"


def choose_warning_seconds(grace_s: float | None, options: SbatchOptions) -> int:
    """How long before its time limit a job stops its trials. Raises `ConfigError` if that leaves no time to train."""
    limit = options.find_value("--time", "-t") or os.environ.get("SBATCH_TIMELIMIT", "")
    limit_s = parse_slurm_duration(limit) or math.inf
    if grace_s is None:
        return math.ceil(min(DEFAULT_WARNING_S, MAX_WARNING_SHARE * limit_s))
    if grace_s >= limit_s:
        raise ConfigError(f"a grace of {grace_s:g} s leaves no time to train within --time={limit}: raise the limit")
    return math.ceil(min(grace_s + min(SAVING_S, MAX_WARNING_SHARE * (limit_s - grace_s)), MAX_WARNING_S))

"""How many of a sweep's trials run at once on this machine, and how long they take."""

from collections.abc import Sequence

from minrl.core.durations import format_duration
from minrl.core.host import read_host_memory
from minrl.sweeps.planning.estimate.host_memory import MemoryLimit, find_memory_limit
from minrl.sweeps.planning.estimate.needs import estimate_local_seconds
from minrl.sweeps.planning.ledger import TrialState
from minrl.sweeps.planning.trials import PlannedTrial, collect_base_model_configs
from minrl.sweeps.running.options import RunOptions
from minrl.sweeps.running.planned_sweep import PlannedSweep
from minrl.sweeps.storage.bases import find_missing_base_models


def choose_concurrency(sweep: PlannedSweep, trials: Sequence[PlannedTrial], options: RunOptions) -> int | None:
    """The user's limit on concurrent trials, or else that of the memory."""
    limit = find_local_memory_limit(sweep, trials, options)
    return limit.trials if limit else options.concurrency or sweep.spec.concurrency


def find_local_memory_limit(
    sweep: PlannedSweep, trials: Sequence[PlannedTrial], options: RunOptions
) -> MemoryLimit | None:
    """None on a cluster, and if the user has chosen the concurrency."""
    if options.trains_elsewhere or options.concurrency or sweep.spec.concurrency:
        return None
    memory = read_host_memory()
    if any(row.state is TrialState.running for row in sweep.rows):
        memory = memory._replace(available=memory.limit)  # these trials already have their part of it
    return find_memory_limit([trial.config for trial in trials], memory)


def estimate_seconds(sweep: PlannedSweep, trials: Sequence[PlannedTrial], options: RunOptions) -> float | None:
    """How long these trials and the sweep's evaluations will take on this machine; None if unknown, as on a cluster."""
    if options.trains_elsewhere:
        return None
    trained = sweep.to_evaluate
    folders = {trial.directory for trial in trained}
    trials = [trial for trial in trials if trial.directory not in folders]
    if not trials and not trained:
        return None
    return estimate_local_seconds(
        trials, sweep.runs_dir, choose_concurrency(sweep, [*trials, *trained], options), trained
    )


def describe_time(sweep: PlannedSweep, trials: Sequence[PlannedTrial], seconds: float) -> str:
    """``it takes about 5 min here``, for `trials` that take this many `seconds`."""
    missing = find_missing_base_models(collect_base_model_configs(trials), sweep.bases_dir)
    condition = ", once its base models are trained" if missing else ""
    return f"it takes about {format_duration(seconds)} here{condition}"

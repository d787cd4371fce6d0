"""`minrl doctor`: frees disk space, and lists or repairs the faults of a runs folder and its MLflow store."""

from itertools import chain
from pathlib import Path

from rich.filesize import decimal

from minrl.core.commands import format_cli_command
from minrl.core.errors import ConfigError
from minrl.core.terminal import open_console
from minrl.core.values import pluralize
from minrl.sweeps.planning.ledger import require_sweep
from minrl.sweeps.running.repair.disk_space import remove_weights
from minrl.sweeps.running.repair.doctor import find_file_faults
from minrl.sweeps.running.repair.faults import collect_faults, repair_fault
from minrl.sweeps.running.repair.retired import list_retired_trials, remove_retired_trials
from minrl.sweeps.running.repair.store_faults import find_mlflow_faults


def run_doctor(
    folder: Path,
    tracking_uri: str | None,
    fix: bool,
    remove_retired_of: list[str],
    remove_weights_of: str | None,
    variants: list[str],
) -> int:
    """Prints each fault with its repair, and applies it with `fix`. Returns 1 if a fault is left, and otherwise 0.

    remove_retired_of, remove_weights_of: names of sweeps. variants: the only ones that lose their weights.
    A removal without `fix` looks for no faults, and returns 0.
    """

    if not folder.is_dir():
        raise ConfigError(f"there is no folder {folder}: name the runs folder, as in `minrl doctor runs`")
    if variants and remove_weights_of is None:
        raise ConfigError("--variant needs --remove-weights SWEEP")
    console = open_console()
    if remove_weights_of is not None:
        _remove_weights(remove_weights_of, folder, variants)
    _remove_retired_trials(folder, remove_retired_of)
    if (remove_weights_of is not None or remove_retired_of) and not fix:
        return 0
    _report_retired_trials(folder)
    num_left = num_repaired = num_repairable = 0
    for fault in chain(find_file_faults(folder), collect_faults(folder, find_mlflow_faults(folder, tracking_uri))):
        failure = repair_fault(fault) if fix else fault.remedy
        num_left += failure is not None
        num_repaired += failure is None
        num_repairable += fault.repair is not None
        console.print(f"{fault.path} {fault.what}: {failure or fault.remedy}", soft_wrap=True)
    if num_left:
        advice = ": run `minrl doctor --fix`" if num_repairable and not fix else " left"
        console.print(pluralize(num_left, "problem") + advice)
        return 1
    console.print(f"{pluralize(num_repaired, 'problem')} repaired" if num_repaired else "nothing is wrong")
    return 0


def _remove_weights(sweep: str, runs_dir: Path, variants: list[str]) -> None:

    removed = remove_weights(sweep, runs_dir, variants)
    text = f"{sweep}: removed the weights of {pluralize(len(removed.trials), 'finished trial')}"
    skipped = f", and kept those of {pluralize(len(removed.skipped), 'unfinished trial')}" if removed.skipped else ""
    open_console().print(f"{text} ({decimal(removed.size)}){skipped}", soft_wrap=True)


def _remove_retired_trials(runs_dir: Path, sweeps_to_clean: list[str]) -> None:
    console = open_console(soft_wrap=True)
    for sweep in [require_sweep(name, runs_dir) for name in sweeps_to_clean]:
        removed = remove_retired_trials(sweep, runs_dir)
        size = decimal(sum(trial.size for trial in removed))
        console.print(f"{sweep}: removed {pluralize(len(removed), 'retired trial')} ({size})")


def _report_retired_trials(runs_dir: Path) -> None:
    console = open_console(soft_wrap=True)
    for sweep, trials in list_retired_trials(runs_dir).items():
        size = decimal(sum(trial.size for trial in trials))
        command = format_cli_command(f"doctor --remove-retired {sweep}", runs_dir)
        console.print(f"{sweep} has {pluralize(len(trials), 'retired trial')} ({size}): `{command}` deletes them")
        for trial in trials:
            console.print(f"  {trial.path} ({decimal(trial.size)}): {trial.progress}")

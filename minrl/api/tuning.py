"""Runs a tuning in this process, for `minrl tune` and for the process that `minrl.tune` starts."""

from dataclasses import replace
from pathlib import Path

from minrl.api.sweeping import SweepRequest, reject_sweep_name, run_sweep
from minrl.core.seeds import parse_seeds
from minrl.core.terminal import open_console
from minrl.extras.tuning.file import choose_tuned_file_path, write_tuned_sweep_file
from minrl.extras.tuning.search import add_search
from minrl.sweeps.grid.sweep_grid import Axes
from minrl.sweeps.run import submit


def run_tuning(
    request: SweepRequest,
    over: Axes | None,
    seeds: str | None,
    metric: str | None = None,
    is_dry_run: bool = False,
    details: bool = False,
) -> tuple[str, Path, int]:
    """Writes the sweep file with a search, and runs it. Returns the sweep's name, its file, and the exit code.

    over: by default three learning rates. is_dry_run, details: only prints the plan, as `minrl sweep` does.
    """
    reject_sweep_name(request, "minrl tune")
    original = request.build_submission()
    if metric is not None:
        original.spec.trainer.check_metric(metric, original.spec.evaluations)
    first_seeds = () if seeds is None else parse_seeds(seeds)
    submission = replace(original, spec=add_search(original.spec, over, first_seeds, metric, original.runs_dir))
    file, console = choose_tuned_file_path(original.spec), open_console()
    if is_dry_run:
        from minrl.api.dry_run import DryRunner  # only here, because a search needs no estimates

        return submission.spec.name, file, submit(submission, DryRunner(console, details=details))
    request.check_consent(submission)
    write_tuned_sweep_file(submission.spec, file)
    console.print(f"wrote {file}", soft_wrap=True)
    name, exit_code = run_sweep(replace(request, file=str(file)))
    return name, file, exit_code

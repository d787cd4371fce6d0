"""Runs a tuning in this process, for `minrl tune` and for the process that `minrl.tune` starts."""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from minrl.api.sweeping import SweepRequest, ignore_later_edits, reject_sweep_name
from minrl.core.seeds import parse_seeds
from minrl.core.terminal import open_console
from minrl.extras.tuning.file import choose_tuned_file_path
from minrl.extras.tuning.metric import check_tuning_metric
from minrl.extras.tuning.search import DEFAULT_LR_GRID, build_initial_grid, build_tuning_sweep, tune_sweep
from minrl.sweeps.grid.sweep_grid import Scalar
from minrl.sweeps.run import submit


def run_tuning(
    request: SweepRequest,
    over: Mapping[str, Sequence[Scalar]] | None,
    seeds: str,
    metric: str | None = None,
    is_dry_run: bool = False,
    details: bool = False,
) -> tuple[str, Path, int]:
    """Searches the best settings. Returns the name of the search's sweep, the tuned sweep file, and the exit code.

    over: by default three learning rates. is_dry_run, details: only prints the plan, as `minrl sweep` does.
    """
    reject_sweep_name(request, "minrl tune")
    submission, tuning_seeds = request.build_submission(), parse_seeds(seeds)
    grid = build_initial_grid(submission, over or DEFAULT_LR_GRID)
    search = replace(submission, spec=build_tuning_sweep(submission.spec, grid, tuning_seeds))
    if metric is not None:
        check_tuning_metric(metric, search.spec)
    file = choose_tuned_file_path(submission.spec)
    if is_dry_run:
        from minrl.api.dry_run import DryRunner  # only here, because a search needs no estimates

        submit(search, DryRunner(open_console(), details=details))
        return search.spec.name, file, 0
    request.confirm_training_again(search)
    request.check_consent(search)
    with ignore_later_edits(search):
        return search.spec.name, file, tune_sweep(submission, grid, tuning_seeds, file, open_console(), metric)

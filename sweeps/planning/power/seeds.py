"""Counts the seeds of a sweep, and warns if they are too few. Every sweep needs this, so it imports no pandas."""

from collections.abc import Sequence

import numpy as np
from rich.console import Console

from minrl.analysis.statistics.means import MIN_UNITS, choose_inference_scope, estimate_mean
from minrl.core.values import pluralize
from minrl.sweeps.file.spec import SweepSpec
from minrl.sweeps.planning.estimate.needs import print_warning
from minrl.sweeps.planning.trials import PlannedTrial


def count_independent_seeds(trials: Sequence[PlannedTrial]) -> int:
    """The independent units of a comparison: the seeds on all base models, or the base models if there are many."""
    units = {(str(trial.identity.axes.get("model.base_seed")), trial.identity.seed) for trial in trials}
    bases = [base for base, _ in units]
    return estimate_mean(np.zeros(len(bases)), bases, choose_inference_scope(bases)).n


def has_enough_seeds(trials: Sequence[PlannedTrial]) -> bool:
    """Whether the seeds allow a verdict."""
    return count_independent_seeds(trials) >= MIN_UNITS


def warn_if_too_few_seeds(spec: SweepSpec, trials: Sequence[PlannedTrial], console: Console) -> None:
    """Prints a warning if the sweep has something to compare, and its seeds allow no verdict."""
    if (len(spec.variants) > 1 or spec.all_axes) and not has_enough_seeds(trials):
        seeds = pluralize(count_independent_seeds(trials), "seed")
        print_warning(f"{seeds} cannot show any difference: a verdict needs at least {MIN_UNITS}", console)

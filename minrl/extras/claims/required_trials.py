"""Checks whether sweeps provide the runs for the tests of a claims file, and what these would cost.

Nothing is run, and no results are read. Trials are paired like their runs in `minrl claims`.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path

from rich.console import Console

from minrl.analysis.claims.catalogue import Claim, ClaimCatalogue
from minrl.analysis.claims.claims_file import find_claims_file, load_claims
from minrl.analysis.claims.roles import assign_roles
from minrl.analysis.compare.selection import check_comparable_settings, format_axis_suffix, select_compared_runs
from minrl.analysis.runs import UNTRAINED_SUFFIX, Runs
from minrl.analysis.runs.comparability import list_varied_settings
from minrl.analysis.runs.planned import PlannedRun, build_planned_runs
from minrl.analysis.runs.pool import pool_sweeps
from minrl.analysis.runs.untrained import add_untrained_variant
from minrl.core.errors import ConfigError, did_you_mean
from minrl.core.text_table import TextTable
from minrl.sweeps.file.spec import SweepSpec, find_sweep_file, load_spec
from minrl.sweeps.planning.estimate.totals import describe_cost
from minrl.sweeps.planning.trials import PlannedTrial, build_plan, expand_to_trials
from minrl.sweeps.storage.trial_reuse import find_reusable_trials


@dataclass(frozen=True)
class ClaimTrials:
    """The ids of the trials that a claim's tests compare, and the number of units in its smallest test."""

    claim: Claim
    trials: frozenset[str]
    units: int


def print_required_trials(claims_file: str, sweeps: Sequence[str], runs_dir: Path, console: Console) -> None:
    """Prints the claims in `claims_file` with the trials that each needs, and the cost of unfinished trials.

    sweeps: names of sweep files; by default those that the claims name.

    Raises `ConfigError`, with the claim and the test, if the sweeps do not provide the runs for a test.
    """
    path = find_claims_file(claims_file)
    catalogue = load_claims(path)
    sweep_names = sweeps or tuple(dict.fromkeys(sweep for claim in catalogue.claims for sweep in claim.sweeps))
    if not sweep_names:
        raise ConfigError(f"{path}: no claim names its sweeps: add `sweeps: [...]`, or name sweep files before --check")
    plans = {
        spec.name: (spec, expand_to_trials(spec, missing=[], runs_dir=runs_dir)) for spec in _load_specs(sweep_names)
    }
    requirements = list_required_trials(catalogue, [_build_runs_from_plan(*plan) for plan in plans.values()], str(path))
    rows = [
        (required.claim.id, required.claim.statement, len(required.trials), required.units) for required in requirements
    ]
    console.print(TextTable(["claim", "", "trials", "units"], rows, title=catalogue.title, framed=True))
    trials = {trial.identity.trial_id: trial for _, plan in plans.values() for trial in plan}
    needed = {name: trials[name] for required in requirements for name in sorted(required.trials)}
    done = find_reusable_trials(list(needed.values()), runs_dir)
    remaining = [trial for name, trial in needed.items() if name not in done]
    summary = f"{len(needed)} different trials, {len(done)} done"
    if remaining:
        commands = ", ".join(f"minrl sweep {name}" for name in sweep_names)
        summary += f"; the others take about {describe_cost(remaining, runs_dir)}: {commands}"
    console.print(summary, soft_wrap=True)


def list_required_trials(catalogue: ClaimCatalogue, sources: Sequence[Runs], error_prefix: str) -> list[ClaimTrials]:
    """What each claim needs from planned runs, including its secondary tests."""
    catalogue = catalogue.with_allowed_differences(list_varied_settings(sources))
    pooled = pool_sweeps(sources)
    catalogue = assign_roles(catalogue, pooled)
    runs = add_untrained_variant(pooled, catalogue.roles.values())
    catalogue = catalogue.for_variants(runs.variants)
    return [
        _find_claim_trials(claim, runs, catalogue, f"{error_prefix}: claim {claim.id}") for claim in catalogue.claims
    ]


def _find_claim_trials(claim: Claim, runs: Runs, catalogue: ClaimCatalogue, error_prefix: str) -> ClaimTrials:
    trials: set[str] = set()
    units: list[int] = []
    tests = [(owner, test) for owner in filter(None, (claim, catalogue.gain)) for test in (*owner.tests, *owner.beside)]
    for owner, test in tests:
        try:
            selection = select_compared_runs(runs, *catalogue.list_sides(test), test.at, catalogue.reference)
            check_comparable_settings(runs, selection, owner.may_differ or (), accept=False)
            if absent := selection.absent:
                hint = did_you_mean(absent[0], runs.variants)
                raise ConfigError(f"there is no trial of {', '.join(absent)}{format_axis_suffix(test.at)}{hint}")
        except ConfigError as error:
            raise ConfigError(f"{error_prefix}, {test.pair}: {error}") from error
        trials.update(
            trial for row in selection.pairs.values() for trial in row if not trial.endswith(UNTRAINED_SUFFIX)
        )
        units.append(len({pair_key.unit for pair_key in selection.pairs}))
    return ClaimTrials(claim, frozenset(trials), min(units))


def _load_specs(names: Iterable[str]) -> list[SweepSpec]:
    return [load_spec(find_sweep_file(name)) for name in names]


def _build_runs_from_plan(spec: SweepSpec, trials: Sequence[PlannedTrial]) -> Runs:
    planned = [
        PlannedRun(
            trial.identity.trial_id, trial.identity.variant, trial.identity.seed, trial.identity.axes, trial.config
        )
        for trial in trials
    ]
    return build_planned_runs(spec.name, build_plan(spec, trials, ""), planned)

"""Step 4 of `submit`: what a submission does with each trial, and the warnings about it. Every runner shows these."""

import os
import shlex
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from rich.console import Console

from minrl.core.nonfatal import warn_on_error
from minrl.core.terminal import escape_unprintable
from minrl.core.values import format_scalar, pluralize
from minrl.records.submissions import (
    read_submissions,
)
from minrl.sweeps.planning.code import describe_private_files, hash_uncopied_inputs
from minrl.sweeps.planning.estimate.needs import print_setting_warnings
from minrl.sweeps.planning.evaluations import describe_evaluations
from minrl.sweeps.planning.ledger import FINISHED_STATES
from minrl.sweeps.planning.plan_changes import (
    PlanComparison,
    TrialChange,
    count_changes,
    describe_edits,
    describe_kept_code,
    describe_mixed_code,
    format_changes,
)
from minrl.sweeps.planning.trials import (
    PlannedTrial,
    describe_setup,
)
from minrl.sweeps.running.options import RunOptions
from minrl.sweeps.running.planned_sweep import PlannedSweep, describe_resumed_retraining, review_edits


class PlanReport(NamedTuple):
    """lines: the notes, changes and edits. description: of the models and tasks. counts: such as "keep 6, add 3"."""

    lines: Sequence[str] = ()
    description: str = ""
    counts: str = ""


def build_plan_report(sweep: PlannedSweep, options: RunOptions) -> PlanReport:
    """Describes what the submission keeps, adds, continues, trains again and retires."""
    lines = [
        *_describe_earlier_code(sweep),
        *describe_mixed_code(sweep.trials),
        *describe_private_files(sweep.trials),
        *describe_resumed_retraining(sweep),
        *sweep.spec.edit_notes,
        *_describe_search(sweep),
        *describe_evaluations(sweep.evaluations, sweep.matches),
    ]
    description = counts = ""
    with warn_on_error("the list of changes"):
        changes = list_plan_changes(sweep)
        review = review_edits(sweep, options)
        lines += [*format_changes(changes), *describe_edits(review, sweep.matches)]
        counts = count_changes(changes, review.newly_accepted)
    with warn_on_error("the description of the sweep"):
        description = describe_setup(sweep.trials)
    return PlanReport(lines, description, counts)


class WorkCounts(NamedTuple):
    """The trials by what is left to do. Each text is empty without such trials, except for `to_run`."""

    num_done: int
    reused: str
    to_run: str
    to_evaluate: str


def count_work(sweep: PlannedSweep) -> WorkCounts:
    trained = [match for match in sweep.matches if match.is_trained and sweep.has_to_run(match.row)]
    num_evaluated = sum(bool(match.pending_evaluations) for match in trained)
    num_reused = len(trained) - num_evaluated
    untrained = sweep.bound_search(sweep.select_untrained(sweep.unfinished))
    return WorkCounts(
        num_done=sum(row.state in FINISHED_STATES for row in sweep.needed_rows),
        reused=f", {num_reused} done in other sweeps" if num_reused else "",
        to_run=f"{format_search_range(*map(len, untrained))} to run",
        to_evaluate=f", {num_evaluated} to evaluate" if num_evaluated else "",
    )


def print_plan(sweep: PlannedSweep, report: PlanReport, console: Console) -> None:
    work = count_work(sweep)
    counts = f"{work.num_done} done before{work.reused}, {work.to_run}{work.to_evaluate}"
    console.print(f"{sweep.spec.name}: {count_trials(sweep)}, {counts}", soft_wrap=True)
    for line in (*report.lines, report.description):
        console.print(line, soft_wrap=True)


def format_search_range(fewest: int, most: int) -> str:
    """``8``, or ``8 to 20`` if a search decides the number."""
    return str(most) if fewest == most else f"{max(fewest, 0)} to {most}"


def count_trials(sweep: PlannedSweep) -> str:
    fewest, most = map(len, sweep.bound_search(sweep.trials))
    return pluralize(most, "trial") if fewest == most else f"{fewest} to {most} trials"


def _describe_search(sweep: PlannedSweep) -> Iterator[str]:
    """The numbers that the search may still add to the listed ones."""
    if sweep.search is None or sweep.spec.search is None:
        return
    fewest, most = sweep.bound_search(sweep.trials)
    if len(fewest) < len(most):
        yield "the search decides the total: it starts with the listed values, and skips later seeds of those that lose"
    for key in sweep.spec.search["settings"]:
        entered = {(row.variant, row.axes.get(key)) for row in sweep.needed_rows}
        further = {
            trial.identity.axes[key]
            for trial in most
            if (trial.identity.variant, trial.identity.axes.get(key)) not in entered
        }
        if further:
            values = ", ".join(map(format_scalar, sorted(further)))
            yield f"if an end of the list is best, the search of {key} continues with: {values}"


def print_plan_warnings(sweep: PlannedSweep, options: RunOptions, console: Console) -> None:
    """Prints what may be a mistake in the trials that have to run."""
    with warn_on_error("the search for warnings"):
        print_setting_warnings(sweep.to_run, console, trains_here=not options.trains_elsewhere)
    if sweep.to_train and sweep.choices.single is None:
        with warn_on_error("the count of seeds"):
            from minrl.sweeps.planning.power.seeds import warn_if_too_few_seeds  # it needs SciPy

            warn_if_too_few_seeds(sweep.spec, sweep.trials, console)
    _print_archive_misses(sweep, console)


def _print_archive_misses(sweep: PlannedSweep, console: Console) -> None:
    """Prints why the archives of ``--reuse`` cannot replace the trials that have to be trained."""
    if not sweep.choices.reuse:
        return
    from minrl.sweeps.storage.archived_trials import explain_archive_misses  # pandas is slow to import

    trials = [trial for trial in sweep.to_train if trial.replacement is None]
    with warn_on_error("the explanation of what is not reused"):
        for line in explain_archive_misses(sweep.choices.reuse, trials):
            console.out(escape_unprintable(line), highlight=False)


def list_plan_changes(sweep: PlannedSweep) -> list[TrialChange]:
    """What the submission does with each trial."""
    comparison = PlanComparison(sweep.sweep_dir, sweep.spec.folder, sweep.has_to_run)
    changes = comparison.list_changes(sweep.matches)
    unneeded = set() if sweep.search is None else set(sweep.search.record["outcome"]["unneeded"])
    return [change for change in changes if change.row.trial_id not in unneeded]


def _describe_earlier_code(sweep: PlannedSweep) -> Iterator[str]:
    resumes, confirms = sweep.choices.resumes, sweep.choices.confirms
    if resumes is None:
        yield from describe_kept_code(sweep.trials)
        if confirms is not None:
            yield from _describe_unconfirmed_inputs(sweep.runs_dir / confirms.sweep, sweep.trials)
        return
    file = shlex.quote(os.path.relpath(sweep.spec.source))
    yield f"resumes submission {resumes.number}: to apply later edits, give its file {file} instead"


def _describe_unconfirmed_inputs(confirmed_dir: Path, trials: Sequence[PlannedTrial]) -> Iterator[str]:
    """A warning if data or private code have changed since the sweep that the trials confirm. These have no copy."""
    changed = set()
    for record in read_submissions(confirmed_dir, limit=1):
        earlier = {record.entries[name]["variant"]: submitted.inputs for name, submitted in record.trials.items()}
        for variant, trial in {trial.identity.variant: trial for trial in trials}.items():
            hashes = hash_uncopied_inputs(trial)
            changed |= {name for name, digest in earlier.get(variant, {}).items() if hashes.get(name, digest) != digest}
    if changed:
        names = escape_unprintable(", ".join(sorted(changed)))
        yield f"warning: {names} changed after {confirmed_dir.name} was submitted: the new seeds get the new version"

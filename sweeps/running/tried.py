"""Records the results that an edit of the sweep file leaves behind, so that verdicts remember them."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from itertools import chain
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

from minrl.config import TrialConfig
from minrl.config.compose import config_to_dict, flatten_config_dict
from minrl.core.nonfatal import warn_on_error
from minrl.records.directory import TrialRecord
from minrl.records.plan import EMPTY_PLAN, Plan, read_intact_plan
from minrl.records.repair import read_status_despite_loss
from minrl.records.tried import TriedCell, TriedTrial, hash_inputs
from minrl.sweeps.planning.history import StoredTrial, SweepHistory, read_history, read_stored_trials
from minrl.sweeps.planning.ledger import list_trial_folders
from minrl.sweeps.planning.plan_settings import read_planned_configs, read_planned_inputs, with_seeds
from minrl.sweeps.planning.trials import PlannedTrial
from minrl.trainer.recording.resuming import has_more_steps

if TYPE_CHECKING:
    from minrl.analysis.runs import Runs
    from minrl.sweeps.storage.archived_trials import ArchivedTrial


def list_tried_cells(
    history: SweepHistory, trials: Sequence[PlannedTrial], archived: Collection[ArchivedTrial]
) -> list[TriedCell]:
    """The entry ``tried`` of the plan that has `trials`. archived: the work of those that come from archives.

    Once a finished trial leaves the plan, all finished cells are recorded, because its lead is known only from them.
    """
    cells = list((history.plan or EMPTY_PLAN).get("tried", ()))
    reused = [trial.elsewhere.folder for trial in trials if trial.elsewhere and trial.elsewhere.folder]
    planned = {(trial.identity.trial_id, trial.config.trainer.steps) for trial in trials}

    def leaves_results(finished: Sequence[_FinishedCell]) -> bool:
        return any(_name_result(cell, trial) not in planned for cell, _ in finished for trial in cell["trials"])

    if _may_leave_results(history, trials):
        finished = _select_unrecorded(_read_finished_cells(history), cells)
        if leaves_results(finished):
            cells += _add_scores(finished)
    for source in (*_iter_reused_sweeps(reused), *_iter_archived_sweeps(archived)):
        earlier, finished = source.select_seen()
        if earlier or leaves_results(finished):
            inherited = [*earlier, *_add_scores(_select_unrecorded(finished, earlier))]
            renamed: list[TriedCell] = [{**cell, "variant": f"{source.name}/{cell['variant']}"} for cell in inherited]
            cells += [cell for cell in renamed if cell not in cells]
    return cells


def list_source_plans(trials: Sequence[PlannedTrial]) -> list[tuple[Plan, list[str]]]:
    """The plan of each sweep and archive that has some of these trials, with their ids."""
    sources: dict[Path | int, tuple[Plan, list[str]]] = {}
    for trial in trials:
        if (work := trial.elsewhere) is not None:
            key = id(work.plan) if work.folder is None else work.folder.parent
            if key not in sources:
                sources[key] = work.plan or EMPTY_PLAN, []
            sources[key][1].append(trial.identity.trial_id)
    return list(sources.values())


# A cell without scores, and what has them: the folders of its trials, or the runs of an archive.
type _FinishedCell = tuple[TriedCell, list[Path] | Runs]


class _Source(NamedTuple):
    """A sweep or an archive from which trials are reused. variants: theirs. finished: all of its cells."""

    name: str
    plan: Plan
    variants: Collection[str]
    finished: Sequence[_FinishedCell]

    def select_seen(self) -> tuple[list[TriedCell], list[_FinishedCell]]:
        """Its recorded and its finished cells that count for the new sweep.

        A sweep that takes several variants repeats a comparison, so it inherits all tries. One that takes only a
        baseline is a new study, and inherits the choice of that variant's values.
        """
        recorded, finished = list(self.plan.get("tried", ())), list(self.finished)
        if len(self.variants) > 1:
            return recorded, finished
        finished = [(cell, source) for cell, source in finished if cell["variant"] in self.variants]
        ids = {trial["trial_id"] for cell, _ in finished for trial in cell["trials"]}
        names = {cell["variant"] for cell in recorded for trial in cell["trials"] if trial["trial_id"] in ids}
        return [cell for cell in recorded if cell["variant"] in {*names, *self.variants}], finished


def _may_leave_results(history: SweepHistory, trials: Sequence[PlannedTrial]) -> bool:
    """Decides without reading a trial."""
    steps = {trial.directory: trial.config.trainer.steps for trial in trials}
    earlier = {entry["directory"]: entry.get("steps") for entry in (history.plan or EMPTY_PLAN)["trials"]}
    names = (folder.name for folder in list_trial_folders(history.sweep_dir))
    return any(name not in steps or earlier.get(name, steps[name]) != steps[name] for name in names)


def _read_finished_cells(history: SweepHistory) -> list[_FinishedCell]:
    grouped: dict[str, tuple[TriedCell, list[Path]]] = {}
    repeats, known = Counter[tuple[str, int, int]](), set[str]()
    for stored in filter(_is_finished, read_stored_trials(history)):
        identity, config, inputs = stored.identity, stored.config, hash_inputs(stored.submitted_inputs)
        if identity.trial_id not in known:
            known.add(identity.trial_id)
            plan = history.plan if stored.is_planned or stored.submission is None else stored.submission.plan
            cell = _make_cell(plan or EMPTY_PLAN, identity.variant, identity.axes, config)
            # A cell may have been trained with several versions of its code, and one seed must not occur twice.
            place = repr((cell, identity.axes, inputs)), identity.seed, config.model.base_seed
            repeats[place] += 1
            cell, folders = grouped.setdefault(f"{place[0]} {repeats[place]}", (cell, []))
            cell["trials"].append(_make_trial(identity.trial_id, identity.seed, config.model.base_seed, inputs))
            folders.append(stored.folder)
    return list(grouped.values())


def _is_finished(trial: StoredTrial) -> bool:
    status = read_status_despite_loss(TrialRecord(trial.folder))
    return status is not None and status.state.final and not has_more_steps(status, trial.config.trainer.steps)


def _make_cell(plan: Plan, variant: str, axes: Mapping[str, Any], config: TrialConfig) -> TriedCell:
    from minrl.analysis.runs.axis_rules import list_planned_best_axes  # pandas is slow to import
    from minrl.analysis.runs.contents import are_standard_settings

    settings = config_to_dict(with_seeds(config, 0, 0))
    chosen = list_planned_best_axes(plan, axes, are_standard_settings(flatten_config_dict(settings)))
    return {"variant": variant, "settings": settings, "headline": "", "trials": [], "chosen": chosen}


def _make_trial(trial_id: str, seed: int, base_seed: int, inputs: str) -> TriedTrial:
    return {"trial_id": trial_id, "seed": seed, "base_seed": base_seed, "inputs": inputs, "scores": {}}


def _iter_reused_sweeps(folders: Collection[Path]) -> Iterator[_Source]:
    """Each sweep that has trained some of these trials."""
    for sweep_dir in sorted({folder.parent for folder in folders}):
        if (plan := read_intact_plan(sweep_dir)) is not None:
            variants = {TrialRecord(folder).identity().variant for folder in folders if folder.parent == sweep_dir}
            yield _Source(sweep_dir.name, plan, variants, _read_finished_cells(read_history(sweep_dir)))


def _iter_archived_sweeps(archived: Collection[ArchivedTrial]) -> Iterator[_Source]:
    """`_iter_reused_sweeps` for the trials of archives."""
    for runs in {id(trial.runs): trial.runs for trial in archived}.values():
        plan = runs.plan or EMPTY_PLAN
        variants = {trial.row["variant"] for trial in archived if trial.runs is runs}
        bases = dict(zip(runs.read_column("trial_id"), runs.read_column("model.base_seed"), strict=True))
        configs = read_planned_configs(plan)
        grouped: dict[str, TriedCell] = {}
        for entry in plan["trials"]:
            if entry["directory"] in configs and entry["trial_id"] in bases:
                cell = _make_cell(plan, entry["variant"], entry["axes"], configs[entry["directory"]])
                inputs = hash_inputs(read_planned_inputs(plan, entry["directory"], None))
                trial = _make_trial(entry["trial_id"], entry["seed"], int(bases[entry["trial_id"]] or 0), inputs)
                grouped.setdefault(repr(cell), cell)["trials"].append(trial)
        yield _Source(runs.sweep, plan, variants, [(cell, runs) for cell in grouped.values()])


def _name_result(cell: TriedCell, trial: TriedTrial) -> tuple[str, int]:
    return trial["trial_id"], cell["settings"]["trainer"]["steps"]


def _select_unrecorded(finished: Sequence[_FinishedCell], recorded: Sequence[TriedCell]) -> list[_FinishedCell]:
    """The cells with only those trials that have no record under their name and at their length."""
    known = {(cell["variant"], _name_result(cell, trial)) for cell in recorded for trial in cell["trials"]}
    selected: list[_FinishedCell] = []
    for cell, source in finished:
        trials = [trial for trial in cell["trials"] if (cell["variant"], _name_result(cell, trial)) not in known]
        if trials:
            selected.append(({**cell, "trials": trials}, source))
    return selected


def _add_scores(finished: Sequence[_FinishedCell]) -> Iterator[TriedCell]:
    """A cell whose scores cannot be read is still recorded as tried."""
    from minrl.analysis.compare.recorded_scores import measure_recorded_scores  # pandas is slow to import
    from minrl.analysis.runs import ALL_KEYS
    from minrl.analysis.runs.load import load_trials

    short = _list_short_trials(finished)
    for cell, source in finished:
        scores: Mapping[str, dict[str, float]] = {}
        states: Mapping[str, str] = {}
        with warn_on_error(f"the record of the former scores of {cell['variant']}"):
            if (runs := load_trials(source, ALL_KEYS) if isinstance(source, list) else source) is not None:
                cell["headline"], scores = measure_recorded_scores(runs)
                scores = {trial_id: own for trial_id, own in scores.items() if trial_id not in short}
                states = dict(zip(runs.read_column("trial_id"), runs.read_column("state"), strict=True))
        trials: list[TriedTrial] = [{**trial, "scores": scores.get(trial["trial_id"], {})} for trial in cell["trials"]]
        for trial in trials:
            if states.get(trial["trial_id"]) == "diverged":
                trial["diverged"] = True
        yield {**cell, "trials": trials}


def _list_short_trials(finished: Sequence[_FinishedCell]) -> set[str]:
    """The ids of those that a custom trainer has ended earlier than at the other values of their search."""
    from minrl.analysis.compare.value_faults import list_unmeasured_runs  # pandas is slow to import
    from minrl.analysis.runs import ALL_KEYS
    from minrl.analysis.runs.load import load_trials

    searches: dict[tuple[str, str, tuple[str, ...]], list[list[Path]]] = {}
    for cell, source in finished:
        if isinstance(source, list) and (axes := tuple(cell.get("chosen", ()))):
            searches.setdefault((cell["variant"], cell["trials"][0]["inputs"], axes), []).append(source)
    short: set[str] = set()
    for (variant, _, axes), cells in searches.items():
        with warn_on_error(f"the record of the former scores of {variant}"):
            if len(cells) > 1 and (runs := load_trials(list(chain(*cells)), ALL_KEYS)) is not None:
                ids = dict(zip(runs.read_column("run_id"), runs.read_column("trial_id"), strict=True))
                short.update(ids[run_id] for run_id in list_unmeasured_runs(runs, axes))
    return short

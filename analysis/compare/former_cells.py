"""Finds the other values and lengths with which a run's variant was trained before its sweep file was edited.

A recorded cell belongs to a variant if it had the variant's name, also before a renaming, and differs only in settings
that can be tuned. A cell of another name belongs to it if only its learning rate differs, and it has left the file.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import compress
from typing import Any, NamedTuple

from minrl.analysis.measures.evaluation_settings import is_training_length
from minrl.analysis.runs import UNTRAINED_SUFFIX, Runs
from minrl.analysis.runs.axis_rules import is_learning_rate, is_tunable_setting
from minrl.analysis.runs.comparability import IGNORED_SETTINGS
from minrl.analysis.runs.contents import are_standard_settings, name_setting_column
from minrl.analysis.runs.replicates import BASE_SEED
from minrl.analysis.runs.stores.history import matches_any_glob
from minrl.config.compose import flatten_config_dict
from minrl.config.schema import operational_settings
from minrl.config.stored_settings import upgrade_settings
from minrl.core.masking import is_masked
from minrl.core.values import parse_scalar
from minrl.records.plan import Plan, make_cell_key, read_cell_settings
from minrl.records.tried import TriedCell, TriedTrial, hash_inputs

Values = tuple[tuple[str, Any], ...]  # settings, named as an axis would be
_STEPS = "trainer.steps"


class FormerResult(NamedTuple):
    """A former trial, as one run sees it.

    own: the run's cell at that time, with the same seed, length, code and data; None if it was not recorded.
    is_like_run: the run itself has that length, code and data.
    """

    trial: TriedTrial
    own: TriedTrial | None
    is_like_run: bool

    @property
    def seeds(self) -> tuple[int, int]:
        return self.trial["seed"], self.trial["base_seed"]


@dataclass(frozen=True)
class FormerCell:
    """A recorded cell, as one run sees it.

    values: its settings that differ from the run's, apart from the length. present: the run's values of these.
    length: its length of training; empty if it is that of the run.
    result: None if it lacks the run's seed. results: those of all its seeds.
    is_choice: it has left the file, and the file does not treat these settings as a condition of all variants.
    chosen: the settings of which minrl chose its variant's best value at that time.
    """

    values: Values
    present: Values
    length: Values
    result: FormerResult | None
    results: Sequence[FormerResult]
    is_choice: bool
    chosen: frozenset[str]


class CellSettings(NamedTuple):
    """The settings that can change a result. length: those that say how long the training is.

    chosen: the names of those of which minrl chose the best value. Only recorded cells have any.
    """

    values: dict[str, Any]
    length: Values
    of_command: bool
    chosen: frozenset[str] = frozenset()


def has_tried_cells(runs: Runs) -> bool:
    return any(part.plan and part.plan.get("tried") for part in runs.pooled_from or (runs,))


def find_former_cells(runs: Runs) -> Mapping[str, Sequence[FormerCell]]:
    """By run id. It includes the run's own cell, if that was recorded."""
    return runs.cached(FormerCell, lambda: dict(_iter_former_cells(runs)))


def _iter_former_cells(runs: Runs) -> Iterator[tuple[str, list[FormerCell]]]:
    if (history := read_trial_history(runs)) is not None:
        for run_id, trial_id, seeds in list_seeds(runs):
            yield run_id, history.list_former_cells(trial_id, *seeds)


def list_seeds(runs: Runs) -> list[tuple[str, str, tuple[int, int]]]:
    """The id of each trained run, that of its trial, and its seed with that of its base model."""
    columns = map(runs.read_column, ("run_id", "trial_id", "seed", BASE_SEED))
    return [
        (run_id, trial_id, (seed, runs.base_origins.get(int(base or 0), int(base or 0))))
        for run_id, trial_id, seed, base in zip(*columns, strict=True)
        if not run_id.endswith(UNTRAINED_SUFFIX)
    ]


def read_trial_history(runs: Runs) -> TrialHistory | None:
    """None if no edit has left a result behind."""
    if not has_tried_cells(runs):
        return None
    plans = [part.plan for part in runs.pooled_from or (runs,) if part.plan]
    return runs.cached(TrialHistory, lambda: TrialHistory(plans, runs.until))


class TrialHistory:
    """The recorded and the planned cells of pooled sweeps. until: the step at which their runs are read."""

    def __init__(self, plans: Sequence[Plan], until: int | None) -> None:
        self._until = until
        tried = ((cell, _read_tried_settings(cell)) for plan in plans for cell in plan.get("tried", ()))
        self.tried = [pair for pair in tried if until is None or dict(pair[1].length).get(_STEPS, 0) <= until]
        self._cells: list[tuple[str, CellSettings]] = []  # the planned ones, each with its variant
        self._trials: dict[str, tuple[int, str]] = {}  # by id, the index of its cell and the hash of its inputs
        self._former: dict[tuple[int, str], list[FormerCell]] = {}  # by the entries of `_trials`
        for plan in plans:
            if "settings" in plan:
                self._add_planned_cells(plan)

    def _add_planned_cells(self, plan: Plan) -> None:
        cells, indices = read_cell_settings(plan), {}
        for entry in plan["trials"]:
            key = make_cell_key(entry["variant"], entry["axes"])
            if key not in cells:  # a value of an axis is masked
                continue
            if key not in indices:
                indices[key] = len(self._cells)
                self._cells.append((entry["variant"], _read_settings(cells[key], self._until)))
            inputs = plan["settings"].get("inputs", {}).get(entry["directory"], {})
            self._trials[entry["trial_id"]] = indices[key], hash_inputs(inputs)

    def find_planned(self, trial_id: str) -> tuple[CellSettings, str] | None:
        """The settings of a planned trial, and the hash of its inputs."""
        if trial_id not in self._trials:
            return None
        index, inputs = self._trials[trial_id]
        return self._cells[index][1], inputs

    def list_planned(self, variant: str) -> list[tuple[CellSettings, str]]:
        """`find_planned` for each cell of a variant."""
        keys = dict.fromkeys(self._trials.values())
        return [(self._cells[index][1], inputs) for index, inputs in keys if self._cells[index][0] == variant]

    def find_present_variant(self, name: str) -> str | None:
        """The variant that once had this name; None if it was removed."""
        variants = dict.fromkeys(variant for variant, _ in self._cells)
        if same := [own for own in (name, name.rpartition("/")[2]) if own in variants]:
            return same[0]
        renamed = [variant for variant in variants if name in self._list_former_names(variant)]
        return renamed[0] if len(renamed) == 1 else None

    def list_former_cells(self, trial_id: str, seed: int, base_seed: int) -> list[FormerCell]:
        if trial_id not in self._trials:
            return []
        key = self._trials[trial_id]
        if key not in self._former:
            self._former[key] = list(self._iter_cells(*key))
        found = []
        for cell in self._former[key]:
            with_seed = (result for result in cell.results if result.seeds == (seed, base_seed))
            found.append(replace(cell, result=next(with_seed, None)))
        return found

    def _iter_cells(self, index: int, inputs: str) -> Iterator[FormerCell]:
        variant, own = self._cells[index]
        for cell, settings, is_choice in self._iter_relatives(variant, own):
            results = []
            for trial in cell["trials"]:
                is_like_run = (trial["inputs"], settings.length) == (inputs, own.length)
                own_trial = self._find_trial_like(trial, own.values, settings.length)
                results.append(FormerResult(trial, own_trial, is_like_run))
            names = _list_differences(settings, own)
            values, present = (tuple((name, side.values.get(name)) for name in names) for side in (settings, own))
            length = () if settings.length == own.length else settings.length
            yield FormerCell(values, present, length, None, results, is_choice, settings.chosen)

    def _find_trial_like(self, other: TriedTrial, values: Mapping[str, Any], length: Values) -> TriedTrial | None:
        cells = (cell for cell, settings in self.tried if (settings.values, settings.length) == (values, length))
        wanted = other["seed"], other["base_seed"], other["inputs"]
        trials = (trial for cell in cells for trial in cell["trials"])
        return next((trial for trial in trials if (trial["seed"], trial["base_seed"], trial["inputs"]) == wanted), None)

    def _iter_relatives(self, variant: str, own: CellSettings) -> Iterator[tuple[TriedCell, CellSettings, bool]]:
        former_names = self._list_former_names(variant)
        for cell, settings in self.tried:
            names = _list_differences(settings, own)
            planned_in = {name for name, planned in self._cells if planned.values == settings.values}
            is_rate = all(map(is_learning_rate, names))
            if cell["variant"] in former_names:
                pairs = ((name, [settings.values.get(name), own.values.get(name)]) for name in names)
                is_related = all(is_tunable_setting(name, values, not own.of_command) for name, values in pairs)
            else:
                is_related = is_rate and not planned_in
            if is_related and not (names and variant in planned_in):
                yield cell, settings, not planned_in and (is_rate or any(map(self._varies_in_plan, names)))

    def _list_former_names(self, variant: str) -> set[str]:
        """Two names are of one variant if they have had equal settings."""
        names, known = {variant}, [settings.values for name, settings in self._cells if name == variant]
        while True:
            is_own = [cell["variant"] in names or settings.values in known for cell, settings in self.tried]
            own = list(compress(self.tried, is_own))
            new_names = {cell["variant"] for cell, _ in own} - names
            new_values = [settings.values for _, settings in own if settings.values not in known]
            if not new_names and not new_values:
                return names
            names |= new_names
            known += new_values

    def _varies_in_plan(self, name: str) -> bool:
        return len({repr(settings.values.get(name)) for _, settings in self._cells}) > 1


def _read_tried_settings(cell: TriedCell) -> CellSettings:
    settings = _read_settings(cell["settings"])
    chosen = map(name_setting_column, cell["chosen"]) if "chosen" in cell else filter(is_learning_rate, settings.values)
    return settings._replace(chosen=frozenset(chosen))


def _read_settings(content: Mapping[str, Any], until: int | None = None) -> CellSettings:
    ignored = (*IGNORED_SETTINGS, *operational_settings() - {_STEPS})
    values, length = {}, {}
    flat: dict[str, Any] = flatten_config_dict(upgrade_settings(content))
    for key, value in flat.items():
        name = name_setting_column(key)
        value = parse_scalar(value) if name != key else value
        if key == _STEPS:
            length[name] = value if until is None else min(flat[key], until)
        elif name != key and is_training_length(name):
            length[name] = value
        elif not matches_any_glob(key, ignored) and not (isinstance(value, str) and is_masked(value, name)):
            values[name] = value
    return CellSettings(values, tuple(sorted(length.items())), not are_standard_settings(flat))


def _list_differences(first: CellSettings, second: CellSettings) -> list[str]:
    return sorted(name for name in {*first.values, *second.values} if first.values.get(name) != second.values.get(name))

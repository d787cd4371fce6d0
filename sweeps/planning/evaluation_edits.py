"""Turns an edit of the evaluation in a sweep's `overrides` into a named evaluation, so that it trains nothing again.

The sweep keeps the overrides that it has planned, also for new seeds and variants. So all trials have the planned
evaluation, and the same training rows, which depend on the held-out sets.
"""

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from minrl.config import TrialConfig
from minrl.config.compose import compose, flatten_config, override_key
from minrl.config.schema import operational_settings
from minrl.core.errors import ConfigError
from minrl.core.file_hashes import hash_json
from minrl.core.masking import mask_for_name
from minrl.core.values import pluralize
from minrl.records.plan import Plan
from minrl.sweeps.file.spec import MAX_LABEL_LENGTH, SweepSpec
from minrl.sweeps.grid.overrides import format_override, format_override_value
from minrl.sweeps.planning.history import SweepHistory
from minrl.sweeps.planning.ledger import TrialRow, TrialState
from minrl.sweeps.planning.plan_settings import read_planned_inputs
from minrl.sweeps.planning.trials import PlannedTrial
from minrl.trainer.custom_code.static_analysis import names_used_by_custom_code
from minrl.trainer.custom_code.task_loading import data_paths, open_task
from minrl.trainer.evaluation.named import FINAL_SETTINGS, HELDOUT_SETS
from minrl.trainer.evaluation.settings import is_dataset_task
from minrl.trainer.recording.input_hashes import hash_trial_data
from minrl.trainer.recording.recipes import Recipe, diff_settings

_MAX_NAME_LENGTH = MAX_LABEL_LENGTH - 10
_COLUMNS = "task.params.columns."
_HELDOUT_KEY = re.compile(r"task\.params\.(eval(\..+)?|group_by|columns\.(?!train(\.|$)).+)")


@dataclass(frozen=True)
class EvaluationEdit:
    """spec: the sweep with the planned values of the edited `keys`. planned, edited: a trial before and after it."""

    spec: SweepSpec
    keys: frozenset[str]
    planned: TrialConfig
    edited: TrialConfig

    def keeps_work(self, row: TrialRow) -> bool:
        """Whether a trial of `spec` has work that the edit would cost. Some settings count only at a trial's end."""
        if self.keys <= operational_settings():
            return row.is_trained or row.state is TrialState.running
        return row.state is not TrialState.planned and (row.step > 0 or row.state is TrialState.running)

    def changes_training(self, trial: PlannedTrial) -> bool:
        """Whether the trial's steps may depend on the edit: through a stop rule, or through code that reads it."""
        config = trial.config
        rules = [*config.trainer.stop_at, *config.trainer.stop_below]
        if self.keys - operational_settings() and any(metric.startswith("val/") for metric in rules):
            return True
        names = set() if config.algorithm.step is None else names_used_by_custom_code(config)
        return "config" in names and any(names.issuperset(key.split(".")[:2]) for key in self.keys)

    def accept(self) -> SweepSpec:
        """`spec` with the edit as a named evaluation. Raises `ConfigError` if a planned held-out set is gone."""
        gone = [path for path in data_paths(self.planned.task, "eval").values() if not path.exists()]
        if gone and HELDOUT_SETS in self.keys:
            raise ConfigError(
                f"{gone[0]} is gone, but the trials began with this benchmark, which decides their training rows: "
                "restore it to evaluate without training, or add --retrain"
            )
        settings = self._list_settings()
        name = next((name for name, other in self.spec.evaluations.items() if other == settings), None)
        if name is None:
            name = name_evaluation(self._list_set_words(), settings, self.spec.evaluations)
        notes = [f"the edit of {', '.join(sorted(self.keys))} is the evaluation {name}; the planned one stays"]
        if HELDOUT_SETS in self.keys and (difference := self._describe_training_difference()):
            notes.append(
                f"warning: benchmarks also decide the training rows, and {difference}. All trials keep the rows "
                "of the planned sets, also new seeds. Add --retrain to train as the file now says"
            )
        return replace(self.spec, evaluations={**self.spec.evaluations, name: settings}, edit_notes=tuple(notes))

    def _list_settings(self) -> tuple[str, ...]:
        """Those that give the planned trial the edited evaluation."""
        values = flatten_config(self.edited)
        settings = [format_override(key, values[key]) for key in sorted(self.keys - {HELDOUT_SETS})]
        if HELDOUT_SETS not in self.keys:
            return tuple(settings)
        params, names = self.edited.task.params, self._select_sets()
        sets: Any = params["eval"]
        if isinstance(sets, Mapping):
            sets = {name: path for name, path in sets.items() if name in names}
        elif not isinstance(sets, str):
            sets = [path for path in sets if Path(path).name in names]
        settings.append(f"{HELDOUT_SETS}={format_override_value(sets)}")
        for name, columns in (params.get("columns") or {}).items():
            if name in {*names, *(Path(file).stem for file in names)}:
                settings.append(f"{_COLUMNS}{name}={format_override_value(dict(columns))}")
        if params.get("group_by") != self.planned.task.params.get("group_by"):
            settings.append(format_override("task.params.group_by", params.get("group_by")))
        return tuple(settings)

    def _select_sets(self) -> list[str]:
        """Only the added sets, if the others would get the same responses again. Otherwise all."""
        before, after = data_paths(self.planned.task, "eval"), data_paths(self.edited.task, "eval")
        added = [name for name in after if name not in before]
        only_adds = self.keys == {HELDOUT_SETS} and before.items() <= after.items()
        return added if added and only_adds and self.edited.evaluation.final_problems is None else list(after)

    def _list_set_words(self) -> list[str]:
        if HELDOUT_SETS not in self.keys:
            return []
        before, after = data_paths(self.planned.task, "eval"), data_paths(self.edited.task, "eval")
        added = [Path(name).stem for name in after if name not in before]
        if added and len(added) == len(self._select_sets()):
            return added
        words = [f"with_{name}" for name in added]
        words += [f"new_{Path(name).stem}" for name in after if before.get(name, after[name]) != after[name]]
        return words + [f"without_{Path(name).stem}" for name in before if name not in after] or ["columns"]

    def _describe_training_difference(self) -> str | None:
        with open_task(self.planned.task) as task:
            planned = {problem.id for problem in task.train()}
        try:
            with open_task(self.edited.task) as task:
                edited = {problem.id for problem in task.train()}
        except ConfigError as error:
            return f"a new sweep would reject the edited ones ({error})"
        return f"the edit changes {pluralize(len(planned ^ edited), 'row')}" if planned != edited else None


def iter_evaluation_edits(spec: SweepSpec, history: SweepHistory) -> Iterator[EvaluationEdit]:
    """The file's edit of the evaluation, if it has one. Then the part of it that concerns unfinished trials, too."""
    plan = history.plan
    if plan is None or plan["scale"] != spec.scale:
        return
    earlier = tuple(plan["overrides"])
    if [item for item in earlier if _get_group(item)] == [item for item in spec.overrides if _get_group(item)]:
        return
    if (edit := _find_edit(spec, plan, {*FINAL_SETTINGS, HELDOUT_SETS})) is None:
        return
    yield edit
    lasting = edit.keys - operational_settings()
    if lasting and lasting != edit.keys:
        yield replace(edit, spec=_restore_overrides(spec, earlier, lasting), keys=lasting)


def _find_edit(spec: SweepSpec, plan: Plan, groups: Collection[str]) -> EvaluationEdit | None:
    """The edit as the first variant gets it that does not replace these settings by its own."""
    restored = _restore_overrides(spec, plan["overrides"], groups)
    directories = {entry["variant"]: entry["directory"] for entry in plan["trials"]}
    for variant in (name for name in spec.variants if name in directories):
        try:
            planned, edited = (compose(version.list_trial_overrides(variant, {})) for version in (restored, spec))
        except ConfigError:  # planning the file reports its mistakes
            return None
        inputs = hash_trial_data(planned) | read_planned_inputs(plan, directories[variant], None)
        changed = diff_settings(Recipe(planned, inputs), Recipe(edited, hash_trial_data(edited)))
        keys = frozenset(filter(None, map(_get_group, changed)))
        if HELDOUT_SETS in keys and not (is_dataset_task(edited.task) and edited.task.params.get("eval")):
            return None  # the held-out problems would be a part of what the trials have trained on
        if edited.evaluation.final_k is None and keys <= operational_settings():
            return None  # nothing is to be evaluated
        if keys:
            return EvaluationEdit(_restore_overrides(spec, plan["overrides"], keys), keys, planned, edited)
    return None


def _restore_overrides(spec: SweepSpec, earlier: Sequence[str], groups: Collection[str]) -> SweepSpec:
    """The sweep with the `earlier` overrides of these groups. Without other edits, their order is restored, too."""
    others = [item for item in spec.overrides if _get_group(item) not in groups]
    if others == [item for item in earlier if _get_group(item) not in groups]:
        return replace(spec, overrides=tuple(earlier))
    return replace(spec, overrides=(*others, *(item for item in earlier if _get_group(item) in groups)))


def _get_group(override: str) -> str | None:
    """The key of a setting of the final evaluation, `HELDOUT_SETS` for all that concern these, and otherwise None."""
    key = override_key(override)
    if key in FINAL_SETTINGS:
        return key
    return HELDOUT_SETS if _HELDOUT_KEY.fullmatch(key) else None


def name_evaluation(words: Sequence[str], settings: Sequence[str], taken: Collection[str] = ()) -> str:
    """A name such as ``svamp_temperature-0.6``. `words` stand for the held-out sets among `settings`."""
    parts, masked = mask_for_name(list(words)), mask_for_name(list(settings))
    for setting in masked:
        key, value = override_key(setting), setting.partition("=")[2]
        if _get_group(setting) != HELDOUT_SETS:
            parts.append(f"{key.rpartition('.')[2].removeprefix('final_')}-{value.strip(chr(39))}")
    name = re.sub(r"[^A-Za-z0-9_.-]", "_", "_".join(parts)).lstrip("_.-") or "other"
    if len(name) > _MAX_NAME_LENGTH and masked != list(settings):  # the cut must not make two masks equal
        name = f"{name[: _MAX_NAME_LENGTH - 9]}-{hash_json([parts, masked])[:8]}"
    name = name[:_MAX_NAME_LENGTH]
    while name in taken:
        name += "_edited"
    return name

"""Which of a trial's stored results count: those that the sweep's newest plan asks for.

A result is stored with a *key*, the hash of what was measured. The plan maps names to keys. So an edit hides a result
and an undo shows it again, although no file of the trial changes.
"""

import os
from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import lru_cache
from pathlib import Path
from typing import Any, Self

from minrl.core.file_hashes import hash_json
from minrl.core.file_versions import read_file_stamp
from minrl.core.masking import MASK, mask_digest, mask_secrets
from minrl.records.directory import ENDS_DIR
from minrl.records.plan import EMPTY_PLAN, PLAN_FILE, SUBMISSIONS_DIR, Plan, PlanEntry, read_intact_plan
from minrl.records.upgrade import list_former_result_keys

_KEY_PREFIX = "r-"
HEADLINE = ""  # in place of a name: the evaluation whose metrics have no prefix
NO_FOLDER = "hidden/"  # where readers look for the tables of a name whose own folder has a result that does not count


def make_result_key(measured: Mapping[str, Any]) -> str:
    """The key for all that an evaluation measures. It reveals no secret, and a new API key does not change it."""
    return _KEY_PREFIX + hash_json(mask_secrets(measured))


def is_resolved_key(key: str) -> bool:
    """Whether it is from `make_result_key`. Earlier releases hashed only an evaluation's own settings, as text."""
    return key.startswith(_KEY_PREFIX)


def mask_result_key(key: str, settings: object) -> str:
    """A key as it may leave the runs folder. That of an earlier release may be the hash of a secret in `settings`."""
    return key if is_resolved_key(key) else mask_digest(key, settings)


@dataclass(frozen=True)
class PlannedResults:
    """The keys of one trial's results, by name. Only a custom trainer has one for `HEADLINE`.

    is_complete: other names show nothing. Otherwise, as for a trial outside the plan, each shows its newest result.
    """

    keys: Mapping[str, str] = field(default_factory=dict)
    is_complete: bool = False

    @classmethod
    def from_entry(cls, entry: PlanEntry, plan: Plan = EMPTY_PLAN) -> Self:
        """Those of one of the trials of `plan`."""
        if "results" in entry:
            return cls(entry["results"], is_complete=True)
        return cls(list_former_result_keys(entry, plan))

    def shows_any(self, name: str) -> bool:
        """Whether the plan leaves open which result this name shows."""
        return not self.is_complete and name not in self.keys

    def shows(self, name: str, key: str) -> bool:
        """Whether a result counts that MLflow or an archive has under this name.

        Two keys of an earlier release cannot be compared if one is masked, because it was made from a secret.
        """
        if name not in self.keys:
            return not self.is_complete
        pair = (key, self.keys[name])
        return key == self.keys[name] or (any(MASK in one for one in pair) and not any(map(is_resolved_key, pair)))


def read_planned_results(trial: Path) -> PlannedResults:
    """Those of the trial in this folder, or of one of its earlier ends."""
    trial = Path(os.path.abspath(trial))
    if trial.parent.name == ENDS_DIR and (trial.parents[1] / "trial.json").exists():
        trial = trial.parents[1]
    stamps = tuple(read_file_stamp(trial.parent / name) for name in (PLAN_FILE, SUBMISSIONS_DIR))
    return _read_results_by_folder(trial.parent, stamps).get(trial.name, PlannedResults())


@lru_cache(maxsize=16)  # readers ask for each trial of a sweep in turn
def _read_results_by_folder(sweep_dir: Path, _stamps: object) -> dict[str, PlannedResults]:
    plan: Plan = read_intact_plan(sweep_dir) or EMPTY_PLAN
    entries = (entry for entry in plan.get("trials", ()) if isinstance(entry, dict) and "directory" in entry)
    return {entry["directory"]: PlannedResults.from_entry(entry, plan) for entry in entries}

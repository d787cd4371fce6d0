"""Chooses the variants that stay on the code of an earlier submission, for ``--keep-code``."""

import hashlib
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from minrl.core.code_copy import CodeCopy
from minrl.core.errors import ConfigError
from minrl.records.plan import read_plan
from minrl.records.submissions import SubmissionRecord, get_submission_file, is_own_submission, load_code
from minrl.sweeps.file.spec import SweepSpec
from minrl.sweeps.planning.ledger import read_trial_rows


@dataclass(frozen=True)
class KeptCode:
    """A variant's earlier code, and the number of the submission that brought it."""

    code: CodeCopy
    number: int


def find_kept_code(
    spec: SweepSpec,
    sweep_dir: Path,
    history: Sequence[SubmissionRecord],
    keep_code: bool | None,
    allowed: Sequence[str],
) -> dict[str, KeptCode]:
    """The variants whose files have changed, and that are to stay on their submitted code.

    keep_code: None keeps only those that were kept at their last submission.
    allowed: the names after ``--allow-code``.

    Raises `ConfigError` if someone else has submitted the code, and it is not allowed.
    """
    if keep_code is False:
        return {}
    if keep_code and not history and read_plan(sweep_dir) is not None:
        raise ConfigError(f"{sweep_dir} has no copy of its code yet: undo your edits, and leave out --keep-code")
    kept = {}
    for variant in spec.variants:
        for record in history:
            label = _find_submitted_label(spec, variant, record.plan["variants"])
            entries = {name: entry for name, entry in record.entries.items() if entry["variant"] == label}
            trials = [record.trials[name] for name in entries]
            if not trials:
                continue
            if not keep_code and trials[0].kept_from is None:
                break
            hashes = {name: digest for trial in trials for name, digest in trial.code.items()}
            if changed := list_changed_files(hashes, spec.folder):
                _require_permission(sweep_dir, record, changed, allowed)
                code = load_code(sweep_dir, hashes, spec.folder)
                kept[variant] = KeptCode(code, trials[0].kept_from or record.number)
                break
            # A user who has just submitted the edit can still return to the code before it.
            rows = read_trial_rows(sweep_dir, list(entries.values()), glance=True)
            if not keep_code or any(row.is_trained for row in rows):
                break
    return kept


def _find_submitted_label(spec: SweepSpec, variant: str, submitted: Mapping[str, Sequence[str]]) -> str | None:
    """The variant's label in a submission. It was renamed if a label that is gone had the same settings."""
    if variant in submitted:
        return variant
    settings = [spec.trainer.setting_prefix + override for override in spec.variants[variant]]
    return next((label for label in submitted if label not in spec.variants and submitted[label] == settings), None)


def list_changed_files(hashes: Mapping[str, str], folder: Path) -> list[str]:
    """The submitted files that are now different or gone."""
    return [
        name
        for name, digest in hashes.items()
        if not (folder / name).is_file() or hashlib.sha256((folder / name).read_bytes()).hexdigest() != digest
    ]


def list_unallowed_files(files: Sequence[str], allowed: Collection[str]) -> list[str]:
    """The files that ``--allow-code`` does not name."""
    return [name for name in files if name not in allowed and name.removesuffix(".py") not in allowed]


def _require_permission(
    sweep_dir: Path, record: SubmissionRecord, files: Sequence[str], allowed: Sequence[str]
) -> None:
    record_file = get_submission_file(sweep_dir, record.name)
    unknown = list_unallowed_files(files, allowed)
    if unknown and not is_own_submission(record_file):
        options = " ".join(f"--allow-code {name}" for name in unknown)
        raise ConfigError(
            f"the code of submission {record.number} in {record_file.parent} was not submitted from this account: "
            f"add {options} if you trust it, or --no-keep-code to train with your files"
        )

"""Recognises the files that tools save next to their logs, so that they are not read as results.

Checked in the sources of transformers 5.23, wandb 0.32, inspect-ai 0.3.298, and of the trainers in this package.
"""

import re
from collections.abc import Sequence
from pathlib import Path

from minrl.analysis.imports.formats.json_rows import UnusedFiles
from minrl.analysis.imports.formats.sheet import Sheet, SkipReason, ToolFormat
from minrl.analysis.imports.formats.trainer_state import get_run_folder

_SIDECAR_NAME = re.compile(
    r"(?:(?:adapter|generation|preprocessor|processor|video_preprocessor|tokenizer)_)?config\.json"
    r"|(?:tokenizer.*|vocab|special_tokens_map|added_tokens|chat_template|.*\.index)\.json|(?:merges|vocab)\.txt"
    r"|wandb-metadata\.json|wandb_run\.json|swanlab_public_config\.json|eval-set\.json"
    r"|(?:timing_spans|trace_events|.*_rollout_summaries)\.jsonl|.*_logtree\.json"  # tinker-cookbook
)
_REQUIRED_SIBLING = {  # common names, which are sidecars only next to this log
    "args.json": "logging.jsonl",
    "completions.jsonl": "logging.jsonl",
    "val_dataset.jsonl": "logging.jsonl",
    "running_log.txt": "trainer_log.jsonl",
    "checkpoints.jsonl": "metrics.jsonl",
    "state.json": "dataset_info.json",
    "dataset_info.json": "state.json",
    "logs.log": "metrics.jsonl",
}
_PRIME_RL = re.compile(r"(?:^|/)rollouts/step_\d+/.*traces\.jsonl$")
_PRIME_RL_CONFIGS = ("rl.json", "orchestrator.json")
_WANDB_RUN = re.compile(r"(?:offline-)?run-\d{8}_\d{6}-.+|latest-run")
_WANDB_RESULTS = ("output.log", "wandb-summary.json", "wandb-history.jsonl")


def _is_sidecar_file(file: Path, start: bytes) -> bool:
    if _SIDECAR_NAME.fullmatch(file.name) or _PRIME_RL.search(file.as_posix()):
        return True
    if file.name in _REQUIRED_SIBLING:
        return (get_run_folder(file) / _REQUIRED_SIBLING[file.name]).is_file()
    if file.name in ("train_results.json", "all_results.json"):
        return b'"train_runtime"' in start and b'"eval_' not in start
    if file.parent.name == "wandb" and file.name.startswith("debug"):
        return True
    return any(_is_in_sidecar_folder(file, folder) for folder in file.parents[:4])


def _is_in_sidecar_folder(file: Path, folder: Path) -> bool:
    if folder.name == "configs":
        return any((folder / name).is_file() for name in _PRIME_RL_CONFIGS)
    if folder.name not in ("files", "logs", "tmp") or not _WANDB_RUN.fullmatch(folder.parent.name):
        return False
    # Without the run file, the console output and the summary are all that is left of a run.
    return file.name not in _WANDB_RESULTS or any(folder.parent.glob("*.wandb"))


def _skip_sidecar_files(files: Sequence[Path]) -> tuple[list[Sheet], UnusedFiles]:
    return [], dict.fromkeys(files, SkipReason.SIDECAR)


FORMAT = ToolFormat("sidecars", _is_sidecar_file, _skip_sidecar_files)

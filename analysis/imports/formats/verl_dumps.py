"""Reads the responses that verl writes as ``<step>.jsonl``. Checked in the sources of 0.4.1 and 0.9.1.

`trainer.validation_data_dir` has held-out problems, and `trainer.rollout_data_dir` has those of training.
"""

import re
from collections.abc import Sequence
from pathlib import Path

import pandas as pd

from minrl.analysis.imports.formats.json_rows import (
    JsonRow,
    UnusedFiles,
    parse_step_number,
    read_jsonl_objects,
    select_numeric_fields,
)
from minrl.analysis.imports.formats.sheet import Sheet, SkipReason, ToolFormat
from minrl.analysis.runs.problems import hash_prompt_to_id

_DUMP_FILE_NAME = re.compile(r"\d{1,18}\.jsonl")
_START = re.compile(rb'\W*"input"\s*:')
_SESSION = re.compile(r"(.+_\d+)_\d+")  # 0.9 writes a line for each turn of an agent, all with the final score
_SPLITS = {
    **dict.fromkeys(("val", "valid", "validation", "validations", "eval", "test"), "val"),
    **dict.fromkeys(("rollout", "rollouts", "train", "training"), "train"),
}
_FILLER_WORDS = {"data", "dir", "dump", "dumps", "generations", "log", "logs", "outputs", "results", "samples"}


def _is_verl_dump(file: Path, start: bytes) -> bool:
    return bool(_DUMP_FILE_NAME.fullmatch(file.name) and _START.match(start)) and b'"output"' in start


def _read_verl_dumps(files: Sequence[Path]) -> tuple[list[Sheet], UnusedFiles]:
    frames = {file: _read_responses(file) for file in sorted(files, key=lambda file: (file.parent, int(file.stem)))}
    unused: UnusedFiles = {file: SkipReason.NO_METRICS for file, frame in frames.items() if "score" not in frame}
    frames = {file: frame for file, frame in frames.items() if file not in unused}
    splits = {file: _infer_split(file.parent, frame) for file, frame in frames.items()}
    non_binary = {
        (splits[file], column)
        for file, frame in frames.items()
        for column in ("acc", "score")
        if column in frame and not frame[column].dropna().isin((0, 1)).all()
    }
    sheets = []
    for file, frame in frames.items():
        settings, notes = {}, []
        column = "acc" if "acc" in frame else "score"
        if (splits[file], column) in non_binary:
            if column == "acc":  # verl copies the score if the reward function returns a number
                frame["partial_score"] = frame.pop("acc")
                notes.append("acc is not always 0 or 1, so it is no accuracy and is called partial_score")
        elif "accuracy" not in frame:
            frame["accuracy"] = frame.pop("acc") if column == "acc" else frame[column]
            settings[f"accuracy.{splits[file]}"] = column
        named_by = file.parent.parent if _parse_folder_splits(file.parent) else file.parent
        sheets.append(Sheet(frame.assign(split=splits[file]), file, named_by, settings, notes=notes))
    return sheets, unused


def _read_responses(file: Path) -> pd.DataFrame:
    """The responses without their texts. verl's ids change at each step, so the prompt identifies a problem."""
    rows: dict[int, JsonRow] = {}
    sessions = set()
    for number, line in enumerate(read_jsonl_objects(file), 1):
        if session := _SESSION.fullmatch(str(line.get("uid"))):
            if session[1] in sessions:
                continue
            sessions.add(session[1])
        step = parse_step_number(line.get("step"))
        row: JsonRow = select_numeric_fields(
            line, without=("input", "output", "gts", "uid", "request_id", "pred", "index")
        )
        row |= {"step": int(file.stem) if step is None else step, "problem": hash_prompt_to_id(line.get("input"))}
        if isinstance(line.get("data_source"), str):  # only if the reward function returns it
            row["benchmark"] = line["data_source"]
        rows[number] = row
    return pd.DataFrame(list(rows.values()), index=list(rows))


def _parse_folder_splits(folder: Path) -> set[str]:
    """The splits that a name such as ``val_data`` states. Empty if the name has other words, as that of a run has."""
    words = set(re.split(r"[-_. ]+", folder.name.lower())) - _FILLER_WORDS
    return {_SPLITS[word] for word in words} if words <= _SPLITS.keys() else set()


def _infer_split(folder: Path, frame: pd.DataFrame) -> str:
    """The split in the folder's name. Otherwise the column `reward` shows it, which verl adds in validation."""
    splits = _parse_folder_splits(folder)
    return "val" if "val" in splits or (not splits and "reward" in frame) else "train"


FORMAT = ToolFormat("verl_dumps", _is_verl_dump, _read_verl_dumps)

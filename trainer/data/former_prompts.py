"""Finds data for which earlier releases built other prompts. Trials that it ran on such data are outdated."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from dataclasses import replace
from functools import cache
from pathlib import Path
from typing import Any

from minrl.core.errors import ConfigError
from minrl.trainer.data.column_detection import (
    find_system_column,
    is_conversation_column,
    parse_chat_prompt,
    strip_format_instruction,
)
from minrl.trainer.data.columns import (
    COLUMN_SETTING_KEYS,
    TRAIN_SET_NAME,
    ColumnSettings,
    RowReader,
    assign_column_settings,
)
from minrl.trainer.data.files import is_raw_data_file, open_row_reader
from minrl.trainer.data.templates import is_template

_LINE_BREAK = re.compile(
    r"(?<!\\)\\n(?!(?:e|eq|eg|u|i|ot|otin|abla|mid|leq|geq|ewline|oindent|exists|parallel|subseteq)(?![a-zA-Z]))"
)


class _FormerRowReader(RowReader):
    def _unescape(self, key: str, text: str) -> str:
        return _LINE_BREAK.sub("\n", text)

    def _convert_cell(self, cell: object, is_truth_value: bool) -> object:
        return cell


@cache
def had_other_prompts(task: str, params_json: str, folder: Path) -> bool:
    """Whether the first rows of a data file gave other problems. Paths are relative to `folder`."""
    params = json.loads(params_json)
    try:
        for path, settings in _list_datasets(params, folder):
            if task == "data" and settings.answer is None:  # it needs no answer
                settings = replace(settings, answer="{{none}}", choices=None, answer_format=None)
            lost_request = task == "math" and (is_template(settings.question) or params.get("instruction") == "")
            if is_raw_data_file(path, settings) and _has_changed_row(open_row_reader(path, settings), lost_request):
                return True
    except (ConfigError, OSError, TypeError, ValueError):  # loading the task reports this
        pass
    return False


@cache
def has_text_that_settings_replace(params_json: str, folder: Path) -> bool:
    """Whether the first rows for the task `data` have a system message or a request that minrl 0.7 did not replace."""
    params = json.loads(params_json)
    try:
        for path, settings in _list_datasets(params, folder):
            reader = open_row_reader(path, settings, keeps_rows=True)
            column, question = find_system_column(reader.columns), str(reader.settings.question)
            for label, row in reader.sample:
                system = row.get(column) if column else None
                chat = parse_chat_prompt(
                    reader.read(label, row).question, system, solved=is_conversation_column(question)
                )
                if params.get("system") is not None and chat.system not in (None, params["system"]):
                    return True
                has_request = not is_template(question) and strip_format_instruction(chat.question) != chat.question
                if params.get("instruction") and has_request:
                    return True
    except (ConfigError, OSError, TypeError, ValueError):  # loading the task reports this
        pass
    return False


def _list_datasets(params: Mapping[str, Any], folder: Path) -> list[tuple[Path, ColumnSettings]]:
    sets = params.get("eval") or {}
    if not isinstance(sets, dict):
        sets = {Path(sets).stem: sets} if isinstance(sets, str) else {Path(path).name: path for path in sets}
    values: dict[str, Any] = {key: params.get(key) for key in COLUMN_SETTING_KEYS}
    shared = ColumnSettings(**values)
    by_set = assign_column_settings(shared.with_question_file(params.get("question_file")), params.get("columns"), sets)
    files = {TRAIN_SET_NAME: params.get("train"), **sets}
    return [(folder / Path(file).expanduser(), by_set[name]) for name, file in files.items() if file]


def _has_changed_row(reader: RowReader, lost_request: bool) -> bool:
    former = _FormerRowReader(reader.source, reader.columns, reader.read_rows, reader.settings)
    solved = is_conversation_column(str(reader.settings.question))
    for row in reader.sample:
        content = reader.read(*row)
        question = parse_chat_prompt(content.question, solved=solved).question if lost_request else None
        if repr(content) != repr(former.read(*row)) or strip_format_instruction(question) != question:
            return True
    return False

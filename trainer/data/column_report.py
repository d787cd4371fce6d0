"""Reports which columns of a dataset are used, and rejects a prompt that lacks a part of the question."""

import json
import re
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from itertools import islice
from pathlib import Path
from typing import NamedTuple

from minrl.core.errors import ConfigError
from minrl.core.terminal import escape_unprintable
from minrl.trainer.data.cell_checks import check_cells
from minrl.trainer.data.cell_text import flatten_to_texts, is_empty_cell
from minrl.trainer.data.column_detection import (
    MIN_MATCHING_SHARE,
    extract_reference,
    find_candidate_columns,
    get_cell,
    parse_collection,
    parse_messages,
)
from minrl.trainer.data.columns import (
    DEFAULT_COLUMNS,
    SAMPLE_ROWS,
    SPLITS,
    Row,
    RowContent,
    RowReader,
    describe_missing_header,
    find_answer_columns,
)
from minrl.trainer.data.multiple_choice import (
    ANSWER_FORMATS,
    LETTERS,
    AnswerChoices,
    find_answer_formats,
    parse_choices,
)
from minrl.trainer.data.prepared import read_manifest
from minrl.trainer.data.templates import format_template_variable, is_template
from minrl.trainer.models.templated_prompts import is_templated_prompt

SOLUTION_END_CHARS = 40  # last characters of a worked solution, which state the reference
REQUEST_COLUMN = "responses_create_params"  # in NeMo Gym's rows, the whole request to the model
_CHOICE_NAMES = re.compile(r"choice|option|ending|candidate|distractor|incorrect|wrong", re.IGNORECASE)
_PASSAGE_NAMES = re.compile(
    r"(?:^|[\W_])(?:passage|context|ctx|body|story|article|paragraph|premise|hypothesis|table|input|instruction|"
    r"sentence|image)s?\d?$",
    re.IGNORECASE,
)
_INPUT_NAMES = re.compile("nums|numbers", re.IGNORECASE)
_NEEDED_NAMES = re.compile("|".join(names.pattern for names in (_CHOICE_NAMES, _PASSAGE_NAMES, _INPUT_NAMES)), re.I)
_SOLUTION_NAMES = re.compile(
    r"solution|rationale|explanation|reasoning|answer|response|completion|ground_truth|alias|accepted|"
    r"(?:^|[\W_])(?:code|function|program|proof|step|test|gold|reference|correct|expected|output|target)s?(?:$|[\W_])",
    re.IGNORECASE,
)
_KEYWORD_NAMES = re.compile(r"(?:^|[\W_])(?:keywords|tags|labels|topics|categories|concepts)$", re.IGNORECASE)
_TOOL_COLUMNS = re.compile(
    r"(?:extra_info\.)?(?:tools|tool_schemas|tool_selection|tools_kwargs|interaction_kwargs|agent_name)", re.IGNORECASE
)


class ColumnReport(NamedTuple):
    """A line with the used and unused columns of a dataset, and warnings."""

    source: str
    summary: str
    warnings: Sequence[str] = ()

    def describe(self) -> str:
        return escape_unprintable(f"columns of {self.source}: {self.summary}")


def read_column_report(folder: Path) -> ColumnReport | None:
    """The report of `minrl data prepare` on the source of a prepared set, if it has one.

    Raises `ConfigError` if the report says that the prompts lack a part of the question.
    """
    manifest = read_manifest(folder) or {}
    if "column_summary" not in manifest:
        return None
    for text in manifest.get("column_warnings", ()):
        if "the model does not see" in text and "question" not in manifest.get("column_settings", {}):
            raise ConfigError(f"{folder} must be prepared again, because of {text}")
    warnings = [f"{folder} was prepared with a warning: {text}" for text in manifest.get("column_warnings", ())]
    return ColumnReport(str(folder), manifest["column_summary"], warnings)


def summarize_columns(columns: Sequence[str], roles: Mapping[str, Sequence[str]], unused_label: str = "unused") -> str:
    """Lists the columns by role: ``question: Body, Question; answer: Answer; unused: ID``."""
    unused = _find_unused_columns(columns, roles)
    outermost = [name for name in unused if not any(name.startswith(f"{other}.") for other in unused)]
    parts = {**roles, unused_label: outermost or ["none"]}
    return "; ".join(f"{role}: {', '.join(names)}" for role, names in parts.items() if names)


def build_column_report(
    reader: RowReader, other_roles: Mapping[str, Sequence[str]], unused_label: str = "unused"
) -> ColumnReport:
    """Builds the report on a dataset's columns. `other_roles` are further columns that the caller uses.

    Raises `ConfigError` if the prompt lacks a column that the question needs, and for rows of several splits.
    """
    roles = _list_roles(reader, other_roles)
    summary = summarize_columns(reader.columns, roles, unused_label)
    if reader.settings.choices is not None and not reader.choices.columns:
        summary += f". Every row has the choices {reader.settings.choices}"
    if reader.answer_format is not None:
        summary += f". Each answer is read as {ANSWER_FORMATS[reader.answer_format]}"
    if not reader.settings.has_header:
        summary += ". The file is read without a header"
    if reader.shuffles:
        summary += ". The choices are shuffled, because the correct one always has the same position"
    for column in reader.question.columns:
        if empty := sum(is_empty_cell(get_cell(row, column)) for _, row in reader.sample):
            summary += f". {column} is empty in {empty:,} of the first {len(reader.sample):,} rows"
    if escapes := dict.fromkeys(word for template in reader.templates for word in template.kept_escapes):
        summary += f". The template keeps the backslash in {', '.join(escapes)}: for a line break there, use a real one"
    unseen = _list_unseen_columns(reader, other_roles)
    tools = _find_tool_columns(reader, unseen)
    _require_one_split(reader, unseen)
    require_whole_question(reader, {**other_roles, "tools": tools})
    warnings = _check_truncated_lists(reader) + _check_answer_in_question(reader) + check_cells(reader)
    if tools:
        warnings.append(
            f"{reader.source}: the tool settings in {', '.join(map(repr, tools))} are unused, so the model gets no "
            "tools or replies from them. Give all rows the same tools with task.tools=FILE.py:FUNCTION"
        )
    if any(name.partition(".")[0] == REQUEST_COLUMN for name in unseen) and not any(
        name.partition(".")[0] == REQUEST_COLUMN for name in reader.question.columns
    ):
        warnings.append(
            f"{reader.source}: {REQUEST_COLUMN!r} is unused, so the model gets no system message from it. For its "
            f"messages, set {reader.settings.name('question')}={REQUEST_COLUMN}.input. All rows share one switch for "
            "thinking, in model.chat_template_kwargs"
        )
    rows = [row for _, row in reader.sample]
    if message := describe_missing_header(reader.settings, reader.source, reader.columns, rows):
        warnings.insert(0, message)
    return ColumnReport(reader.source, summary, warnings)


def require_whole_question(reader: RowReader, other_roles: Mapping[str, Sequence[str]]) -> None:
    """Raises `ConfigError` if the prompt lacks a column that the question needs."""
    unused = _list_unseen_columns(reader, other_roles)
    _reject_unseen_parts(reader, unused, reader.sample)
    for name in filter(_NEEDED_NAMES.search, unused):  # it may be filled only in later rows
        if len(reader.sample) == SAMPLE_ROWS and all(is_empty_cell(get_cell(row, name)) for _, row in reader.sample):
            filled = (entry for entry in reader.read_rows() if not is_empty_cell(get_cell(entry[1], name)))
            _reject_unseen_parts(reader, unused, list(islice(filled, SAMPLE_ROWS)))


def _list_roles(reader: RowReader, other_roles: Mapping[str, Sequence[str]]) -> dict[str, Sequence[str]]:
    roles = {"question": reader.question.columns, "choices": reader.choices.columns, "answer": reader.answer.columns}
    return {**roles, **other_roles}


def _list_unseen_columns(reader: RowReader, other_roles: Mapping[str, Sequence[str]]) -> list[str]:
    roles = _list_roles(reader, other_roles)
    if len(reader.answer.columns) > 1:  # a template for the answer can read the choices without showing them
        roles["answer"] = ()
    return _find_unused_columns(reader.columns, roles)


def _check_answer_in_question(reader: RowReader) -> list[str]:
    """Finds a question that reads the column of the answer."""
    answers = reader.answer.columns or find_answer_columns(reader.columns, [], DEFAULT_COLUMNS)
    if len(answers) > 1:  # a template for the answer can look it up in the choices
        answers = [name for name in answers if not _CHOICE_NAMES.search(name) and name not in reader.choices.columns]
    hidden = _find_unused_columns(answers, {"question": reader.question.columns})
    shown = [name for name in answers if name not in hidden]
    if not shown:
        return []
    return [
        f"{reader.source}: {reader.settings.name('question')} reads {shown[0]!r}, the column of the answer, so the "
        "model may see each answer. If you did not intend this, remove it from the question"
    ]


def _find_tool_columns(reader: RowReader, unused: Sequence[str]) -> list[str]:
    """The columns with which TRL or verl would give a row its tools or its environment."""
    return [
        name
        for name in filter(_TOOL_COLUMNS.fullmatch, unused)
        if any(_has_tool_settings(parse_collection(get_cell(row, name))) for _, row in reader.sample)
    ]


def _has_tool_settings(cell: object) -> bool:
    return not is_empty_cell(cell) and cell not in ([], {}, "single_turn_agent")


def _check_truncated_lists(reader: RowReader) -> list[str]:
    """Finds a template that shows a fixed number of choices, although some rows have more."""
    if not is_template(reader.settings.question):
        return []
    warnings = []
    for column in filter(reader.has_collections, reader.question.columns):
        is_complete = {
            row_label: _is_list_in_prompt(
                get_cell(row, column), _normalize_text(str(reader.read(row_label, row).question))
            )
            for row_label, row in reader.sample
            if isinstance(cell := parse_collection(get_cell(row, column)), list) and not parse_messages(cell)
        }
        truncated = [row_label for row_label, complete in is_complete.items() if not complete]
        if 0 < len(truncated) < len(is_complete):
            warnings.append(
                f"{reader.source}, {truncated[0]}: the template shows only a part of the list {column!r}. "
                "The filters `lettered` and `join` show all of it"
            )
    return warnings


def _is_list_in_prompt(cell: object, prompt: str) -> bool:
    """Whether the prompt has each member, or the whole list in a notation that escapes some characters."""
    members = parse_collection(cell)
    return any(
        _are_cells_in_prompts([form], [prompt]) for form in (members, str(cell), json.dumps(members, default=str))
    )


def _find_unused_columns(columns: Sequence[str], roles: Mapping[str, Sequence[str]]) -> list[str]:
    used = [f"{name}." for names in roles.values() for name in names]
    return [
        column
        for column in columns
        if not any(name.startswith(f"{column}.") or f"{column}.".startswith(name) for name in used)
    ]


def _require_one_split(reader: RowReader, unused: Sequence[str]) -> None:
    for name in find_candidate_columns(unused, [["split"]]):
        splits = {str(row.get(name)).strip().lower() for _, row in reader.read_rows()} & set(SPLITS)
        if "train" in splits and len(splits) > 1:
            raise ConfigError(
                f"{reader.source} has several splits in its column {name!r} ({', '.join(sorted(splits))}): save each "
                "as its own file. To use all rows, remove the column"
            )


def _reject_unseen_parts(reader: RowReader, unused: Sequence[str], sample: Sequence[tuple[str, Row]]) -> None:
    """Raises `ConfigError` for an unused column with a passage or with choices.

    A user who names the question has decided what the model sees. Only references that name a choice overrule this.
    """
    if not unused or not sample:
        return
    settings = reader.settings
    contents = [reader.read(*row) for row in sample]
    if all(any(map(is_templated_prompt, flatten_to_texts(parse_collection(content.question)))) for content in contents):
        return  # its author has already chosen what the model sees
    cells = {name: [parse_collection(get_cell(row, name)) for _, row in sample] for name in unused}
    prompts = [_normalize_text("".join(flatten_to_texts(parse_collection(content.question)))) for content in contents]
    hidden = {name: values for name, values in cells.items() if not _are_cells_in_prompts(values, prompts)}
    candidates = {name: values for name, values in hidden.items() if _may_have_choices(name, values, reader)}
    choices = _find_choice_columns(candidates, contents)
    if not choices and settings.choices is None:
        choices = _find_unlabelled_choices(cells, contents, prompts)
    passages = [
        name
        for name in _find_unused_columns(list(hidden), {"choices": choices})
        if not any(other.startswith(f"{name}.") for other in unused) and _is_surely_input(name, hidden[name], contents)
    ]
    if any(_may_list_solutions(name, cells[name], contents) for name in choices):
        choices = []
    if not settings.is_question_detected:
        passages = []
        choices = choices if all(map(_is_choice_label, contents)) else []
    remedies = [settings.format("question", _suggest_template(reader, passages))] if passages else []
    if len(choices) > 1:
        is_complete = _look_like_choices(list(zip(*(cells[name] for name in choices), strict=True)), contents)
        has_only_wrong = not is_complete and re.search("(?i)distract|incorrect|wrong", choices[0])
        listed = [*choices, *(reader.answer.columns if has_only_wrong else ())]
        remedies.append(settings.format("choices", "{{[" + ", ".join(map(format_template_variable, listed)) + "]}}"))
    elif choices:
        remedies.append(settings.format("choices", choices[0]))
    if not remedies:
        return
    names = ", ".join(map(repr, [*passages, *choices]))
    if choices and all(map(_is_choice_label, contents)):
        otherwise = "If these are no choices, remove them from the file"
    else:
        otherwise = f"If it needs only {settings.question!r}, add {settings.format('question', settings.question)}"
    raise ConfigError(
        f"{reader.source}: the model does not see {names}. {otherwise}. "
        f"For the whole question, add {' '.join(remedies)}"
    )


def _is_choice_label(content: RowContent) -> bool:
    return len(_normalize_text(str(content.answer))) == 1 or is_empty_cell(content.answer)


def _is_surely_input(name: str, cells: Sequence[object], contents: Sequence[RowContent]) -> bool:
    """Whether minrl may advise showing a column. Its content alone cannot tell a passage from a solution."""
    is_named = _PASSAGE_NAMES.search(name.removesuffix(".bytes")) or _INPUT_NAMES.fullmatch(name)
    solved = (_ends_with_reference(str(cell), row.answer) for cell, row in zip(cells, contents, strict=True))
    return bool(is_named) and not _SOLUTION_NAMES.search(name) and not _is_true_for_share(MIN_MATCHING_SHARE, solved)


def _may_list_solutions(name: str, cells: Sequence[object], contents: Sequence[RowContent]) -> bool:
    """Whether a column that looks like choices may have the accepted answers instead."""
    if not _SOLUTION_NAMES.search(name) or _CHOICE_NAMES.search(name):
        return False
    rows = zip(cells, contents, strict=True)
    return _is_true_for_share(MIN_MATCHING_SHARE, (str(row.answer) in flatten_to_texts(cell) for cell, row in rows))


def _suggest_template(reader: RowReader, passages: Sequence[str]) -> str:
    column = str(reader.settings.question)
    last_message = "[-1].content" if parse_messages(get_cell(reader.sample[0][1], column)) else ""
    question = "{{" + format_template_variable(column) + last_message + "}}"
    return "\n".join([*("{{" + format_template_variable(name) + "}}" for name in passages), question]).replace(
        "\n", r"\n"
    )


def _normalize_text(text: str) -> str:
    return re.sub(r"\W", "", text).casefold()


def _is_true_for_share(share: float, results: Iterable[object]) -> bool:
    outcomes = list(map(bool, results))
    return sum(outcomes) >= share * len(outcomes)


def _are_cells_in_prompts(cells: Sequence[object], prompts: Sequence[str]) -> bool:
    """Whether the prompts already have the content of a column, or the column is empty."""
    rows = [(texts, prompt) for cell, prompt in zip(cells, prompts, strict=True) if (texts := flatten_to_texts(cell))]
    return _is_true_for_share(
        MIN_MATCHING_SHARE, (all(_normalize_text(text) in prompt for text in texts) for texts, prompt in rows)
    )


def _may_have_choices(name: str, cells: Sequence[object], reader: RowReader) -> bool:
    """Whether an unused column could hold the choices of a multiple-choice question.

    False for keywords, and if the settings give the choices. Fixed choices such as [A,B,C,D] are only labels.
    """
    if reader.choices.columns:
        return False
    if _CHOICE_NAMES.search(name) or not any(isinstance(cell, list) for cell in cells):
        return True
    has_texts = any(len(_normalize_text(text)) > 1 for text in flatten_to_texts(reader.settings.choices))
    return not has_texts and not _KEYWORD_NAMES.search(name)


def _find_unlabelled_choices(
    cells: Mapping[str, Sequence[object]], contents: Sequence[RowContent], prompts: Sequence[str]
) -> list[str]:
    """Choices that the questions mention, but without the letters or numbers that the references use."""
    names = _find_choice_columns(cells, contents)
    if not names or (len(names) == 1 and not _CHOICE_NAMES.search(names[0])):
        return []
    values = cells[names[0]] if len(names) == 1 else list(zip(*(cells[name] for name in names), strict=True))
    unlabelled = []
    for cell, content, prompt in zip(values, contents, prompts, strict=True):
        with suppress(TypeError):
            if not _are_labels_in_prompt(choices := parse_choices(cell), prompt):
                unlabelled.append((content.answer, choices))
    formats = find_answer_formats(unlabelled) if len(unlabelled) > len(contents) / 2 else []
    return names if formats and "text" not in formats else []


def _are_labels_in_prompt(choices: AnswerChoices, prompt: str) -> bool:
    numbers = list(map(str, range(len(LETTERS) + 1)))
    return any(
        all(_normalize_text(label + text) in prompt for label, text in zip(labels, choices.texts, strict=False))
        for labels in (choices.labels or LETTERS, numbers, numbers[1:])
    )


def _find_choice_columns(cells: Mapping[str, Sequence[object]], contents: Sequence[RowContent]) -> list[str]:
    """One column with all choices, or a series of columns such as sol1 and sol2."""
    series: dict[str, list[str]] = {}
    for name, values in cells.items():
        has_lists = any(isinstance(value, list) for value in values)
        if (has_lists and _CHOICE_NAMES.search(name)) or _look_like_choices(values, contents):
            return [name]
        series.setdefault(name[:-1], []).append(name)
    for stem, names in series.items():
        names.sort()
        endings = "".join(name[-1:] for name in names).lower()
        if len(names) > 1 and any(order.startswith(endings) for order in ("abcdefghij", "0123456789", "123456789")):
            rows = list(zip(*(cells[name] for name in names), strict=True))
            if _CHOICE_NAMES.search(stem) or (not _PASSAGE_NAMES.search(stem) and _look_like_choices(rows, contents)):
                return names
    return []


def _look_like_choices(cells: Sequence[object], contents: Sequence[RowContent]) -> bool:
    """Whether the cells are choices: they have labels, or each reference names one of them."""
    rows = []
    for cell, content in zip(cells, contents, strict=True):
        with suppress(TypeError):
            rows.append((content.answer, parse_choices(cell)))
    if not rows or len(rows) < MIN_MATCHING_SHARE * sum(not is_empty_cell(cell) for cell in cells):
        return False
    return all(choices.labels for _, choices in rows) or bool(find_answer_formats(rows))


def _ends_with_reference(text: str, answer: object) -> bool:
    try:
        reference = extract_reference(answer)
    except TypeError:
        return False
    if reference is None:
        return False
    end = text[-min(SOLUTION_END_CHARS, len(text) // 4) - len(reference) :]
    return "\\boxed" in text or bool(re.search(rf"(?<!\w){re.escape(reference)}(?!\w)", end))

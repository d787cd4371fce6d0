"""Builds the question and the reference of a row from its columns, for data files and for `minrl data prepare`."""

import shlex
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import asdict, dataclass, field, replace
from itertools import islice
from typing import Any, NamedTuple

from minrl.core.errors import ConfigError, MissingError, did_you_mean
from minrl.core.files import parse_user_path
from minrl.trainer.data import column_detection
from minrl.trainer.data.cell_text import is_empty_cell
from minrl.trainer.data.headers import lacks_header, starts_with_column_name
from minrl.trainer.data.multiple_choice import (
    ANSWER_FORMATS,
    LETTERS,
    AnswerChoices,
    append_choices,
    are_choices_in_question,
    find_answer_formats,
    find_choice_index,
    make_choice_permutation,
    parse_choices,
)
from minrl.trainer.data.template_cells import ListCell, are_truth_values, to_template_value
from minrl.trainer.data.templates import RowTemplate, is_template, replace_line_breaks, uses_column_positions
from minrl.trainer.models.templated_prompts import is_templated_prompt

COLUMN_SETTING_KEYS = ("question", "answer", "choices", "answer_format")
TRAIN_SET_NAME = "train"  # the training set's name in `task.params.columns`
SPLITS = ("train", "test", "validation", "valid", "dev")
CLI_PREFIX = "--"  # the prefix of the settings in `minrl data prepare`
SAMPLE_ROWS = 1000  # first rows, by which the columns are checked
MIN_ROWS = 10  # from which a pattern in all rows is no accident
CHOICE_ANSWER_COLUMNS = (
    column_detection.ANSWER_COLUMNS[0],
    (*column_detection.ANSWER_KEY_COLUMNS, "correct"),
    *column_detection.ANSWER_COLUMNS[1:],
)
# TRL and verl read `prompt`, and their files often keep the bare question next to it.
RECIPE_QUESTION_COLUMNS = (("prompt",), *column_detection.QUESTION_COLUMNS)
RECIPE_ANSWER_COLUMNS = ((column_detection.GROUND_TRUTH_COLUMN,), *column_detection.ANSWER_COLUMNS)

Row = Mapping[str, Any]


@dataclass(frozen=True)
class ColumnSettings:
    """The column or template for each part of a problem. `prefix` comes before a key in messages."""

    question: str | None = None
    answer: str | int | None = None
    choices: str | Sequence[Any] | None = None
    answer_format: str | None = None
    prefix: str = field(default="task.params.", compare=False)
    question_file: str | None = field(default=None, compare=False)  # the file that `question` is from
    is_question_detected: bool = field(default=False, compare=False)  # the user has not named it
    other_fields: Sequence[str] = field(default=(), compare=False)  # the columns or templates of further settings
    inherited: Sequence[str] = field(default=(), compare=False)  # the keys that were set for another file

    def __post_init__(self) -> None:
        for key, kinds in (("question", str | int), ("answer", str | int), ("choices", str | list)):
            if not isinstance(value := getattr(self, key), kinds | None):
                raise ConfigError(f"{self.format(key, value)} must be a column, or a template such as '{{{{text}}}}'")
        if self.answer_format is not None:
            setting = self.format("answer_format", self.answer_format)
            if self.answer_format not in list(ANSWER_FORMATS):
                raise ConfigError(f"{setting} is unknown: write {', '.join(ANSWER_FORMATS)}")
            if self.choices is None:
                raise ConfigError(f"{setting} needs choices: add {self.format('choices', 'COLUMN')}")

    @property
    def explicit_values(self) -> dict[str, Any]:
        """The settings that have a value."""
        return {key: value for key, value in asdict(self).items() if key in COLUMN_SETTING_KEYS and value is not None}

    @property
    def has_header(self) -> bool:
        """False if a template names columns by position. Every row of a CSV file is then a problem."""
        return not any(uses_column_positions(str(value)) for value in self.explicit_values.values())

    def name(self, key: str) -> str:
        return self.prefix + (key.replace("_", "-") if self.prefix == CLI_PREFIX else key)

    def format(self, key: str, value: object) -> str:
        """A setting as the user can paste it into a shell."""
        if self.prefix == CLI_PREFIX:
            return f"{self.name(key)} {shlex.quote(str(value))}"
        return shlex.quote(f"{self.name(key)}={value}")

    def with_question_file(self, path: object) -> ColumnSettings:
        """The settings with the template in this file, without its last line break. None changes nothing."""
        if path is None:
            return self
        setting = self.format("question_file", path)
        if self.question is not None:
            raise ConfigError(f"both {self.name('question')} and {setting} are set: leave one out")
        try:
            text = parse_user_path(str(path), self.name("question_file")).read_text(encoding="utf-8-sig")
        except FileNotFoundError:
            raise MissingError(f"{setting} not found") from None
        except OSError, UnicodeDecodeError:
            raise ConfigError(f"{setting} must be a readable text file in UTF-8") from None
        if not is_template(text):
            raise ConfigError(f"{setting} uses no column: write a column as {{{{name}}}}")
        return replace(self, question=text.removesuffix("\n"), question_file=str(path))


DEFAULT_COLUMNS = ColumnSettings()


def parse_column_options(
    question: str | None, answer: str | None, choices: str | None, answer_format: str | None
) -> ColumnSettings:
    """The settings in the options of `minrl data prepare`. As in Hydra, members of a list need no quotes."""
    parsed_choices: Any = choices
    if choices is not None and choices.startswith("[") and choices.endswith("]"):
        parsed_choices = column_detection.parse_collection(choices)
        if not isinstance(parsed_choices, list):
            parsed_choices = [member.strip(" '\"") for member in choices[1:-1].split(",")]
    position = int(answer) if answer is not None and answer.isdecimal() and len(answer) == 1 else answer
    return ColumnSettings(question, position, parsed_choices, answer_format, CLI_PREFIX)


def assign_column_settings(
    shared: ColumnSettings, by_set: object, held_out: Iterable[str]
) -> dict[str, ColumnSettings]:
    """The settings of the training set and of each held-out set. `by_set` is `task.params.columns`."""
    settings = dict.fromkeys([TRAIN_SET_NAME, *held_out], shared)
    if not isinstance(by_set, Mapping | None):
        raise ConfigError(f"task.params.columns={by_set} must name a set: write task.params.columns.SET.question=...")
    for name, values in (by_set or {}).items():
        setting = f"task.params.columns.{name}"
        if name not in settings:
            raise ConfigError(f"{setting} names an unknown set: the sets are {', '.join(settings)}")
        if not isinstance(values, Mapping) or not set(values) <= set(COLUMN_SETTING_KEYS):
            raise ConfigError(f"{setting}={values} can only have the keys {', '.join(COLUMN_SETTING_KEYS)}")
        settings[name] = ColumnSettings(**values, prefix=f"{setting}.")
    return settings


class RowContent(NamedTuple):
    """A row's question and reference, as if it had one cell for each. `fault` says why it has no usable reference."""

    question: Any
    answer: Any
    fault: str = ""


class FieldReader(NamedTuple):
    """Reads the question, the answer or the choices. `read` takes a row and its label, and uses `columns`."""

    columns: Sequence[str]
    read: Callable[[Row, str], Any]


class RowReader:
    """Reads the rows of one dataset. `read_rows` returns them with their labels, such as "row 3".

    `settings` must name the question. Raises `ConfigError` if they do not fit the rows.
    """

    def __init__(
        self,
        source: str,
        columns: Sequence[str],
        read_rows: Callable[[], Iterable[tuple[str, Row]]],
        settings: ColumnSettings,
    ) -> None:
        self.source, self.columns, self.settings = source, columns, settings
        self.read_rows = read_rows
        self.templates: list[RowTemplate] = []
        self.sample = list(islice(read_rows(), SAMPLE_ROWS))
        self.question = self._compile_field("question", settings.question)
        self.answer = self._compile_field("answer", settings.answer)
        self.choices = self._compile_field("choices", settings.choices)
        self.answer_format = settings.answer_format
        self.shuffles = False
        if self.sample and not settings.has_header:
            self._reject_header()
        if self.sample and not self.question.columns and not self.choices.columns:
            self.read(*self.sample[0])  # reports an unknown column
            raise ConfigError(f"{settings.name('question')} uses no column of {source}: it has {', '.join(columns)}")
        if self.sample and settings.choices is not None and settings.answer is not None:
            self._inspect_references(read_rows())

    def read(self, row_label: str, row: Row) -> RowContent:
        row_label = f"{self.source}, {row_label}"
        question, answer = self.question.read(row, row_label), self.answer.read(row, row_label)
        if self.settings.choices is None or is_empty_cell(question):
            return RowContent(question, answer)
        if not isinstance(question, str | int | float) or column_detection.parse_messages(question):
            raise ConfigError(
                f"{row_label}: a question with choices must be a text: set {self.settings.name('question')}"
            )
        try:
            choices = parse_choices(self.choices.read(row, row_label))
        except TypeError as error:
            return RowContent(question, None, f"{row_label} has {error}")
        question, order = str(question), list(range(len(choices.texts)))
        if not are_choices_in_question(question, choices):
            if is_templated_prompt(question):
                raise ConfigError(
                    f"{row_label} has a finished chat prompt: place its choices with the filter `lettered`"
                )
            order = make_choice_permutation(question, choices.texts) if self.shuffles else order
            question = append_choices(question, [choices.texts[index] for index in order])
        if self.answer_format is None or is_empty_cell(answer):
            return RowContent(question, None)
        position = find_choice_index(answer, choices, self.answer_format)
        if position is None:
            expected = f"{ANSWER_FORMATS[self.answer_format]} ({len(order)} choices)"
            return RowContent(question, answer=None, fault=f"{row_label} has {answer!r} instead of {expected}")
        return RowContent(question, LETTERS[order.index(position)])

    def read_field(self, key: str, value: str) -> dict[str, Any]:
        """The cells of a further column or template, by ids such as "row-3". `key` names its setting."""
        read = self._compile_field(key, value).read
        return {label.replace(" ", "-"): read(row, f"{self.source}, {label}") for label, row in self.read_rows()}

    def list_field_columns(self, key: str, value: str | None) -> Sequence[str]:
        return self._compile_field(key, value).columns

    def has_list_answers(self) -> bool:
        """Whether all answers are lists. Otherwise a text that looks like one may be meant literally."""
        answers = (self.answer.read(row, f"{self.source}, {row_label}") for row_label, row in self.sample)
        return all(
            is_empty_cell(cell) or isinstance(column_detection.parse_collection(cell), list | dict) for cell in answers
        )

    def _reject_header(self) -> None:
        """Raises `ConfigError` if the columns have names, although a template uses positions."""
        for column in self.question.columns:
            cells = [row.get(column) for _, row in self.sample]
            if not column.isdecimal() or starts_with_column_name(cells):
                name = cells[0] if column.isdecimal() else column
                raise ConfigError(
                    f"{self.source} has column names such as {name!r}: use them in the templates. Positions such as "
                    "row[0] are for CSV files without a header"
                )

    def _inspect_references(self, rows: Iterable[tuple[str, Row]]) -> None:
        """Finds the format of the references, and whether they all name the same position."""
        settings = self.settings
        fault = f"{self.source} has no answers in {self.settings.answer}"
        references: list[tuple[object, AnswerChoices]] = []
        is_shown = False
        for row_label, row in rows:
            full_label = f"{self.source}, {row_label}"
            try:
                choices = parse_choices(self.choices.read(row, full_label))
            except TypeError as error:
                fault = f"{full_label} has {error}"
                continue
            if not references:
                is_shown = are_choices_in_question(str(self.question.read(row, full_label)), choices)
            if not is_empty_cell(answer := self.answer.read(row, full_label)):
                references.append((answer, choices))
        if not references:
            raise ConfigError(f"{fault}: check {settings.name('choices')} and {settings.name('answer')}")
        is_position = not self.answer.columns and str(settings.answer).isdecimal()
        self.answer_format = self.answer_format or ("index0" if is_position else self._detect_answer_format(references))
        positions = {find_choice_index(*reference, self.answer_format) for reference in references} - {None}
        self.shuffles = not is_shown and len(positions) == 1 and (is_position or len(references) >= MIN_ROWS)

    def _detect_answer_format(self, references: Sequence[tuple[object, AnswerChoices]]) -> str:
        formats = find_answer_formats(references)
        if len(formats) == 1:
            return formats[0]
        if formats:
            meanings = " or ".join(ANSWER_FORMATS[name] for name in formats)
            remedy = " or ".join(self.settings.format("answer_format", name) for name in formats)
            raise ConfigError(f"{self.source}: an answer such as {references[0][0]!r} can be {meanings}: add {remedy}")
        unfit = [row for row in references if not find_answer_formats([row])] or references
        raise ConfigError(
            f"{self.source}: answers such as {str(unfit[0][0])[:40]!r} must all be the letter, the text or the index "
            f"of one choice: set {self.settings.name('answer')} to another column or a template"
        )

    def _compile_field(self, key: str, value: Any) -> FieldReader:
        if value is None:
            return FieldReader((), lambda row, row_label: None)
        if isinstance(value, list):
            if not any(str(member) in self.columns or is_template(member) for member in value):
                return FieldReader((), lambda row, row_label: value)
            parts = [self._compile_field(key, member) for member in value]
            used = [column for part in parts for column in part.columns]
            return FieldReader(used, lambda row, row_label: [part.read(row, row_label) for part in parts])
        text = str(value)
        if key == "choices" and text.endswith(".text") and text.removesuffix("text") + "label" in self.columns:
            text = text.removesuffix(".text")  # the references name these labels
        if text in self.columns:
            return FieldReader([text], lambda row, row_label: column_detection.get_cell(row, text))
        if is_template(text):
            return self._compile_template(key, text)
        if key == "answer" and text.isdecimal() and self.settings.choices is not None:
            return FieldReader((), lambda row, row_label: text)
        hint = did_you_mean(text, self.columns) + f". It has {', '.join(self.columns)}"
        if not self.settings.has_header:
            hint = ". Name all columns by position, as in {{row[0]}}, or none"
        elif "{" in text:
            hint = ". In a template, write a column as {{name}}"
        elif key == "question" and text.endswith((".jinja", ".j2", ".txt")):
            hint = f". For a template in a file, write {self.settings.format('question_file', text)}"
        raise ConfigError(f"{self.settings.format(key, text)}: {self.source} has no such column{hint}")

    def _compile_template(self, key: str, text: str) -> FieldReader:
        template = RowTemplate(text, self.settings.name(key), self.columns, lambda part: self._unescape(key, part))
        self.templates.append(template)
        used = template.used_columns
        needed = {name for column in used for name in (column, column.partition(".")[0])}
        roots = [column for column in self.columns if column in needed]
        collections = {column for column in roots if self.has_collections(column)}
        flags = {name for name in roots if are_truth_values(row.get(name) for _, row in self.sample)}

        def render(row: Row, row_label: str) -> str | None:
            if used and all(is_empty_cell(column_detection.get_cell(row, column)) for column in used):
                return None
            cells = {column: column_detection.get_cell(row, column) for column in roots}
            cells |= {column: _parse_cell(cells[column]) for column in collections}
            return template.render({name: to_template_value(cells[name], name in flags) for name in cells}, row_label)

        return FieldReader(used, render)

    def _unescape(self, key: str, text: str) -> str:
        return text if key == "question" and self.settings.question_file else replace_line_breaks(text)

    def has_collections(self, column: str) -> bool:
        """Whether all cells are lists or dictionaries. A single text that looks like one stays a text."""
        cells = [cell for _, row in self.sample if not is_empty_cell(cell := row.get(column))]
        return bool(cells) and all(isinstance(column_detection.parse_collection(cell), list | dict) for cell in cells)


def _parse_cell(cell: object) -> object:
    value = column_detection.parse_collection(cell)
    if isinstance(cell, str) and isinstance(value, list):
        value = ListCell(value)
        value.text = cell
    return value


def find_question_columns(columns: Sequence[str], is_recipe: bool = False) -> list[str]:
    """The columns with a usual name for the question. With `is_recipe`, that of TRL and verl comes first."""
    usual_names = RECIPE_QUESTION_COLUMNS if is_recipe else column_detection.QUESTION_COLUMNS
    return column_detection.find_candidate_columns(columns, usual_names)


def find_answer_columns(columns: Sequence[str], rows: Sequence[Row], settings: ColumnSettings) -> list[str]:
    """The columns with a usual name for the reference. With choices, more names count, and empty columns do not."""
    if settings.choices is None:
        return column_detection.find_candidate_columns(
            columns, (*column_detection.ANSWER_COLUMNS, column_detection.ANSWER_KEY_COLUMNS)
        )
    filled = [
        column for column in columns if not all(is_empty_cell(column_detection.get_cell(row, column)) for row in rows)
    ]
    return column_detection.find_candidate_columns(filled, CHOICE_ANSWER_COLUMNS)


def describe_missing_header(
    settings: ColumnSettings, source: str, columns: Sequence[str], rows: Sequence[Row]
) -> str | None:
    """A message if the row that was read as the header seems to be a problem."""
    if not settings.has_header or not lacks_header(source, columns, rows):
        return None
    question = settings.format("question", "{{row[0]}}")
    answer = settings.format("answer", "{{row[" + str(len(columns) - 1) + "]}}")
    return (
        f"{source} seems to have no header, so its first row ({columns[0][:40]!r}, ...) is read as column names. "
        f"Add a header, or name the columns of a CSV file by position, as in {question} {answer}"
    )


def find_recipe_answer_columns(columns: Sequence[str], rows: Sequence[Row], settings: ColumnSettings) -> list[str]:
    """All columns that may have the reference for a reward function."""
    if settings.answer is not None:
        return [str(settings.answer)]
    if settings.choices is not None:
        return find_answer_columns(columns, rows, settings)
    return column_detection.find_candidate_columns(columns, RECIPE_ANSWER_COLUMNS)


def fill_default_columns(
    settings: ColumnSettings, source: str, columns: Sequence[str], rows: Sequence[Row], is_recipe: bool = False
) -> ColumnSettings:
    """Detects unset question and answer columns by their usual names. Raises `ConfigError` if unclear.

    With `is_recipe`, the columns that TRL and verl read come first, and an unclear answer stays unset.
    """
    candidates = {"question": find_question_columns(columns, is_recipe)}
    if not is_recipe:
        candidates["answer"] = find_answer_columns(
            [name for name in columns if name != settings.question], rows, settings
        )
    elif len(answers := find_recipe_answer_columns(columns, rows, settings)) == 1:
        candidates["answer"] = answers
    values = settings.explicit_values
    for key, names in candidates.items():
        if key in values:
            continue
        if len(names) != 1:
            if message := describe_missing_header(settings, source, columns, rows):
                raise ConfigError(message)
            reason = f"both {' and '.join(names[:2])} may hold" if names else "no column has a usual name for"
            raise ConfigError(
                f"{source}: {reason} the {key}: add {settings.format(key, 'COLUMN')}, or a template over the columns. "
                f"Its first rows: {column_detection.format_row_preview(columns, rows)}"
            )
        values[key] = names[0]
    return replace(settings, is_question_detected=settings.is_question_detected or settings.question is None, **values)

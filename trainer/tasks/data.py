"""The rows of data files as problems for a reward function.

Unlike the task `math`, this one changes no question, needs no answer, and keeps rows with equal questions.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from functools import cached_property
from pathlib import Path
from typing import Any

from minrl.core.errors import ConfigError, MissingError
from minrl.core.files import parse_user_path
from minrl.core.tables import open_table
from minrl.trainer.data import column_detection
from minrl.trainer.data.column_detection import (
    expand_nested_columns,
    find_candidate_columns,
    is_conversation_column,
    parse_chat_prompt,
)
from minrl.trainer.data.column_report import build_column_report, read_column_report
from minrl.trainer.data.columns import (
    TRAIN_SET_NAME,
    ColumnSettings,
    RowReader,
    assign_column_settings,
    describe_missing_header,
    find_answer_columns,
)
from minrl.trainer.data.extra_columns import (
    Example,
    HeldoutGroups,
    describe_missing_solutions,
    iter_shuffled_epochs,
    list_extra_roles,
    pair_with_solutions,
    suggest_grouping,
)
from minrl.trainer.data.files import SCHEMA_SAMPLE_ROWS
from minrl.trainer.data.heldout_sample import select_default_heldout
from minrl.trainer.data.prepared import PROBLEMS_FILE, REQUIRED_COLUMNS, PreparedProblem, read_prepared_dataset
from minrl.trainer.models.templated_prompts import TEMPLATE_MARK, describe_templated_prompts, is_templated_prompt
from minrl.trainer.rewards.reward_arguments import NO_REWARD_MESSAGE, RewardRow, prompt_text_or_messages
from minrl.trainer.rollout import Problem, Verdict
from minrl.trainer.tasks.math import DEFAULT_HELDOUT_NAME, parse_eval_sets

# TRL and verl read `prompt`, and their files often keep the bare question next to it.
QUESTION_COLUMNS = (("prompt",), *column_detection.QUESTION_COLUMNS)
ANSWER_COLUMNS = ((column_detection.GROUND_TRUTH_COLUMN,), *column_detection.ANSWER_COLUMNS)


class DataTask:
    """Problems from data files, or from folders of `minrl data prepare`. `task.reward` grades the responses."""

    DATA = ("train", "eval")
    TEMPLATE_FILES = ("question_file",)
    groups_lookalikes = True
    has_environment_reset = False  # set by `load_task`

    def __init__(
        self,
        train: str | None = None,
        eval: Mapping[str, str] | Sequence[str] | str = (),
        question: str | None = None,
        answer: str | int | None = None,
        instruction: str = "",
        system: str | None = None,
        chat: bool | None = None,
        choices: str | Sequence[Any] | None = None,
        answer_format: str | None = None,
        question_file: str | None = None,
        columns: Mapping[str, Mapping[str, Any]] | None = None,
        solution: str | None = None,
        group_by: str | None = None,
    ) -> None:
        """`train` is a file or a folder; an evaluation needs none.

        - `eval`: held-out sets, by name or in a list. Without it, a part of `train` is held out.
        - `question`, `answer`: columns or templates; None finds columns by their usual names
        - `choices`, `answer_format`, `question_file`, `columns`, `solution`, `group_by`: as in `MathTask`
        - `instruction`: appended to each question
        - `system`: the system message of rows that have none
        - `chat`: True turns texts into messages, False sends them without the chat template. With None, texts get the
          model's template if it has one, and stay texts for reward functions.

        Raises `ConfigError` for unusable data.
        """
        self._train = None if train is None else _require_data_path("train", train)
        sets = {Path(eval).stem: eval} if isinstance(eval, str) else parse_eval_sets(eval)
        self._eval = {name: _require_data_path(f"eval.{name}", path) for name, path in sets.items()}
        if self._train is None and not self._eval:
            raise ConfigError("no data is named: add task.params.train=FILE")
        shared = ColumnSettings(question, answer, choices, answer_format).with_question_file(question_file)
        self._settings = assign_column_settings(shared, columns, self._eval)
        self._readers: dict[str | None, RowReader] = {}
        self._instruction = instruction
        self._system = system
        self._chat = chat
        self._solution, self._group_by = solution, group_by
        self._rows: dict[str, RewardRow] = {}
        self._known: dict[str | None, list[Problem]] = {}

    def train(self) -> Sequence[Problem]:
        """The training rows in order. Raises `ConfigError` if a held-out question is among them."""
        heldout = {problem.asked: problem for problem in self.heldout()}
        problems = self._problems(None)
        leaked = [problem for problem in problems if problem.asked in heldout]
        if self._eval and leaked:
            raise ConfigError(
                f"{len(leaked)} rows of {self._train} have a held-out question, e.g. {leaked[0].id} that of "
                f"{heldout[leaked[0].asked].id}: remove them from one of the files"
            )
        if len(leaked) == len(problems):
            raise ConfigError(f"all rows of {self._train} have the same question: at least two are needed")
        return [problem for problem in problems if problem.asked not in heldout]

    def heldout(self) -> Sequence[Problem]:
        """The rows of `eval`, or else all rows with one of the questions that are held back."""
        problems = self._list_heldout()
        return problems if self._groups is None else self._groups.assign_sets(problems)

    def supervision(self, seed: int) -> Iterator[Example]:
        """Endless epochs of the training problems, shuffled, with their solutions."""
        return iter_shuffled_epochs(self._list_examples(), seed)

    def check_solutions(self, is_rewarded: bool) -> list[str]:
        """See `TaskWithSolutions`."""
        return describe_missing_solutions(self.train(), self._list_examples())

    def _list_examples(self) -> list[Example]:
        if self._solution is None:
            raise ConfigError("model.sft needs responses to learn: set task.params.solution to a column or a template")
        return pair_with_solutions(self.train(), self._readers[None], self._solution)

    @cached_property
    def _groups(self) -> HeldoutGroups | None:
        return None if self._group_by is None else HeldoutGroups(self._group_by, self._find_heldout_readers())

    def _find_heldout_readers(self) -> dict[str, RowReader]:
        return {
            name or DEFAULT_HELDOUT_NAME: reader for name, reader in self._readers.items() if name or not self._eval
        }

    def _list_heldout(self) -> list[Problem]:
        if self._eval:
            return [problem for name in self._eval for problem in self._problems(name)]
        problems = self._problems(None)
        distinct = list({problem.asked: problem for problem in problems}.values())
        heldout_prompts = {problem.asked for problem in select_default_heldout(distinct, self.groups_lookalikes)}
        return [
            replace(problem, split_set=DEFAULT_HELDOUT_NAME, difficulty=DEFAULT_HELDOUT_NAME)
            for problem in problems
            if problem.asked in heldout_prompts
        ]

    def verify(self, problem: Problem, response: str) -> Verdict:
        raise ConfigError(NO_REWARD_MESSAGE)

    def reward_row(self, problem: Problem) -> RewardRow:
        return self._rows[problem.id]

    def describe_columns(self, is_rewarded: bool) -> tuple[list[str], list[str]]:
        """See `TaskWithColumns`."""
        lines, warnings = [], list[str]()
        for name, problems in self._known.items():
            reader = self._readers[name]
            system = column_detection.find_system_column(reader.columns)
            roles = list_extra_roles(reader, None if name else self._solution, self._group_by)
            roles["system message"] = [system] if system else []
            report = read_column_report(Path(reader.source)) or build_column_report(
                reader, roles, "only for the reward function"
            )
            lines.append(report.describe())
            warnings += report.warnings
            if self._chat is not False and (finished := sum(problem.chat is False for problem in problems)):
                unused = {"instruction": bool(self._instruction), "system": self._system is not None}
                lines.append(describe_templated_prompts(reader.source, finished, unused))
        return lines + ([] if self._group_by else suggest_grouping(self._find_heldout_readers())), warnings

    def _problems(self, name: str | None) -> list[Problem]:
        """The problems of the held-out set `name`, or of the training set."""
        if name not in self._known:
            path = self._train if name is None else self._eval[name]
            if path is None:
                raise ConfigError("no training data is named: add task.params.train=FILE")
            self._known[name] = self._distinguish_games(self._read(path, name))
        return self._known[name]

    def _distinguish_games(self, problems: list[Problem]) -> list[Problem]:
        """Makes rows different problems if all have the same prompt, and an environment's `reset` poses the question.

        They then differ by their columns. If those are equal, too, each row stands for another random game.
        """
        if not self.has_environment_reset or len(problems) < 2 or len({problem.asked for problem in problems}) > 1:
            return problems
        keys = [repr(sorted(self._rows[problem.id].columns.items())) for problem in problems]
        if len(set(keys)) == 1:
            keys = [problem.id for problem in problems]
        return [replace(problem, hidden=key) for problem, key in zip(problems, keys, strict=True)]

    def _read(self, path: Path, name: str | None) -> list[Problem]:
        if (path / PROBLEMS_FILE).is_file():
            rows: list[tuple[int, Mapping[str, Any]]] = list(
                enumerate(map(_problem_to_cells, read_prepared_dataset(path)), 1)
            )
        else:
            table = open_table(path, has_header=self._settings[name or TRAIN_SET_NAME].has_header)
            rows = [(number, {column: row.get(column) for column in table.columns}) for number, row in table.rows()]
        if not rows:
            raise ConfigError(f"{path} has no rows")
        top_level_columns = list(rows[0][1])
        columns = expand_nested_columns(top_level_columns, [row for _, row in rows[:SCHEMA_SAMPLE_ROWS]])
        settings, answers = _choose_columns(
            self._settings[name or TRAIN_SET_NAME], columns, [row for _, row in rows[:SCHEMA_SAMPLE_ROWS]], path
        )
        reader = RowReader(str(path), columns, lambda: ((f"row {number}", row) for number, row in rows), settings)
        self._readers[name] = reader
        system_column, solved = (
            column_detection.find_system_column(top_level_columns),
            is_conversation_column(str(settings.question)),
        )
        problems = []
        for number, cells in rows:
            content = reader.read(f"row {number}", cells)
            if content.fault:
                raise ConfigError(f"{content.fault}: correct or remove the row")
            try:
                problem = self._problem(content.question, cells[system_column] if system_column else None, solved)
            except TypeError as error:
                raise ConfigError(
                    f"{path}, row {number}, column {', '.join(reader.question.columns)}: {error}"
                ) from None
            answer = content.answer
            problem = replace(
                problem,
                id=f"row-{number}" if name is None else f"{name}/row-{number}",
                answer="" if answer is None else str(answer).encode(errors="replace").decode(),
                split_set=name or "data",
                difficulty=name or "data",
            )
            prompt = prompt_text_or_messages(problem)
            messages = column_detection.parse_messages(content.question)
            if messages or self._chat:  # also for a finished prompt, which the model gets as plain text
                prompt = problem.messages
            if messages and len(messages) == len(prompt) and "role" in messages[0] and not self._instruction:
                prompt = list(map(dict, messages))  # as they are, with all their keys
            is_derived = settings.answer is not None and (settings.choices or settings.answer not in columns)
            derived = {"answer": answer, "ground_truth": answer} if is_derived else {}
            if self._settings[name or TRAIN_SET_NAME].answer is not None and "answer" not in cells:
                derived["answer"] = answer
            self._rows[problem.id] = RewardRow(
                {**cells, **derived},
                prompt,
                answers,
                answer,
                name or path.stem,
                column_detection.parse_nested_cell(cells.get("extra_info")),
            )
            problems.append(problem)
        column_detection.warn_if_total_row(path, str(content.question))
        return problems

    def _problem(self, cell: object, system: object, solved: bool) -> Problem:
        """A problem with the prompt in a cell. Raises TypeError if the cell has none."""
        chat = parse_chat_prompt(cell, system, solved=solved)
        if chat.question is None:
            raise TypeError("an empty cell instead of a question")
        is_text = column_detection.parse_messages(cell) is None
        is_alone = chat.system is None and not chat.turns
        if is_alone and self._chat is not False and is_templated_prompt(chat.question):
            return Problem("", chat.question, "", "", "", chat=False)
        if self._chat is False and not is_text and not is_alone:
            raise TypeError("messages instead of a text: leave out task.params.chat=false")
        if self._chat is None and is_text and (mark := TEMPLATE_MARK.search(chat.question)):
            raise TypeError(f"{mark[0]} is from a chat template: set task.params.chat=false to send the text as it is")
        # White space at the end matters for a text that the model continues.
        question = cell.encode(errors="replace").decode() if is_text and isinstance(cell, str) else chat.question
        question = column_detection.read_last_user_message(cell) or question
        system = self._system if chat.system is None else chat.system
        return Problem(
            "",
            question + self._instruction,
            "",
            "",
            "",
            system,
            self._chat if is_text else self._chat is not False,
            turns=chat.turns,
        )


def _problem_to_cells(problem: PreparedProblem) -> dict[str, Any]:
    """A row of a prepared set. Its prompt is a list of messages if it has earlier turns."""
    cells = {name: getattr(problem, name) for name in REQUIRED_COLUMNS}
    if problem.turns:
        cells["prompt"] = [{"role": role, "content": text} for role, text in (*problem.turns, ("user", problem.prompt))]
    return cells | {"tolerance": problem.tolerance, "system": problem.system}


def _choose_columns(
    settings: ColumnSettings, columns: Sequence[str], rows: Sequence[Mapping[str, Any]], path: Path
) -> tuple[ColumnSettings, list[str]]:
    """The settings with the usual columns where they name none, and all columns that may have the reference."""
    questions = find_candidate_columns(columns, QUESTION_COLUMNS) if settings.question is None else [settings.question]
    if len(questions) != 1:
        if message := describe_missing_header(settings, str(path), columns, rows):
            raise ConfigError(message)
        reason = f"both {' and '.join(questions[:2])} may hold" if questions else "no column has a usual name for"
        raise ConfigError(
            f"{path}: {reason} the question: add {settings.name('question')}=COLUMN, one of {', '.join(columns)}, "
            "or a template over them"
        )
    if settings.answer is not None:
        answers = [str(settings.answer)]
    elif settings.choices is not None:
        answers = find_answer_columns(columns, rows, settings)
    else:
        answers = find_candidate_columns(columns, ANSWER_COLUMNS)
    return replace(settings, question=questions[0], answer=answers[0] if len(answers) == 1 else None), answers


def _require_data_path(key: str, path: object) -> Path:
    if not isinstance(path, str) or not path:
        raise ConfigError(f"{key}={path!r} must be the path of a data file or of a prepared set")
    data_path = parse_user_path(path, f"task.params.{key}")
    if not data_path.exists():
        raise MissingError(f"task.params.{key}={path} not found")
    return data_path

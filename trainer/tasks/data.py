"""The rows of data files as problems for a reward function.

Unlike the task `math`, this one changes no question, needs no answer, and keeps rows with equal questions.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from minrl.core.errors import ConfigError, MissingError, nearest
from minrl.core.files import local_path
from minrl.core.tables import open_table
from minrl.trainer.rollout import Problem, Verdict
from minrl.trainer.tasks import layouts
from minrl.trainer.tasks.data_files import TOP
from minrl.trainer.tasks.layouts import choose, field, has_solutions, read_chat, with_nested
from minrl.trainer.tasks.math import HELD_BACK, named_sets
from minrl.trainer.tasks.prepared import COLUMNS, PROBLEMS, PreparedProblem, read_prepared
from minrl.trainer.tasks.reward_forms import NO_REWARD, Row, prompt_of
from minrl.trainer.tasks.sample import held_back

# TRL and verl read `prompt`, and their files often keep the bare question next to it.
QUESTIONS = (("prompt",), *layouts.QUESTIONS)
ANSWERS = ((layouts.GROUND_TRUTH,), *layouts.ANSWERS)
_TEMPLATE_MARK = re.compile(r"<\|(?:im_start|start_header_id|user)\|>|<\uff5cUser\uff5c>|<start_of_turn>|\[INST\]")


class DataTask:
    """Problems from data files, or from folders of `minrl data prepare`. `task.reward` grades the responses."""

    DATA = ("train", "eval")

    def __init__(
        self,
        train: str | None = None,
        eval: Mapping[str, str] | Sequence[str] | str = (),
        question: str | None = None,
        answer: str | None = None,
        instruction: str = "",
        system: str | None = None,
        chat: bool | None = None,
    ) -> None:
        """`train` is a file or a folder; an evaluation needs none.

        - `eval`: held-out sets, by name or in a list. Without it, a part of `train` is held out.
        - `question`, `answer`: columns; None finds them by their usual names
        - `instruction`: appended to each question
        - `system`: the system message of rows that have none
        - `chat`: True turns texts into messages, False sends them without the chat template. With None, texts get the
          model's template if it has one, and stay texts for reward functions.

        Raises `ConfigError` for unusable data.
        """
        self._train = None if train is None else _path("train", train)
        sets = {Path(eval).stem: eval} if isinstance(eval, str) else named_sets(eval)
        self._eval = {name: _path(f"eval.{name}", path) for name, path in sets.items()}
        if self._train is None and not self._eval:
            raise ConfigError("no data is named: add task.params.train=FILE")
        self._question, self._answer = question, answer
        self._instruction = instruction
        self._system = system
        self._chat = chat
        self._rows: dict[str, Row] = {}
        self._known: dict[str | None, list[Problem]] = {}

    def train(self) -> Sequence[Problem]:
        """The training rows in order. Raises `ConfigError` if a held-out question is among them."""
        held = {problem.asked: problem for problem in self.heldout()}
        problems = self._problems(None)
        shared = [problem for problem in problems if problem.asked in held]
        if self._eval and shared:
            raise ConfigError(
                f"{len(shared)} rows of {self._train} have a held-out question, e.g. {shared[0].id} that of "
                f"{held[shared[0].asked].id}: remove them from one of the files"
            )
        if len(shared) == len(problems):
            raise ConfigError(f"all rows of {self._train} have the same question: at least two are needed")
        return [problem for problem in problems if problem.asked not in held]

    def heldout(self) -> Sequence[Problem]:
        """The rows of `eval`, or else all rows with one of the questions that are held back."""
        if self._eval:
            return [problem for name in self._eval for problem in self._problems(name)]
        problems = self._problems(None)
        held = {each.asked for each in held_back(list({each.asked: each for each in problems}.values()))}
        return [replace(each, split_set=HELD_BACK, difficulty=HELD_BACK) for each in problems if each.asked in held]

    def verify(self, problem: Problem, response: str) -> Verdict:
        raise ConfigError(NO_REWARD)

    def reward_row(self, problem: Problem) -> Row:
        return self._rows[problem.id]

    def _problems(self, name: str | None) -> list[Problem]:
        """The problems of the held-out set `name`, or of the training set."""
        if name not in self._known:
            path = self._train if name is None else self._eval[name]
            if path is None:
                raise ConfigError("no training data is named: add task.params.train=FILE")
            self._known[name] = self._read(path, name)
        return self._known[name]

    def _read(self, path: Path, name: str | None) -> list[Problem]:
        if (path / PROBLEMS).is_file():
            rows: list[tuple[int, Mapping[str, Any]]] = list(enumerate(map(_cells, read_prepared(path)), 1))
        else:
            table = open_table(path)
            rows = [(number, {each: row.get(each) for each in table.columns}) for number, row in table.rows()]
        if not rows:
            raise ConfigError(f"{path} has no rows")
        plain = list(rows[0][1])
        columns = with_nested(plain, [row for _, row in rows[:TOP]])
        questions = _columns("question", self._question, columns, QUESTIONS, path)
        answers = _columns("answer", self._answer, columns, ANSWERS, path)
        if len(questions) != 1:
            why = f"both {' and '.join(questions[:2])} may hold" if questions else "no column has a usual name for"
            raise ConfigError(f"{path}: {why} the question: add task.params.question=COLUMN, one of {', '.join(plain)}")
        system_column = layouts.system_column(plain)
        problems = []
        for number, cells in rows:
            system = cells[system_column] if system_column else None
            try:
                problem = self._problem(field(cells, questions[0]), system, has_solutions(questions[0]))
            except TypeError as error:
                raise ConfigError(f"{path}, row {number}, column {questions[0]}: {error}") from None
            answer = field(cells, answers[0]) if len(answers) == 1 else None
            problem = replace(
                problem,
                id=f"row-{number}" if name is None else f"{name}/row-{number}",
                answer="" if answer is None else str(answer).encode(errors="replace").decode(),
                split_set=name or "data",
                difficulty=name or "data",
            )
            prompt = prompt_of(problem)
            given = layouts.messages_in(field(cells, questions[0]))
            if given and len(given) == len(prompt) and "role" in given[0] and not self._instruction:
                prompt = list(map(dict, given))  # as they are, with all their keys
            self._rows[problem.id] = Row(
                cells, prompt, answers, answer, name or path.stem, layouts.structure(cells.get("extra_info"))
            )
            problems.append(problem)
        layouts.report_total(path, str(field(rows[-1][1], questions[0])))
        return problems

    def _problem(self, cell: object, system: object, solved: bool) -> Problem:
        """A problem with the prompt in a cell. Raises TypeError if the cell has none."""
        chat = read_chat(cell, system, solved=solved)
        if chat.question is None:
            raise TypeError("an empty cell instead of a question")
        is_text = layouts.messages_in(cell) is None
        if self._chat is False and not is_text:
            raise TypeError("messages instead of a text: leave out task.params.chat=false")
        if self._chat is None and is_text and (mark := _TEMPLATE_MARK.search(chat.question)):
            raise TypeError(f"{mark[0]} is from a chat template: set task.params.chat=false to send the text as it is")
        # White space at the end matters for a text that the model continues.
        question = cell.encode(errors="replace").decode() if is_text and isinstance(cell, str) else chat.question
        system = self._system if chat.system is None else chat.system
        return Problem(
            "", question + self._instruction, "", "", "", system, self._chat if is_text else True, turns=chat.turns
        )


def _cells(problem: PreparedProblem) -> dict[str, Any]:
    """A row of a prepared set. Its prompt is a list of messages if it has earlier turns."""
    cells = {name: getattr(problem, name) for name in COLUMNS}
    if problem.turns:
        cells["prompt"] = [{"role": role, "content": text} for role, text in (*problem.turns, ("user", problem.prompt))]
    return cells | {"tolerance": problem.tolerance, "system": problem.system}


def _columns(
    what: str, given: str | None, columns: Sequence[str], usual: Sequence[Sequence[str]], path: Path
) -> list[str]:
    """The column that a parameter names, or else those with a usual name."""
    if given is not None and given not in columns:
        raise ConfigError(f"task.params.{what}={given}: {path} has no such column{nearest(str(given), columns)}")
    return choose(columns, usual) if given is None else [given]


def _path(key: str, path: object) -> Path:
    if not isinstance(path, str) or not path:
        raise ConfigError(f"{key}={path!r} must be the path of a data file or of a prepared set")
    found = local_path(path, f"task.params.{key}")
    if not found.exists():
        raise MissingError(f"task.params.{key}={path} not found")
    return found

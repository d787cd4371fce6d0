"""The task `math` with the rows as they are, which is what reward functions of other trainers expect.

Its settings mean the same. But it adds no instruction by default, needs no answer, and keeps white space and rows with
equal questions. Reward functions get all columns.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import cached_property, partialmethod

from minrl.core.errors import ConfigError
from minrl.trainer.data.column_detection import parse_messages, parse_nested_cell
from minrl.trainer.data.extra_columns import Example
from minrl.trainer.data.files import FileRow, is_prepared_folder, read_data_file
from minrl.trainer.data.prepared import PreparedProblem, read_answer_type, read_prepared_dataset
from minrl.trainer.data.source import DataSource
from minrl.trainer.models.templated_prompts import TEMPLATE_MARK
from minrl.trainer.rewards.answers import ExtractionRule, Reference
from minrl.trainer.rewards.answers.pool import require_math_verify
from minrl.trainer.rewards.reward_arguments import RewardRow, prompt_text_or_messages
from minrl.trainer.rollout import Problem
from minrl.trainer.tasks.math import MathTask


class DataTask(MathTask):
    """Problems from data files, or from folders of `minrl data prepare`. The parameters are those of `MathTask`."""

    keeps_rows = True
    heldout_is_mixed = False
    has_environment_reset = False  # set by `load_task`

    __init__ = partialmethod(MathTask.__init__, instruction="", chat=None)

    def reward_row(self, problem: Problem) -> RewardRow:
        source, row, original = self._origins[problem.id]
        assert source.file is not None
        assert source.reader is not None
        prompt = prompt_text_or_messages(original)
        messages = parse_messages(row.content.question)
        if messages or self._chat:  # also for a finished prompt, which the model gets as plain text
            prompt = original.messages
        if messages and len(messages) == len(prompt) and "role" in messages[0]:
            has_same_system = self._system in (None, messages[0].get("content"))
            if has_same_system and not self._instruction:
                prompt = list(map(dict, messages))  # as they are, with all their keys
        settings, answer = source.reader.settings, row.content.answer
        is_derived = settings.answer is not None and (settings.choices or settings.answer not in source.reader.columns)
        derived = {"answer": answer, "ground_truth": answer} if is_derived else {}
        if source.settings.answer is not None and "answer" not in row.cells:
            derived["answer"] = answer
        name = problem.id.rpartition("/")[0] or source.path.stem
        extra_info = parse_nested_cell(row.cells.get("extra_info"))
        return RewardRow({**row.cells, **derived}, prompt, source.file.answer_columns, answer, name, extra_info)

    def data_notes(self) -> list[str]:
        """Also warns if the answer checker looks for a box that the prompt does not ask for."""
        notes = super().data_notes()
        if (
            self.uses_checker
            and self._take is ExtractionRule.last_box
            and "boxed" not in str(self.heldout()[0].messages)
        ):
            notes.append(
                "the prompts do not ask for \\boxed{}, but only that box is graded: ask for it in "
                "task.params.instruction, or set task.params.take"
            )
        return notes

    def cleaned_away(self) -> list[list[str]]:
        """The ids of the training rows that have a held-out question."""
        if not self._eval or self._training_source in (None, *self._eval.values()):
            return []
        kept_ids = {problem.id for problem in self._without_held_out()}
        return [[row.id for row in self._rows(self._train) if row.id not in kept_ids]]

    @cached_property
    def _origins(self) -> dict[str, tuple[DataSource, FileRow, Problem]]:
        """The dataset, the row and the unchanged problem for each id. `_read` fills it."""
        return {}

    @cached_property
    def _references(self) -> dict[str, Problem]:
        """Each problem with the reference as the answer checker reads it. `_read` fills it."""
        return {}

    def _read(self, source: DataSource, split_set: str | None) -> list[Problem]:
        assert source.file is not None
        problems = []
        for problem, row in zip(super()._read(source, split_set), source.file.rows, strict=True):
            has_messages = parse_messages(row.content.question) is not None
            if problem.chat is None and not has_messages and (mark := TEMPLATE_MARK.search(str(row.content.question))):
                raise ConfigError(
                    f"{source}, {row.label}: {mark[0]} is from a chat template: set task.params.chat=false to send the "
                    "text as it is"
                )
            chat = True if problem.chat is None and has_messages else problem.chat
            problems.append(replace(problem, difficulty=problem.split_set, chat=chat, expects=""))
            self._origins[problem.id] = source, row, problems[-1]
        if self.uses_checker:
            self._references.update(self._read_references(source, problems))
        return self._distinguish_games(problems)

    def _read_references(self, source: DataSource, problems: Sequence[Problem]) -> Mapping[str, Problem]:
        """Raises `ConfigError` for a row without an answer."""
        assert source.reader is not None
        require_math_verify()
        if is_prepared_folder(source.path):
            rows, expects = read_prepared_dataset(source.path), read_answer_type(source.path)
        else:
            file = read_data_file(source.path, source.expects, source.reader.settings, source.is_exact)
            if len(file.problems) < len(problems):
                raise ConfigError(file.bad_rows[0].message)
            rows, expects = file.problems, file.expects
        return {
            problem.id: replace(
                problem,
                answer=row.answer,
                expects=source.expects or expects,
                tolerance=row.tolerance or problem.tolerance,
            )
            for problem, row in zip(problems, rows, strict=True)
        }

    def _make_reference(self, problem: Problem) -> Reference:
        return super()._make_reference(self._references[problem.id])

    def _distinguish_games(self, problems: list[Problem]) -> list[Problem]:
        """Makes rows different problems if all have the same prompt, and an environment's `reset` poses the question.

        They then differ by their columns. If those are equal, too, each row stands for another random game.
        """
        if not self.has_environment_reset or len(problems) < 2 or len({problem.asked for problem in problems}) > 1:
            return problems
        keys = [repr(sorted(self.reward_row(problem).columns.items())) for problem in problems]
        if len(set(keys)) == 1:
            keys = [problem.id for problem in problems]
        return [replace(problem, hidden=key) for problem, key in zip(problems, keys, strict=True)]

    def _rows_to_compare(self, source: DataSource, split_set: str | None) -> list[PreparedProblem]:
        pairs = zip(self._rows(source), self._problems(source, split_set), strict=True)
        return [replace(row, prompt=row.prompt.strip() + problem.hidden) for row, problem in pairs]

    def _list_heldout_candidates(self, problems: Sequence[Problem]) -> Sequence[Problem]:
        return list({problem.asked: problem for problem in problems}.values())

    def _list_examples(self) -> list[Example]:
        if self._solution is None:
            raise ConfigError("model.sft needs responses to learn: set task.params.solution to a column or a template")
        return super()._list_examples()

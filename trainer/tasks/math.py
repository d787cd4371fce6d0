r"""The one task for data files and prepared sets. Without a reward function, `trainer.rewards.answers` grades it.

    prompt    What is $1+1$?
              Let's think step by step and output the final answer within \boxed{}.
    response  ... so the sum is \boxed{2}

Only the last ``\boxed{}`` of a response counts. The prompt asks for it, and a response must not be rewarded for one of
several numbers in its reasoning. (For prompts that do not ask for a box, `take` can choose the last number.) `minrl
data prepare` creates the datasets, and records whether their questions ask for a bare number.
"""

import logging
import random
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from enum import StrEnum
from functools import cache, cached_property
from pathlib import Path
from typing import Any

from minrl.core.errors import ConfigError
from minrl.core.files import parse_user_path
from minrl.core.rollout import Problem, Verdict
from minrl.core.seeds import derive_seed
from minrl.core.values import pluralize
from minrl.trainer.data.bare_questions import remove_template
from minrl.trainer.data.cleaned_files import clean_file, read_uncleaned
from minrl.trainer.data.column_detection import describe_removed_requests, parse_messages, strip_format_instruction
from minrl.trainer.data.column_report import ColumnReport, read_column_report
from minrl.trainer.data.columns import TRAIN_SET_NAME, ColumnSettings, RowReader, assign_column_settings
from minrl.trainer.data.copies import CopyKind
from minrl.trainer.data.extra_columns import (
    Example,
    HeldoutGroups,
    describe_missing_solutions,
    iter_shuffled_epochs,
    list_extra_roles,
    pair_with_solutions,
    suggest_grouping,
)
from minrl.trainer.data.files import DataFile, FileRow
from minrl.trainer.data.heldout_sample import select_default_heldout
from minrl.trainer.data.left_out import leave_out_benchmarks, leave_out_held_back
from minrl.trainer.data.multiple_choice import reduce_to_letter
from minrl.trainer.data.prepared import (
    DEFAULT_INSTRUCTION,
    PreparedProblem,
    is_tolerance,
    read_prepared_dataset,
)
from minrl.trainer.data.reference_checks import check_reference_answers
from minrl.trainer.data.reward_rows import build_parsed_reward_row, build_unchanged_reward_row
from minrl.trainer.data.source import DataSource
from minrl.trainer.models.templated_prompts import TEMPLATE_MARK, describe_templated_prompts, is_templated_prompt
from minrl.trainer.models.thinking import with_usual_tags
from minrl.trainer.rewards.answers import CheckerKind, Expects, ExtractionRule, Reference
from minrl.trainer.rewards.answers.canonical import canonicalize_answer
from minrl.trainer.rewards.answers.extraction import extract_answer, format_as_response
from minrl.trainer.rewards.answers.pool import CHECKER_SCRIPT, MATH_VERIFY_SCRIPT, CheckerPool, require_math_verify
from minrl.trainer.rewards.reward_arguments import RewardRow

log = logging.getLogger(__name__)

DEFAULT_HELDOUT_NAME = "heldout"  # name of the held-out part of the training set


class MathTask:
    """Problems from folders of `minrl data prepare`, or from data files."""

    DATA = ("train", "eval")
    TEMPLATE_FILES = ("question_file",)
    heldout_is_mixed = True
    keeps_rows = False  # whether the rows stay as the file has them; true in the preset `data`
    # `load_task` sets these three.
    cleans_files = True  # `task.clean`
    uses_checker = True  # false if reward functions decide everything
    has_environment_reset = False

    def __init__(
        self,
        train: str | None = None,
        eval: Mapping[str, str] | Sequence[str] | str = (),
        instruction: str = DEFAULT_INSTRUCTION,
        system: str | None = None,
        chat: bool | None = True,
        take: str = ExtractionRule.last_box,
        expects: str | None = None,
        tolerance: str | float | None = "",
        time_limit_s: float = 3.0,
        processes: int = 2,
        checker: str = CheckerKind.minrl,
        question: str | None = None,
        answer: str | int | None = None,
        choices: str | Sequence[Any] | None = None,
        answer_format: str | None = None,
        question_file: str | None = None,
        columns: Mapping[str, Mapping[str, Any]] | None = None,
        solution: str | None = None,
        group_by: str | None = None,
        inherited: Sequence[str] = (),
    ) -> None:
        """`train` is one dataset: a folder of `minrl data prepare`, or a data file, which is cleaned like one.

        - `eval`: benchmarks by name, or a list of folders, whose names are then used. Without it, a part of `train`
          is held out.
        - `instruction`: appended to each question. It replaces a known request for an answer format.
        - `chat`: whether prompts are messages for the model's chat template, or plain text to continue. With None,
          texts get the model's template if it has one, and stay texts for reward functions.
        - `system`: the system message. It replaces those of the data, with a warning.
        - `take`: a `trainer.rewards.answers.ExtractionRule`
        - `expects`: a `trainer.rewards.answers.Expects`; None for what each dataset records
        - `tolerance`: for problems without their own (0.1, "2%")
        - `time_limit_s`: processor time for each check, in one of `processes` processes
        - `checker`: a `trainer.rewards.answers.CheckerKind`
        - `question`, `answer`, `choices`, `answer_format`: the `ColumnSettings` of data files
        - `question_file`: a file with the template for `question`
        - `columns`: other such settings for single sets, by their names
        - `solution`: the column or template of the training file with the responses for `model.sft`
        - `group_by`: a column whose values divide the benchmarks
        - `inherited`: set by minrl in an evaluation. These settings for columns apply only as far as they fit its files

        Raises `ConfigError` for unusable data.
        """
        self._is_exact = _parse_enum_setting("checker", checker, CheckerKind) is CheckerKind.exact
        if self._is_exact and (expects or tolerance):
            setting = f"expects={expects}" if expects else f"tolerance={tolerance}"
            raise ConfigError(f"checker=exact compares texts, so {setting} has no effect: leave one out")
        if chat is not None and not chat and system is not None:
            raise ConfigError("system is a part of a chat: set system=null, or chat=true")
        self._expects = None if expects is None else _parse_enum_setting("expects", expects, Expects)
        shared = ColumnSettings(question, answer, choices, answer_format).with_question_file(question_file)
        self._solution, self._group_by = solution, group_by
        self._open_sources(train, parse_eval_sets(eval), replace(shared, inherited=inherited), columns)
        readers = self._find_heldout_readers().values()
        if "group_by" in inherited and not any(group_by in reader.columns for reader in readers):
            self._group_by = None
        if time_limit_s <= 0 or processes < 1:
            raise ConfigError("time_limit_s must be above 0 and processes at least 1: 3.0 and 2 are usual")
        if not self.keeps_rows:
            require_math_verify()
        self._take = _parse_enum_setting("take", take, ExtractionRule)
        self._lettered: set[str] = set()  # the ids of problems with choices
        tolerance = str(tolerance or "")
        if tolerance and not is_tolerance(tolerance):
            raise ConfigError(f"tolerance={tolerance!r} is none: write 0.1 for a distance, 2% for a share, '' for none")
        self._tolerance, self._processes = tolerance, processes
        self._training: list[Problem] | None = None
        self._notes: list[str] = []
        self._overlap: dict[str, CopyKind] | None = None
        self._kept_rows: dict[str, tuple[Problem, DataSource, FileRow]] = {}  # with `keeps_rows`, by id
        self._references: dict[str, Reference] = {}  # of those rows, as the answer checker reads them
        self._prepared: dict[DataSource, list[PreparedProblem]] = {}
        self._known: dict[tuple[DataSource, str | None], list[Problem]] = {}
        self._instruction = instruction
        self._system = system
        self._chat = None if chat is None else bool(chat)
        uses_math_verify = checker == CheckerKind.math_verify
        self._pool = CheckerPool(
            processes, time_limit_s, worker=MATH_VERIFY_SCRIPT if uses_math_verify else CHECKER_SCRIPT
        )

    @property
    def reads_answers(self) -> bool:
        """Whether `answer` finds what a response is graded by."""
        return self.uses_checker or not self.keeps_rows

    def train(self) -> Sequence[Problem]:
        """The training problems, in the dataset's order, without held-out questions."""
        if self._training is None:
            self._training = self._without_held_out()
        if not self._training:
            causes = "; ".join(note.removeprefix(f"{self._train}: ") for note in self._notes)
            causes = causes or "all rows have the same question, which is held out"
            if self._rows(self._train):
                causes += ". To train on few problems, give a benchmark with other questions"
            raise ConfigError(f"no training problem remains in {self._train}: {causes}")
        return self._training

    def data_notes(self) -> list[str]:
        """What was left out of the sets that have been read, and whether the prompts ask for the graded box."""
        needs_box = self.keeps_rows and self.uses_checker and self._take is ExtractionRule.last_box
        if needs_box and "boxed" not in str(self.heldout()[0].messages):
            return [
                *self._notes,
                "the prompts do not ask for \\boxed{}, but only that box is graded: ask for it in "
                "task.params.instruction, or set task.params.take",
            ]
        return list(self._notes)

    def reward_row(self, problem: Problem) -> RewardRow:
        """See `TaskWithRows`."""
        if self.keeps_rows:
            return build_unchanged_reward_row(
                *self._kept_rows[problem.id], chat=self._chat, system=self._system, instruction=self._instruction
            )
        name, _, id = problem.id.rpartition("/")
        source = self._eval.get(name) if name else self._training_source
        return build_parsed_reward_row(problem, {} if source is None else source.cells.get(id, {}))

    def list_bare_problems(self, problems: Sequence[Problem]) -> list[Problem]:
        """See `TaskWithColumns`."""
        ids = {problem.id for problem in problems}
        bare: dict[str, PreparedProblem] = {}
        for source, name in self._known:  # the sets that have been read
            prefix = "" if name is None else f"{name}/"
            rows = [row for row in self._rows(source) if prefix + row.id in ids]
            bare |= {prefix + row.id: row for row in remove_template(source, rows)}
        pairs = ((problem, bare.get(problem.id, problem)) for problem in problems)  # a subclass may add problems
        return [
            replace(problem, prompt=row.prompt, answer=row.answer, system=None if self._system else row.system)
            for problem, row in pairs
        ]

    def describe_columns(self, is_rewarded: bool) -> tuple[list[str], list[str]]:
        """See `TaskWithColumns`."""
        lines, warnings = [], list[str]()
        for source in self._sources:
            settings, file = source.settings, source.file
            if report := self._report_columns(source):
                lines.append(report.describe())
                warnings += report.warnings
            if file is None and settings.explicit_values and settings.explicit_values != source.prepared_settings:
                names = ", ".join(map(settings.name, settings.explicit_values))
                has_files = any(other.file is not None for other in self._sources)
                (lines if has_files else warnings).append(f"{source} is already prepared, so it ignores {names}")
            rows = self._rows(source)
            if self._instruction and file is not None and (whole := list(file.with_requests.values())):
                lines.append(
                    f"{source}: {describe_removed_requests(whole)}. To keep it, set task.params.instruction=''"
                )
            template = str(settings.question)
            if template != template.strip() and not self.keeps_rows and not any(map(_has_finished_prompt, rows[:1])):
                lines.append(f"{source}: task=math removes the white space around each question. task=data keeps it")
            warnings += self._check_format_request(rows[0], source, is_rewarded) if rows else []
            if not is_rewarded:
                warnings += check_reference_answers(rows, str(source))
                warnings += self._check_exact_references(source) if self._is_exact else []
            if finished := [row for row in rows if _has_finished_prompt(row)]:
                unused = {
                    "instruction": self._instruction != self._find_instruction(finished[0]),
                    "system": self._system is not None,
                }
                lines.append(describe_templated_prompts(source.path, len(finished), unused))
                if not is_rewarded and self._take is ExtractionRule.last_box and "boxed" not in finished[0].prompt:
                    warnings.append(
                        f"the prompts of {source} do not ask for \\boxed{{}}, but only that box is graded: for "
                        "<answer> tags, set task.params.take=last_tag"
                    )
        return lines + ([] if self._group_by else suggest_grouping(self._find_heldout_readers())), warnings

    def heldout(self) -> Sequence[Problem]:
        """All benchmarks, mixed, so that the first problems include some of each. The difficulty names the set.

        Raises `ConfigError` if two sets get the same difficulty, as ``b_c`` in the set ``a`` and ``c`` in the set
        ``a_b`` do.
        """
        problems = [problem for name, source in self._eval.items() for problem in self._problems(source, name)]
        if not self._eval:
            problems = [
                replace(problem, split_set=DEFAULT_HELDOUT_NAME, difficulty=DEFAULT_HELDOUT_NAME)
                for problem in self._held_back
            ]
        if self._groups is not None:
            problems = self._groups.assign_sets(problems)
        elif not self._eval:
            return problems
        owners: dict[str, str] = {}
        for problem in problems:
            if (owner := owners.setdefault(problem.difficulty, problem.split_set)) != problem.split_set:
                raise ConfigError(
                    f"the sets {owner} and {problem.split_set} both have a difficulty {problem.difficulty}: "
                    "give one of them another name in eval"
                )
        if self.heldout_is_mixed:
            random.Random(derive_seed(0, "math", "heldout")).shuffle(problems)
        return problems

    def supervision(self, seed: int) -> Iterator[tuple[Problem, str]]:
        r"""Endless epochs of the training problems, shuffled, with their solutions.

        Without `solution`, the response is ``The final answer is \boxed{72}.`` It teaches the form and when to stop,
        not how to reason. After too many of these, a model stops reasoning.
        """
        return iter_shuffled_epochs(self._list_examples(), seed)

    def check_solutions(self, is_rewarded: bool) -> list[str]:
        """See `TaskWithSolutions`."""
        examples = self._list_examples()
        if self._solution is None:
            return ["fine-tuning teaches only the final answer: for solutions, set task.params.solution=COLUMN"]
        notes = describe_missing_solutions(self.train(), examples)
        if not is_rewarded and (unreadable := [problem for problem, text in examples if not self._find(text)]):
            notes.append(
                f"take={self._take} finds no answer in {pluralize(len(unreadable), 'solution')}, such as that of "
                f"{unreadable[0].id}: add the answer with a template in task.params.solution"
            )
        return notes

    def verify(self, problem: Problem, response: str) -> Verdict:
        return self.verify_all([(problem, response)])[0]

    def verify_all(self, pairs: Sequence[tuple[Problem, str]]) -> list[Verdict]:
        r"""The verdicts. A response without a closed ``\boxed{}``, or with too much text in it, is unparsable."""
        answers = [self._find(with_usual_tags(problem, response)) for problem, response in pairs]
        answers = [
            reduce_to_letter(answer, problem.prompt) if answer and problem.id in self._lettered else answer
            for (problem, _), answer in zip(pairs, answers, strict=True)
        ]
        to_check = [
            (self._make_reference(problem), answer)
            for (problem, _), answer in zip(pairs, answers, strict=True)
            if answer
        ]
        verdicts = iter(_compare_texts(to_check) if self._is_exact else self._pool.check(to_check))
        return [next(verdicts) if answer else Verdict.unparsable for answer in answers]

    def answer(self, response: str) -> str | None:
        """The response's answer in one spelling."""
        answer = self._find(response)
        return canonicalize_answer(answer) if answer and not self._is_exact else answer

    def close(self) -> None:
        self._pool.close()

    @cached_property
    def _groups(self) -> HeldoutGroups | None:
        return None if self._group_by is None else HeldoutGroups(self._group_by, self._find_heldout_readers())

    def _find_heldout_readers(self) -> dict[str, RowReader]:
        sets = self._eval or {DEFAULT_HELDOUT_NAME: self._train}
        return {name: source.reader for name, source in sets.items() if source.reader is not None}

    def _report_columns(self, source: DataSource) -> ColumnReport | None:
        recorded = read_column_report(source.path) if source.is_prepared else None
        if recorded is not None or source.file is None or source.reader is None:
            return recorded
        solution = None if source in self._eval.values() else self._solution
        return source.file.report_columns(list_extra_roles(source.reader, solution, self._group_by))

    def _list_examples(self) -> list[Example]:
        if self._solution is None and self.keeps_rows:
            raise ConfigError("model.sft needs responses to learn: set task.params.solution to a column or a template")
        if self._solution is None:
            return [(problem, f"The final answer is {self._form(problem.answer)}.") for problem in self.train()]
        if (reader := self._train.reader) is None:
            raise ConfigError(f"{self._train} is a prepared set, which has no solutions: give the data file itself")
        return pair_with_solutions(self.train(), reader, self._solution)

    def _open_sources(
        self, train: str | None, sets: Mapping[str, str], shared: ColumnSettings, columns: object
    ) -> None:
        """Reads the datasets. Sets with the same path and columns share one."""
        if train is None and not sets:
            raise ConfigError("no data is named: add task.params.train=FILE")
        settings = assign_column_settings(shared, columns, sets)
        sources: dict[tuple[Path, str], DataSource] = {}

        def open_source(name: str, key: str, value: object) -> DataSource:
            path = _parse_dataset_path(key, value)
            own = replace(settings[name], other_fields=[str(text) for text in (self._solution, self._group_by) if text])
            source = DataSource(path, own, self._expects, self._is_exact, self.keeps_rows)
            return sources.setdefault((path, repr(settings[name].explicit_values)), source)

        self._training_source = None if train is None else open_source(TRAIN_SET_NAME, "train", train)
        self._eval = {name: open_source(name, f"eval {name}", path) for name, path in sets.items()}
        # An evaluation names a benchmark as the training set, too, which the training set's columns may not fit.
        heldout_paths = {source.path for source in self._eval.values()}
        self._sources = [
            source for source in sources.values() if source.path not in heldout_paths or source in self._eval.values()
        ]
        for source in self._sources:
            source.require_readable()

    @property
    def _train(self) -> DataSource:
        if self._training_source is None:
            raise ConfigError("no training data is named: add task.params.train=FILE")
        return self._training_source

    def _check_exact_references(self, source: DataSource) -> list[str]:
        """Warnings about references that were changed, or that no response can match."""
        warnings = []
        if source.is_prepared:
            warnings.append(f"{source} was prepared for the maths checker: give checker=exact the original file")
        rows = self._rows(source)
        if unmatchable := [row for row in rows if self._find(format_as_response(row.answer, self._take)) != row.answer]:
            warnings.append(
                f"{source}: take={self._take} cannot read the answer of {pluralize(len(unmatchable), 'row')}, such as "
                f"{unmatchable[0].answer[:40]!r} in {unmatchable[0].id}. Set task.params.take=last_tag, and ask "
                "for <answer> tags in task.params.instruction"
            )
        return warnings

    def _make_reference(self, problem: Problem) -> Reference:
        if self.keeps_rows:
            return self._references[problem.id]
        return Reference(problem.answer, Expects(problem.expects or Expects.expression), problem.tolerance)

    def _find_instruction(self, row: PreparedProblem) -> str:
        """The instruction to append to a row's prompt.

        After a finished chat prompt, it would become a response prefix. So only a custom instruction for plain text is
        appended there.
        """
        return (
            ""
            if (self._chat is not False or self._instruction == DEFAULT_INSTRUCTION) and _has_finished_prompt(row)
            else self._instruction
        )

    def _build_prompt(self, row: PreparedProblem, source: DataSource) -> str:
        """The question with the instruction. Without one, it keeps its own request for an answer format."""
        instruction = self._find_instruction(row)
        file = source.file
        if instruction or file is None or row.id not in file.with_requests:
            return row.prompt + instruction
        return row.prompt.removesuffix(file.questions[row.id]) + file.with_requests[row.id]

    def _check_format_request(self, row: PreparedProblem, source: DataSource, is_rewarded: bool) -> list[str]:
        """A warning if a question's own request for an answer format does not fit the instruction or the grading."""
        instruction = self._find_instruction(row)
        question = self._build_prompt(row, source).removesuffix(instruction)
        if strip_format_instruction(question) == question:
            return []
        if instruction:
            return [f"{source}: the question and task.params.instruction both ask for an answer format: remove one"]
        if is_rewarded or self._take is not ExtractionRule.last_box or "boxed" in question:
            return []
        return [
            f"{source}: the question asks for another answer format, but only a box is graded: set task.params.take"
        ]

    def _form(self, answer: str) -> str:
        return f"\\boxed{{{answer}}}" if self._take is ExtractionRule.last_box else answer

    def _find(self, response: str) -> str | None:
        return extract_answer(response, self._take)

    def _problems(self, source: DataSource, split_set: str | None) -> list[Problem]:
        if (source, split_set) not in self._known:  # a dataset is needed several times, but read and hashed only once
            self._known[source, split_set] = self._read(source, split_set)
        return self._known[source, split_set]

    @cached_property
    def _held_back(self) -> Sequence[Problem]:
        """A tenth of the training set, at most 500 problems, for evaluation if there is no benchmark."""
        problems = self._problems(self._train, None)
        candidates = list({problem.asked: problem for problem in problems}.values()) if self.keeps_rows else problems
        heldout_prompts = {problem.asked for problem in select_default_heldout(candidates)}
        return [problem for problem in problems if problem.asked in heldout_prompts]

    def _rows_to_compare(self, source: DataSource, split_set: str | None) -> list[PreparedProblem]:
        """The rows, as they are compared with those of other sets."""
        if not self.keeps_rows:
            return self._rows(source)
        pairs = zip(self._rows(source), self._problems(source, split_set), strict=True)
        return [replace(row, prompt=row.prompt.strip() + problem.hidden) for row, problem in pairs]

    def _rows(self, source: DataSource) -> list[PreparedProblem]:
        """The rows of a dataset, with the system message that the model gets."""
        if source not in self._prepared:
            rows = read_prepared_dataset(source.path) if source.file is None else self._file_rows(source, source.file)
            if self._system is not None:
                rows = _replace_system_messages(rows, self._system, source.path)
            self._prepared[source] = [_as_plain_text(row, source.path) for row in rows] if self._chat is False else rows
        return self._prepared[source]

    def _file_rows(self, source: DataSource, file: DataFile) -> list[PreparedProblem]:
        if self.keeps_rows:
            return file.problems
        is_benchmark = source in self._eval.values()
        if self.cleans_files:
            cleaned = clean_file(file, self._expects or file.expects, is_benchmark, self._processes)
        else:
            cleaned = read_uncleaned(file, is_benchmark)
        self._notes += [f"{source}: {note}" for note in cleaned.notes]
        return cleaned.problems

    def _without_held_out(self) -> list[Problem]:
        """The training problems without the held-out questions and their copies."""
        left_out = set(self._find_copies()) | (set() if self._eval else {problem.id for problem in self._held_back})
        return [problem for problem in self._problems(self._train, None) if problem.id not in left_out]

    def list_left_out_lookalikes(self) -> dict[str, CopyKind]:
        """The training rows that are left out although they are no exact copies of held-out questions, by id."""
        if self._training_source in (None, *self._eval.values()):
            return {}
        return {id: kind for id, kind in self._find_copies().items() if kind is not CopyKind.exact}

    def _find_copies(self) -> dict[str, CopyKind]:
        """The training rows with a held-out question, by id."""
        if self._overlap is None:
            if self._eval:
                left_out = leave_out_benchmarks(self._train, self._eval, self._rows_to_compare, self._bare_problems)
            else:
                held_back = {problem.id for problem in self._held_back}
                rows = self._rows_to_compare(self._train, None)
                left_out = leave_out_held_back(self._train, rows, held_back, DEFAULT_HELDOUT_NAME)
            self._overlap = left_out.kinds
            self._notes += left_out.notes
        return self._overlap

    def _bare_problems(self, source: DataSource, split_set: str | None) -> list[Problem]:
        return self.list_bare_problems(self._problems(source, split_set))

    def _read(self, source: DataSource, split_set: str | None) -> list[Problem]:
        rows = self._rows(source)
        expects = source.answer_type
        with_text = set() if source.file is None or self._expects else source.file.text_answer_ids
        problems = [
            Problem(
                id=row.id if split_set is None else f"{split_set}/{row.id}",
                prompt=self._build_prompt(row, source),
                answer=row.answer,
                split_set=split_set or row.source,
                difficulty=row.difficulty if split_set in (None, row.difficulty) else f"{split_set}_{row.difficulty}",
                system=row.system,
                turns=row.turns,
                chat=False if _has_finished_prompt(row) else self._chat,
                expects=Expects.expression.value if row.id in with_text else expects,
                tolerance=row.tolerance or self._tolerance,
            )
            for row in rows
        ]
        if source.has_choices:
            if self.uses_checker and self._take is ExtractionRule.last_number:
                raise ConfigError("take=last_number cannot read the letter of a choice: write last_box or last_line")
            self._lettered.update(problem.id for problem in problems)
        return self._attach_file_rows(source, problems) if self.keeps_rows else problems

    def _attach_file_rows(self, source: DataSource, built: Sequence[Problem]) -> list[Problem]:
        """The problems of rows that stay as they are. Remembers each row for reward functions and for the checker."""
        assert source.file is not None
        problems = []
        for problem, row in zip(built, source.file.rows, strict=True):
            has_messages = parse_messages(row.content.question) is not None
            if problem.chat is None and not has_messages and (mark := TEMPLATE_MARK.search(str(row.content.question))):
                raise ConfigError(
                    f"{source}, {row.label}: {mark[0]} is from a chat template: set task.params.chat=false to send the "
                    "text as it is"
                )
            chat = True if problem.chat is None and has_messages else problem.chat
            problems.append(replace(problem, difficulty=problem.split_set, chat=chat, expects=""))
            self._kept_rows[problem.id] = problems[-1], source, row
        if self.uses_checker:
            require_math_verify()
            references, expects = source.read_references()
            for problem, reference in zip(problems, references, strict=True):
                tolerance = reference.tolerance or problem.tolerance
                self._references[problem.id] = Reference(reference.answer, Expects(expects), tolerance)
        return self._distinguish_games(problems)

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


def _has_finished_prompt(row: PreparedProblem) -> bool:
    return row.system is None and not row.turns and is_templated_prompt(row.prompt)


def _replace_system_messages(rows: Sequence[PreparedProblem], system: str, path: Path) -> list[PreparedProblem]:
    """The rows with another system message. Raises `ConfigError` if only their own ones tell some of them apart."""
    if others := sum(row.system not in (None, system) for row in rows):
        if len({(row.turns, row.prompt) for row in rows}) < len({(row.system, row.turns, row.prompt) for row in rows}):
            raise ConfigError(f"rows of {path} differ only in their system message: set task.params.system=null")
        _report_replaced(others, path)
    return [row if _has_finished_prompt(row) else replace(row, system=system) for row in rows]


@cache  # a task is created several times during a trial
def _report_replaced(rows: int, path: Path) -> None:
    log.warning(
        "task.params.system replaces the system message of %d rows of %s: set it to null to keep it", rows, path
    )


def _as_plain_text(row: PreparedProblem, path: Path) -> PreparedProblem:
    """The row with its system message at the start of the prompt."""
    if row.turns:
        raise ConfigError(f"{path}, problem {row.id} has earlier turns, which plain text cannot have: set chat=true")
    return row if row.system is None else replace(row, prompt=f"{row.system}\n\n{row.prompt}", system=None)


def _compare_texts(pairs: Sequence[tuple[Reference, str]]) -> list[Verdict]:
    return [Verdict.correct if answer == reference.text else Verdict.wrong for reference, answer in pairs]


def _parse_enum_setting[W: StrEnum](setting: str, value: str, enum_class: type[W]) -> W:
    if value not in list(enum_class):
        raise ConfigError(f"{setting}={value!r} is unknown: write {' or '.join(enum_class)}")
    return enum_class(value)


def parse_eval_sets(sets: Mapping[str, str] | Sequence[str] | str) -> dict[str, str]:
    if isinstance(sets, str):
        return {Path(sets).stem: sets}
    paths = dict(sets) if isinstance(sets, Mapping) else {Path(path).name: path for path in sets}
    if len(paths) < len(sets):
        raise ConfigError("two folders of eval have the same name: write eval={<name>: <folder>, ...}")
    return paths


def _parse_dataset_path(setting: str, path: object) -> Path:
    if not isinstance(path, str) or not path:
        raise ConfigError(f"{setting}={path!r} must be the path of a data file or of a prepared set")
    return parse_user_path(path, f"task.params.{setting.replace(' ', '.')}")

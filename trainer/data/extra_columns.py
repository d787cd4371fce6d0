"""Columns that the model does not see in its prompt: solutions for fine-tuning, and groups of held-out problems."""

import random
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

from minrl.core.errors import ConfigError
from minrl.core.rollout import Problem
from minrl.trainer.data.cell_text import is_empty_cell
from minrl.trainer.data.column_detection import parse_response
from minrl.trainer.data.columns import RowReader

SOURCE_COLUMN = "data_source"  # verl reports a score for each of its values
MAX_GROUPS = 100  # each has its own metrics

Example = tuple[Problem, str]


def pair_with_solutions(problems: Sequence[Problem], reader: RowReader, solution: str) -> list[Example]:
    """The problems that have a solution, each with it. `solution` is a column or a template."""
    cells, examples = reader.read_field("solution", solution), []
    for problem in problems:
        try:
            if text := parse_response(cells[problem.id]):
                examples.append((problem, text))
        except TypeError as error:
            raise ConfigError(
                f"{reader.source}, {problem.id}: {error}: set task.params.solution to another column or a template"
            ) from None
    if not examples:
        raise ConfigError(f"task.params.solution={solution} is always empty in {reader.source}: name another column")
    return examples


def describe_missing_solutions(problems: Sequence[Problem], examples: Sequence[Example]) -> list[str]:
    missing = len(problems) - len(examples)
    return [f"fine-tuning leaves out {missing:,} of {len(problems):,} problems without a solution"] if missing else []


def iter_shuffled_epochs(examples: Sequence[Example], seed: int) -> Iterator[Example]:
    shuffled, rng = list(examples), random.Random(seed)
    while True:
        rng.shuffle(shuffled)
        yield from shuffled


class HeldoutGroups:
    """The set of each held-out problem by `task.params.group_by`. `readers` has the files by the names of their sets.

    A file without the column keeps its set. Raises `ConfigError` if no file has it.
    """

    def __init__(self, column: str, readers: Mapping[str, RowReader]) -> None:
        self._setting = f"task.params.group_by={column}"
        self._cells = {
            name: reader.read_field("group_by", column) for name, reader in readers.items() if column in reader.columns
        }
        if not self._cells:
            raise ConfigError(f"{self._setting}: no held-out data file has this column. Name another one, or null")

    def assign_sets(self, problems: Sequence[Problem]) -> list[Problem]:
        """The problems in sets such as ``test_openai_gsm8k``, for the value ``openai/gsm8k`` in the set ``test``."""
        origins: dict[str, tuple[str, str]] = {}
        grouped = []
        for problem in problems:
            cell = self._cells.get(problem.split_set, {}).get(problem.id.rpartition("/")[2])
            value = "" if is_empty_cell(cell) else str(cell).strip()
            name = problem.split_set + (value and "_" + re.sub(r"[^\w.-]", "_", value))
            if origins.setdefault(name, (problem.split_set, value)) != (problem.split_set, value):
                raise ConfigError(f"{self._setting} gives two sets the name {name}: rename a value or a set")
            grouped.append(replace(problem, split_set=name, difficulty=name) if value else problem)
        if len(origins) > MAX_GROUPS:
            raise ConfigError(f"{self._setting} gives {len(origins):,} sets: at most {MAX_GROUPS} are supported")
        return grouped


def suggest_grouping(readers: Mapping[str, RowReader]) -> list[str]:
    """A line for each file whose held-out problems have several sources."""
    return [
        f"{reader.source} has several values in {SOURCE_COLUMN}: for a held-out score of each, set "
        f"task.params.group_by={SOURCE_COLUMN}"
        for reader in readers.values()
        if SOURCE_COLUMN in reader.columns and len({str(row.get(SOURCE_COLUMN)) for _, row in reader.read_rows()}) > 1
    ]


def list_extra_roles(reader: RowReader, solution: str | None, group_by: str | None) -> dict[str, Sequence[str]]:
    """The columns that these settings use, for the report on a file's columns."""
    groups = [column for column in reader.columns if column == group_by]
    return {"solution": reader.list_field_columns("solution", solution), "groups": groups}

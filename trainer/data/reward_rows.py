"""Builds what reward functions get of a row of a data file."""

from minrl.core.rollout import Problem
from minrl.trainer.data.column_detection import parse_messages, parse_nested_cell
from minrl.trainer.data.columns import Row
from minrl.trainer.data.files import FileRow
from minrl.trainer.data.source import DataSource
from minrl.trainer.rewards.reward_arguments import RewardRow, prompt_text_or_messages


def build_parsed_reward_row(problem: Problem, cells: Row) -> RewardRow:
    """The row with `answer` as the answer checker reads it. A prepared set has no `cells`."""
    columns = {**cells, "id": problem.id, "answer": problem.answer, "difficulty": problem.difficulty}
    extra_info = parse_nested_cell(cells.get("extra_info"))
    return RewardRow(
        columns, prompt_text_or_messages(problem), ["answer"], problem.answer, problem.split_set, extra_info
    )


def build_unchanged_reward_row(
    problem: Problem, source: DataSource, row: FileRow, *, chat: bool | None, system: str | None, instruction: str
) -> RewardRow:
    """The row as the file has it. The keywords are the task's settings."""
    assert source.file is not None
    assert source.reader is not None
    prompt = prompt_text_or_messages(problem)
    messages = parse_messages(row.content.question)
    if messages or chat:  # also for a finished prompt, which the model gets as plain text
        prompt = problem.messages
    if messages and len(messages) == len(prompt) and "role" in messages[0]:
        has_same_system = system in (None, messages[0].get("content"))
        if has_same_system and not instruction:
            prompt = list(map(dict, messages))  # as they are, with all their keys
    settings, answer = source.reader.settings, row.content.answer
    is_derived = settings.answer is not None and (settings.choices or settings.answer not in source.reader.columns)
    derived = {"answer": answer, "ground_truth": answer} if is_derived else {}
    if source.settings.answer is not None and "answer" not in row.cells:
        derived["answer"] = answer
    name = problem.id.rpartition("/")[0] or source.path.stem
    extra_info = parse_nested_cell(row.cells.get("extra_info"))
    return RewardRow({**row.cells, **derived}, prompt, source.file.answer_columns, answer, name, extra_info)

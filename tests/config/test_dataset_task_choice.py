"""Naming a data file is enough to choose a task that reads it."""

import pytest

from minrl.config.compose import compose
from minrl.config.preset_files import list_presets


@pytest.mark.parametrize("scale", list_presets("scale"))
def test_a_data_file_is_enough_at_every_scale(scale: str) -> None:
    task = compose([f"scale={scale}", "task.params.train=mine.jsonl"]).task
    assert (task.name, task.params["train"]) == ("math", "mine.jsonl")


@pytest.mark.parametrize("setting", ["task.params.eval.test=test.csv", "task.params={train: mine.csv}"])
def test_other_ways_to_name_a_file_choose_the_task_too(setting: str) -> None:
    assert compose([setting]).task.name == "math"
    assert compose([setting, "task.reward=grade.py:grade"]).task.name == "data"


def test_a_task_that_the_user_names_or_that_reads_files_stays() -> None:
    assert compose(["task=arithmetic", "task.params.train=mine.jsonl"]).task.name == "arithmetic"
    assert compose(["task.params.train_problems=100"]).task.name == "arithmetic"
    assert "math500" in compose(["scale=paper_24gb", "task.params.train=mine.jsonl"]).task.params["eval"]

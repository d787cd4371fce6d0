"""All variants of a sweep read a data file with the same task, whichever has a reward function."""

import pytest

from minrl.config.compose import compose
from minrl.sweeps.file.changes import select_variants
from minrl.sweeps.file.spec import SweepSpec, load_spec

REWARD = "task.reward=statistics:mean"


def write_sweep(folder, body, scale="one_gpu"):
    file = folder / "mine.yaml"
    file.write_text(f"name: mine\nscale: {scale}\nseeds: [0]\noverrides: [task.params.train=mine.jsonl]\n{body}\n")
    return load_spec(file)


def compose_task(spec: SweepSpec, variant: str, **axes):
    task = compose(spec.list_trial_overrides(variant, {f"task.{key}": value for key, value in axes.items()})).task
    return task.name, task.params, task.clean


@pytest.mark.parametrize("scale", ["tiny", "one_gpu", "paper_qwen_7b"])
def test_a_reward_function_gets_the_task_of_the_answer_checker(tmp_path, scale):
    alone = compose_task(write_sweep(tmp_path, "variants: {checked: [algorithm=grpo]}", scale), "checked")
    spec = write_sweep(tmp_path, f"variants: {{checked: [algorithm=grpo], rewarded: ['{REWARD}']}}", scale)
    assert compose_task(spec, "checked") == compose_task(spec, "rewarded") == alone
    assert compose_task(select_variants(spec, ["rewarded"]), "rewarded") == alone


def test_an_axis_over_graders_has_one_task(tmp_path):
    spec = write_sweep(tmp_path, "variants: {a: [algorithm=grpo]}\naxes: {task.reward: [null, 'statistics:mean']}")
    assert compose_task(spec, "a", reward=None) == compose_task(spec, "a", reward="statistics:mean")


def test_the_rows_stay_as_they_are_if_all_variants_have_a_reward_function(tmp_path):
    spec = write_sweep(tmp_path, f"variants: {{a: ['{REWARD}'], b: ['task.reward=statistics:median']}}")
    assert compose_task(spec, "a")[0] == compose_task(spec, "b")[0] == "data"

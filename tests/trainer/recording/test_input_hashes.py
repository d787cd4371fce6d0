"""Data and code that change between a sweep's start and its trials."""

from pathlib import Path
from types import SimpleNamespace

import pytest

from minrl.config.compose import compose
from minrl.core.errors import ConfigError
from minrl.trainer.recording import input_hashes
from minrl.trainer.recording.input_hashes import check_inputs_unchanged, hash_trial_inputs


def test_a_file_that_changed_after_the_sweep_started_is_named(tmp_path: Path) -> None:
    for name in ("train", "held"):
        (tmp_path / name).write_text("old")
    settings = [f"task.params.train={tmp_path / 'train'}", f"task.params.eval.h={tmp_path / 'held'}"]
    config = compose(["algorithm=grpo", "task=math", *settings, "task.params.eval.later=not/here"])
    noted = hash_trial_inputs(config)
    assert len(noted) == 2, "what is not here yet cannot be compared"
    check_inputs_unchanged(config, noted)
    (tmp_path / "held").write_text("new")
    with pytest.raises(
        ConfigError, match=r"^task\.params\.eval\.h=\S+held changed after the sweep started: run the same"
    ):
        check_inputs_unchanged(config, noted)


@pytest.mark.parametrize("has_held_out_set", [False, True])
def test_training_data_count_for_an_evaluation_if_the_held_out_problems_are_part_of_them(tmp_path, has_held_out_set):
    for name in ("train", "held"):
        (tmp_path / name).write_text("old")
    held_out = [f"task.params.eval.h={tmp_path / 'held'}"] * has_held_out_set
    config = compose(["algorithm=grpo", "task=math", f"task.params.train={tmp_path / 'train'}", *held_out])
    environment = {"inputs": {"hashes": hash_trial_inputs(config)}}
    (tmp_path / "train").write_text("new")
    input_hashes.hash_path_contents.cache_clear()
    record = SimpleNamespace(environment=lambda: environment, path=tmp_path / "trial")
    changed = input_hashes.find_changed_eval_inputs(record, config.task)
    assert [label.startswith("task.params.train") for label in changed] == [True] * (not has_held_out_set)

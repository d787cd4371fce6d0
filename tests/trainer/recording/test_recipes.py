"""Two trials are the same if their effective settings and their inputs are."""

import json

import pytest

from minrl.config.compose import compose, config_from_dict, config_to_dict, flatten_config_dict
from minrl.config.schema import default_settings, operational_settings
from minrl.config.stored_settings import read_added_settings
from minrl.records.upgrade import find_outdated_reason
from minrl.trainer.recording.input_hashes import clear_hash_caches
from minrl.trainer.recording.recipes import Recipe, build_recipe, diff_inputs, diff_settings, is_same_recipe
from tests.in_process import own_modules

IDEAS = """
def step(step, alpha=0.4, *, mode="fast", api_key=None):
    step.update()

def grade(completions, bonus=1, **_):
    return [bonus] * len(completions)
"""
FIRST_RELEASE_SETTINGS = {
    "": "scale seed",
    "algorithm": "objective reward positive_weight keep_all_correct keep_all_wrong random_removal rejected baseline "
    "normalize sign ratio clip_ratio_low clip_ratio_high clip_ratio_c loss_agg_mode denominator kl_loss_type "
    "kl_loss_coef entropy_coeff gamma gae_lambda critic_lr_scale value_clip dpo_beta tis_clip",
    "task": "name",
    "model": "path architecture hidden_size intermediate_size num_layers num_heads num_kv_heads max_positions "
    "initializer_range rope_theta tie_embeddings base_seed",
    "model.base": "skill_steps habit_steps direct_share batch_size lr warmup_steps threads",
    "rollout": "backend n prompts_per_step max_response_length max_prompt_length",
    "engine": "backend dtype attention",
    "optim": "lr lr_scale weight_decay beta1 beta2 warmup_updates grad_clip",
    "trainer": "updates_per_step",
    "evaluation": "k problems score_problems",
    "resources": "gpus",
}


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    (tmp_path / "my_ideas.py").write_text(IDEAS)
    monkeypatch.chdir(tmp_path)
    with own_modules():
        monkeypatch.syspath_prepend(tmp_path)
        yield


def recipe(*overrides):
    clear_hash_caches()
    return build_recipe(compose(["algorithm=grpo", *overrides]))


def stored(*overrides):
    built = recipe(*overrides)
    return Recipe(config_from_dict(config_to_dict(built.config)), built.inputs)


@pytest.mark.parametrize(
    ("shared", "default", "other"),
    [
        ((), "rollout.n=4", "rollout.n=2"),
        ((), "engine.dtype=float32", "engine.dtype=bfloat16"),
        ((), "task.name=minrl.trainer.tasks.arithmetic:ArithmeticTask", "task.params.seed=7"),
        (("algorithm.step=my_ideas:step",), "algorithm.step_params.alpha=0.4", "algorithm.step_params.alpha=0.5"),
        (("algorithm.step=my_ideas:step",), "algorithm.step_params.mode=fast", "algorithm.step_params.mode=slow"),
        (("task.reward=my_ideas.py:grade",), "task.reward_params.bonus=1.0", "task.reward_params.bonus=2"),
    ],
)
def test_writing_out_a_default_changes_nothing(shared, default, other):
    assert is_same_recipe(stored(*shared), recipe(*shared, default))
    assert is_same_recipe(stored(*shared, default), recipe(*shared))
    assert list(diff_settings(stored(*shared), recipe(*shared, other))) == [other.partition("=")[0]]


def test_a_new_key_changes_nothing():
    shared = "algorithm.step=my_ideas:step"
    first, second = (f"algorithm.step_params.api_key=sk-{letter * 24}" for letter in "ab")
    assert is_same_recipe(stored(shared, first), recipe(shared, second))


@pytest.mark.parametrize(
    ("name", "first", "second", "is_same"),
    [
        ("secret", "apple", "pear", False),
        ("secret", "a81f-3c9d-77b2", "90ce-5d21-aa04", False),
        ("password", "hunter2", "hunter3", False),
        ("token_mask", "high-entropy", "low-entropy", False),
        ("judge_token", "Wintersonne24", "Wintersonne25", False),
        ("db_pass", "hunter2", "hunter3", True),
        ("api_key", "a", "b", True),
    ],
)
def test_only_a_certain_secret_does_not_count(name, first, second, is_same):
    shared, key = "algorithm.step=my_ideas:step", f"algorithm.step_params.{name}"
    assert is_same_recipe(stored(shared, f"{key}={first}"), recipe(shared, f"{key}={second}")) is is_same


def test_data_count_by_their_content(tmp_path):
    rows = [{"question": f"What is {number} + 1?", "answer": str(number + 1)} for number in range(4)]
    for name in ("a.jsonl", "b.jsonl"):
        (tmp_path / name).write_text("\n".join(map(json.dumps, rows)))
    before = stored("task.params.train=a.jsonl")
    assert is_same_recipe(before, recipe("task.params.train=b.jsonl"))
    for name in ("a.jsonl", "b.jsonl"):
        (tmp_path / name).write_text("\n".join(map(json.dumps, rows[1:])))
    assert list(diff_settings(before, recipe("task.params.train=b.jsonl"))) == ["task.params.train"]
    assert diff_inputs(before, recipe("task.params.train=a.jsonl")) == ["task.params.train=a.jsonl"]


def test_a_trial_without_a_record_of_its_code_is_kept_but_not_reused():
    planned = recipe("algorithm.step=my_ideas:step")
    unrecorded = Recipe(planned.config, {})
    assert not diff_inputs(unrecorded, planned)
    assert not is_same_recipe(unrecorded, planned)


def test_each_later_setting_has_the_value_with_which_earlier_trials_trained():
    first = {
        f"{section}.{name}".lstrip(".") for section, names in FIRST_RELEASE_SETTINGS.items() for name in names.split()
    }
    later = {
        key for key in default_settings().keys() - first - operational_settings() if not key.startswith("program.")
    }
    assert later == flatten_config_dict(read_added_settings()).keys() - operational_settings()


def test_stored_settings_do_not_follow_a_later_default(monkeypatch):
    content = config_to_dict(compose([]))
    del content["task"]["max_turns"]
    monkeypatch.setitem(read_added_settings()["task"], "max_turns", 3)
    assert config_from_dict(content).task.max_turns == 3


BEFORE_0_6, BEFORE_0_8 = {"code_hash": "e8933508c950ba8b"}, {"code_hash": "f7b3049c5d1e82a6", "episode_version": 2}


@pytest.mark.parametrize(
    ("environment", "settings", "reason"),
    [
        (BEFORE_0_6, {"task.name": "arithmetic"}, None),
        (BEFORE_0_6, {"task.name": "calculator"}, "multi-turn"),
        (BEFORE_0_8, {"task.name": "calculator"}, None),
        (BEFORE_0_6, {"model.lora_rank": 4, "engine.dtype": "bfloat16"}, "LoRA"),
        (BEFORE_0_6, {"model.lora_rank": 4}, None),
        (BEFORE_0_8, {"model.lora_rank": 4, "engine.dtype": "bfloat16"}, None),
        (BEFORE_0_8, {"task.name": "math"}, "data files"),
        (BEFORE_0_8, {"model.path": "org/model"}, "model families"),
        ({**BEFORE_0_6, "origin": "0" * 16}, {"task.name": "math", "model.path": "org/model"}, None),
        ({**BEFORE_0_8, "origin": "0" * 16}, {"task.name": "data", "task.group_lookalikes": False}, "cleaning"),
        ({**BEFORE_0_8, "origin": "0" * 16}, {"task.name": "data", "task.clean_version": 1}, None),
        ({"code_hash": "bed64552b76a8447"}, {}, "minrl 0.1"),
        ({"code_hash": "0" * 16}, {}, "unknown version"),
    ],
)
def test_trials_of_corrected_parts_are_outdated(environment, settings, reason):
    found = find_outdated_reason(environment, lambda: settings)
    assert found is None if reason is None else reason in found


@pytest.mark.parametrize("model", ["model=qwen2_5_math_7b", "model.path=Qwen/Qwen2.5-Math-7B"])
def test_the_sizes_that_a_pretrained_model_once_recorded_do_not_count(model):
    planned = recipe("scale=small", model)
    content = config_to_dict(planned.config)
    assert "hidden_size" not in content["model"]
    content["model"] |= {"hidden_size": 3584, "num_heads": 28, "vocab_size": 152064, "tie_embeddings": False}
    assert config_from_dict(content) == planned.config
    assert is_same_recipe(Recipe(config_from_dict(content), planned.inputs), planned)

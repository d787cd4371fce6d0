import os
import re
import subprocess
import sys
from collections.abc import Iterator, Mapping
from copy import deepcopy
from pathlib import Path
from typing import Any

import pytest

from minrl.config import TrialConfig
from minrl.config.choices import (
    Architecture,
    Attention,
    Baseline,
    Denominator,
    Dtype,
    KlLossType,
    LossAggMode,
    Normalize,
    Objective,
    Offload,
    Ratio,
    Rejected,
    Reward,
    Schedule,
    Sign,
)
from minrl.config.compose import compose, config_from_dict, config_to_dict
from minrl.config.schema import operational_settings
from minrl.core.errors import ConfigError
from minrl.records.result_versions import RESULTS_VERSION
from minrl.trainer.recording.environment import collect_environment
from minrl.trainer.recording.trial_ids import base_model_hash, compute_trial_id
from tests.ids import compute_ids, is_same_experiment

CONFIG = compose(["algorithm=grpo", "seed=3"])
ENUMS = (
    *(Reward, Rejected, Baseline, Normalize, Sign, Ratio, LossAggMode, Denominator, KlLossType),
    *(Architecture, Attention, Offload, Dtype, Objective, Schedule),
)
OTHERS = {
    "rollout.gpu_memory_utilization": 0.5,
    "rollout.sleep": True,
    "rollout.expected_response_length": 9,
    **{"engine.backend": "deepspeed", "rollout.backend": "vllm", "task.name": "math"},
    **{f"algorithm.{name}": f"trainer.algorithm.methods:{name}" for name in ("advantage", "loss", "step")},
    **{"model.others": {"teacher": "some/model"}, "optim.optimizer": "sgd"},
    **{"task.reward": "statistics:mean", "task.reward_weights": [2.0]},
    "engine.dtype": "bfloat16",
    "task.stops": ["x"],
    "task.environment": "argparse:Namespace",
    "task.prompt_in_solution_str": True,
    **{"task.tools": "statistics:mean", "task.max_turns": 3, "task.tool_errors": "reply", "task.tool_timeout_s": 2.5},
}
WITHOUT_EFFECT = {"scale", *operational_settings()}


def _leaves(content: Mapping[str, Any], prefix: str = "") -> Iterator[tuple[str, Any]]:
    for key, value in content.items():
        if isinstance(value, Mapping) and value:
            yield from _leaves(value, f"{prefix}{key}.")
        else:
            yield prefix + key, value


def _other(key: str, value: Any) -> Any:
    """A value of the same type that differs."""
    if key in OTHERS:
        return OTHERS[key]
    if key in ("model.num_kv_heads", "algorithm.resample_rounds", "rollout.score_problems"):
        return 2
    if key.startswith("evaluation.") and value is None:
        return 2
    if key in ("program.grace", "program.time_limit", "program.silence"):
        return 2.5
    if key.startswith("algorithm.") and value is None:  # numbers that most algorithms do without
        return 2.5
    if isinstance(value, Mapping):
        return {"reward/accuracy": 0.9}
    if isinstance(value, bool):
        return not value
    if isinstance(value, int | float):
        return value + 1
    for enum in ENUMS:
        if key.rsplit(".", 1)[-1].replace("_", "") == enum.__name__.lower():
            return next(str(member) for member in enum if member != value)
    return f"{value}_"


def _changed(key: str, value: Any) -> TrialConfig:
    content = deepcopy(config_to_dict(CONFIG))
    *sections, name = key.split(".")
    place = content
    for section in sections:
        place = place[section]
    place[name] = value
    return config_from_dict(content)


TESTED_ELSEWHERE = ("model.path", "trainer.trunks")
LEAVES = [
    (key, value)
    for key, value in _leaves(config_to_dict(CONFIG))
    if key not in TESTED_ELSEWHERE and "program." not in key
]


@pytest.mark.parametrize(("key", "value"), LEAVES, ids=[key for key, _ in LEAVES])
def test_every_setting_but_the_operational_ones_makes_another_trial(key: str, value: Any) -> None:
    other = _changed(key, _other(key, value))
    assert other != CONFIG
    assert is_same_experiment(CONFIG, other) == (key in WITHOUT_EFFECT)
    assert key in WITHOUT_EFFECT or compute_trial_id(other) != compute_trial_id(CONFIG)


def test_a_custom_loss_counts_by_what_it_does(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    found, loss = [], "def loss(batch):\n    return batch.mask"
    for place, text in enumerate((loss, f"{loss}  # a comment", f"{loss} * 2")):
        folder = tmp_path / str(place)
        folder.mkdir()
        (folder / "my_idea.py").write_text(text)
        with monkeypatch.context() as there:
            there.chdir(folder)
            there.syspath_prepend(folder)
            found.append(compute_trial_id(_changed("algorithm.loss", "my_idea:loss")))
    assert found[0] == found[1] != found[2]


def test_whether_there_is_a_gpu_counts_and_not_how_many() -> None:
    one, two = (compute_trial_id(_changed("resources.gpus", number)) for number in (1.0, 2.0))
    assert one == two != compute_trial_id(CONFIG)


def test_the_order_of_overrides_does_not_matter_and_reading_back_keeps_the_id() -> None:
    one = compose(["algorithm=grpo", "seed=3", "rollout.n=8"])
    assert compute_trial_id(one) == compute_trial_id(compose(["rollout.n=8", "seed=3", "algorithm=grpo"]))
    assert compute_trial_id(one) == compute_trial_id(config_from_dict(config_to_dict(one)))
    assert re.fullmatch("[0-9a-f]{16}", compute_trial_id(one))


@pytest.mark.long
def test_two_processes_agree_whatever_their_hash_seed() -> None:
    script = (
        "from minrl.config.compose import compose\n"
        "from minrl.trainer.recording.trial_ids import base_model_hash, compute_trial_id\n"
        "from minrl.records.result_versions import RESULTS_VERSION\n"
        "c = compose(['algorithm=grpo', 'seed=3']); print(compute_trial_id(c), base_model_hash(c), "
        "RESULTS_VERSION)\n"
        "import sys; assert not {'torch', 'ray', 'mlflow', 'transformers'} & set(sys.modules)"
    )
    answers = {
        subprocess.run(
            [sys.executable, "-c", script],
            env={**os.environ, "PYTHONPATH": os.pathsep.join(sys.path), "PYTHONHASHSEED": seed},
            check=True,
            capture_output=True,
            text=True,
        ).stdout.strip()
        for seed in ("1", "2")
    }
    assert answers == {f"{compute_trial_id(CONFIG)} {base_model_hash(CONFIG)} {RESULTS_VERSION}"}


def test_a_toy_base_depends_on_model_and_task_alone() -> None:
    same = compose(["algorithm=raft", "seed=9", "rollout.n=16", "optim.lr=0.1"])
    assert base_model_hash(same) == base_model_hash(CONFIG)
    for override in ("model.base_seed=1", "model=tiny_llama", "model.base.lr=0.1", "task.params.seed=1"):
        assert base_model_hash(compose([override])) != base_model_hash(CONFIG)


def test_all_shares_out_of_reach_have_one_base_model():
    harder = compute_ids(compose(["task.params.out_of_reach=0.5"]))
    assert harder.base == base_model_hash(CONFIG)
    assert harder.trial != compute_ids(CONFIG).trial


@pytest.mark.parametrize("listed", ["out_of_reach", ("out_of_range",)])
def test_not_in_the_base_must_list_parameter_names(listed, monkeypatch):
    monkeypatch.setattr("minrl.trainer.tasks.arithmetic.ArithmeticTask.NOT_IN_THE_BASE", listed)
    with pytest.raises(ConfigError, match="NOT_IN_THE_BASE"):
        base_model_hash(CONFIG)


def test_the_environment_names_what_a_reader_needs_to_repeat_a_run() -> None:
    found = collect_environment()
    assert found["python"].startswith("3.")
    assert {"torch", "mlflow", "ray", "transformers"} <= set(found["versions"])
    assert found["cores"] >= 1
    assert found["hardware"]
    assert found["code_hash"] == RESULTS_VERSION
    commit = found["git_commit"]
    assert commit is None or re.fullmatch("[0-9a-f]{40}", commit)

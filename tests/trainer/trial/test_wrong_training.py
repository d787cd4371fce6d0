"""A trial stops before its first update if its training is known to be wrong."""

import pytest
import torch

from minrl.config.model import ModelConfig
from minrl.core.errors import ConfigError
from minrl.records.directory import TrialIdentity, TrialRecord
from minrl.trainer.models.build import load_policy
from minrl.trainer.models.lora import add_lora_adapters, checkpoint_state_dict, iter_policy_weights
from minrl.trainer.models.lora_files import save_lora_policy
from minrl.trainer.recording.trial_ids import compute_trial_id
from minrl.trainer.trial.base_models.ensure import ensure_base_model
from minrl.trainer.trial.build import build_components
from minrl.trainer.trial.run import run_trial

REWARDS = """
def partial(completions):
    return [0.9 * (index % 2) for index in range(len(completions))]


def partial_later(completions, trainer_state):
    return [(0.9 if trainer_state.global_step else 1) * (index % 2) for index in range(len(completions))]
"""


@pytest.fixture
def train(tmp_path, tiny_config, bases_dir):
    (tmp_path / "marks.py").write_text(REWARDS)

    def run(function, *overrides):
        config = tiny_config(f"task.reward={tmp_path}/marks.py:{function}", "trainer.steps=2", *overrides)
        identity = TrialIdentity("sweep", "a", config.seed, compute_trial_id(config))
        *_, status = run_trial(config, identity, tmp_path / "trial", bases_dir, None)
        return status

    return run


@pytest.mark.parametrize(
    ("function", "algorithm", "steps"),
    [("partial", "reinforce", 0), ("partial", "dapo", 0), ("partial_later", "raftpp", 1)],
)
def test_a_method_that_needs_verdicts_does_not_train_on_a_guess(train, tmp_path, function, algorithm, steps):
    with pytest.raises(ConfigError, match=r"has the values 0, 0\.9, but the algorithm needs .* task\.correct_from"):
        train(function, f"algorithm={algorithm}")
    assert max((line.step for line in TrialRecord(tmp_path / "trial").metric_lines()), default=0) == steps


@pytest.mark.parametrize(
    ("settings", "mean_reward"), [(["algorithm=grpo"], 0.45), (["algorithm=reinforce", "task.correct_from=0.9"], 0)]
)
def test_scores_train_with_a_baseline_or_a_threshold(train, tmp_path, settings, mean_reward):
    assert train("partial", *settings).state == "done"
    rewards = [line.metrics.get("reward/mean") for line in TrialRecord(tmp_path / "trial").metric_lines()]
    assert [reward for reward in rewards if reward is not None] == pytest.approx([mean_reward] * 2)


def test_bfloat16_does_not_round_a_merged_adapter_away(tmp_path, tiny_config, bases_dir):
    model = load_policy(ensure_base_model(tiny_config(), bases_dir), torch.float32)
    add_lora_adapters(model, ModelConfig(lora_rank=4), seed=0)
    save_lora_policy(model, tmp_path, checkpoint_state_dict(model), iter_policy_weights(model))
    with pytest.raises(ConfigError, match=r"bfloat16 would lose its small updates: .* engine\.dtype=float32"):
        build_components(tiny_config("engine.dtype=bfloat16"), tmp_path, launcher=None)

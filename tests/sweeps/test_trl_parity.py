"""The installed TRL has minrl's loss, and runs the script that trains a sweep's GRPO."""

import json
from dataclasses import replace

import pytest
import torch
from datasets import Dataset
from trl import GRPOTrainer

from minrl.config.compose import compose
from minrl.sweeps.file.spec import find_sweep_file, load_spec
from minrl.sweeps.planning.trials import expand_to_trials
from minrl.sweeps.specs.trl_parity import Trial, settings
from minrl.trainer.models.build import build_character_tokenizer, build_model
from tests.small_model import write_model
from tests.trainer.algorithm.test_other_trainers import LONGEST, gradient, numbers

pytestmark = pytest.mark.long


def test_the_settings_of_the_study_under_trls_names(tmp_path):
    [config] = [
        each.config
        for each in expand_to_trials(load_spec(find_sweep_file("word_problems")), [3])
        if "grpo" in each.directory
    ]
    found = settings(config, tmp_path)
    assert (found.generation_batch_size, found.num_generations, found.steps_per_generation) == (64, 4, 2)
    assert (found.max_steps, found.seed, found.bf16) == (2 * config.trainer.steps, 3, True)


def test_the_log_has_minrls_steps_and_evaluations(tmp_path):
    sizes = ["rollout.prompts_per_step=4", "rollout.max_response_length=6", "trainer.steps=3", "evaluation.every=2"]
    config = compose([*sizes, "algorithm=grpo", "evaluation.problems=4", "evaluation.final_k=8"])
    tokenizer = build_character_tokenizer()
    build_model(config.model, tokenizer, 0).save_pretrained(tmp_path / "base")
    tokenizer.save_pretrained(tmp_path / "base")
    Trial(config, tmp_path / "base", tmp_path).run()
    lines = [json.loads(line) for line in (tmp_path / "log.jsonl").read_text().splitlines()]

    def steps(key):
        return [line["step"] for line in lines if key in line]

    assert steps("reward/accuracy") == [1, 2, 3]
    assert steps("val/all/average_at_4") == [0, 2, 3]
    assert steps("final/all/average_at_8") == [3]


def compute_trl_gradient(arguments, batch, folder):
    """The gradient of TRL's loss with respect to the log-probabilities of a stored batch."""
    logprobs, old, reference, entropies, lengths, right = (
        torch.tensor(numbers()[f"{batch}_{name}"]) for name in ("logp", "old", "ref", "ent", "length", "right")
    )
    logprobs.requires_grad_()
    mask = torch.arange(logprobs.shape[1]) < lengths[:, None]
    rewards = right.double().view(-1, 4)
    advantages = (rewards - rewards.mean(1, keepdim=True)) / rewards.std(1, keepdim=True).clamp(min=1e-9)
    trainer = GRPOTrainer(str(folder), lambda **_: None, arguments, train_dataset=Dataset.from_dict({"prompt": ["1"]}))
    trainer._get_per_token_logps_and_entropies = lambda *_, **__: (logprobs, entropies, None)
    inputs = dict.fromkeys(("prompt_ids", "prompt_mask", "completion_ids", "completion_mask"), mask.long())
    inputs |= {"old_per_token_logps": old, "ref_per_token_logps": reference}
    inputs |= {"advantages": advantages.flatten(), "num_items_in_batch": mask.sum()}
    trainer.compute_loss(trainer.model.eval(), inputs).backward()
    return logprobs.grad[mask]


@pytest.mark.parametrize(
    ("aggregation", "loss_type", "is_same"),
    [
        ("seq_mean_token_mean", "grpo", True),
        ("token_mean", "dapo", True),
        ("constant", "dr_grpo", True),
        ("token_mean", "grpo", False),
    ],
)
def test_the_loss_has_trls_gradient(aggregation, loss_type, is_same, tmp_path):
    overrides = ["algorithm=grpo", "algorithm.clip_ratio_high=0.28", "algorithm.kl_loss_coef=0.04"]
    config = compose([*overrides, f"algorithm.loss_agg_mode={aggregation}", f"rollout.max_response_length={LONGEST}"])
    arguments = replace(settings(config, tmp_path), loss_type=loss_type, generation_batch_size=None)
    expected = compute_trl_gradient(arguments, "b00", write_model(tmp_path / "model"))
    assert torch.allclose(gradient(config.algorithm, "b00"), expected, rtol=1e-4, atol=1e-8) == is_same

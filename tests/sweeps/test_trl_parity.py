"""The script that trains a sweep's GRPO with TRL. It needs TRL in this environment."""

import json

import pytest

from minrl.sweeps.file.spec import find_sweep_file, load_spec
from minrl.sweeps.planning.trials import expand_to_trials
from minrl.trainer.config.compose import compose
from minrl.trainer.models.build import build_character_tokenizer, build_model

pytest.importorskip("trl")

from minrl.sweeps.specs.trl_parity import Trial, settings


def test_the_settings_of_the_study_under_trls_names(tmp_path):
    [config] = [
        each.config
        for each in expand_to_trials(load_spec(find_sweep_file("word_problems")), [3])
        if "grpo" in each.directory
    ]
    found = settings(config, tmp_path)
    assert (found.generation_batch_size, found.num_generations, found.steps_per_generation) == (64, 4, 2)
    assert (found.max_steps, found.seed, found.bf16) == (2 * config.trainer.steps, 3, True)


@pytest.mark.long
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

"""Each call of a `Step`, compared with plain forward passes, and what happens after a mistake."""

import re
from dataclasses import replace
from pathlib import Path

import pytest
import torch
from transformers import AutoTokenizer

import minrl
from minrl import ConfigError
from minrl.core import keys
from tests.trainer.step.conftest import flat, plain_distribution, plain_logprobs, plain_model
from tests.trainer.trial.test_run import numbers, policy, run

ROOT = Path(__file__).parents[3]
DEFAULT = "def usual(step):\n    step.update(step.assign(step.sample()))\n"


@pytest.mark.long
@pytest.mark.parametrize("algorithm", ["grpo", "dapo", "ppo", "remax", "dpo"])
def test_the_three_calls_train_like_the_preset(algorithm, module, tiny_config, bases_dir, tmp_path):
    module("mine", DEFAULT)
    preset = run(tiny_config(f"algorithm={algorithm}"), tmp_path / "preset", bases_dir)
    mine = run(tiny_config(f"algorithm={algorithm}", "algorithm.step=mine:usual"), tmp_path / "mine", bases_dir)
    assert policy(mine) == policy(preset)
    for (_, own), (_, theirs) in zip(numbers(mine), numbers(preset), strict=True):
        assert own.items() >= theirs.items()


def test_each_call_samples_anew_with_the_sizes_that_it_asks_for(opened):
    step = opened()
    problem = max(step.sample(), key=lambda group: len({each.text for each in group}))[0].problem
    first, none, second = step.sample([problem] * 3, n=[16, 0, 16])
    [third] = step.sample([problem], n=16)
    assert (len(first), none, len(second)) == (16, [], 16)
    assert len({tuple(each.text for each in group) for group in (first, second, third)}) == 3
    assert {each.problem for each in second} == {problem}
    assert step.sample([]) == []


def test_a_sample_after_an_update_is_from_the_new_policy(opened):
    step = opened("optim.lr=0.02")
    step.update(step.assign(step.sample()))
    responses = flat(step.sample())
    assert torch.cat([each.logprobs for each in responses]) == pytest.approx(
        torch.cat(step.logprobs(responses)), abs=1e-4
    )


def test_scores_of_each_model_are_those_of_a_plain_forward_pass(opened, base, teacher):
    step = opened(f"model.others.teacher={teacher}")
    [[greedy]] = step.sample(step.batch[:1], temperature=0)
    other = replace(greedy.problem, prompt="1+" + greedy.problem.prompt)
    for name, folder in {"policy": base, "base": base, "reference": base, "teacher": teacher}.items():
        expected = plain_distribution(plain_model(folder), step.tokenizer, other.prompt, greedy.tokens).detach()
        [logprobs], [entropies] = step.logprobs([greedy], name, [other]), step.entropies([greedy], name, [other])
        assert logprobs == pytest.approx(expected[range(len(greedy.tokens)), greedy.tokens], abs=1e-4)
        assert entropies == pytest.approx(-(expected.exp() * expected).sum(-1), abs=1e-4)
    own = plain_distribution(plain_model(base), step.tokenizer, greedy.problem.prompt, greedy.tokens)
    assert tuple(own.argmax(-1).tolist()) == greedy.tokens


def test_a_text_becomes_a_checked_response_that_can_be_learned(opened, base):
    step = opened()
    problem = step.batch[0]
    right, wrong = step.score([f"#{problem.answer}", "#0"], [problem] * 2)
    assert (right.correct, right.reward, wrong.correct, wrong.reward) == (True, 1, False, -1)
    assert wrong.logprobs == pytest.approx(plain_logprobs(plain_model(base), step.tokenizer, wrong).detach(), abs=1e-4)
    wrong.advantage = 1
    step.update([wrong], updates=1)
    assert step.logprobs([wrong])[0].sum() > wrong.logprobs.sum()


def test_changed_rewards_reach_the_advantages_but_no_metric(opened):
    step, plain = opened(), opened()
    groups = step.sample()
    for place, response in enumerate(flat(groups)):
        response.reward, response.correct = place % 4, True
        response.entropies += 1
    step.update(step.assign(groups, normalize="none"))
    assert {tuple(each.advantage for each in group) for group in groups} == {(-1.5, -0.5, 0.5, 1.5)}
    plain.sample()
    found, expected = step.finish(), plain.finish()
    for key in (keys.REWARD_ACCURACY, keys.REWARD_MEAN, keys.ROLLOUT_ENTROPY, keys.GROUP_ALL_WRONG):
        assert found[key] == expected[key]


def test_a_hint_for_some_problems_marks_the_metrics_as_those_of_other_problems(opened):
    step = opened()
    step.sample([replace(each, prompt="1" + each.prompt) for each in step.batch[:2]] + step.batch[2:])
    assert step.finish()[keys.GROUP_OTHER_PROBLEMS] == 2 / 8


def test_the_sampler_reports_logprobs_at_the_temperature_of_the_call(opened, base):
    step, model = opened(), plain_model(base)
    for each in flat(step.sample(step.batch[:2], temperature=2)):
        usual = plain_distribution(model, step.tokenizer, each.problem.prompt, each.tokens).detach()
        chosen = range(len(each.tokens)), each.tokens
        assert each.logprobs == pytest.approx(usual[chosen], abs=1e-4)
        assert each.sampler_logprobs == pytest.approx((usual / 2).log_softmax(-1)[chosen], abs=1e-4)


def test_an_update_without_advantages_is_reported_in_a_notebook(opened, caplog):
    step = opened()
    assert step.update(step.sample()) == {}
    assert "step.assign" in caplog.text


def test_settings_of_a_call_act_like_those_of_the_trial(opened):
    own, configured = opened(), opened("algorithm.entropy_coeff=0.5", "optim.lr_scale=2")
    groups = own.assign(own.sample())
    own.update(groups, lr_scale=2, entropy_coeff=0.5)
    configured.update(configured.assign(configured.sample()))
    assert all(map(torch.equal, own.logprobs(flat(groups)), configured.logprobs(flat(groups)), strict=True))


@pytest.mark.parametrize("settings", [(), ("model.lora_rank=4",)], ids=["full", "lora"])
def test_the_reference_moves_by_its_share_of_the_weights(settings, opened):
    step = opened("optim.lr=0.01", *settings)
    groups = step.assign(step.sample())
    step.update(groups)

    def under(model):
        return torch.cat(step.logprobs(flat(groups), model))

    gap = (under("policy") - under("base")).norm()
    step.reset_reference(0.5)
    assert 0.1 * gap < (under("reference") - under("base")).norm() < 0.9 * gap
    step.reset_reference()
    assert under("reference") == pytest.approx(under("policy"), abs=1e-4)
    assert (under("policy") - under("base")).norm() == gap


def test_the_table_has_a_row_for_each_response(opened):
    step = opened()
    groups = step.assign(step.sample())
    table = step.table(groups)
    assert table["text"].tolist() == [each.text for each in flat(groups)]
    assert table["advantage"].tolist() == pytest.approx([each.advantage for each in flat(groups)])


MISTAKES = {
    "step.logprobs(groups)": "responses",
    "step.logprobs(groups[0], 'teacher')": "model.others.teacher",
    "step.update(groups, entropy_coef=1)": "entropy_coeff",
    "step.update(groups, entropy_coeff=float('nan'))": "entropy_coeff",
    "step.sample(n=[1, 2])": "2 numbers",
    "step.sample(['1+1='])": "str",
    "step.log(loss=groups[0][0].logprobs.repeat(2))": "loss",
    "groups[0][0].advantage = [1.0] * 99; step.update(groups)": "99",
    "groups[0][0].advantage = float('inf'); step.update(groups)": "inf",
    "groups[0][0].length": "length",
    "step.count = 1": "step.state",
    "step.config.algorithm.kl_loss_coef = 9; step.update(groups)": "step.config",
    "step.assign([groups[0], groups[0][:2]])": "copy.copy",
    "step.sample([__import__('dataclasses').replace(step.batch[0], prompt='')])": "prompt",
}


@pytest.mark.parametrize("line", MISTAKES)
def test_a_mistake_names_its_line_before_training(line, module, tiny_config, bases_dir, tmp_path):
    module("mine", f"def wrong(step):\n    groups = step.sample()\n    {line}\n")
    with pytest.raises(ConfigError, match=r"mine\.py.{1,7}3") as raised:
        run(tiny_config("algorithm.step=mine:wrong"), tmp_path / "trial", bases_dir)
    assert MISTAKES[line] in str(raised.value)
    assert not [*(tmp_path / "trial").glob("eval/*")]


@pytest.mark.parametrize(
    ("settings", "named"),
    [
        (["model.others.teacher=some/model"], "algorithm.step"),
        (["engine=deepspeed", "optim.optimizer=muon"], "DeepSpeed"),
        (["optim.optimizer=adam"], "adamw"),
        (["trainer.start_from=grpo"], "grpo@20"),
        (["algorithm.step_params.n=1"], "algorithm.step"),
    ],
)
def test_settings_that_cannot_work_are_rejected(settings, named, tiny_config):
    with pytest.raises(ConfigError, match=named):
        tiny_config(*settings)


def test_a_teacher_with_other_tokens_is_rejected(opened, teacher, tmp_path):
    plain_model(teacher).save_pretrained(tmp_path / "other")
    AutoTokenizer.from_pretrained(teacher).save_pretrained(tmp_path / "other")
    file = tmp_path / "other" / "tokenizer.json"
    file.write_text(file.read_text().replace('"7"', '"ä"'))
    with pytest.raises(ConfigError, match="tokenizer"):
        opened(f"model.others.teacher={tmp_path / 'other'}")


def test_minrl_exports_every_name_that_the_manual_takes_from_it():
    text = "\n".join(page.read_text() for page in (ROOT / "README.md", *ROOT.glob("docs/**/*.md")))
    imported = ", ".join(re.findall(r"from minrl import ([\w, ]+)", text)).split(", ")
    used = re.findall(r"(?<![\w/.-])minrl\.(\w+)(?=[(`])", text) + re.findall(r"`@?(\w+)` from `minrl`", text)
    assert {"needs_greedy", "Step", "open_step"} <= {*imported, *used}
    tags = {"deterministic", "sweep_id", "git_commit", "planned", "evaluations", "state", "superseded"}  # in MLflow
    others = {"tasks", *tags}  # a group of entry points
    assert [name for name in {*imported, *used} - others if not hasattr(minrl, name)] == []

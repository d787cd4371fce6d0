"""The final evaluation adds one greedy response for each problem, and changes nothing else."""

import shutil

import pytest
import torch
from transformers import AutoModelForCausalLM, AutoTokenizer

from minrl.core import keys
from minrl.core.errors import ConfigError
from minrl.core.rollout import Verdict
from minrl.records.cached_folders import BASE_RESPONSES_DIR
from minrl.records.directory import AVERAGED_POLICY_DIR, TrialIdentity, TrialRecord
from minrl.records.reevaluation import (
    FINAL_EVAL_FILE,
    read_all_metric_lines,
    read_final_metrics,
)
from minrl.trainer.custom_code.task_loading import load_task
from minrl.trainer.evaluation.metrics import ALL
from minrl.trainer.evaluation.request import EvaluationRequest
from minrl.trainer.evaluation.run import plan_evaluation, run_evaluation
from minrl.trainer.recording.trial_ids import compute_trial_id
from minrl.trainer.trial.base_models.ensure import ensure_base_model
from minrl.trainer.trial.run import run_trial
from tests.ids import is_same_experiment
from tests.trainer.trial.evaluated_again import evaluate_again, read_scores

SETTINGS = ("evaluation.final_k=4", "evaluation.average_power=1", "trainer.steps=2", "optim.lr=0.01", "algorithm=raft")
REWARDS = """
import random


def noisy(completions, **_):
    return [random.random() for _ in completions]


def checksum(completions, **_):
    return [sum(completion.encode()) for completion in completions]


def needs_groups(prompts, completions, **_):
    if len(completions) == 12:
        raise ValueError("one response for each problem")
    return [len(completion) % 2 for completion in completions]
"""


@pytest.fixture
def base(tmp_path, tiny_config, bases_dir):
    """The base model, in a runs folder where nothing was evaluated yet."""
    shared = ensure_base_model(tiny_config(), bases_dir)
    return shutil.copytree(shared, tmp_path / ".bases" / shared.name)


@pytest.fixture
def train(tmp_path, tiny_config, base):
    def run(name, *overrides):
        config = tiny_config(*SETTINGS, *overrides)
        identity = TrialIdentity("sweep", name, config.seed, compute_trial_id(config))
        *_, status = run_trial(config, identity, tmp_path / "sweep" / name, base.parent, None)
        assert status.state == "done"
        return TrialRecord(tmp_path / "sweep" / name)

    return run


@pytest.fixture
def rewards(tmp_path):
    (tmp_path / "rewards.py").write_text(REWARDS)
    return str(tmp_path / "rewards.py")


def greedy_metrics(record):
    return {key: value for key, value in read_final_metrics(record).items() if "/greedy_" in key}


def other_metrics(record):
    return [
        {key: value for key, value in line.metrics.items() if "/greedy_" not in key and not keys.is_machine_metric(key)}
        for line in read_all_metric_lines(record)
    ]


def generate_greedily(folder, problems):
    """The responses of transformers alone, one problem at a time."""
    model, tokenizer = AutoModelForCausalLM.from_pretrained(folder), AutoTokenizer.from_pretrained(folder)
    responses = []
    for problem in problems:
        prompt = torch.tensor([tokenizer(problem.prompt)["input_ids"]])
        output = model.generate(prompt, do_sample=False, max_new_tokens=8)
        responses.append(tokenizer.decode(output[0, prompt.shape[1] :], skip_special_tokens=True))
    return responses


@pytest.mark.parametrize(
    ("overrides", "section", "weights"),
    [
        ((), "averaged", AVERAGED_POLICY_DIR),
        (("evaluation.average_power=null", "rollout.backend=transformers", "evaluation.top_p=0.9"), "final", "policy"),
        (("model.lora_rank=4",), "averaged", AVERAGED_POLICY_DIR),
        (("evaluation.temperature=0", "evaluation.k=1", "evaluation.final_k=1"), "averaged", AVERAGED_POLICY_DIR),
    ],
)
def test_greedy_accuracy_equals_a_count_with_transformers(train, base, overrides, section, weights):
    record = train("a", *overrides)
    task = load_task(record.config().task)
    problems = task.heldout()
    expected = {}
    for prefix, folder in ((section, record.path / weights), ("base_final", base)):
        outcomes = {}
        for problem, response in zip(problems, generate_greedily(folder, problems), strict=True):
            for name in ("all", problem.split_set, f"level_{problem.difficulty}"):
                outcomes.setdefault(name, []).append(task.verify(problem, response) is Verdict.correct)
        expected |= {f"{prefix}/{name}/greedy_accuracy": sum(each) / len(each) for name, each in outcomes.items()}
    assert greedy_metrics(record) == pytest.approx(expected)
    assert expected[f"{section}/all/greedy_accuracy"] != expected["base_final/all/greedy_accuracy"] > 0


def test_greedy_score_equals_a_count_with_transformers(train, base, rewards):
    record = train("a", f"task.reward={rewards}:checksum", "task.correct_from=150", "algorithm=grpo")
    problems = load_task(record.config().task).heldout()
    means = [
        sum("".join(generate_greedily(folder, problems)).encode()) / len(problems)
        for folder in (record.path / AVERAGED_POLICY_DIR, record.path / "policy", base)
    ]
    found = greedy_metrics(record)
    assert [found["averaged/all/greedy_score"], found["base_final/all/greedy_score"]] == pytest.approx(means[::2])
    assert len(set(means)) == 3, "other weights would have another score"


def test_greedy_responses_change_no_trial_metric_or_weight(train, base, rewards):
    settings = (f"task.reward={rewards}:noisy", "task.correct_from=0.5")
    without = train("a", *settings, "evaluation.greedy=false")
    shutil.rmtree(base.parent / BASE_RESPONSES_DIR)
    usual = train("b", *settings)
    assert {"averaged/all/greedy_accuracy", "base_final/all/greedy_accuracy"} <= greedy_metrics(usual).keys()
    assert greedy_metrics(without) == {}
    assert is_same_experiment(usual.config(), without.config())
    assert other_metrics(usual) == other_metrics(without)
    for name in ("policy/model.safetensors", f"{AVERAGED_POLICY_DIR}/model.safetensors", "averaged/step_2.parquet"):
        assert (usual.path / name).read_bytes() == (without.path / name).read_bytes()


@pytest.mark.long
@pytest.mark.parametrize("overrides", [(), ("evaluation.average_power=null", "evaluation.mean_of_sets=true")])
def test_the_greedy_result_can_be_added_later(train, base, tmp_path, overrides):
    settings = ("evaluation.final_problems=10", *overrides)
    earlier = train("a", *settings, "evaluation.greedy=false")
    before = (earlier.path / FINAL_EVAL_FILE).read_text()
    added = evaluate_again(earlier, tmp_path / ".bases", "evaluation.temperature=0")
    assert (earlier.path / FINAL_EVAL_FILE).read_text() == before

    shutil.rmtree(base.parent / BASE_RESPONSES_DIR)
    assert greedy_metrics(added) == greedy_metrics(train("b", *settings)) != {}


@pytest.mark.long
def test_evaluate_and_reevaluate_give_the_same_greedy_accuracy(train, base, tmp_path):
    record = train("a")
    in_trial = greedy_metrics(record)
    request = EvaluationRequest(str(record.path / AVERAGED_POLICY_DIR), k=1, temperature=0, runs_dir=tmp_path)
    result = run_evaluation(plan_evaluation(request), lambda model: lambda progress: None)
    assert result.measures[0][ALL][ALL].average == in_trial["averaged/all/greedy_accuracy"]
    shutil.rmtree(base.parent / BASE_RESPONSES_DIR)
    again = evaluate_again(record, tmp_path / ".bases", "evaluation.final_k=2", "evaluation.temperature=2")
    assert greedy_metrics(again) == in_trial


def test_a_reward_that_fails_on_single_responses_costs_only_the_greedy_result(train, tmp_path, rewards, caplog):
    record = train("a", f"task.reward={rewards}:needs_groups")
    [recorded] = record.environment()["code_warnings"]
    sampled = other_metrics(record)
    assert "base_final/all/average_at_4" in sampled[-1]
    again = evaluate_again(record, tmp_path / ".bases")
    assert (greedy_metrics(again), read_scores(again)) == ({}, read_scores(record))
    for warning in (recorded, caplog.text):
        assert "greedy" in warning
        assert "one response for each problem" in warning
    with pytest.raises(ConfigError, match="one response for each problem"):
        evaluate_again(record, tmp_path / ".bases", "evaluation.temperature=0")

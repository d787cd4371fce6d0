"""A trial's named evaluations load each model once and share their batches, and each gets the result it has alone."""

import shutil
from dataclasses import replace
from functools import partial

import pyarrow.parquet as pq
import pytest

from minrl.config import ModelConfig
from minrl.config.choices import Architecture
from minrl.config.compose import compose
from minrl.core.errors import ConfigError
from minrl.records.directory import LifecycleState, TrialIdentity, TrialRecord, TrialStatus
from minrl.records.evaluation import NamedEvaluation
from minrl.records.reevaluation import list_missing_evaluations
from minrl.sweeps.running.evaluating import run_evaluations
from minrl.trainer.evaluation import policy_sampler, sampling
from minrl.trainer.evaluation.planned import plan_evaluation_of_trial
from minrl.trainer.models.build import build_character_tokenizer, build_model
from minrl.trainer.recording.recipes import Recipe
from minrl.trainer.sampling.sampler import Sampler
from minrl.trainer.trial.named_evaluations import evaluate_trial
from tests.in_process import own_modules
from tests.trainer.trial.evaluated_again import read_scores

TRAINING = ["model.path=base", "scale=tiny", "rollout.max_response_length=6", "evaluation.greedy=true"]
SIZE = ("evaluation.final_k=4", "evaluation.final_problems=3")
EVALUATIONS = {
    "plain": SIZE,
    "cold": ("evaluation.final_k=4", "evaluation.final_problems=5", "evaluation.temperature=0.5"),
    "longer": (*SIZE, "evaluation.max_response_length=9"),
}


@pytest.fixture
def make_trial(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    tokenizer = build_character_tokenizer()
    for seed, name in enumerate(("base", "trained")):
        shape = ModelConfig(None, Architecture.qwen2, 32, 48, 1, 2, max_positions=64)
        build_model(replace(shape, initializer_range=0.15), tokenizer, seed).save_pretrained(name)
        tokenizer.save_pretrained(name)

    def make(name, *settings):
        record = TrialRecord(tmp_path / name / "trial")
        record.create(compose([*TRAINING, *settings]), TrialIdentity("s", "a", 0, name), {})
        shutil.copytree("trained", record.path / "policy")
        record.write_status(TrialStatus(LifecycleState.done, 1, 1, 0.0, 1.0, 1, "elsewhere"))
        return record

    return make


@pytest.fixture
def loaded(monkeypatch):
    """The name of each model that is loaded."""
    names, build = [], policy_sampler.build_saved_model_sampler

    def build_and_record(config, path, *others):
        names.append(path.rpartition("/")[2])
        return build(config, path, *others)

    monkeypatch.setattr(policy_sampler, "build_saved_model_sampler", build_and_record)
    monkeypatch.setattr(policy_sampler.gc, "collect", lambda: None)
    return names


def plan(record, evaluations):
    recipe = Recipe(record.config(), {})
    return [plan_evaluation_of_trial(NamedEvaluation(*item), recipe) for item in evaluations.items()]


def run(record, evaluations):
    def evaluate(planned):
        evaluate_trial(record, planned, record.path.parent / "bases")
        yield from ()

    list(run_evaluations(record, plan(record, evaluations), evaluate))


def read_result(record, name):
    folder = record.evaluation_record(name)
    files = sorted(folder.path.rglob("*.parquet"))
    return read_scores(folder), [pq.read_table(file).to_pylist() for file in files]


@pytest.mark.parametrize("backend", ["native", "transformers"])
def test_adding_an_evaluation_changes_no_other_result(make_trial, loaded, monkeypatch, backend):
    sizes, together = [], Sampler.sample_together
    monkeypatch.setattr(
        Sampler, "sample_together", lambda sampler, batch: sizes.append(len(batch)) or together(sampler, batch)
    )
    shared, alone = make_trial("shared", f"rollout={backend}"), make_trial("alone", f"rollout={backend}")
    run(shared, EVALUATIONS)
    assert loaded == ["policy", "base"]
    assert sizes == [4, 2, 4, 2], "sampled and greedy responses of all evaluations with one limit, for each model"
    monkeypatch.setattr(sampling.EvaluationBatches, "expect", lambda *_: None)
    for name, settings in EVALUATIONS.items():
        run(alone, {name: settings})
        assert read_result(shared, name) == read_result(alone, name)
    assert "response" in str(read_result(shared, "plain")[1])
    assert read_result(shared, "plain")[1] != read_result(shared, "longer")[1]


@pytest.mark.parametrize("position", [0, 1])
@pytest.mark.parametrize("stage", ["opening", "grading"])
def test_a_failed_evaluation_loses_no_other(make_trial, loaded, monkeypatch, stage, position):
    def grade(task, sampled, *, original, **named):
        if len(sampled) == 2:
            raise ConfigError("two problems")
        return original(task, sampled, **named)

    monkeypatch.setattr(sampling, "grade_rollouts", partial(grade, original=sampling.grade_rollouts))
    faults = {"opening": "evaluation.max_response_length=63", "grading": "evaluation.final_problems=2"}
    evaluations = list(EVALUATIONS.items())[:2]
    evaluations.insert(position, ("faulty", ("evaluation.final_k=4", faults[stage])))
    record = make_trial("trial")
    with pytest.raises(ConfigError, match={"opening": "positions", "grading": "two problems"}[stage]):
        run(record, dict(evaluations))
    keys = {planned.name: planned.key for planned in plan(record, dict(evaluations))}
    assert list_missing_evaluations(record, keys) == ["faulty"]


def test_an_evaluation_with_custom_code_runs_alone(make_trial, loaded, tmp_path):
    (tmp_path / "graders.py").write_text("def grade(response):\n    return len(response) % 2\n")
    with own_modules():
        run(make_trial("trial"), {"plain": SIZE, "own": (*SIZE, "task.reward=graders.py:grade")})
    assert loaded == ["policy", "base"] * 2

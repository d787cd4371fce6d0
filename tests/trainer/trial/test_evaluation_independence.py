"""An evaluation that names its prompt, sampling and grader gives the same result, however the weights were trained."""

import random
import shutil

import pyarrow.parquet as pq
import pytest

from minrl.config import ModelConfig
from minrl.config.choices import Architecture
from minrl.config.compose import compose
from minrl.records.directory import LifecycleState, TrialIdentity, TrialRecord, TrialStatus
from minrl.records.evaluation import NamedEvaluation
from minrl.trainer.evaluation.planned import plan_evaluation_of_trial
from minrl.trainer.models.build import build_character_tokenizer, build_model
from minrl.trainer.recording.recipes import Recipe
from tests.in_process import own_modules
from tests.trainer.trial.evaluated_again import evaluate_again, read_scores

# Any other prompt, token or threshold changes these scores.
GRADERS = """import zlib

def grade(prompt, response, answer, bonus=0):
    return zlib.crc32(repr((prompt, response, answer)).encode()) % 3 + bonus

def never(response):
    return 0
"""
PROMPT_AND_SAMPLING = (
    "task.params.eval.own=own.jsonl",
    "task.params.instruction=' Answer.'",
    "task.params.system=null",
    "task.params.chat=false",
    "rollout.temperature=0.8",
    "evaluation.top_p=0.95",
    "evaluation.max_response_length=6",
    "evaluation.final_k=4",
    "evaluation.final_problems=null",
)
TRAINING = {
    "algorithm": ["grpo", "raft"],
    "optim.lr": [0.0001, 0.1],
    "rollout.n": [2, 8],
    "rollout.temperature": [0.2, 1.7],
    "rollout.max_response_length": [2, 40],
    "rollout.max_prompt_length": [8, 64],
    "rollout.max_tokens_in_flight": [64, 4096],
    "evaluation.k": [1, 2],
    "evaluation.final_k": ["null", 16],
    "evaluation.problems": [1, 3],
    "evaluation.temperature": [0.1, 2],
    "evaluation.top_p": [0.3],
    "evaluation.max_response_length": [1, 30],
    "task.params.instruction": ["''", "Think."],
    "task.params.system": ["Hello"],
    "task.params.take": ["last_tag", "last_number"],
    "task.params.tolerance": ["'5%'"],
    "task.params.processes": [1, 3],
    "task.params.eval.other": ["train.jsonl"],
    "task.concurrency": [1],
    "trainer.stop_at.reward/accuracy": [0.9],
}
GRADING = {
    "task.reward_weights": ["[3]"],
    "task.reward_params.bonus": [5],
    "task.correct_from": [1, 2],
    "task.correct_by": ["task", "graders.py:never"],
}


def draw_training(generator):
    settings = TRAINING | (GRADING if (has_reward := generator.random() < 0.7) else {})
    chosen = [f"{key}={generator.choice(values)}" for key, values in settings.items() if generator.random() < 0.6]
    return [*chosen, *["task.reward=graders.py:grade"] * has_reward]


def compose_trial(settings):
    return compose(["model.path=base", "task=math", "task.params.train=train.jsonl", *settings])


@pytest.mark.parametrize("grader", ["task.reward=graders.py:grade", "task.params.checker=minrl"])
def test_the_key_depends_on_no_setting_of_training(grader):
    def find_key(settings, *more):
        named = NamedEvaluation("own", (*PROMPT_AND_SAMPLING, grader, *more))
        return plan_evaluation_of_trial(named, Recipe(compose_trial(settings), {})).key

    generator, expected = random.Random(grader), find_key([])
    for _ in range(10):
        assert find_key(settings := draw_training(generator)) == expected, settings
    assert find_key([], "evaluation.top_p=0.950", "task.params.processes=1", "engine.threads=2") == expected
    changes = ("evaluation.top_p=0.9", "task.params.instruction=Other", "task.params.eval.own=other.jsonl")
    assert len({expected, *(find_key([], change) for change in changes)}) == 1 + len(changes)


def test_the_result_depends_on_no_setting_of_training(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "graders.py").write_text(GRADERS)
    for name, numbers in {"train": range(4), "own": range(10, 16)}.items():
        rows = (f'{{"question": "What is {n}+{n}?", "answer": "{2 * n}"}}\n' for n in numbers)
        (tmp_path / f"{name}.jsonl").write_text("".join(rows))
    tokenizer = build_character_tokenizer()
    for seed, name in enumerate(("base", "trained")):
        shape = ModelConfig(None, Architecture.qwen2, 32, 48, 1, 2, max_positions=128)
        build_model(shape, tokenizer, seed).save_pretrained(name)
        tokenizer.save_pretrained(name)

    def measure(number, settings, *more):
        record = TrialRecord(tmp_path / "runs" / str(number))
        record.create(compose_trial(settings), TrialIdentity("s", "a", 0, str(number)), {})
        shutil.copytree("trained", record.path / "policy")
        record.write_status(TrialStatus(LifecycleState.done, 1, 1, 0.0, 1.0, 1, "elsewhere"))
        with own_modules():
            own = (*PROMPT_AND_SAMPLING, "task.reward=graders.py:grade", *more)
            folder = evaluate_again(record, tmp_path / f"bases{number}", *own)
        return read_scores(folder), pq.read_table(folder.path / "final" / "step_1.parquet").to_pylist()

    generator, expected = random.Random(0), measure(0, [])
    assert 0 < expected[0]["final/all/average_at_4"] != expected[0]["base_final/all/average_at_4"] < 1
    for number in range(1, 6):
        assert measure(number, settings := draw_training(generator)) == expected, settings
    assert measure(6, [], "task.correct_from=2") != expected

"""For each setting of tasks and algorithms, a change alters what a trial does, or minrl says that it has no effect.

The settings come from the schema and from the task's constructor, so a new one is tested, too. A rejected change counts
as said. Settings that only change how a trial runs are left out.
"""

import inspect
from contextlib import nullcontext
from dataclasses import fields
from enum import Enum
from pathlib import Path
from typing import get_type_hints

import pytest
import torch

from minrl.config import AlgorithmConfig, TaskConfig
from minrl.config.compose import compose, flatten_config
from minrl.config.schema import operational_settings
from minrl.config.unused_settings import find_unused_settings
from minrl.core.errors import ConfigError
from minrl.core.rollout import Rollout
from minrl.trainer.algorithm.advantage import compute_advantages
from minrl.trainer.custom_code.task_loading import load_task
from minrl.trainer.custom_code.tools import is_multi_turn_task
from minrl.trainer.data.check import check_data
from minrl.trainer.loop import train_step
from minrl.trainer.recording.checkpoint import TrialProgress
from minrl.trainer.rewards.answers.pool import CheckerPool
from minrl.trainer.rewards.grading import grade_rollouts
from minrl.trainer.rewards.reward_functions import check_reward_functions
from minrl.trainer.sampling.multi_turn.check import get_stop_strings
from minrl.trainer.tasks.math import MathTask
from minrl.trainer.trial.base_models.ensure import ensure_base_model
from minrl.trainer.trial.build import build_components, close_components
from tests.small_model import write_rows
from tests.trainer.forked_ranks import ForkedLauncher

CODE = '''
def sums(response, answer):
    return 2 * response.endswith(f"#{answer}") + len(response) / 100  # unlike the rewards of any preset

def boxed(response, answer, bonus=0):
    return bonus + (f"{{{answer}}}" in response)

def never(response):
    return False

def tool(text: str) -> str:
    """Repeats the text.

    Args:
        text: Any text.
    """
    return text

class Game:
    def reset(self, **row):
        return "Guess."

    def guess(self, text: str) -> str:
        """Checks a guess.

        Args:
            text: The guess.
        """
        return "No."

def advantages(group):
    return [2 * reward for reward in group.rewards]

def loss(batch, clip_ratio_low, clip_ratio_high):
    return -2 * batch.advantages * batch.logprobs

def step(step):
    step.sample()
'''
# Values that cannot be derived from a setting's type.
VALUES = {
    **dict.fromkeys(("algorithm.clip_ratio_low", "algorithm.clip_ratio_high", "algorithm.value_clip"), "0.00001"),
    "algorithm.kl_loss_type": "k2",  # k3_bounded differs from k3 only at extreme values
    "algorithm.clip_ratio_c": 1.0001,
    "algorithm.std_epsilon": 0.5,
    "algorithm.resample_rounds": 1,
    "algorithm.advantage": "effects.py:advantages",
    "algorithm.loss": "effects.py:loss",
    "algorithm.step": "effects.py:step",
    "task.name": "arithmetic",
    "task.reward": "effects.py:never",
    "task.reward_weights": "[2]",
    "task.reward_params": "{bonus: 2}",
    "task.correct_by": "effects.py:never",
    "task.correct_from": 2,
    "task.tools": "effects.py:tool",
    "task.environment": "effects.py:Game",
    "task.stops": "[END]",
    "task.max_turns": 2,
    "task.params.train": "other.jsonl",
    "task.params.eval": "{test: other.jsonl}",
    "task.params.instruction": "Be quick.",
    "task.params.system": "Be brief.",
    "task.params.chat": "false",
    "task.params.take": "last_number",
    "task.params.expects": "number",
    "task.params.tolerance": "'2'",
    "task.params.checker": "exact",
    "task.params.question": "hint",
    "task.params.answer": "hint",
    "task.params.choices": "'{{[answer, 0]}}'",
    "task.params.answer_format": "text",
    "task.params.question_file": "question.jinja",
    "task.params.columns": "{train: {question: hint}}",
    "task.params.solution": "hint",
    "task.params.group_by": "source",
}
# The same without effect on results, like the schema's operational settings.
CHECKER_LIMITS = {"task.params.time_limit_s", "task.params.processes"}
SET_BY_MINRL = "task.params.inherited"  # only an evaluation has it


@pytest.fixture(autouse=True)
def _files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("effects.py").write_text(CODE)
    Path("question.jinja").write_text("Solve: {{question}}")


def list_changes(section, schema, config):
    """Overrides that give each setting another value, and every other one for a choice."""
    current, types = flatten_config(config), get_type_hints(schema)
    for field in fields(schema):
        key, kind = f"{section}.{field.name}", types[field.name]
        if key in operational_settings() or key == "task.params":
            continue
        if key in VALUES:
            values = [VALUES[key]]
        elif inspect.isclass(kind) and issubclass(kind, Enum):
            values = [member for member in kind if member != current[key]]
        else:
            values = {
                bool: [not current.get(key)],
                bool | None: [True],
                float: [0.01],
                float | None: [0.01],
            }.get(kind, ["{unknown: 1}"] if key.endswith("_params") else None)
        assert values, f"add a value for {key} to VALUES"
        yield from (f"{key}={value}" for value in values if value != current.get(key))


def find_silent_changes(settings, changes, observe):
    """The changes without effect that minrl does not report, and those with an effect that it reports."""
    before, _ = observe(compose(settings))
    wrong = []
    for change in changes:
        key = change.partition("=")[0]
        try:
            config = compose([*settings, change])
            after, notes = observe(config)
        except ConfigError:
            continue
        is_reported = bool(find_unused_settings(config).get(key)) or any(f"{key} has no effect" in n for n in notes)
        if is_reported == (after != before):
            wrong.append(f"{change}: {'reported, but it has an effect' if is_reported else 'no effect'}")
    return wrong


def observe_task(config):
    """The prompts, the held-out sets, the rules of episodes, and what some responses earn."""
    task = load_task(config.task)
    check_reward_functions(task, config.task)
    data = check_data(config, task)
    problems = [*data.training, *data.evaluated]
    texts = [r"\boxed{7} or 8", r"\boxed{8}", r"\boxed{7.0}", r"\boxed{\sqrt{49}}", r"\boxed{x}"]
    first = next((problem for problem in problems if problem.id == "row-1"), problems[0])
    rollouts = [Rollout(first, index, (1,), (1,), text, "stop") for index, text in enumerate(texts)]
    groups = [] if is_multi_turn_task(task, config.task) else grade_rollouts(task, [rollouts], config.task)
    seen = (
        [(problem.messages, problem.chat, problem.answer, problem.split_set) for problem in problems],
        get_stop_strings(task, config.task),
        [group.verdicts for group in groups],
        compute_advantages(groups, config.algorithm, seed=0),
    )
    return seen, data.notes


@pytest.fixture
def _one_checker(monkeypatch):
    """All tasks share one real answer checker, because each takes seconds to start."""
    with CheckerPool(1) as pool:
        monkeypatch.setattr("minrl.trainer.tasks.math.CheckerPool", lambda *arguments, worker: pool)
        monkeypatch.setattr("minrl.trainer.data.cleaned_files.CheckerPool", lambda processes: nullcontext(pool))
        yield


@pytest.mark.usefixtures("_one_checker")
@pytest.mark.parametrize(
    "grader", [[], ["task.reward=effects.py:boxed"], ["task.reward=effects.py:boxed", "task=math"]], ids=str
)
def test_each_setting_of_a_task(grader):
    def make_row(question, answer):
        row = {"question": question, "answer": answer, "system": "Explain."}
        return row | {"hint": f"{len(question)} {question}", "source": "a"}

    rows = [make_row(f"What is {n} + 7?", f"{n + 7}" if n < 16 else f"{n}x") for n in range(20)]
    rows += [make_row(row["question"].upper(), row["answer"]) for row in rows]  # they look like the others
    write_rows(Path("rows.jsonl"), [*rows, make_row(rows[5]["question"], "1"), make_row("And 1?", "#### 1")])
    write_rows(Path("other.jsonl"), [make_row(f"What is {n} + 1?", f"{n + 1}") for n in range(20)])
    settings = ["algorithm=grpo", "task.params.train=rows.jsonl", "rollout.prompts_per_step=4", *grader]
    settings += ["model.max_positions=512", "task.params.processes=1"]
    parameters = [f"task.params.{name}" for name in inspect.signature(MathTask).parameters]
    changes = [f"{key}={VALUES[key]}" for key in parameters if key not in {*CHECKER_LIMITS, SET_BY_MINRL}]
    changes += list_changes("task", TaskConfig, compose(settings))
    assert find_silent_changes(settings, changes, observe_task) == []


REWARD = ["task.reward=effects.py:sums", "task.correct_from=1"]


@pytest.mark.parametrize(
    "method",
    [
        pytest.param(["algorithm=reinforce"], marks=[pytest.mark.long]),
        pytest.param(["algorithm=reinforce", *REWARD], marks=[pytest.mark.long]),
        *(
            pytest.param([*method, *grader], marks=[pytest.mark.long, pytest.mark.release])
            for method in (
                *([f"algorithm={name}"] for name in ("grpo", "nsr", "dpo", "dapo")),
                ["algorithm=raftpp", "rollout.prompts_per_step=32"],  # an update needs correct responses of two lengths
                ["algorithm=ppo", "algorithm.critic_lr_scale=0.1"],  # a critic that overshoots is never clipped
                ["algorithm=reinforce", "trainer.updates_per_step=1"],
            )
            for grader in ([], REWARD)
        ),
    ],
    ids=" ".join,
)
def test_each_setting_of_an_algorithm(method, tiny_overrides, bases_dir):
    settings = [*tiny_overrides, "optim.optimizer=sgd", "optim.lr=0.3", "trainer.updates_per_step=4", *method]
    settings += ["rollout.n=3"]
    base = ensure_base_model(compose(settings), bases_dir)

    def observe_weights(config):
        components = build_components(config, base, ForkedLauncher())
        try:
            progress = TrialProgress()
            for step in (1, 2):
                train_step(step, components, progress, lambda phase: None)
            return torch.cat([weight.flatten() for _, weight in components.engine.weights()]).tolist(), []
        finally:
            close_components(components)

    changes = list_changes("algorithm", AlgorithmConfig, compose(settings))
    assert find_silent_changes(settings, changes, observe_weights) == []

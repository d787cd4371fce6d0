"""Custom code has its effect, or a warning names its line."""

import gc
import importlib
import pickle
import re
import sys
from types import ModuleType

import pytest
import torch

from minrl import ConfigError, Response
from minrl.config import OptimConfig
from minrl.core import keys
from minrl.sweeps.specs import ideas
from minrl.trainer.custom_code.dependencies import loaded_custom_modules
from minrl.trainer.engines.optimizers import CombinedOptimizer
from tests.trainer.step.conftest import flat
from tests.trainer.trial.test_run import run, start

BEGINNING = "import copy; from dataclasses import replace; groups = step.sample(); rs = sum(groups, [])"
ASSIGN, UPDATE = "step.assign(groups)", "step.update(groups)"
PENALTY = "for r in rs: r.reward -= 0.1 * len(r.tokens)"
FLIP = "for r in rs: r.correct = not r.correct"
BOTH = "for r in rs: r.correct, r.reward = not r.correct, -r.reward"
REPLACE = "groups = [[replace(r, reward=len(r.tokens)) for r in g] for g in groups]"
TEACHER = "for r in rs: r.ref_logprobs = r.logprobs - 1"
LOG = "step.log(mean=sum(r.reward for r in rs))"
HERE = "  # reported"
# The preset, and the lines of a step function.
METHODS = {
    "early reward": ("grpo", PENALTY, ASSIGN, UPDATE),
    "late reward": ("grpo", ASSIGN, PENALTY + HERE, UPDATE),
    "late reward that is logged": ("grpo", ASSIGN, PENALTY + HERE, LOG, UPDATE),
    "late reward and a mask": ("grpo", ASSIGN, PENALTY + HERE, "for r in rs: r.advantage *= r.entropies > 0", UPDATE),
    "late reward and score": ("grpo", ASSIGN, PENALTY + HERE, "step.update(step.score(rs))"),
    "late reward that selects": ("grpo", ASSIGN, PENALTY, "step.update([r for r in rs if r.reward < 0])"),
    "late weight of zero": ("grpo", ASSIGN, "for r in rs: r.reward -= 0", UPDATE),
    "reward after the update": ("grpo", ASSIGN, UPDATE, PENALTY + HERE),
    "reward for a metric": ("grpo", ASSIGN, UPDATE, PENALTY, LOG),
    "assigned again": ("grpo", ASSIGN, PENALTY, ASSIGN, UPDATE),
    "overwritten reward": ("grpo", PENALTY + HERE, "for r in rs: r.reward = len(r.text)", ASSIGN, UPDATE),
    "two penalties": ("grpo", PENALTY, PENALTY, ASSIGN, UPDATE),
    "custom advantage": ("grpo", PENALTY, "for r in rs: r.advantage = r.reward", UPDATE),
    "replaced advantage": ("grpo", PENALTY + HERE, ASSIGN, "for r in rs: r.advantage = 1", UPDATE),
    "early advantage": ("grpo", "for r in rs: r.advantage = 1" + HERE, ASSIGN, UPDATE),
    "early replace": ("grpo", REPLACE, ASSIGN, UPDATE),
    "late replace": ("grpo", ASSIGN, REPLACE + HERE, UPDATE),
    "trained copies": ("grpo", PENALTY, "groups = copy.deepcopy(groups)", ASSIGN, UPDATE),
    "changed copies": ("grpo", "rs = map(copy.copy, rs)", PENALTY + HERE, ASSIGN, UPDATE),
    "only correct": ("grpo", FLIP + HERE, ASSIGN, UPDATE),
    "correct for a filter": ("reinforce_rej", FLIP, ASSIGN, UPDATE),
    "correct and reward": ("grpo", BOTH, ASSIGN, UPDATE),
    "only score": ("grpo", "for r in rs: r.score = 2" + HERE, ASSIGN, UPDATE),
    "parts in place": ("grpo", "for r in rs: r.parts['format'] = 0" + HERE, ASSIGN, UPDATE),
    "entropies in place": ("grpo", "for r in rs: r.entropies[0] = 0" + HERE, ASSIGN, UPDATE),
    "reward in DPO": ("dpo", PENALTY + HERE, ASSIGN, UPDATE),
    "both in DPO": ("dpo", BOTH, ASSIGN, UPDATE),
    "reward in RAFT": ("raftpp", "for r in rs: r.reward = -r.reward" + HERE, ASSIGN, UPDATE),
    "both in RAFT": ("raftpp", BOTH, ASSIGN, UPDATE),
    "reward with a critic": ("ppo", PENALTY, ASSIGN, UPDATE),
    "teacher": ("grpo", TEACHER, ASSIGN, UPDATE),
    "teacher without KL": ("grpo", TEACHER + HERE, ASSIGN, "step.update(groups, kl_loss_coef=0)"),
    "reference without KL": ("grpo", ASSIGN, "step.update(groups, kl_loss_coef=0)", "step.reset_reference()" + HERE),
    "logprobs without a ratio": ("raft", "for r in rs: r.logprobs -= 1" + HERE, ASSIGN, UPDATE),
    "changed batch": ("grpo", "step.batch.pop()" + HERE, ASSIGN, UPDATE),
    "groups of one": ("grpo", "groups = step.sample(n=1)", ASSIGN + HERE, UPDATE),
    "equal responses": ("grpo", "step.sample(n=2, temperature=0)" + HERE),
    "no learning rate": ("grpo", ASSIGN, "step.update(groups, lr_scale=0)" + HERE),
    "reward for a later step": (
        "grpo",
        "step.assign(groups := groups + step.state.get('old', []))",
        PENALTY,
        "step.state['old'] = groups",
        UPDATE,
    ),
}


def take(step, *lines):
    """Takes two steps. The first of the lines has the number 2."""
    for _ in range(2):
        exec(compile("\n".join([BEGINNING, *lines]), "mine.py", "exec"), {"step": step})
        metrics = step.finish()
    step.close()
    return metrics


@pytest.mark.parametrize("name", METHODS)
def test_exactly_the_lines_without_their_effect_are_reported(name, opened, caplog):
    preset, *lines = METHODS[name]
    take(opened(f"algorithm={preset}"), *lines)
    expected = [[str(number)] for number, line in enumerate(lines, 2) if line.endswith(HERE)]
    assert [re.findall(r"mine\.py line (\d+)", message) for message in caplog.messages] == expected


@pytest.mark.parametrize("name", ["self_distill", "curriculum", "replay", "high_entropy_tokens", "single_stream"])
def test_examples_get_no_warning(name, opened, caplog):
    with opened() as step:
        parameters = {"text": "#{answer},{prompt}"} if name == "self_distill" else {}
        for _ in range(2):
            getattr(ideas, name)(step, **parameters)
            step.finish()
    assert not caplog.messages


def test_a_penalty_that_nothing_subtracts_is_reported_and_not_logged(opened, caplog):
    assert keys.REWARD_KL_PENALTY in take(opened("algorithm.kl_reward_coef=0.1"), ASSIGN, UPDATE)
    assert not caplog.messages
    metrics = take(opened("algorithm.kl_reward_coef=0.1"), "for r in rs: r.advantage = r.reward", UPDATE)
    assert keys.REWARD_KL_PENALTY not in metrics
    assert "kl_reward_coef" in caplog.text


def test_a_trial_warns_before_training_and_withdraws_after_an_effect(module, tiny_config, bases_dir, tmp_path):
    lines = [BEGINNING, ASSIGN, PENALTY, f"if step.number == 3: {ASSIGN}", UPDATE]
    module("late", "def method(step):\n    " + "\n    ".join(lines))
    file = tmp_path / "trial" / "environment.json"
    trial = start(tiny_config("algorithm.step=late:method"), file.parent, bases_dir)
    has_warning = {status.step: "late.py line 4" in file.read_text() for status in trial}
    assert (has_warning[0], has_warning[3]) == (True, False)


def test_a_parameter_that_the_function_never_reads_is_reported(module, tiny_config, bases_dir, tmp_path):
    module("unread", "def f(group, used, forgotten):\n    return [used * it for it in group.rewards]")
    settings = [f"algorithm.advantage_params.{name}=2" for name in ("used", "forgotten")]
    record = run(
        tiny_config("algorithm=reinforce", "algorithm.advantage=unread:f", *settings), tmp_path / "t", bases_dir
    )
    [warning] = record.environment()["code_warnings"]
    assert "forgotten" in warning


@pytest.mark.parametrize(
    ("line", "named"),
    [
        ("step.update(groups, tis_clip=-2)", "tis_clip"),
        ("step.assign(groups, keep_all_wrong='false')", "keep_all_wrong"),
        ("rs[0].ref_logprobs = rs[0].logprobs.log()", "line 3"),
    ],
)
def test_values_of_code_are_checked_like_settings(line, named, opened):
    with pytest.raises(ConfigError, match=named):
        take(opened("rollout=transformers"), ASSIGN, line, UPDATE)


def test_a_loss_is_checked_with_the_parameters_of_a_call(opened, module, caplog):
    module("centred", "def loss(b, share=0):\n    return -(b.advantages - share * b.advantages.mean()) * b.logprobs")
    take(opened("algorithm.loss=centred:loss"), ASSIGN, "step.update(groups, loss_params={'share': 1})")
    assert "compares_responses" in caplog.text


def test_a_checkpoint_has_plain_responses(opened):
    response = opened().sample()[0][0]
    response.reward = 7
    loaded = pickle.loads(pickle.dumps(response))
    assert (type(loaded), loaded.reward, loaded.text) == (Response, 7, response.text)


def test_each_problem_counts_once_however_it_is_sampled(opened):
    step = opened()
    groups = [step.sample([problem], n=1 + 3 * place)[0] for place, problem in enumerate(step.batch)]
    step.sample(step.problems[:12])
    metrics = step.finish()

    def mean(value):
        return sum(sum(map(value, group)) / len(group) for group in groups) / len(groups)

    length = mean(lambda it: len(it.tokens))
    assert metrics[keys.GROUP_OTHER_PROBLEMS] == 0
    assert metrics[keys.REWARD_ACCURACY] == pytest.approx(mean(lambda it: it.correct))
    assert metrics[keys.RESPONSE_LENGTH_MEAN] == pytest.approx(length)
    assert metrics[keys.ROLLOUT_ENTROPY] == pytest.approx(mean(lambda it: it.entropies.sum().item()) / length)
    assert metrics[keys.RESPONSE_LENGTH_MAX] == max(len(it.tokens) for it in flat(groups))


RATES = """
from torch.optim import SGD

def groups(named):
    return SGD([{"params": [named[0][1]], "lr": 0.01}, {"params": [named[1][1]]}], 1.0)

def several(named):
    return [SGD([named[0][1]], 0.005), SGD([named[1][1]], 0.5)]

def unset(named):
    return SGD([weight for _, weight in named])
"""


@pytest.mark.parametrize(
    ("name", "first", "warnings"), [("groups", 0.005, 1), ("several", 0.005, 0), ("unset", 0.5, 0)]
)
def test_an_optimizer_without_the_argument_lr_keeps_its_ratios(name, first, warnings, module):
    module(f"rates_{name}", RATES)
    weights = torch.nn.ParameterList([torch.zeros(()), torch.zeros(())])
    optimizers = CombinedOptimizer([*weights.named_parameters()], OptimConfig(lr=0.5, optimizer=f"rates_{name}:{name}"))
    sum(weights).backward()
    optimizers.step(0.5)
    assert [-weight.item() for weight in weights] == pytest.approx([first, 0.5])
    assert len(optimizers.warnings) == warnings


@pytest.mark.parametrize("named", ["edited", "edited_file.py"])
def test_a_new_step_runs_edited_code(named, opened, module):
    name = named.removesuffix(".py")
    module(name, f"from {name}_helper import VALUE\ndef f(group):\n    return [VALUE for _ in group.rewards]")

    def advantage(value):
        module(f"{name}_helper", f"VALUE = {value}")
        step = opened("algorithm=reinforce", f"algorithm.advantage={named}:f")
        return step.assign(step.sample())[0][0].advantage

    assert advantage(1) == 1
    imported = sys.modules[name]
    assert advantage(3) == 3
    with pytest.raises(ConfigError, match="helper"):
        advantage("1 / 0")
    assert advantage(3) == 3
    assert importlib.reload(imported) is imported


def test_another_thread_may_import_while_modules_are_listed(module, tiny_config, monkeypatch):
    module("racing", "def method(step): ...")
    config = tiny_config("algorithm.step=racing:method")

    def add_module(*_):  # threads can switch during a garbage collection
        monkeypatch.setitem(sys.modules, f"late_{len(sys.modules)}", ModuleType("late"))

    gc.callbacks.append(add_module)
    try:
        for _ in range(20):
            loaded_custom_modules(config)
    finally:
        gc.callbacks.remove(add_module)

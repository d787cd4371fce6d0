"""Custom code is repeatable: its state is in the checkpoint, its random numbers are seeded, its id covers its files."""

from itertools import product

import pytest
import torch

from minrl import ConfigError
from minrl.records.directory import TrialIdentity, TrialRecord
from minrl.trainer.recording.trial_ids import compute_trial_id
from minrl.trainer.trial.base_models.ensure import ensure_base_model
from minrl.trainer.trial.run import run_trial
from tests.ids import compute_ids
from tests.trainer.forked_ranks import ForkedLauncher
from tests.trainer.trial.test_run import numbers, policy, run, start

REMEMBERS = """
import collections, copy, dataclasses, random
import numpy as np, torch

@dataclasses.dataclass
class Seen:
    responses: collections.deque

def method(step):
    state = step.state
    if not state:
        state.update(seen=Seen(collections.deque(maxlen=3)), counts=collections.defaultdict(int), mean=np.zeros(2))
        state["head"] = torch.nn.Linear(1, 1)
        state["adam"] = torch.optim.Adam(state["head"].parameters(), 0.1)
    groups = step.sample()
    state["head"](torch.rand(1)).square().backward()
    state["adam"].step()
    state["adam"].zero_grad()
    state["seen"].responses.append(copy.copy(groups[0][0]))
    state["counts"][step.number % 2] += 1
    state["mean"] += np.random.rand(2)
    for group in groups:
        group[0].reward += random.random() + step.rng.random() + state["mean"].sum() + state["head"].bias.item()
    step.log(count=state["counts"][1])
    step.update(step.assign([*groups, [*state["seen"].responses]]))
"""
EVERYTHING = """
import torch

def method(step):
    groups = step.sample()
    responses = [each for group in groups for each in group] + step.state.get("old", [])
    for each, teacher in zip(responses, step.logprobs(responses, "teacher")):
        each.advantage = (teacher - each.logprobs) * each.entropies
    step.update(responses, kl_loss_coef=0.1)
    old = step.state["old"] = sum(step.sample(step.batch[:2], n=[1, 2]), [])
    step.log(moved=(torch.cat(step.logprobs(responses)) - torch.cat(step.logprobs(responses, "reference"))).norm())
    step.log(stale=max((it.sampler_logprobs - it.logprobs).abs().max() for it in old))
    step.reset_reference(0.5)
"""
IDENTITY = TrialIdentity("sweep", "variant", 0, "0" * 16)
LONGER = ("algorithm=grpo", "trainer.steps=5", "evaluation.every=5")
OPTIMIZER = """
import torch

def two_rates(parameters, lr, factor=3.0):
    first, *others = [weight for _, weight in parameters]
    return torch.optim.RMSprop([{"params": [first], "lr": lr * factor}, {"params": others}], lr)
"""


def resumed(config, path, bases_dir):
    first = start(config, path, bases_dir)
    next(status for status in first if status.step == 3)
    first.close()
    return run(config, path, bases_dir)


@pytest.mark.long
@pytest.mark.parametrize(
    "settings",
    [
        ["algorithm.step=remembers:method"],
        ["algorithm.step=remembers:method", "model.lora_rank=4"],
        ["optim.optimizer=muon"],
        ["optim.optimizer=sgd", "optim.optimizer_params.momentum=0.9"],
        ["optim.optimizer=mine:two_rates", "optim.warmup_updates=4"],
    ],
    ids=" ".join,
)
def test_a_resumed_trial_has_the_same_bytes(settings, module, tiny_config, bases_dir, tmp_path):
    module("remembers", REMEMBERS)
    module("mine", OPTIMIZER)
    config = tiny_config(*LONGER, *settings)
    whole = run(config, tmp_path / "whole", bases_dir)
    torch.rand(3)
    parts = resumed(config, tmp_path / "parts", bases_dir)
    assert (numbers(parts), policy(parts)) == (numbers(whole), policy(whole))
    assert "code_warnings" not in whole.environment()
    assert policy(whole) != policy(run(tiny_config(*LONGER), tmp_path / "plain", bases_dir))


@pytest.mark.long
@pytest.mark.deepspeed
def test_a_stateful_method_with_a_teacher_runs_on_two_ranks_and_resumes(
    module, tiny_config, bases_dir, teacher, tmp_path
):
    pytest.importorskip("deepspeed")
    module("everything", EVERYTHING)
    settings = (*LONGER, "algorithm.step=everything:method", f"model.others.teacher={teacher}")
    config = tiny_config(*settings, "engine=deepspeed", "engine.zero_stage=2", "engine.ranks=2")

    def trial(name):
        return run_trial(config, IDENTITY, tmp_path / name, bases_dir, None, ForkedLauncher())

    first = trial("parts")
    next(status for status in first if status.step == 3)
    first.close()
    assert [[*trial(name)][-1].state for name in ("whole", "parts")] == ["done", "done"]
    whole, parts = TrialRecord(tmp_path / "whole"), TrialRecord(tmp_path / "parts")
    assert (numbers(parts), policy(parts)) == (numbers(whole), policy(whole))
    assert "code_warnings" not in whole.environment()
    alone = dict(numbers(run(tiny_config(*settings), tmp_path / "alone", bases_dir)))
    for step, key in product((1, 2), ("actor/grad_norm", "actor/kl_loss", "method/moved")):
        assert dict(numbers(whole))[step][key] == pytest.approx(alone[step][key], rel=1e-2)


@pytest.mark.release
@pytest.mark.vllm
def test_a_stateful_method_with_a_teacher_runs_with_vllm_and_resumes(module, tiny_config, bases_dir, tmp_path):
    module("everything", EVERYTHING)
    wide = ("model.num_heads=1", "model.base.skill_steps=60")  # vLLM needs heads of 32
    other = f"model.others.teacher={ensure_base_model(tiny_config(), bases_dir)}"
    config = tiny_config(*LONGER, *wide, "rollout=vllm", "algorithm.step=everything:method", other)
    whole, parts = run(config, tmp_path / "whole", bases_dir), resumed(config, tmp_path / "parts", bases_dir)
    assert (numbers(parts), policy(parts)) == (numbers(whole), policy(whole))
    assert all(metrics["method/stale"] < 1e-3 < metrics["method/moved"] for _, metrics in numbers(whole)[1:])


HIDDEN = {
    "a variable": ("calls = []", "calls.append(1)", "calls"),
    "a default": ("def count(seen=[]):\n    seen.append(1)\n    return seen", "calls = count()", "count"),
    "another package": ("import os", "calls = os.urandom(8); step.log(drawn=sum(calls) + calls[0] / 256)", "drawn"),
}


@pytest.mark.parametrize("kind", HIDDEN)
def test_state_outside_the_checkpoint_is_reported_before_training(kind, module, tiny_config, bases_dir, tmp_path):
    above, within, named = HIDDEN[kind]
    module("hidden", f"{above}\ndef method(step):\n    {within}\n    step.update(step.assign(step.sample()))\n")
    trial = start(tiny_config("algorithm.step=hidden:method"), tmp_path / "trial", bases_dir)
    assert next(trial).step == 0
    trial.close()
    assert named in (tmp_path / "trial" / "environment.json").read_text().partition("code_warnings")[2]


def test_state_of_an_advantage_does_not_reach_the_next_trial(module, tiny_config, bases_dir, tmp_path):
    module("mean", "seen = []\ndef f(group):\n    seen.append(1)\n    return [it / len(seen) for it in group.rewards]")
    config = tiny_config("algorithm=reinforce", "algorithm.advantage=mean:f")
    first, second = (run(config, tmp_path / name, bases_dir) for name in ("first", "second"))
    assert policy(first) == policy(second)
    assert "mean.seen" in second.environment()["code_warnings"][0]


@pytest.mark.parametrize("value", ["lambda: 1", "open(__file__)", "__import__('decimal').Decimal(1)"])
def test_state_that_no_checkpoint_can_hold_is_an_error_before_training(value, module, tiny_config, bases_dir, tmp_path):
    module("odd", f"def method(step):\n    step.state['x'] = {value}\n    getattr(step.state['x'], 'close', int)()\n")
    with pytest.raises(ConfigError, match=r"step\.state\['x'\]"):
        next(start(tiny_config("algorithm.step=odd:method"), tmp_path / "trial", bases_dir))


def test_the_id_covers_imported_modules_files_in_parameters_and_teachers(module, tiny_config, teacher, tmp_path):
    (tmp_path / "methods").mkdir()
    module("methods/mine", "def method(step, hints):\n    import helper\n")
    module("helper", "SCALE = 1\n")
    (tmp_path / "hints.txt").write_text("one")
    settings = ("algorithm.step=methods/mine.py:method", "algorithm.step_params.hints=hints.txt")
    found = [compute_ids(tiny_config(*settings))]
    module("helper", "SCALE = 22\n")
    found.append(compute_ids(tiny_config(*settings)))
    (tmp_path / "hints.txt").write_text("three")
    found.append(compute_ids(tiny_config(*settings)))
    module("helper", "SCALE = 22  # a comment changes nothing\n")
    assert compute_trial_id(tiny_config(*settings)) == found[-1].trial
    found.append(compute_ids(tiny_config(*settings, f"model.others.teacher={teacher}")))
    assert len({each.trial for each in found}) == 4
    (tmp_path / "moved").symlink_to(teacher)
    assert compute_trial_id(tiny_config(*settings, "model.others.teacher=moved")) == found[-1].trial

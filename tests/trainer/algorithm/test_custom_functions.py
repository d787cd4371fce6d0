"""Custom advantages and losses: what they are given, what they may return, and what is reported before a step."""

from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest

from minrl.config import AlgorithmConfig
from minrl.config.compose import compose
from minrl.core.errors import ConfigError
from minrl.core.rollout import Group
from minrl.trainer.algorithm.advantage import compute_advantages
from minrl.trainer.algorithm.smoke_test import check_custom_functions, learns_without_advantage

MakeGroup = Callable[..., Group]

MODULE = """
import torch
from statistics import stdev
from minrl.trainer.algorithm import compares_responses

def reinforce(batch, scale: float = 1.0):
    return -scale * batch.advantages * (batch.logprobs - batch.old_logprobs).exp()

def clipped(batch, clip_ratio_high):
    ratio = (batch.logprobs - batch.old_logprobs).exp()
    return -batch.advantages * ratio.clamp(max=1 + clip_ratio_high)

def squared(batch):
    return -batch.advantages * batch.logprobs + (batch.logprobs - batch.old_logprobs) ** 2

def average(batch):
    return (reinforce(batch) * batch.mask).sum() / batch.mask.sum()

def too_long(batch):
    return reinforce(batch)[:, 1:]

def not_a_number(batch):
    return reinforce(batch) / (batch.mask * 0)

def detached(batch):
    return reinforce(batch).detach()

def without_policy(batch):
    return batch.advantages * torch.ones(1, requires_grad=True)

def masked_badly(batch):
    return -batch.advantages * batch.logprobs + (batch.logprobs.abs().log() * batch.mask).sum(-1, keepdim=True)

def centred(batch):
    return reinforce(batch) * (batch.logprobs - batch.logprobs.mean()).detach()

@compares_responses
def allowed(batch):
    return centred(batch)

def broken(batch):
    return batch.nothing

def logs(batch):
    return reinforce(batch), {"ratio": batch.mask.sum()}

def named(batch):
    return reinforce(batch), {"grad_norm": batch.mask}

def doubled(group, by: float = 2.0):
    return [by * reward for reward in group.rewards]

def measured(group):
    return [1.0 / length for length in group.lengths], {"longest": max(group.lengths)}

def short(group):
    return group.rewards[1:]

def infinite(group):
    return [float("inf")] * len(group.rewards)

def silent(group):
    return [0.0] * len(group.rewards)

def spread(group):
    return [reward / stdev(group.rewards + (0,) * (len(group.rewards) > 1)) for reward in group.rewards]

def divides(group):
    return [1 / int(sum(group.rewards)) for _ in group.rewards]

number = 3
"""


@pytest.fixture(autouse=True)
def module(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "my_idea.py").write_text(MODULE)
    monkeypatch.chdir(tmp_path)


def report(*overrides: str) -> str:
    """What is reported before a trial with these settings begins."""
    with pytest.raises(ConfigError) as reported:
        check_custom_functions(compose(["algorithm=reinforce", *overrides]).algorithm, (4, 1))
    assert "\n" not in str(reported.value)
    return str(reported.value)


@pytest.mark.parametrize(
    ("name", "says"),
    {
        "average": "returned a single number, but must return the loss of each token, here [4, 6]",
        "too_long": "returned a tensor of shape [4, 5], but must",
        "not_a_number": "returned NaN or infinity",
        "detached": "has no gradient: compute it from batch.logprobs",
        "without_policy": "has no gradient",
        "masked_badly": "returned NaN or infinity because of padding: batch.mask is 0",
        "centred": "put @compares_responses",
        "broken": "raised AttributeError in my_idea.py, line 42: 'LossInputs' object has no attribute 'nothing'",
        "logs": "but must have a value for each token, here [4, 6], or for each response, here [4]",
        "named": "minrl logs actor/grad_norm itself",
        "number": "algorithm.loss=my_idea:number is not a function",
        "reinforc": "has no 'reinforc' (did you mean 'reinforce'?)",
    }.items(),
)
def test_a_loss_that_cannot_be_trained_with_is_reported_in_one_line(name: str, says: str) -> None:
    assert says in report(f"algorithm.loss=my_idea:{name}")


@pytest.mark.parametrize(
    ("name", "says"),
    {
        "short": "returned 3 advantages for a group of 4 responses",
        "infinite": "returned inf as an advantage",
        "silent": "gives every response the advantage 0",
        "divides": "raised ZeroDivisionError in my_idea.py, line 69, for a group of 4: division by zero",
        "spread": "line 66, for a group of 1 (evaluation.k), whose advantages are recorded: ",
        "number": "algorithm.advantage=my_idea:number is not a function",
    }.items(),
)
def test_an_advantage_function_that_cannot_be_trained_with_is_reported_in_one_line(name: str, says: str) -> None:
    assert says in report(f"algorithm.advantage=my_idea:{name}")


@pytest.mark.parametrize(
    ("overrides", "says"),
    [
        (["algorithm.loss=my_idea"], "names no function: write module:function, e.g. my_idea:loss"),
        (["algorithm.loss=cispo"], "(algorithm=cispo is a preset)"),
        (["algorithm.loss=my_ide:loss"], "there is no module 'my_ide' here"),
        (
            ["algorithm.loss=my_idea:reinforce", "algorithm.loss_params.scal=2"],
            "unknown key 'algorithm.loss_params.scal' for my_idea:reinforce (did you mean 'scale'?)",
        ),
        (["algorithm.loss=my_idea:reinforce", "algorithm.clip_ratio_c=3"], "add it to the function, or set"),
        (["algorithm.loss=my_idea:reinforce", "algorithm.ratio=sequence"], "set algorithm.ratio=token"),
        (["algorithm.loss_params.scale=2"], "set algorithm.loss=module:function, too"),
        (["algorithm=grpo", "algorithm.advantage=my_idea:doubled"], "takes the place of algorithm.baseline=group_mean"),
        (["algorithm=dpo", "algorithm.loss=my_idea:reinforce"], "set algorithm.loss=null, as algorithm=dpo does"),
    ],
)
def test_settings_without_a_meaning_are_reported(overrides: list[str], says: str) -> None:
    assert says in report(*overrides)


def test_a_loss_is_given_the_clip_settings_that_it_has_parameters_for() -> None:
    check_custom_functions(compose(["algorithm.loss=my_idea:clipped", "algorithm.clip_ratio_high=0.3"]).algorithm, (4,))


def test_parameters_come_from_the_configuration(make_group: MakeGroup) -> None:
    settings = ("algorithm.advantage=my_idea:doubled", "algorithm.advantage_params.by=3", "algorithm.sign=positive")
    [credit] = compute_advantages([make_group(1)], compose(settings).algorithm, seed=0)
    assert (credit.advantages, credit.kept) == ((3.0, 0.0, 0.0, 0.0), (True, False, False, False))


def test_an_advantage_function_logs_its_metrics(make_group: MakeGroup) -> None:
    [credit] = compute_advantages([make_group(1)], AlgorithmConfig(advantage="my_idea:measured"), seed=0)
    assert credit.advantages == (1.0, 1 / 2, 1 / 3, 1 / 4)
    assert credit.metrics == {"longest": 4.0}


def test_responses_without_an_advantage_are_skipped_only_if_the_loss_has_no_gradient_on_them() -> None:
    losses = ("reinforce", "squared")
    learns = {name: learns_without_advantage(AlgorithmConfig(loss=f"my_idea:{name}")) for name in losses}
    assert learns == {"reinforce": False, "squared": True}
    assert learns_without_advantage(AlgorithmConfig(loss="my_idea:allowed"))


def test_remax_compares_with_the_greedy_response(make_group: MakeGroup) -> None:
    groups = [replace(make_group(2), greedy=make_group(correct, n=1)) for correct in (0, 1)]
    found = compute_advantages(groups, compose(["algorithm=remax"]).algorithm, seed=0)
    assert [credit.advantages for credit in found] == [(2.0, 2.0, 0.0, 0.0), (0.0, 0.0, -2.0, -2.0)]

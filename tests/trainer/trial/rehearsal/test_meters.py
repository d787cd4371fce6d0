"""Compilation, growing memory and called tools."""

from types import SimpleNamespace

import pytest
import torch

from minrl.core.rollout import CallError
from minrl.trainer.trial.rehearsal.meters import CompileTimeMeter, list_called_tools, steady_growth_per_step


def test_compilation_counts_for_the_phase_in_which_it_happens():
    compiled = torch.compile(lambda x: x + 1, backend="eager")
    meter = CompileTimeMeter()
    for doing in ("updating 1 of 4", "scoring"):
        meter.begin_phase(doing)
        compiled(torch.ones(2))
    meter.begin_phase("evaluating")
    assert meter.seconds_in("step") == meter.seconds_in("update") > 0
    assert meter.seconds_in("score") == 0


@pytest.mark.parametrize(
    ("mebibytes", "growth"), [((500, 540, 620), 10), ((500, 500, 900), 0), ((500, 900, 901), 0), ((500, 900), 0)]
)
def test_only_steady_growth_counts(mebibytes, growth):
    assert (
        steady_growth_per_step({4 * 2**index: size * 2**20 for index, size in enumerate(mebibytes)}) == growth * 2**20
    )


def test_a_tool_counts_as_called_only_if_its_code_ran():
    calls = [
        SimpleNamespace(name="ran", result="3", error=None),
        SimpleNamespace(name="wrong_arguments", result="Error", error=CallError.malformed),
        SimpleNamespace(name="out_of_turns", result=None, error=None),
    ]
    rollout = SimpleNamespace(episode=SimpleNamespace(turns=[SimpleNamespace(calls=calls)]))
    assert list_called_tools([SimpleNamespace(rollouts=[rollout])]) == {"ran"}

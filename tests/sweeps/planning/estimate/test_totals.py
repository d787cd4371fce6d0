"""A sweep has one price, whichever command prints it."""

import re

import pytest
from rich.console import Console

from minrl.extras.rehearsal.display import print_totals
from minrl.sweeps.file.spec import load_spec
from minrl.sweeps.planning.estimate.totals import forecast_sweep_totals, mark_base_evaluations
from minrl.sweeps.planning.trials import expand_to_trials

RANGE = r"[\d,.]+ to [\d,.]+ GPU-hours \([\d,.]+ expected\)"


@pytest.fixture(autouse=True)
def without_the_hub(monkeypatch):
    monkeypatch.setattr("huggingface_hub.constants.HF_HUB_OFFLINE", True)


def test_init_the_dry_run_and_the_rehearsal_print_the_same_range(minrl, tmp_path):
    _, started = minrl("init", "positive_only", "--scale", "paper_24gb", "--seeds", "0", "--out", "study.yaml")
    totals = forecast_sweep_totals(expand_to_trials(load_spec(tmp_path / "study.yaml"), missing=[]))
    low, high = totals.gpu_hours_range
    assert low < totals.gpu_hours < high
    console = Console(record=True)
    print_totals(totals, 1, False, None, console)
    _, here = minrl("sweep", "study.yaml", "--dry-run")
    _, there = minrl("sweep", "study.yaml", "--dry-run", "--machine", "2x4090")
    for printed in (started, here, there, console.export_text()):
        assert re.findall(RANGE, printed) == [totals.describe_gpu_hours()], printed


@pytest.mark.parametrize(
    ("axes", "evaluations"),
    [({}, 1), ({"rollout.n": [4, 8]}, 1), ({"evaluation.temperature": [0.5, 1.0]}, 2)],
)
def test_trials_with_the_same_evaluation_settings_count_their_base_once(axes, evaluations, write_spec):
    spec = load_spec(write_spec(scale="paper_24gb", overrides=[], seeds=[0, 1], axes=axes))
    assert sum(mark_base_evaluations(expand_to_trials(spec, missing=[]))) == evaluations

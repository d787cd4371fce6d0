"""A dry run prints the plan, the time and all warnings. Its other estimates need --details."""

import re
import subprocess
import sys
from types import SimpleNamespace

import pytest

from tests.sweeps.conftest import command_environment

ESTIMATES = ("a trial needs", "they write", "seeds can show", "estimate of every trial", "a prompt of")
HINT = "--details adds: memory and disk estimates, an example prompt"
ON_A_GPU = {"overrides": ["resources.accelerator=l4-24gb"], "resources": {"gpus": 1}}
TOO_LARGE = {
    "scale": "small",
    "overrides": ["model=qwen2_5_math_1_5b", "resources.accelerator=a10g-24gb"],
}


@pytest.fixture
def dry_run(minrl):
    def run(file, *options, command="sweep"):
        code, printed = minrl(command, str(file), "--dry-run", *options)
        assert code == 0, printed
        return printed

    return run


def list_warnings(printed):
    return [line for line in printed.splitlines() if line.startswith("warning:")]


@pytest.mark.parametrize(("command", "options"), [("sweep", []), ("tune", ["--seeds", "1000-1002"])])
def test_the_estimates_need_details(command, options, dry_run, write_spec):
    file = write_spec(seeds=[0, 1, 2], overrides=["trainer.steps=2"])
    brief, detailed = (dry_run(file, *options, *more, command=command) for more in ([], ["--details"]))
    assert [text for text in ESTIMATES if text in brief] == []
    assert [text for text in ESTIMATES if text not in detailed] == []
    *plan, last_line = brief.splitlines()
    assert last_line == f"{HINT}, the power analysis"
    assert "--details" not in detailed
    assert [line for line in detailed.splitlines() if line in plan] == plan
    for text in ("to run, 0 done", "no estimate of the time yet", "settings that differ", "planned"):
        assert text in brief


@pytest.mark.parametrize("options", [[], ["--machine", "1xL4"]])
def test_no_warning_needs_details(options, dry_run, write_spec, monkeypatch):
    monkeypatch.setattr("huggingface_hub.constants.HF_HUB_OFFLINE", True)
    file = write_spec(**TOO_LARGE)
    warnings = list_warnings(dry_run(file, *options))
    assert warnings == list_warnings(dry_run(file, *options, "--details"))
    for text in ("does not fit: a trial needs", "Qwen/Qwen2.5-Math-1.5B", "1 seed cannot show any difference"):
        assert any(text in warning for warning in warnings), text


@pytest.mark.parametrize("options", [[], ["--machine", "1x4090"]])
def test_a_trial_has_one_size_and_each_remedy_has_the_estimates_of_its_own_dry_run(options, dry_run, write_spec):
    def plan(*overrides):
        file = write_spec(scale="one_gpu", overrides=["model=qwen2_5_math_1_5b", "task=arithmetic", *overrides])
        return dry_run(file, "--details", *options)

    def find_sizes(printed):
        return re.findall(r"(?:a trial needs (?:up to )?|│ memory +│ +)([\d.]+ GiB)", printed)

    printed = plan()
    sizes = find_sizes(printed)
    assert (len(sizes) >= 3, len(set(sizes))) == (True, 1), printed
    assert not re.search(r"^\S.*(GPU-hours|they write)|^they write", printed, re.MULTILINE), "it cannot start"
    remedies = re.findall(r"^with (.*):\n((?:  .*\n)+)", printed, re.MULTILINE)
    assert len(remedies) == 2
    for overrides, estimates in remedies:
        with_remedy = plan(*overrides.split())
        assert "not fit" not in with_remedy
        assert f"{overrides} ({find_sizes(with_remedy)[0]}" in printed
        assert ("GPU-hours" in estimates, "they write" in estimates) == (True, True)
        assert ("plus the time for offloading" in estimates) == ("offload" in overrides)
        for line in estimates.splitlines():
            assert line.strip() in with_remedy


def test_a_trial_on_the_cpu_has_one_size(dry_run, write_spec, monkeypatch):
    monkeypatch.setattr("minrl.trainer.trial.machine_needs.read_host_memory", lambda: SimpleNamespace(limit=2**29))
    printed = dry_run(write_spec(overrides=["engine=deepspeed", "engine.ranks=2"]), "--details")
    warned, reported = re.findall(r"a trial needs (?:up to )?([\d.]+ \w+) of memory", printed)
    assert warned == reported


@pytest.mark.parametrize("options", [["--details"], ["--machine", "1x4090"]])
def test_a_model_of_unknown_size_gets_no_estimate(options, dry_run, write_spec, monkeypatch):
    monkeypatch.setattr("huggingface_hub.constants.HF_HUB_OFFLINE", True)
    overrides = ["model=qwen2_5_0_5b_instruct", "model.path=nobody/has-this-model"]
    printed = dry_run(write_spec(scale="small", overrides=overrides), *options)
    assert "the size of nobody/has-this-model is unknown" in printed
    assert [text for text in ("GiB", "GPU-hours", "failed") if text in printed] == []


@pytest.mark.parametrize(
    ("changes", "warns"),
    [({"seeds": [0, 1]}, True), ({"seeds": [0, 1, 2]}, False), ({"variants": {"grpo": ["algorithm=grpo"]}}, False)],
)
def test_too_few_seeds_for_a_comparison_get_a_warning(changes, warns, dry_run, write_spec):
    assert ("cannot show any difference" in dry_run(write_spec(**changes))) == warns


def test_the_last_line_names_no_power_analysis_for_too_few_seeds(dry_run, write_spec):
    assert dry_run(write_spec()).splitlines()[-1] == HINT


def test_a_named_machine_shows_how_the_trials_fit_and_what_they_cost(dry_run, write_spec):
    file = write_spec(**ON_A_GPU, price="2 EUR")
    brief = dry_run(file, "--machine", "2xH100")
    for text in ("on each h100-80gb", "1 of 2 trials run at a time", "2 trials to run take about", "EUR"):
        assert text in brief
    assert "they write" in brief
    assert "of disk space" in brief
    without_machine = dry_run(file)
    assert "EUR" in without_machine
    assert " on each " not in without_machine


def test_a_custom_trainer_shows_its_command(dry_run, write_spec):
    file = write_spec(
        command="echo {seed} {x}", variants={"a": {"x": 1}, "b": {"x": 2}}, seeds=[0, 1, 2], overrides=None
    )
    *_, command, last_line = dry_run(file, "--allow-command").splitlines()
    assert (command, last_line) == ("echo 0 1", "--details adds: the power analysis")


@pytest.mark.parametrize("arguments", [["sweep"], ["sweep", "--rehearse"], ["tune"]])
def test_details_without_a_dry_run_is_one_error(arguments, minrl, write_spec, tmp_path):
    error = "error: --details needs --dry-run: it adds estimates to the plan\n"
    assert minrl(*arguments, str(write_spec()), "--details") == (2, error)
    assert not (tmp_path / "runs").exists()


@pytest.mark.long
@pytest.mark.parametrize("options", [[], ["--details"]])
def test_only_details_import_pandas(options, tmp_path):
    command = [sys.executable, "-X", "importtime", "-m", "minrl", "sweep", "demo", "--dry-run", *options]
    variables = command_environment(tmp_path)
    done = subprocess.run(command, cwd=tmp_path, env=variables, capture_output=True, text=True, check=True)
    assert (" pandas\n" in done.stderr) == bool(options)

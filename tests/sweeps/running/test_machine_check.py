"""The check before a sweep, on mocked machines: what it rejects, what it lets run, and whether its advice is enough."""

import re
from dataclasses import replace

import pytest
import torch

from minrl.config.compose import compose
from minrl.core import machine_check
from minrl.core.host import HostMemory
from minrl.core.machine_check import GIB
from minrl.core.nonfatal import STRICT_VARIABLE, protect_output
from minrl.sweeps.file.changes import TrialSelection
from minrl.sweeps.file.spec import load_spec
from minrl.sweeps.running import sweep_checks
from minrl.sweeps.running.submission import Submission, plan_sweep
from minrl.sweeps.running.sweep_checks import find_machine_problems
from minrl.trainer.trial import machine_needs
from minrl.trainer.trial.machine_needs import (
    Workload,
    find_disk_and_memory_problems,
    find_disk_shortage,
    find_setup_problems,
)

LARGE = ["model.hidden_size=1536", "model.intermediate_size=8960", "model.num_layers=28", "trainer.keep_state=true"]


@pytest.fixture(autouse=True)
def machine(monkeypatch, tmp_path):
    def pretend(disk=1e4, memory=1e3, shared=8, gpus=4, driver="580.65.06", capability=(8, 9), gpu_memory=24):
        (tmp_path / "driver").write_text(driver)
        monkeypatch.setattr(machine_check, "DRIVER_FILE", tmp_path / "driver")
        monkeypatch.setattr(machine_check, "read_free_bytes", lambda folder: shared * GIB)
        monkeypatch.setattr(machine_needs, "read_free_bytes", lambda folder: disk * GIB)
        monkeypatch.setattr(machine_needs, "read_host_memory", lambda: HostMemory(memory * GIB, 0))
        monkeypatch.setattr(machine_needs, "read_gpu_memory_gib", lambda: gpu_memory)
        monkeypatch.setattr(torch.version, "cuda", "13.0")
        monkeypatch.setattr(torch.cuda, "device_count", lambda: gpus)
        monkeypatch.setattr(torch.cuda, "is_available", lambda: gpus > 0 and driver >= "580")
        monkeypatch.setattr(torch.cuda, "get_device_capability", lambda _: capability)
        monkeypatch.setattr(torch.cuda, "get_device_name", lambda _: "mock")

    pretend()
    return pretend


@pytest.fixture
def sweep(write_spec, tmp_path):
    return lambda *overrides: Submission(load_spec(write_spec(overrides=list(overrides))), tmp_path / "runs")


def fatal_by_topic(submission):
    return {
        finding.topic: finding.is_fatal
        for finding in find_machine_problems(plan_sweep(submission, []), submission.options)
    }


@pytest.mark.parametrize(
    ("command", "code"), [("sweep", 2), ("sweep --rehearse", 2), ("work", 2), ("train", 2), ("sweep --dry-run", 0)]
)
def test_every_command_lists_all_problems_and_writes_nothing(
    machine, minrl, write_spec, monkeypatch, tmp_path, command, code
):
    machine(disk=1e-6, driver="550.54.15")
    monkeypatch.setenv("CXX", "no-such-compiler")
    settings = ["resources.gpus=1", "engine.fused=true"]
    arguments = settings if command == "train" else [str(write_spec(overrides=settings))]
    exit_code, output = minrl(*command.split(), *arguments)
    assert exit_code == code, output
    assert all(cause in output for cause in ("550.54.15", "no-such-compiler", "--runs-dir")), output
    assert not (tmp_path / "runs").exists()


def test_cpu_trials_and_a_clusters_head_need_no_gpu_and_no_compiler(machine, sweep, monkeypatch):
    machine(driver="550.54.15", shared=0)
    monkeypatch.setenv("CC", "no-such-compiler")
    on_gpu = sweep("resources.gpus=1", "rollout=vllm")
    assert {"driver", "C"} <= fatal_by_topic(on_gpu).keys()
    assert fatal_by_topic(on_gpu.with_options(address="auto")) == {}
    assert fatal_by_topic(sweep()) == {}


def test_a_small_disk_stops_only_a_new_sweep_that_certainly_does_not_fit(machine, sweep, monkeypatch):
    submission = sweep(*LARGE)
    assert fatal_by_topic(submission) == {}
    machine(disk=60)
    assert fatal_by_topic(submission) == {"disk": False}
    machine(disk=10)
    assert fatal_by_topic(submission) == {"disk": True}
    submission.sweep_dir.mkdir(parents=True)
    assert fatal_by_topic(submission) == {"disk": False}
    machine(disk=60)
    assert fatal_by_topic(submission.with_choices(selection=TrialSelection(("raft",), None))) == {}


def test_the_files_of_a_resumed_trial_are_not_counted_twice(machine, tmp_path):
    machine(disk=1 / 1024)
    workload = Workload([compose([])], tmp_path, folders=[tmp_path])
    assert list(find_disk_shortage(workload, measured_bytes=2**21))
    (tmp_path / "checkpoint").write_bytes(bytes(2**20))
    assert not list(find_disk_shortage(workload, measured_bytes=2**21))


@pytest.mark.parametrize(("disk", "count"), [(30, 1), (12, 2), (1, 0)])
def test_disk_savings_are_suggested_only_if_they_are_enough(machine, tmp_path, disk, count):
    def check(*settings):
        return list(find_disk_shortage(Workload([compose([*LARGE, "model.lora_rank=32", *settings])] * 30, tmp_path)))

    machine(disk=disk)
    advice = re.findall(r"\S+=\w+", check()[0].text)
    assert len(advice) == count
    assert bool(check(*advice)) == (not advice)


def test_a_download_is_compared_with_the_disk_of_the_cache(machine, monkeypatch, tmp_path):
    monkeypatch.setattr(machine_needs, "is_same_disk", lambda *_: False)
    monkeypatch.setattr(machine_needs, "find_cached_model_folder", lambda name: tmp_path)
    workload = Workload([compose(["model=qwen2_5_math_1_5b"])], tmp_path)
    machine(disk=1)
    assert "cache" in {finding.topic for finding in find_disk_and_memory_problems(workload)}
    (tmp_path / "model.safetensors").touch()
    assert "cache" not in {finding.topic for finding in find_disk_and_memory_problems(workload)}


def test_a_failing_estimate_is_a_warning(sweep, monkeypatch, capsys):
    monkeypatch.delenv(STRICT_VARIABLE)
    monkeypatch.setattr(machine_needs, "estimate_disk_usage", lambda *_: 1 / 0)
    with protect_output():
        assert fatal_by_topic(sweep()) == {}
    assert "ZeroDivisionError" in capsys.readouterr().err


def test_little_memory_is_a_warning_with_a_concurrency_that_fits(machine, tmp_path):
    machine(memory=4)
    workload = Workload([compose([])] * 16, tmp_path, together=16)
    [finding] = find_disk_and_memory_problems(workload)
    assert (finding.topic, finding.is_fatal) == ("memory", False)
    assert not list(find_disk_and_memory_problems(replace(workload, together=int(finding.text.split()[-1]))))


@pytest.mark.parametrize(("ranks", "shared", "count"), [(4, 1 / 16, 1), (4, 1, 0), (1, 1 / 16, 0)])
def test_only_several_gpus_need_shared_memory(machine, tmp_path, ranks, shared, count):
    machine(shared=shared)
    config = compose(["resources.gpus=1", "engine=deepspeed", f"engine.ranks={ranks}"])
    assert len(list(find_disk_and_memory_problems(Workload([config], tmp_path)))) == count


def test_the_suggested_cores_fit(sweep, monkeypatch):
    monkeypatch.setattr(sweep_checks, "available_cores", lambda: 2)
    submission = sweep("engine=deepspeed", "engine.ranks=3")
    texts = {
        finding.topic: finding.text for finding in find_machine_problems(plan_sweep(submission, []), submission.options)
    }
    cpus = re.search(r"cpus: ([\d.]+)", texts["cores"])[1]
    assert "cores" not in fatal_by_topic(sweep("engine=deepspeed", "engine.ranks=3", f"resources.cpus={cpus}"))


@pytest.mark.parametrize(
    ("state", "settings", "advice", "is_given"),
    [
        ({"gpus": 0}, [], "resources.gpus=0", True),
        ({"gpus": 0}, ["rollout=vllm"], "resources.gpus=0", False),
        ({"gpus": 0, "memory": 8}, LARGE, "resources.gpus=0", False),
        ({"capability": (7, 5)}, [], "float32", True),
        ({"capability": (7, 5), "gpu_memory": 4}, LARGE, "float32", False),
        ({"capability": (7, 0)}, [], "float32", False),
    ],
)
def test_a_setting_replaces_a_gpu_only_if_the_trial_can_run_with_it(machine, state, settings, advice, is_given):
    machine(**state)
    findings = list(find_setup_problems([compose(["resources.gpus=1", *settings])]))
    assert findings
    assert any(advice in finding.text for finding in findings) == is_given


@pytest.mark.parametrize("is_used_up", [True, False])
def test_a_quota_that_is_used_up_keeps_a_sweep_from_starting(minrl, write_spec, recorded_here, monkeypatch, is_used_up):
    monkeypatch.setattr("minrl.sweeps.running.sweep_checks.is_quota_used_up", lambda folder: is_used_up)
    exit_code, printed = minrl("sweep", str(write_spec()), "--offline")
    assert (exit_code, "your quota" in printed) == (2 if is_used_up else 0, is_used_up)

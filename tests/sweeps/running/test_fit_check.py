"""Every way to start rejects a trial that is far too large, with settings that fit. A narrow miss only warns."""

import re

import pytest
import torch

from minrl.config.accelerators import find_named_accelerator
from minrl.config.compose import compose
from minrl.core.errors import MissingError
from minrl.core.host import HostMemory
from minrl.core.machine_check import GIB
from minrl.sweeps.file.spec import load_spec
from minrl.sweeps.planning.trials import expand_to_trials
from minrl.sweeps.ray_tune.clusters.checks import _check_gpu_memory
from minrl.trainer.trial import machine_needs
from minrl.trainer.trial.forecast.estimate import estimate_gpu_memory_share
from minrl.trainer.trial.forecast.memory_fit import AvailableGpus, find_gpu_misfit
from minrl.trainer.trial.machine_needs import check_trial_machine, find_local_misfits
from minrl.trainer.trial.memory import explain_out_of_memory
from tests.mock_gpus import MockGpus

LARGE_TOY = ["model.hidden_size=1536", "model.intermediate_size=8960", "model.num_layers=28"]
MEDIUM = ["scale=one_gpu", "model=qwen2_5_math_1_5b"]


@pytest.fixture
def show_gpu(tmp_path, monkeypatch):
    monkeypatch.setattr(machine_needs, "find_setup_problems", lambda configs: [])
    monkeypatch.setattr(machine_needs, "read_host_memory", lambda: HostMemory(200 * GIB, 0))
    gpus = MockGpus(tmp_path, monkeypatch)
    return lambda gib: gpus.show(0, name="mock", total=round(gib * 1024))


def list_remedies(text):
    return [settings.split() for settings in re.findall(r"with ((?:[\w.]+=\S+ )+)\(", str(text))]


@pytest.mark.parametrize("command", ["sweep", "work", "train"])
def test_a_trial_that_is_far_too_large_does_not_start(command, show_gpu, minrl, write_spec, tmp_path):
    show_gpu(12)
    settings = [*LARGE_TOY, "resources.gpus=1"]
    code, output = minrl(command, *(settings if command == "train" else [str(write_spec(overrides=settings))]))
    assert (code, "does not fit" in output, "this machine's mock has 12 GiB" in output) == (2, True, True), output
    assert not (tmp_path / "runs").exists()


@pytest.mark.parametrize("mode", [[], ["--dry-run"]])
def test_a_trial_is_not_queued_for_a_gpu_that_is_far_too_small(mode, minrl, write_spec, monkeypatch, tmp_path):
    monkeypatch.setattr("minrl.sweeps.slurm.runner.check_sbatch", lambda *_, **__: None)
    file = write_spec(overrides=[*LARGE_TOY, "resources.gpus=1", "resources.accelerator=l4-24gb"])
    code, output = minrl("submit", str(file), "--slurm", "--offline", *mode)
    assert (code, "one l4-24gb has 22.5 GiB" in output, "resources.accelerator" in output) == (2, True, True), output
    assert not (tmp_path / "runs").exists()


def test_the_gpu_that_the_jobs_ask_for_replaces_the_scales(minrl, write_spec):
    file = write_spec(overrides=[*LARGE_TOY, "resources.gpus=1", "resources.accelerator=l4-24gb"])
    code, output = minrl("submit", str(file), "--slurm", "--offline", "--dry-run", "--", "--gres=gpu:h100:1")
    assert (code, "not fit" in output) == (0, False), output


def test_a_narrow_miss_is_a_warning(show_gpu, tmp_path):
    config = compose([*LARGE_TOY, "resources.gpus=1"])
    needed = 80 * estimate_gpu_memory_share(config, 80)
    for share, expected in ((1.01, []), (0.9, [False]), (0.7, [True])):
        show_gpu(share * needed)
        assert [finding.is_fatal for finding in find_local_misfits([config])] == expected
    with pytest.raises(MissingError, match="does not fit"):
        check_trial_machine(config, tmp_path)


@pytest.mark.parametrize(
    ("settings", "memory_gib"),
    [
        (MEDIUM, 23.6),
        (["scale=one_gpu", "model=qwen2_5_math_7b"], 39.4),
        (["scale=one_gpu", "model=qwen2_5_math_7b", "rollout.sleep=false"], 79.2),
        (["scale=one_gpu", "rollout.gpu_memory_utilization=0.03"], 23.6),
    ],
)
def test_the_suggested_settings_fit(settings, memory_gib):
    gpus = AvailableGpus("a GPU", memory_gib)
    misfit = find_gpu_misfit(compose(settings), gpus)
    assert misfit.is_certain
    assert list_remedies(misfit)
    for remedy in list_remedies(misfit):
        assert find_gpu_misfit(compose([*settings, *remedy]), gpus) is None, remedy


def test_offloading_is_suggested_only_if_the_host_has_the_memory():
    for host_gib, is_suggested in ((64, True), (16, False)):
        misfit = find_gpu_misfit(compose(MEDIUM), AvailableGpus("a GPU", 23.6, 1, host_gib * GIB))
        assert ("engine.offload" in misfit.advice) == is_suggested


def test_a_trial_on_the_cpu_must_fit_into_the_hosts_memory(monkeypatch):
    monkeypatch.setattr(machine_needs, "read_host_memory", lambda: HostMemory(16 * GIB, 0))
    [finding] = find_local_misfits([compose([]), compose(LARGE_TOY)])
    [remedy] = list_remedies(finding.text)
    assert finding.is_fatal
    assert find_local_misfits([compose([*LARGE_TOY, *remedy])]) == []
    monkeypatch.setattr(machine_needs, "read_host_memory", lambda: HostMemory(5 * GIB, 0))
    assert [finding.is_fatal for finding in find_local_misfits([compose(["scale=smollm2_135m"])])] == [False]


def test_an_out_of_memory_error_gives_the_same_advice(show_gpu):
    show_gpu(24)
    config = compose(MEDIUM)
    [finding] = find_local_misfits([config])
    assert str(explain_out_of_memory(torch.OutOfMemoryError(), config)) == f"out of memory: {finding.text}"


def test_a_ray_cluster_needs_one_gpu_that_is_large_enough(write_spec):
    trials = expand_to_trials(load_spec(write_spec(overrides=[*LARGE_TOY, "resources.gpus=1"])))
    _check_gpu_memory([(12288, "small"), (81920, "large")], trials)
    with pytest.raises(MissingError, match="the cluster's small has 12 GiB"):
        _check_gpu_memory([(12288, "small")], trials)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("gpu:h100:2", "h100-80gb"),
        ("gpu:a100_40gb:1", "a100-40gb"),
        ("gpu:nvidia_geforce_rtx_4090:1", "rtx4090-24gb"),
        ("a100|l40s", "a100-80gb"),
        ("gpu:4", None),
    ],
)
def test_the_type_of_gpu_is_read_from_a_request(text, expected):
    assert find_named_accelerator(text) == expected

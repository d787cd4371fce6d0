"""What a configuration may ask of vLLM, and what a user is told where it is not installed. Needs no vLLM."""

import os
import shutil
import sys
from unittest.mock import Mock

import pytest
import torch

from minrl.config import machine
from minrl.config.choices import GeneratorBackend
from minrl.config.compose import compose
from minrl.config.machine import require_vllm_and_compilers
from minrl.core.errors import ConfigError
from minrl.trainer.evaluation import sampling
from minrl.trainer.evaluation.settings import build_evaluation_config
from minrl.trainer.sampling.vllm_isolation import VllmIsolation


def test_rollout_preset_selects_vllm() -> None:
    assert compose([]).rollout.backend is GeneratorBackend.native
    chosen = compose(["rollout=vllm", "rollout.sleep=true", "algorithm.tis_clip=2.0"])
    assert chosen.rollout.backend is GeneratorBackend.vllm
    assert chosen.rollout.n == compose([]).rollout.n, "the scale's sizes stay"


@pytest.mark.parametrize(
    ("overrides", "message"),
    [
        (["rollout=vllm", "algorithm.tis_clip=0"], "algorithm.tis_clip must be above 0"),
        (["rollout.sleep=true"], "rollout.sleep is for vLLM"),
        (["rollout=vllm", "rollout.gpu_memory_utilization=1.5"], "must be between 0 and 1"),
        (["rollout=vllm", "rollout.max_prompt_length=0"], "rollout.max_prompt_length=0 must be above 0"),
    ],
)
def test_invalid_vllm_settings_are_rejected(overrides: list[str], message: str) -> None:
    with pytest.raises(ConfigError, match=message):
        compose(overrides)


def test_vllm_does_not_sleep_in_an_evaluation() -> None:
    config = compose(["rollout=vllm", "rollout.sleep=true", "resources.gpus=1"])
    assert not sampling.merge_sampler_configs([config]).rollout.sleep


@pytest.mark.parametrize(
    "command", [["train", "rollout=vllm"], ["sweep", "mine.yaml"], ["work", "mine.yaml"]], ids=lambda words: words[0]
)
def test_vllm_without_a_gpu_is_rejected_before_any_work(command, minrl, tmp_path):
    (tmp_path / "mine.yaml").write_text("name: mine\nseeds: [0]\nvariants: {grpo: [rollout=vllm]}\n")
    result = minrl(*command)
    assert result.returncode == 2
    assert " ".join(result.stderr.split()).count("needs a GPU: set resources.gpus=1, or rollout=native for") == 1
    assert not list(tmp_path.rglob("config.yaml"))


@pytest.mark.parametrize(
    ("stored", "overrides", "backend"),
    [([], [], "native"), ([], ["rollout=vllm"], "vllm"), (["resources.gpus=1", "rollout.sleep=true"], [], "vllm")],
)
def test_the_built_in_sampler_evaluates_a_trial_that_has_used_vllm_on_a_cpu(stored, overrides, backend):
    trial = Mock(config=lambda: compose(["rollout=vllm", *stored]))
    assert build_evaluation_config(overrides, trial, ()).rollout.backend.name == backend


def test_missing_vllm_error_names_the_install_command(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "vllm", None)
    require_vllm_and_compilers(compose([]))
    with pytest.raises(ConfigError, match=r"vLLM, which is not installed: set rollout=native, or .*\[gpu\]"):
        require_vllm_and_compilers(compose(["rollout=vllm", "resources.gpus=1"]))


def test_on_a_gpu_vllm_needs_a_c_compiler(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(machine, "find_spec", lambda name: object())
    compiler = shutil.which("gcc") or pytest.skip("no gcc")
    monkeypatch.setenv("PATH", "")
    monkeypatch.delenv("CC", raising=False)
    on_gpu = compose(["rollout=vllm", "resources.gpus=1"])
    with pytest.raises(ConfigError, match="install gcc"):
        require_vllm_and_compilers(on_gpu)
    monkeypatch.setenv("CC", compiler)
    require_vllm_and_compilers(on_gpu)


@pytest.mark.parametrize(("given", "seen"), [({}, "0"), ({"VLLM_USE_FLASHINFER_SAMPLER": "1"}, "1")])
def test_vllm_starts_without_the_sampler_that_needs_nvcc(
    given: dict[str, str], seen: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(os, "environ", dict(given))
    with VllmIsolation()():
        assert os.environ["VLLM_USE_FLASHINFER_SAMPLER"] == seen


def test_vllm_never_gets_its_batch_invariant_kernels(monkeypatch: pytest.MonkeyPatch) -> None:
    """They would replace those of the trainer, too."""
    monkeypatch.setattr(os, "environ", {"VLLM_BATCH_INVARIANT": "1"})
    with VllmIsolation()():
        assert "VLLM_BATCH_INVARIANT" not in os.environ
    assert os.environ["VLLM_BATCH_INVARIANT"] == "1"


def test_vllm_and_the_engine_each_keep_their_number_of_threads(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(os, "environ", {})
    guest, threads = VllmIsolation(), torch.get_num_threads()
    try:
        torch.set_num_threads(3)
        with guest():
            assert torch.get_num_threads() == 3
            torch.set_num_threads(1)  # as vLLM's GPU worker does
        assert torch.get_num_threads() == 3
        with guest():
            assert torch.get_num_threads() == 1
        assert torch.get_num_threads() == 3
    finally:
        torch.set_num_threads(threads)

"""`make gpu-report`. Its sides run on a CPU here, with a tiny model."""

import json
import sys
from contextlib import contextmanager
from dataclasses import replace
from statistics import fmean

import pytest
import torch
from transformers import AutoModelForCausalLM

from benchmarks.gpu import report
from benchmarks.gpu.cases import CASES, NUM_STEPS, GpuCase, write_inputs
from benchmarks.gpu.measurement import Measurement, read_measurement
from benchmarks.gpu.page import format_gpu_page, get_result_file
from benchmarks.parts import PartOutcome, PartState
from benchmarks.peer.turns import ROOT
from minrl.config.compose import compose
from minrl.trainer.sampling import vllm_isolation
from tests.miniature.scaling import build_python_path

SHAPE = {
    "model_type": "qwen2",
    "hidden_size": 64,
    "intermediate_size": 64,
    "num_hidden_layers": 1,
    "num_attention_heads": 2,
    "num_key_value_heads": 2,
    "max_position_embeddings": 512,
    "vocab_size": 512,
    "tie_word_embeddings": True,
}
SMALL = [
    "scale=one_gpu",
    "resources.gpus=0",
    "engine.threads=1",
    "rollout.prompts_per_step=2",
    "rollout.n=2",
    "rollout.max_prompt_length=256",
    "rollout.max_response_length=8",
    "evaluation.problems=1",
    "evaluation.k=1",
    "evaluation.final_problems=1",
    "evaluation.final_k=2",
]
MEAN_LENGTH = 5


@pytest.fixture
def inputs(tmp_path, monkeypatch):
    (tmp_path / "config.json").write_text(json.dumps(SHAPE))
    monkeypatch.setitem(CASES, "one_gpu", GpuCase("tiny", (*SMALL, f"model.path={tmp_path}"), MEAN_LENGTH))
    write_inputs(CASES["one_gpu"], tmp_path / "inputs")
    return tmp_path / "inputs"


def test_each_token_ends_a_response_with_the_same_chance(inputs):
    model = AutoModelForCausalLM.from_pretrained(inputs / "model", dtype=torch.bfloat16)
    tokens = torch.randint(1, SHAPE["vocab_size"], (4, 50), generator=torch.Generator().manual_seed(0))
    chances = model(tokens).logits.float().softmax(-1)[..., model.config.eos_token_id]
    assert chances.min() > 0.9 / MEAN_LENGTH
    assert chances.max() < 1.1 / MEAN_LENGTH


@pytest.mark.vllm
@pytest.mark.long
@pytest.mark.release
def test_vllm_alone_samples_what_the_trial_samples(inputs, run_module, tmp_path, monkeypatch):
    monkeypatch.setenv("PYTHONPATH", build_python_path(ROOT))
    run_module("benchmarks.gpu.run_minrl", "one_gpu", inputs, tmp_path / "minrl.json")
    with vllm_isolation.VllmIsolation()():
        start = vllm_isolation.import_vllm_class()
        monkeypatch.setattr("vllm.LLM", lambda model, **options: start(model=model, compilation_config={}, **options))
        run_module("benchmarks.gpu.run_vllm", "one_gpu", inputs, tmp_path / "vllm.json")
    ours, alone = (read_measurement(tmp_path / f"{side}.json") for side in ("minrl", "vllm"))
    assert len(ours.tokens) == NUM_STEPS
    assert ours.tokens == alone.tokens
    assert 0 < ours.start < ours.first_step
    assert 0 < ours.final_evaluation < ours.end
    for phases in ours.phases:
        assert phases.pop("step") == pytest.approx(sum(phases.values()))


@pytest.mark.long
@pytest.mark.release
@pytest.mark.parametrize("variant", ["default", "fastest"])
def test_trl_takes_the_same_steps(variant, inputs, run_module, tmp_path, monkeypatch):
    """Without vLLM, which TRL starts only on a GPU."""
    from benchmarks.gpu import run_trl

    build = run_trl.build_trl_settings
    on_cpu = {"use_vllm": False, "use_cpu": True, "bf16": False}
    monkeypatch.setattr(run_trl, "build_trl_settings", lambda *arguments: build(*arguments) | on_cpu)
    monkeypatch.setattr(torch.cuda, "mem_get_info", lambda: (2**34, 2**34))
    run_module("benchmarks.gpu.run_trl", "one_gpu", inputs, tmp_path / "trl.json", variant)
    result = read_measurement(tmp_path / "trl.json")
    assert len(result.phases) == len(result.tokens) == NUM_STEPS
    assert all(0 < phases["sample"] < phases["step"] for phases in result.phases)
    assert 4 <= fmean(result.tokens) <= 4 * 8


@pytest.mark.long  # it imports TRL
@pytest.mark.parametrize(("case", "responses", "updates"), [("one_gpu", 512, 2), ("paper_small", 256, 4)])
@pytest.mark.parametrize(("is_fastest", "gpu_gib"), [(False, 24), (True, 24), (True, 140)])
def test_trl_has_the_batches_of_the_scale(case, responses, updates, is_fastest, gpu_gib):
    from benchmarks.gpu.run_trl import build_trl_settings

    settings = build_trl_settings(compose(list(CASES[case].settings)), is_fastest, gpu_gib)
    rows = settings["per_device_train_batch_size"]
    assert rows * settings["steps_per_generation"] == responses
    assert rows * settings["gradient_accumulation_steps"] == responses // updates


def build_measurement(*seconds):
    return Measurement(20.0, 25.0, [{"step": each, "sample": each / 2} for each in seconds], [1000] * len(seconds))


def test_a_side_that_compiles_runs_again_and_one_that_fails_has_no_result(tmp_path, monkeypatch):
    monkeypatch.setenv("VLLM_CACHE_ROOT", str(tmp_path / "vllm"))
    compiled = tmp_path / "vllm" / "torch_compile_cache" / "torch_aot_compile" / "key"

    def run(part, command, limit_s):
        replace(build_measurement(1, 1), start=20.0 if compiled.exists() else 90.0).write(
            tmp_path / "one_gpu-minrl.json"
        )
        compiled.mkdir(parents=True, exist_ok=True)
        return PartOutcome(part, PartState.ended if part.endswith("minrl") else PartState.failed, 1.0)

    monkeypatch.setattr(report, "run_benchmark_part", run)
    monkeypatch.setattr(report, "watch_gpu_memory", contextmanager(lambda _: (yield [2**30, 3 * 2**30])))
    build_measurement(1, 1).write(earlier := get_result_file(tmp_path, "one_gpu", "vllm"))
    assert report.measure_side("one_gpu", "minrl", tmp_path, tmp_path, "GPU-0")
    first, second = (read_measurement(get_result_file(tmp_path, "one_gpu", "minrl", cold)) for cold in (True, False))
    assert (first.start, second.start, second.has_compiled, second.peak_gib) == (90, 20, False, 3)
    assert not report.measure_side("one_gpu", "vllm", tmp_path, tmp_path, "GPU-0")
    assert not earlier.exists()


def test_the_page_compares_steps_without_the_first(tmp_path):
    machine = {"hardware": "a GPU", "python": "3", "versions": {"torch": "2"}, "commit": "abc", "day": "today"}
    (tmp_path / "machine.json").write_text(json.dumps(machine))
    build_measurement(100, 2, 4).write(get_result_file(tmp_path, "one_gpu", "minrl"))
    build_measurement(5, 11, 13).write(get_result_file(tmp_path, "one_gpu", "trl_default"))
    page = format_gpu_page(tmp_path)
    assert "| a step | 3.00 | 12.00 |" in page
    assert "takes 0.25 times as long as one of TRL with its defaults" in page
    assert "paper_small" not in page


def test_without_a_gpu_the_report_writes_nothing(tmp_path, monkeypatch, capsys):
    monkeypatch.setenv("CUDA_VISIBLE_DEVICES", "")
    monkeypatch.setattr(sys, "argv", ["report", "--folder", str(tmp_path), "--page", str(tmp_path / "page.md")])
    with pytest.raises(SystemExit, match="2"):
        report.main()
    assert "no GPU" in capsys.readouterr().err
    assert not list(tmp_path.iterdir())

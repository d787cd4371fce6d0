"""`make gpu-report` at tiny shapes on a CPU: all parts run, and one that fails costs itself alone."""

from __future__ import annotations

import json
import sys
from collections.abc import Mapping, Sequence
from importlib.util import find_spec
from pathlib import Path
from types import SimpleNamespace
from typing import TYPE_CHECKING
from zipfile import ZipFile

import pytest
import torch

from benchmarks.gpu import repeats, report, sharing
from benchmarks.gpu.card import find_published_flops
from benchmarks.gpu.long import PADDED, draw_response_lengths
from benchmarks.gpu.marked import list_gpu_test_files
from benchmarks.gpu.rig import GRPO, TINY, build_benchmark_trainer, make_random_groups, make_single_mini_batch
from benchmarks.gpu.sharing import TRIALS_PER_GPU, trial_gpu_resources
from benchmarks.parts import PartOutcome, classify_part_outcome
from minrl.config.accelerators import ACCELERATORS
from minrl.core import keys
from minrl.trainer.models.varlen_attention import VARLEN_ATTENTION
from tests.flash_kernel_on_cpu import flash_kernel_on_cpu
from tests.in_process import run_minrl
from tests.sweeps.without_ray import train_here

if TYPE_CHECKING:
    from tests.benchmarks.conftest import RunModule

ARGUMENTS = ("report", "--device", "cpu", "--tiny")
LIGHT = ("tests", "smollm2", "long", "determinism")


def run(folder: Path, monkeypatch: pytest.MonkeyPatch, *parts: str) -> tuple[dict[str, dict[str, str]], str]:
    """(outcomes by part, the page)."""
    places = ("--folder", str(folder / "measured"), "--docs", str(folder / "docs"))
    monkeypatch.setattr(sys, "argv", [*ARGUMENTS, *places, *parts])
    report.main()
    outcomes = json.loads((folder / "measured" / "outcomes.json").read_text())
    return outcomes, (folder / "docs" / "studies" / "gpu_benchmarks.md").read_text()


@pytest.fixture
def in_process(monkeypatch: pytest.MonkeyPatch, run_module: RunModule, capsys: pytest.CaptureFixture[str]) -> None:
    """Parts run in this process; the tests of a GPU, which pytest runs, in one of their own, as all do in a report."""
    start = report.run_benchmark_part

    def light(part: str, command: Sequence[str], limit_s: float, own: Mapping[str, str]) -> PartOutcome:
        if part == "tests":
            return start(part, command, limit_s, own)
        run_module(*command[2:])
        return classify_part_outcome(part, 0, capsys.readouterr().out.strip(), 0.0)

    monkeypatch.setattr(report, "run_benchmark_part", light)


@pytest.mark.thorough
@pytest.mark.long
@pytest.mark.usefixtures("in_process")
def test_the_parts_run_and_keep_what_they_measure(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    outcomes, page = run(tmp_path, monkeypatch, *LIGHT)
    assert {name: each["state"] for name, each in outcomes.items()} == dict.fromkeys(LIGHT, "ended"), outcomes
    for told in ("| skipped |", "| update, of the matrix product |", "| update, mixed lengths, padded |"):
        assert told in page
    assert "as it is: the same weights to the bit | yes" in page


@pytest.mark.machines  # it takes a minute, and the test below runs the same sweeps with other engines, without Ray
@pytest.mark.timeout(600)
def test_the_sweep_runs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    outcomes, page = run(tmp_path, monkeypatch, "sweep")
    assert outcomes["sweep"]["state"] == "ended", outcomes
    assert "| the sweep of 2 trials of 1 steps |" in page


@pytest.mark.thorough
@pytest.mark.deepspeed
@pytest.mark.usefixtures("in_process")
def test_the_engines_that_are_installed_run(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Without Ray, under which tests/sweeps has trials of both engines."""

    def sweep(command: Sequence[object], check: bool, cwd: Path, env: Mapping[str, str]) -> None:
        done = run_minrl([str(argument) for argument in command[command.index("minrl") + 1 :]], cwd, env)
        assert done.returncode == 0, done.stderr

    train_here(monkeypatch)
    monkeypatch.setattr(sharing, "subprocess", SimpleNamespace(run=sweep))
    outcomes, page = run(tmp_path, monkeypatch, "engines")
    assert outcomes["engines"]["state"] == "ended", outcomes
    assert "| deepspeed: the second step |" in page
    assert f"| vllm{': the second step' if find_spec('vllm') else ''} |" in page


@pytest.mark.usefixtures("in_process")
def test_the_trl_comparison_is_skipped_without_trl(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("MINRL_TRL_PYTHON", raising=False)
    monkeypatch.setitem(sys.modules, "trl", None)  # as if it were not installed
    outcomes, _ = run(tmp_path, monkeypatch, "trl")
    assert (outcomes["trl"]["state"], outcomes["trl"]["said"]) == ("left out", "not installed: trl")


def test_a_part_without_time_is_left_out_and_the_page_is_there(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    outcomes, page = run(tmp_path, monkeypatch, "smollm2", "--minutes", "0")
    assert outcomes["smollm2"]["state"] == "left out"
    assert outcomes["smollm2"]["said"] in page


def test_without_a_gpu_the_report_suggests_the_cpu_mode(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    if torch.cuda.is_available():
        pytest.skip("there is a GPU")
    monkeypatch.setattr(sys, "argv", ["report"])
    with pytest.raises(SystemExit):
        report.main()
    assert "--device cpu --tiny" in capsys.readouterr().err


def test_unpacked_wheels_can_be_imported(tmp_path: Path) -> None:
    with ZipFile(tmp_path / "some-1-py3-none-any.whl", "w") as wheel:
        wheel.writestr("some/__init__.py", "x = 1")
    report.unpack_wheels(tmp_path, tmp_path / "carried")
    assert (tmp_path / "carried" / "some" / "__init__.py").read_text() == "x = 1"
    report.unpack_wheels(None, tmp_path / "none")


def test_packed_and_padded_updates_are_the_same_update() -> None:
    groups = make_random_groups(draw_response_lengths(8, 24), prompt=3, vocabulary=500, n=4)
    found = []
    for attention in (VARLEN_ATTENTION, PADDED):
        rig = build_benchmark_trainer(TINY, "cpu", 24, attention=attention)
        with flash_kernel_on_cpu():
            scores = rig.score(groups)
            found.append([rig.engine.update(make_single_mini_batch(groups), scores, GRPO, lr=1e-3) for _ in range(2)])
    for packed, padded in zip(*found, strict=True):
        for key in (keys.ACTOR_PG_LOSS, keys.ACTOR_KL_LOSS, keys.ACTOR_GRAD_NORM):
            assert packed[key] == pytest.approx(padded[key], rel=1e-4, abs=1e-6)


def test_trials_that_share_a_gpu_all_fit_on_it() -> None:
    assert 0.99 < TRIALS_PER_GPU * trial_gpu_resources("cuda")["gpus"] <= 1


def test_a_gpu_is_compared_with_its_published_flops(monkeypatch: pytest.MonkeyPatch) -> None:
    for name, key in (("NVIDIA L40S", "l40s-48gb"), ("NVIDIA L4", "l4-24gb"), ("NVIDIA H200", "h200-141gb")):
        monkeypatch.setattr(torch.cuda, "get_device_name", lambda name=name: name)
        assert find_published_flops("cuda") == ACCELERATORS[key].tflops * 1e12


def test_vllm_can_start_twice_before_the_time_is_up() -> None:
    """A first start takes a minute: vLLM compiles and warms up."""
    assert list(report.PARTS)[-1] == "engines"
    before = sum(part.seconds for part in list(report.PARTS.values())[:-1])
    assert min(report.PARTS["engines"].seconds, 600 - before) >= 120


def test_an_operation_without_a_deterministic_kernel_does_not_end_the_comparison(
    monkeypatch: pytest.MonkeyPatch, run_module: RunModule, tmp_path: Path
) -> None:
    """On a GPU `cumsum` is one, which sampling needs; on a CPU `put_` is."""

    def step(device: str, tiny: bool) -> tuple[float, list[tuple[int, ...]], list[torch.Tensor]]:
        weights = torch.zeros(3).put_(torch.tensor([1]), torch.tensor([2.0]))
        return 0.5, [(1,)], [weights]

    monkeypatch.setattr(repeats, "run_seeded_step", step)
    with pytest.warns(UserWarning, match="does not have a deterministic implementation"):
        run_module("benchmarks.gpu.repeats", "--device", "cpu", "--tiny", "--json", str(tmp_path / "found.json"))
    found = {what: value for what, value, _ in json.loads((tmp_path / "found.json").read_text())}
    assert found["deterministic algorithms: the same weights to the bit"] == "yes"


def test_gpu_test_files_are_found() -> None:
    assert "tests/trainer/test_gpu.py" in list_gpu_test_files()

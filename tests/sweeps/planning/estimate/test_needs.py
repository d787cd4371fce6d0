"""What a dry run tells of memory, time and of what this machine lacks; what a GPU scale does without a GPU."""

from collections.abc import Callable
from io import StringIO
from pathlib import Path

import pytest
import torch
from rich.console import Console

from minrl.config.compose import compose
from minrl.config.machine import check_enough_gpus, describe_slow_bfloat16
from minrl.core.errors import ConfigError, MissingError
from minrl.core.machine_check import format_bytes
from minrl.sweeps.file.spec import GpuPrice, load_spec
from minrl.sweeps.planning.estimate.needs import describe_disk_needs, group_variants_by_estimate, print_setting_warnings
from minrl.sweeps.planning.estimate.totals import describe_gpu_cost, forecast_sweep_totals
from minrl.sweeps.planning.trials import expand_to_trials

WriteSpec = Callable[..., Path]
Minrl = Callable[..., tuple[int, str]]

without_gpu = pytest.mark.skipif(torch.cuda.is_available(), reason="there is a GPU here")


def test_variants_with_equal_estimates_are_printed_once(write_spec: WriteSpec) -> None:
    trials = expand_to_trials(load_spec(write_spec(seeds=[0, 1], axes={"rollout.n": [4, 8]})))
    needs = group_variants_by_estimate(trials)
    assert sorted(needs.values()) == [
        ["grpo-n=4", "raft-n=4"],
        ["grpo-n=8", "raft-n=8"],
    ]
    assert [found.work.responses for found in needs] == [32, 64]


def test_gpu_hours_are_those_of_all_ranks_of_all_trials(write_spec: WriteSpec, tmp_path: Path) -> None:
    """By the estimate, where no trial has ended here."""
    engine = ["engine=deepspeed", "engine.ranks=2", "resources.gpus=1", "resources.accelerator=a10g-24gb"]
    common = ["trainer.steps=100", *engine]
    variants = {"grpo": ["algorithm=grpo"], "no_std": ["algorithm=grpo", "algorithm.normalize=none"]}  # equal work
    spec = write_spec(variants=variants, seeds=[0, 1], scale="tiny", overrides=common)
    trials = expand_to_trials(load_spec(spec), missing=[])
    assert len(trials) == 4
    ((found, _),) = group_variants_by_estimate(trials).items()
    assert found.seconds is not None
    bases = len({trial.base for trial in trials})
    seconds = 4 * found.seconds.trial + bases * found.seconds.base
    assert forecast_sweep_totals(trials).gpu_hours == pytest.approx(2 * seconds / 3600)
    on_cpu = expand_to_trials(load_spec(write_spec()))
    assert describe_gpu_cost(on_cpu, group_variants_by_estimate(on_cpu), tmp_path) is None
    assert GpuPrice(2.5, "EUR").format_cost(3) == "7.50 EUR"
    assert GpuPrice(2.5, "EUR").format_cost(1000) == "2,500 EUR"


def test_a_sweep_s_disk_space_is_added_up(write_spec: WriteSpec) -> None:
    trials = expand_to_trials(
        load_spec(write_spec(seeds=[0, 1], overrides=["trainer.steps=10", "trainer.checkpoint_every=2"]))
    )
    needs = group_variants_by_estimate(trials)
    [disk] = {found.disk for found in needs}
    most = len(trials) * disk.after + 2 * disk.state  # two run, with a second checkpoint each

    [line] = describe_disk_needs(trials, needs, 2)
    assert f"{format_bytes(len(trials) * disk.after)} in all, and up to {format_bytes(most)}" in line


@pytest.mark.parametrize(("gpus", "accelerator"), [(0, None), (1, "l4-24gb")])
def test_only_a_trial_that_reserves_a_gpu_is_planned_for_one(write_spec, gpus, accelerator):
    spec = write_spec(overrides=["resources.accelerator=l4-24gb", f"resources.gpus={gpus}"])
    assert {need.accelerator for need in group_variants_by_estimate(expand_to_trials(load_spec(spec)))} == {accelerator}


@without_gpu
def test_a_gpu_scale_is_rejected_on_a_machine_without_one_and_nothing_is_written(
    minrl: Minrl, write_spec: WriteSpec, tmp_path: Path
) -> None:
    spec = write_spec(scale="small", overrides=[])
    before = set(tmp_path.rglob("*"))
    for command in (("sweep", str(spec)), ("train", "scale=small")):
        code, output = minrl(*command)
        assert code == 2
        assert "the trial needs resources.gpus=1, and this machine has none" in output
    assert set(tmp_path.rglob("*")) == before


@without_gpu
def test_a_dry_run_of_a_gpu_scale_says_what_it_needs_and_what_this_machine_lacks(
    minrl: Minrl, write_spec: WriteSpec, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("huggingface_hub.constants.HF_HUB_OFFLINE", True)
    overrides = ["model=qwen2_5_math_1_5b", "resources.accelerator=a10g-24gb"]
    spec = write_spec(scale="small", overrides=overrides)
    before = set(tmp_path.rglob("*"))
    code, output = minrl("sweep", str(spec), "--dry-run", "--details")
    assert code == 0, output
    assert "1.544 G" in output  # parameters
    assert "of one a10g-24gb" in output
    assert "does not fit: a trial needs " in output
    assert "GiB, and one a10g-24gb has 22.5 GiB. It fits with engine." in output
    assert "a trial takes about " in output
    assert "not on this machine: model.path='Qwen/Qwen2.5-Math-1.5B' is not a folder here" in output
    assert "not on this machine: the trial needs resources.gpus=1" in output
    assert "nothing was written" in output
    assert set(tmp_path.rglob("*")) == before


@without_gpu
def test_a_run_of_several_ranks_needs_a_gpu_for_each(write_spec: WriteSpec) -> None:
    overrides = ["resources.gpus=1", "engine=deepspeed", "engine.ranks=4"]
    config = expand_to_trials(load_spec(write_spec(overrides=overrides)))[0].config
    with pytest.raises(MissingError, match=r"resources\.gpus=1 on each of engine\.ranks=4, and this machine has none"):
        check_enough_gpus(config)


def test_missing_inputs_raise_unless_they_are_collected(write_spec: WriteSpec) -> None:
    spec = load_spec(write_spec(overrides=["model.path=nobody/has-this-model"]))
    with pytest.raises(ConfigError, match="is not a folder here, and the Hugging Face Hub"):
        expand_to_trials(spec)
    missing: list[str] = []
    assert len(expand_to_trials(spec, missing=missing)) == 2
    assert len(missing) == 1  # once, though two variants lack it
    with pytest.raises(ConfigError, match="unknown task"):
        expand_to_trials(load_spec(write_spec(overrides=["task.name=nowhere"])), missing=missing)


def test_bfloat16_on_an_unsupported_cpu_warns_once(write_spec: WriteSpec, monkeypatch: pytest.MonkeyPatch) -> None:
    trials = expand_to_trials(load_spec(write_spec(overrides=["engine.dtype=bfloat16"], seeds=[0, 1])))
    for can, count in ((False, 1), (True, 0)):
        monkeypatch.setattr("minrl.config.machine.cpu_supports_bfloat16", lambda can=can: can)
        console = Console(file=StringIO(), width=200)
        print_setting_warnings(trials, console)
        assert console.file.getvalue().count("warning: engine.dtype=bfloat16 is slower than float32") == count
    monkeypatch.setattr("minrl.config.machine.cpu_supports_bfloat16", lambda: False)
    assert describe_slow_bfloat16(compose(["scale=smollm2_135m"])) is None
    assert describe_slow_bfloat16(compose(["engine.dtype=bfloat16", "resources.gpus=1"])) is None

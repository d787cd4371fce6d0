"""`minrl sweep --dry-run --machine`: a plan for GPUs that are not here."""

import re
from collections.abc import Callable
from pathlib import Path

import pytest

from minrl.config.accelerators import identify_accelerator
from minrl.core.durations import format_duration
from minrl.sweeps.file.spec import load_spec
from minrl.sweeps.planning.estimate.needs import group_variants_by_estimate
from minrl.sweeps.planning.trials import expand_to_trials
from tests.mock_gpus import MockGpus

WriteSpec = Callable[..., Path]
Minrl = Callable[..., tuple[int, str]]

ON_A_GPU = ["trainer.steps=9000", "evaluation.every=900", "evaluation.final_k=null", "resources.accelerator=l4-24gb"]


def plan(minrl: Minrl, spec: Path, machine: str) -> str:
    code, output = minrl("sweep", str(spec), "--dry-run", "--machine", machine)
    assert code == 0, output
    return output


def test_it_shows_how_many_trials_run_at_a_time_and_how_long_all_take(minrl: Minrl, write_spec: WriteSpec) -> None:
    """Of four variants and seeds two run at a time, for twice as long as one."""
    variants = {"grpo": ["algorithm=grpo"], "no_std": ["algorithm=grpo", "algorithm.normalize=none"]}  # equal work
    spec = write_spec(
        variants=variants, seeds=[0, 1], overrides=ON_A_GPU, resources={"gpus": 1}, price="2 EUR", concurrency=None
    )
    before = set(spec.parent.rglob("*"))
    output = plan(minrl, spec, "2xL4")
    assert "2 x l4-24gb: 2 of 4 trials run at a time" in output
    ((found, _),) = group_variants_by_estimate(expand_to_trials(load_spec(spec), missing=[])).items()
    assert found.seconds is not None
    parts = found.seconds.start + 9000 * found.seconds.step + 11 * found.seconds.evaluation + found.seconds.saving
    assert found.seconds.trial == pytest.approx(parts)
    hours = 4 * found.seconds.trial / 3600
    assert found.seconds_range is not None
    low, high = (4 * seconds.trial / 3600 for seconds in found.seconds_range)
    assert f"4 trials to run take about {format_duration(2 * found.seconds.trial)}; " in output
    assert f"{low:.1f} to {high:.1f} GPU-hours ({hours:.1f} expected)" in output
    assert f"{2 * low:.2f} EUR to {2 * high:.2f} EUR" in output
    assert "The range is an estimate" in output
    assert "not on this machine" not in output
    assert set(spec.parent.rglob("*")) == before


def test_the_named_machine_replaces_the_scale_s_own(minrl: Minrl, write_spec: WriteSpec) -> None:
    spec = write_spec(overrides=ON_A_GPU, resources={"gpus": 1})
    assert "on each h200-141gb" in plan(minrl, spec, "8xH200")
    assert "8 x h200-141gb: 1 of 2 trials run at a time" in plan(minrl, spec, "8xH200"), "concurrency: 1"


def test_trials_that_share_a_gpu_are_as_many_as_fit(minrl: Minrl, write_spec: WriteSpec) -> None:
    """Ray would start twenty of them on 24 GB, where each process needs 2 GB besides its models."""
    spec = write_spec(seeds=list(range(20)), overrides=ON_A_GPU, resources={"gpus": 0.05}, concurrency=None)
    output = plan(minrl, spec, "1x4090")
    (number,) = re.findall(r"20 trials do not fit on one GPU, so minrl runs (\d+) at a time there", output)
    assert 5 < int(number) < 12
    assert f"{number} of 40 trials run at a time, up to {number} on each GPU" in output
    assert re.search(r"take about .* min to .* min, because trials that share a GPU slow each other; at most", output)


@pytest.mark.parametrize(
    ("overrides", "resources", "says"),
    [
        ([], {}, "they train toy models. For a real model, add --scale with one of paper_24gb"),
        (
            ["model.path=org/model"],
            {},
            "the trials do not use the GPUs of 2 x l4-24gb: set resources: {gpus: 1} in the sweep file",
        ),
        (
            ["engine=deepspeed", "engine.ranks=4"],
            {"gpus": 1},
            "a trial needs 4 GPUs, and 2 x l4-24gb has 2: set engine.ranks=2",
        ),
    ],
)
def test_a_machine_that_does_not_fit_the_trials_is_a_warning(
    overrides: list[str], resources: dict[str, int], says: str, minrl: Minrl, write_spec: WriteSpec
) -> None:
    assert says in plan(minrl, write_spec(overrides=overrides, resources=resources), "2xL4")


def test_an_unknown_machine_is_one_error(minrl: Minrl, write_spec: WriteSpec) -> None:
    spec = str(write_spec())
    code, output = minrl("sweep", spec, "--dry-run", "--machine", "8xH1000")
    assert (code, output.count("\n")) == (2, 1)
    assert output.startswith("error: unknown GPU 'H1000': use one of rtx3090-24gb, ")
    assert minrl("sweep", spec, "--machine", "8xH100") == (
        2,
        "error: --machine needs --dry-run: it plans a sweep for another machine\n",
    )


@pytest.mark.parametrize(
    ("name", "mib", "options", "expected"),
    [
        ("NVIDIA GeForce RTX 4090", 24564, ["--details"], "on each rtx4090-24gb"),
        ("NVIDIA GeForce RTX 4090", 24564, [], "planned for this machine's GPU, NVIDIA GeForce RTX 4090"),
        ("NVIDIA GeForce RTX 4090", 24564, ["--machine", "1xH100"], "on each h100-80gb"),
        ("Unknown", 24564, [], "and fits"),
        ("Unknown", 512, [], "does not fit"),
        ("NVIDIA GB10", "[N/A]", [], "--machine"),
    ],
)
def test_a_dry_run_plans_for_the_gpus_that_it_finds(
    name, mib, options, expected, minrl, write_spec, tmp_path, monkeypatch
):
    MockGpus(tmp_path, monkeypatch).show(0, name=name, total=mib)
    code, output = minrl("sweep", str(write_spec(overrides=ON_A_GPU, resources={"gpus": 1})), "--dry-run", *options)
    assert (code, expected in output) == (0, True), output


@pytest.mark.parametrize(
    ("name", "mib", "key"),
    [
        ("NVIDIA A100-SXM4-40GB", 40960, "a100-40gb"),
        ("NVIDIA A100 80GB PCIe", 81920, "a100-80gb"),
        ("NVIDIA RTX A6000", 46068, "rtxa6000-48gb"),
        ("NVIDIA H200", 143771, "h200-141gb"),
        ("NVIDIA H100 NVL", 95830, None),
        ("NVIDIA GeForce RTX 4090 Laptop GPU", 16376, None),
        ("NVIDIA L40", 46068, None),
    ],
)
def test_a_gpu_is_known_by_its_name_and_its_memory(name, mib, key):
    assert identify_accelerator(name, mib / 1024) == key

"""Trials that share a GPU reserve what they need of its memory, so that Ray starts as many as fit."""

from collections.abc import Callable
from io import StringIO
from pathlib import Path

import pytest
from rich.console import Console

from minrl.core.gpus import read_gpu_memory_gib
from minrl.sweeps.file.spec import load_spec
from minrl.sweeps.planning.estimate import gpu_sharing
from minrl.sweeps.planning.estimate.gpu_sharing import choose_gpu_reservations
from minrl.sweeps.planning.trials import PlannedTrial, expand_to_trials

WriteSpec = Callable[..., Path]


def reserved(
    trials: list[PlannedTrial], memory: float | None, monkeypatch: pytest.MonkeyPatch
) -> tuple[set[float], str]:
    """What the trials reserve where GPUs have so much memory, and what is printed."""
    monkeypatch.setattr(gpu_sharing, "read_gpu_memory_gib", lambda: memory)
    printed = StringIO()
    found = choose_gpu_reservations(trials, on_cluster=False, console=Console(file=printed, width=200))
    assert found.keys() == {trial.identity.trial_id for trial in trials}
    return set(found.values()), printed.getvalue()


def test_fewer_trials_start_on_a_gpu_that_is_too_small_for_all(
    write_spec: WriteSpec, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A toy trial needs little more than the 2 GiB that each process has for itself."""
    trials = expand_to_trials(load_spec(write_spec(resources={"gpus": 0.1})), missing=[])
    assert reserved(trials, 80, monkeypatch) == ({0.1}, "")
    ((share,), said) = reserved(trials, 10, monkeypatch)
    assert 0.2 < share < 0.25
    assert (
        said
        == "10 trials do not fit on one GPU of 10 GiB: 4 at a time run there. `--dry-run` shows settings that help\n"
    )
    assert reserved(trials, 1, monkeypatch)[0] == {1.0}


def test_nothing_changes_for_trials_with_whole_gpus_or_none_and_for_unknown_gpus(
    write_spec: WriteSpec, monkeypatch: pytest.MonkeyPatch
) -> None:
    for gpus, memory in ((0, 1), (1, 1), (0.1, None)):
        trials = expand_to_trials(load_spec(write_spec(resources={"gpus": gpus})), missing=[])
        assert reserved(trials, memory, monkeypatch) == ({gpus}, "")


def test_on_a_cluster_gpu_memory_comes_from_the_accelerator_type(write_spec: WriteSpec) -> None:
    overrides = ["resources.accelerator=l4-24gb"]
    trials = expand_to_trials(load_spec(write_spec(resources={"gpus": 0.05}, overrides=overrides)), missing=[])
    found = choose_gpu_reservations(trials, on_cluster=True, console=Console(file=StringIO()))
    assert all(2 / 22.5 < share < 3 / 22.5 for share in found.values())


def test_the_driver_gives_the_memory_of_the_largest_gpu(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("CUDA_VISIBLE_DEVICES", raising=False)
    answers = {("24564", "81559"): 81559 / 1024, (): None, ("[N/A]",): None}
    for answer, memory in answers.items():

        class Answered:
            stdout = "".join(f"{index}, GPU-{index}, {total}, 0, NVIDIA\n" for index, total in enumerate(answer))

        monkeypatch.setattr("subprocess.run", lambda *_, **__: Answered)
        assert read_gpu_memory_gib() == memory

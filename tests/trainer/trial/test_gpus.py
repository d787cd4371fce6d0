"""Two runners of one machine share a GPU only if both trials have room there."""

import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from types import SimpleNamespace

import pytest

from minrl.api.single_trial import train_single_trial
from minrl.core.errors import ConfigError
from minrl.core.gpus import name_gpus_by_number
from minrl.core.locks import hold_file_lock
from minrl.records.owner import SUBPROCESS_LOCK_FILE
from minrl.sweeps.running import single_trial
from minrl.trainer.trial import gpus
from minrl.trainer.trial.gpus import (
    VISIBLE_DEVICES_VARIABLE,
    MachineGpus,
    hold_gpus,
    list_visible_gpus,
    release_gpus,
    use_reserved_gpus,
)
from tests.mock_gpus import LOST, MockGpus

TRIAL, OTHER = Path("morning/grpo-seed0-1234abcd"), Path("noon/grpo-seed0-1234abcd")


@pytest.fixture
def uses(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The list of what is used, on a machine with GPUs 2 and 3 whose driver does not answer."""
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setenv(VISIBLE_DEVICES_VARIABLE, "2,3")
    return tmp_path / f"minrl-gpus-{os.getuid()}" / "reservations.json"


@contextmanager
def run_process(call: str) -> Iterator[None]:
    """Another process makes a call of `gpus`, and is killed after the block."""
    code = f"from pathlib import Path; from minrl.trainer.trial.gpus import *; print(bool({call}), flush=True); input()"
    with subprocess.Popen([sys.executable, "-c", code], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        try:
            assert process.stdout.readline() == b"True\n"
            yield
        finally:
            process.kill()


@pytest.mark.parametrize(
    ("others", "gpus", "ranks", "shown"),
    [
        ({}, 1, 1, "2"),
        ({}, 1, 2, "2,3"),
        ({"_2": 1.0}, 1, 1, "3"),
        ({"_2": 0.5, "_3": 1.0}, 0.5, 1, "2"),
        ({"_2": 0.25}, 0.25, 1, "3"),
        ({"_2": 0.5}, 1, 2, None),
        ({"_2": 0.75, "_3": 0.75}, 0.5, 1, None),
    ],
)
def test_a_trial_sees_gpus_with_room(
    others: dict[str, float], gpus: float, ranks: int, shown: str | None, uses: Path
) -> None:
    for gpu, share in others.items():
        assert MachineGpus().reserve(Path(f"other/grpo{gpu}-1234abcd"), share, among=[gpu[1:]])
    devices = MachineGpus().reserve(TRIAL, gpus, ranks)
    assert devices == (shown and tuple(shown.split(",")))
    release_gpus(TRIAL)
    assert MachineGpus().reserve(OTHER, gpus, ranks) == devices


def test_the_gpus_of_a_dead_worker_are_free(uses: Path) -> None:
    with run_process(f"MachineGpus().reserve(Path('{OTHER}'), 1, 2)"):
        assert MachineGpus().reserve(TRIAL, 1) is None
    assert MachineGpus().reserve(TRIAL, 1, 2)


def test_a_gpu_is_taken_until_the_last_process_of_its_trial_has_ended(uses, tmp_path, monkeypatch) -> None:
    os.environ[VISIBLE_DEVICES_VARIABLE] = "2"
    monkeypatch.setenv(gpus.RESERVED_VARIABLE, str(TRIAL))  # as a further rank inherits it
    assert MachineGpus().reserve(TRIAL, 1, 1)
    with ExitStack() as rank:
        with run_process(f"use_reserved_gpus(Path('{TRIAL}'), ['2'], Path('{tmp_path}'))"):
            release_gpus(TRIAL)
            assert MachineGpus().reserve(OTHER, 1, 1) is None
            rank.enter_context(run_process("keep_gpus_reserved()"))
        assert "morning/grpo-seed0" in MachineGpus().describe_waiting()
    with hold_file_lock(tmp_path / SUBPROCESS_LOCK_FILE):  # the trial's process is dead, and its command still saves
        assert MachineGpus().reserve(OTHER, 1, 1) is None
    assert MachineGpus().reserve(OTHER, 1, 1) == ("2",)
    assert not use_reserved_gpus(TRIAL, ["2"], tmp_path)


@pytest.mark.parametrize("content", ["", "{}", "[]", '{"uses": [{"gpu": "2"}], "freed_at": {}}'])
def test_a_corrupted_list_of_reservations_starts_anew(content, uses):
    uses.parent.mkdir()
    uses.write_text(content)
    assert [MachineGpus().reserve(holder, 2) for holder in (TRIAL, OTHER)] == [("2", "3"), None]


def test_one_rank_can_reserve_two_gpus(uses):
    assert MachineGpus().reserve(TRIAL, 2, 1) == ("2", "3")


@pytest.fixture
def mock(tmp_path, monkeypatch):
    return MockGpus(tmp_path, monkeypatch)


@pytest.mark.parametrize(
    ("variable", "ids"),
    [
        (None, ["GPU-0abc", "GPU-2abc"]),
        ("2", ["GPU-2abc"]),
        ("GPU-2a, 0", ["GPU-2abc", "GPU-0abc"]),
        ("0,-1,2", ["GPU-0abc"]),
        ("0,7,2", ["GPU-0abc"]),
        ("GPU-,0", []),
        ("MIG-77", ["MIG-77"]),
    ],
)
def test_gpus_have_the_ids_that_the_driver_gives_even_if_one_is_lost(variable, ids, mock, monkeypatch):
    mock.show(0, LOST, 0)
    if variable:
        monkeypatch.setenv(VISIBLE_DEVICES_VARIABLE, variable)
    assert list(list_visible_gpus()) == ids


@pytest.mark.parametrize(
    ("order", "answer", "first"), [(None, [], 1), (None, ["GPU-2abc", "GPU-0abc"], 2), ("PCI_BUS_ID", [], 0)]
)
def test_a_number_means_the_gpu_that_cuda_would_take(order, answer, first, mock, monkeypatch):
    mock.show_unequal(2048, 24000, 12000)
    monkeypatch.setattr("minrl.core.gpus._ask_cuda_order", lambda: answer)
    monkeypatch.setenv(VISIBLE_DEVICES_VARIABLE, "0")
    if order:
        monkeypatch.setenv("CUDA_DEVICE_ORDER", order)
    assert MachineGpus().reserve(TRIAL, 1) == (f"GPU-{first}abc",)


def test_programs_that_reject_uuids_get_the_same_gpus_by_number(mock):
    mock.show_unequal(2048, 24000, 12000)
    name_gpus_by_number(variables := {VISIBLE_DEVICES_VARIABLE: "GPU-2abc,GPU-1abc"})
    assert variables == {VISIBLE_DEVICES_VARIABLE: "2,1", "CUDA_DEVICE_ORDER": "PCI_BUS_ID"}
    name_gpus_by_number(variables := {VISIBLE_DEVICES_VARIABLE: "MIG-GPU-2abc/1/0"})
    assert variables == {VISIBLE_DEVICES_VARIABLE: "MIG-GPU-2abc/1/0"}


@pytest.mark.parametrize(
    ("share", "needed_gib", "taken"),
    [(1, None, "21"), (1, 1, "210"), (1, 20, "2"), (1, 30, "2"), (0.25, 10, "212")],
)
def test_trials_wait_for_a_gpu_that_is_large_enough(share, needed_gib, taken, mock):
    mock.show_unequal(2048, 12000, 24000)
    machine, holders = MachineGpus(), [Path(f"week/grpo-{seed}") for seed in range(6)]
    devices = [machine.reserve(each, share, 1, None, lambda gib: needed_gib and needed_gib / gib) for each in holders]
    assert list(filter(None, devices)) == [(f"GPU-{number}abc",) for number in taken]


@pytest.mark.parametrize(
    ("used", "share", "devices", "filled"),
    [
        ((23100, 0), 1, ("GPU-1abc",), ["0"]),
        ((900, 0), 1, ("GPU-0abc",), []),  # a desktop
        (("[N/A]", "[Insufficient Permissions]"), 1, ("GPU-0abc",), []),
        ((9000, 23100), 1, None, ["0", "1"]),
        ((9000, 23100), 0.5, ("GPU-0abc",), ["1"]),
    ],
)
def test_a_gpu_that_others_fill_is_skipped(used, share, devices, filled, mock):
    mock.show(*used)
    machine = MachineGpus()
    assert (machine.reserve(TRIAL, share), list(machine.describe_filled())) == (devices, filled)


def test_a_filled_gpu_is_used_once_it_is_free_or_on_request(mock, monkeypatch):
    mock.show(23100, 23100)
    machine = MachineGpus()
    assert machine.reserve(TRIAL, 1) is None
    assert all(f"GPU {number}" in machine.describe_waiting() for number in "01")
    mock.show(23100, 0)
    assert machine.reserve(TRIAL, 1) == ("GPU-1abc",)
    monkeypatch.setenv(gpus.SHARE_VARIABLE, "1")
    assert MachineGpus().reserve(OTHER, 1) == ("GPU-0abc",)


def test_the_memory_of_minrls_trials_is_not_that_of_other_programs(mock, monkeypatch):
    mock.show(0)
    machine = MachineGpus()
    assert machine.reserve(TRIAL, 0.5)
    mock.show(15000)
    assert machine.reserve(OTHER, 0.5)
    for holder in (TRIAL, OTHER):
        release_gpus(holder)
    assert (machine.reserve(TRIAL, 1), machine.filled) == (None, {})
    monkeypatch.setattr(gpus, "RELEASE_DELAY_S", 0.0)
    assert (machine.reserve(TRIAL, 1), list(machine.filled)) == (None, ["0"])


def test_the_share_of_other_programs_counts_for_each_further_trial(mock):
    mock.show(12000)
    machine = MachineGpus()
    assert [bool(machine.reserve(Path(f"week/grpo-{seed}"), 0.25)) for seed in range(3)] == [True, True, False]


def test_a_command_waits_for_a_gpu_and_holds_it(mock, monkeypatch, capsys):
    mock.show(0, 23100)
    MachineGpus().reserve(TRIAL, 1)
    monkeypatch.setattr(gpus, "time", SimpleNamespace(**vars(time) | {"sleep": lambda _: mock.show(0, 0)}))
    with hold_gpus("train", 1):
        assert os.environ[VISIBLE_DEVICES_VARIABLE] == "GPU-1abc"
        assert "minrl train" in MachineGpus().describe_waiting()
        with hold_gpus("evaluate", 1):  # as a custom trainer may call it
            assert MachineGpus().reserve(OTHER, 1) is None
    assert "morning/grpo-seed0" in capsys.readouterr().err
    assert MachineGpus().reserve(OTHER, 1) == ("GPU-1abc",)


@pytest.mark.parametrize(("share", "ranks"), [(0, 1), (1, 3)])
def test_a_command_does_not_wait_for_gpus_that_it_cannot_or_need_not_have(share, ranks, mock):
    with hold_gpus("train", share, ranks):
        assert VISIBLE_DEVICES_VARIABLE not in os.environ


@pytest.mark.parametrize(("small_mib", "chosen"), [(3000, "GPU-0abc"), (1500, "GPU-1abc")])
def test_train_takes_a_small_gpu_only_if_its_trial_fits_there(small_mib, chosen, mock, monkeypatch, tmp_path):
    def check(config):
        raise ConfigError(os.environ[VISIBLE_DEVICES_VARIABLE])

    mock.show_unequal(small_mib, 24000)  # a toy trial needs a little more than 2 GiB
    assert MachineGpus().reserve(TRIAL, 1) == ("GPU-1abc",)
    monkeypatch.setattr(gpus, "time", SimpleNamespace(**vars(time) | {"sleep": lambda _: release_gpus(TRIAL)}))
    monkeypatch.setattr(single_trial, "make_local_preflight_checks", lambda runs_dir: [check])
    with pytest.raises(ConfigError, match=f"^{chosen}$"):
        train_single_trial(["resources.gpus=1"], None, tmp_path, None, offline=True)


def test_train_has_its_gpu_before_a_check_can_start_cuda(mock, monkeypatch, tmp_path):
    def check(config):
        raise ConfigError(os.environ[VISIBLE_DEVICES_VARIABLE])

    mock.show(23100, 0)
    monkeypatch.setattr(single_trial, "make_local_preflight_checks", lambda runs_dir: [check])
    with pytest.raises(ConfigError, match=r"^GPU-1abc$"):
        train_single_trial(["resources.gpus=1"], None, tmp_path, None, offline=True)
    assert MachineGpus().reserve(OTHER, 1) == ("GPU-1abc",)


def test_no_gpu_is_blocked_before_the_first_attempt(uses: Path) -> None:
    assert not MachineGpus().is_blocked

"""Which job starts when: by concurrency, cores, memory and GPUs, and after a new submission."""

from types import SimpleNamespace

import pytest

from minrl.core.host import HostMemory
from minrl.core.machine_check import GIB
from minrl.sweeps.progress import notifications
from minrl.sweeps.ray_tune import scheduling
from minrl.sweeps.storage.stopping import add_stop_line
from minrl.trainer.trial.gpus import MachineGpus, release_gpus
from tests.sweeps.without_ray import recorded

ROOM_FOR_THREE = HostMemory(20 * GIB, 5.5 * GIB)  # Ray keeps 1 GiB free, and takes 1 GiB with the driver


def names(jobs):
    return [job.identity.run_name for job in jobs]


@pytest.mark.parametrize("address", [None, "head:6379"])
@pytest.mark.parametrize("concurrency", [1, 2])
def test_exactly_as_many_trials_run_as_concurrency_allows(lab, concurrency, address):
    lab.open(seeds=4, concurrency=concurrency, address=address)
    running = lab.start_all()
    assert names(running) == [f"grpo-seed{seed}" for seed in range(concurrency)]
    lab.complete(running[0])
    assert names(lab.start_all()) == [f"grpo-seed{concurrency}"]


@pytest.mark.parametrize(("cpus", "address", "expected"), [(3, None, 2), (1.6, None, 5), (3, "head:6379", 6)])
def test_cores_limit_trials_only_on_this_machine(lab, cpus, address, expected):
    lab.open(f"resources.cpus={cpus}", seeds=6, address=address)
    running = lab.start_all()
    assert len(running) == expected
    lab.complete(running[0])
    assert len(lab.start_all()) == (address is None)


@pytest.mark.parametrize(("available", "expected"), [(5.5, 3), (4.9, 2), (0.5, 1)])
def test_the_available_memory_limits_trials_and_one_line_says_so(lab, available, expected):
    lab.memory = HostMemory(20 * GIB, available * GIB)
    lab.open(seeds=4)
    assert len(lab.start_all()) == expected
    [line] = lab.output.getvalue().splitlines()
    assert line.startswith(f"{expected} trial")
    assert "instead of 4" in line


@pytest.mark.parametrize(
    ("keys", "expected"),
    [({"concurrency": 4}, 4), ({"address": "head:6379"}, 5), ({"seeds": 3}, 3), ({"resources": {"cpus": 4}}, 2)],
)
def test_memory_is_not_mentioned_if_something_else_decides(lab, keys, expected):
    lab.memory = ROOM_FOR_THREE
    lab.open(**{"seeds": 5} | keys)
    assert len(lab.start_all()) == expected
    assert not lab.output.getvalue()


def test_base_models_share_the_memory_with_trials(lab):
    lab.memory = ROOM_FOR_THREE
    lab.open(seeds=5)
    assert (lab.bases.max_running, len(lab.base_devices)) == (3, 5)
    lab.bases.num_running = 2
    running = lab.start_all()
    assert (len(running), lab.bases.max_running) == (1, 2)
    lab.bases.num_running = 0
    running += lab.start_all()
    assert (len(running), lab.bases.max_running) == (3, 1)
    for job in running:
        lab.complete(job)
    assert lab.bases.max_running == 3


def test_a_later_submission_counts_the_memory_of_running_trials_once(lab):
    lab.memory = ROOM_FOR_THREE
    schedule = lab.open(seeds=2)
    lab.start_all()
    lab.memory = HostMemory(20 * GIB, 3.5 * GIB)
    lab.submit(seeds=6)
    schedule.follow()
    assert names(lab.start_all()) == ["grpo-seed2"]
    lab.submit(seeds=6, concurrency=5)
    schedule.follow()
    assert (len(lab.start_all()), lab.bases.max_running) == (2, 5)


def test_trials_wait_for_a_gpu_and_others_pass_them(lab):
    schedule = lab.open(variants={"gpu": ["resources.gpus=1"], "on_cpu": ["algorithm=grpo"]})
    running = lab.start_all()
    assert [job.devices for job in running] == [("2",), (), ("3",), (), ()]
    assert [devices for devices in lab.base_devices if devices] == [("2",), ("3",)]
    assert "gpu-seed1" in schedule.queue.waiting_for
    lab.complete(running[2])
    assert schedule.start_next().devices == ("3",)
    assert not schedule.queue.waiting_for


def test_the_sweep_is_over_after_its_last_trial_unless_it_is_submitted_again(lab):
    schedule = lab.open(seeds=1)
    assert not schedule.is_over()
    [job] = lab.start_all()
    assert not schedule.is_over()
    lab.complete(job)
    lab.submit(seeds=2)
    assert not schedule.is_over()
    [job] = lab.start_all()
    lab.complete(job)
    assert job.identity.seed == 1
    assert schedule.is_over()


def test_a_stop_request_ends_the_schedule(lab):
    schedule = lab.open()
    with schedule.queue.stop.fresh_stop_file():
        add_stop_line(schedule.queue.stop.file)
        assert schedule.is_over()


def test_a_trial_that_has_finished_elsewhere_does_not_start(lab):
    schedule = lab.open(seeds=2)
    recorded(schedule.waiting[0])
    assert names(lab.start_all()) == ["grpo-seed1"]
    assert not schedule.waiting


def test_a_failed_trial_runs_again_only_after_a_submission_and_the_first_notifies(lab, monkeypatch):
    messages = []
    monkeypatch.setattr(notifications, "send_notification", lambda target, sweep, text: messages.append(text))
    schedule = lab.open(seeds=2)
    folders = [job.path.name for job in lab.start_all()]
    for folder in folders:
        schedule.finish(folder, "no memory")
    assert (schedule.errors, lab.start_all()) == (dict.fromkeys(folders, "no memory"), [])
    [message] = messages
    assert "grpo-seed0" in message
    lab.submit(seeds=2)
    schedule.follow()
    assert (len(lab.start_all()), schedule.errors) == (2, {})


def test_a_trial_that_waits_for_a_trunk_gives_way_for_a_while(lab):
    schedule = lab.open(seeds=2)
    first, _ = lab.start_all()
    schedule.finish(first.path.name, needs_new_process=True)
    assert not lab.start_all()
    lab.now += scheduling.TRUNK_RETRY_S
    assert lab.start_all() == [first]


def test_an_unfinished_trial_of_an_earlier_submission_continues_first(lab):
    schedule = lab.open(concurrency=2)
    first, _ = lab.start_all()
    lab.submit(concurrency=2)
    schedule.follow()
    schedule.finish(first.path.name)
    assert names(lab.start_all()) == ["grpo-seed0"]


def test_a_removed_trial_leaves_no_error(lab):
    schedule = lab.open(seeds=1)
    [job] = lab.start_all()
    lab.submit(seeds=1, variants={"raft": ["algorithm=raft"]})
    schedule.follow()
    schedule.finish(job.path.name, "stopped")
    assert (names(lab.start_all()), schedule.errors) == (["raft-seed0"], {})


def test_a_renamed_trial_waits_for_its_former_self_and_takes_its_result(lab):
    schedule = lab.open(seeds=1)
    [job] = lab.start_all()
    recorded(job)
    lab.submit(seeds=1, variants={"baseline": ["algorithm=grpo"]})
    schedule.follow()
    assert (lab.start_all(), names(schedule.waiting)) == ([], ["baseline-seed0"])
    schedule.finish(job.path.name)
    assert (lab.start_all(), schedule.waiting) == ([], [])


def test_a_submission_reaches_the_storage_and_mlflow(lab, monkeypatch):
    sent = []
    schedule = lab.open(with_nodes=SimpleNamespace(share_base_models=sent.extend))
    monkeypatch.setattr(schedule.queue, "send_plan_to_mlflow", lambda: sent.append("plan"))
    assert set(sent) == {job.base for job in schedule.waiting}
    lab.submit(seeds=4)
    schedule.follow()
    assert "plan" in sent


def test_gpus_of_another_sweep_are_looked_at_again_after_a_pause(lab, tmp_path):
    other = tmp_path / "other/grpo-seed0-1234abcd"
    MachineGpus().reserve(other, 1, 2)
    lab.open("resources.gpus=1")
    assert not lab.start_all()
    release_gpus(other)
    assert not lab.start_all()
    lab.now += scheduling.GPU_RETRY_S
    assert len(lab.start_all()) == 2

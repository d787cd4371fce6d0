"""Whole sweeps on a schedule with bad GPUs and broken variants. The test plays the trials."""

import time
from collections import Counter
from types import SimpleNamespace

import pytest

from minrl.sweeps.progress import notifications
from minrl.sweeps.ray_tune import scheduling
from minrl.sweeps.running import set_aside
from minrl.sweeps.running.start_log import describe_failed_starts, read_start_log
from minrl.sweeps.storage.bases import BaseModelError
from minrl.sweeps.storage.shared_folder import SharedFolder
from minrl.trainer.trial.gpus import VisibleGpu

TWO_VARIANTS = {"good": ["algorithm=grpo"], "broken": ["algorithm=raft"]}


@pytest.fixture
def open_sweep(lab, monkeypatch):
    def open_with(num_gpus, gpus=1, **keys):
        monkeypatch.setattr(
            "minrl.trainer.trial.gpus.list_visible_gpus", lambda: {n: VisibleGpu(n) for n in "0123"[:num_gpus]}
        )
        return lab.open(f"resources.gpus={gpus}", **keys)

    return open_with


def play(lab, fails, slow_start=False):
    """A failure comes at once, and a trial's end only when no other can start. Returns all attempts."""
    schedule, attempts, running = lab.schedule, [], []
    while not schedule.is_over():
        lab.now += scheduling.GPU_RETRY_S
        started = lab.start_all()
        attempts += started
        for job in started:
            if fails(job):
                schedule.finish(job.path.name, "no CUDA")
            else:
                running.append(job)
                if not slow_start:
                    schedule.record_step(job.path.name)
        if not started and not schedule.is_over():
            schedule.record_step(running[0].path.name)
            lab.complete(running.pop(0))
        assert len(attempts) < 100
    return attempts


def on(*bad):
    return lambda job: not set(bad).isdisjoint(job.devices)


def list_set_aside(schedule):
    return sorted(gpu for slot in schedule.queue.starts.history.find_set_aside().values() for gpu in slot.place.gpus)


@pytest.mark.parametrize("slow_start", [False, True])
@pytest.mark.parametrize(("num_gpus", "gpus", "bad"), [(2, 1, "0"), (3, 1, "01"), (2, 0.5, "1"), (3, 2, "0")])
def test_bad_gpus_cost_no_trial_and_are_set_aside(lab, open_sweep, num_gpus, gpus, bad, slow_start):
    schedule = open_sweep(num_gpus, gpus, seeds=6)
    attempts = play(lab, on(*bad), slow_start)
    assert (schedule.errors, sum(not on(*bad)(job) for job in attempts)) == ({}, 6)
    if gpus < 2:  # a new trial on several GPUs avoids a suspect one anyway
        assert list_set_aside(schedule) == list(bad)
    lines = list(describe_failed_starts(read_start_log(SharedFolder(attempts[0].path.parent))))
    assert all(any(f"GPU {gpu}" in line for line in lines) for gpu in bad)


def test_a_gpu_that_goes_bad_gets_two_more_trials_and_returns_with_a_submission(lab, open_sweep):
    schedule = open_sweep(2, seeds=8)
    attempts = play(lab, lambda job: job.identity.seed > 1 and on("0")(job))
    assert (schedule.errors, sum(map(on("0"), attempts))) == ({}, 3)
    lab.submit("resources.gpus=1", seeds=10)
    schedule.follow()
    assert [job.devices for job in lab.start_all()] == [("0",), ("1",)]


@pytest.mark.parametrize(("num_gpus", "gpus"), [(0, 0), (1, 1), (3, 1), (2, 2)])
def test_an_error_everywhere_is_reported_once(lab, open_sweep, num_gpus, gpus, monkeypatch):
    messages = []
    monkeypatch.setattr(notifications, "send_notification", lambda target, sweep, text: messages.append(text))
    schedule = open_sweep(num_gpus, gpus, seeds=5)
    attempts = play(lab, lambda job: True)
    assert (len(schedule.errors), len(messages), list_set_aside(schedule)) == (5, 1, [])
    assert len(attempts) <= 5 + max(0, num_gpus - 1)


@pytest.mark.parametrize("bad", ["", "0"])
def test_a_broken_variant_costs_no_gpu_and_no_other_trial(lab, open_sweep, bad):
    schedule = open_sweep(3, seeds=5, variants=TWO_VARIANTS)
    attempts = play(lab, lambda job: job.identity.variant == "broken" or on(*bad)(job))
    assert sorted(name.partition("-")[0] for name in schedule.errors) == ["broken"] * 5
    assert list_set_aside(schedule) == list(bad)
    assert bad or "set aside" not in lab.output.getvalue()
    assert max(Counter(job.path.name for job in attempts).values()) <= 3


def test_a_failure_after_a_step_is_final(lab, open_sweep):
    schedule = open_sweep(2, seeds=1)
    [job] = lab.start_all()
    schedule.record_step(job.path.name)
    schedule.finish(job.path.name, "diverging code")
    assert (schedule.is_over(), list(schedule.errors)) == (True, [job.path.name])


def test_a_restarted_process_has_its_own_first_step(lab, open_sweep):
    schedule = open_sweep(2, seeds=1)
    [job] = lab.start_all()
    schedule.record_step(job.path.name)
    schedule.queue.record_restart(job.path.name)
    schedule.finish(job.path.name, "its process died")
    assert [job.devices for job in lab.start_all()] == [("1",)]


def test_two_broken_seeds_cost_a_healthy_gpu_only_for_a_while(lab, open_sweep, monkeypatch):
    schedule = open_sweep(2, seeds=4)
    healthy, broken = lab.start_all()
    schedule.record_step(healthy.path.name)
    schedule.finish(broken.path.name, "bad seed")
    schedule.finish(schedule.start_next().path.name, "bad seed")
    assert not lab.start_all()
    lab.now += scheduling.GPU_RETRY_S
    monkeypatch.setattr(set_aside, "time", SimpleNamespace(time=lambda: time.time() + set_aside.PROBE_INTERVAL_S))
    assert [(job.identity.seed, job.devices) for job in lab.start_all()] == [(3, ("1",))]


def test_a_base_model_is_tried_on_another_gpu_before_its_error_ends_the_sweep(lab, open_sweep):
    schedule = open_sweep(2, seeds=1)
    [job] = lab.start_all()
    error = BaseModelError("no CUDA", job.path.name)
    schedule.restart_after_base_error(error)
    assert _should_stop(job)
    schedule.finish(job.path.name)
    [again] = lab.start_all()
    assert (again.devices, _should_stop(again)) == (("1",), False)
    with pytest.raises(BaseModelError):
        schedule.restart_after_base_error(error)


def _should_stop(job):
    return job.storage.open_trial(job.path, job.bases_dir, job.stop_file, job.key).should_stop()

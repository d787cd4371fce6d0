"""What Ray Tune is asked for, and what follows from its reports. These tests use Tune's classes, and start no Ray."""

import pickle
from contextlib import nullcontext
from dataclasses import replace
from types import SimpleNamespace

import pytest
from ray import tune
from ray.exceptions import OutOfMemoryError, RayActorError
from ray.tune.search import Searcher

from minrl.core.errors import MachineError
from minrl.sweeps.ray_tune import tuner
from minrl.sweeps.ray_tune.process_starts import START_TIMEOUT_S
from minrl.sweeps.running.job import ERROR_KEY, REQUEUE_KEY
from minrl.sweeps.storage.stopping import add_stop_line

CLUSTER = "head:6379"
TWO_RANKS = ("engine.backend=deepspeed", "engine.ranks=2", "engine.zero_stage=2")


@pytest.fixture
def build(lab, monkeypatch, tmp_path):
    """Returns the arguments of the Tuner."""
    monkeypatch.setattr(tune, "Tuner", lambda trainable, **configs: SimpleNamespace(trainable=trainable, **configs))
    monkeypatch.setattr(tuner, "time", SimpleNamespace(monotonic=lambda: lab.now))

    def build_tuner(*settings, **keys):
        ticks = []
        built = tuner._build_tuner(lab.open(*settings, **keys), lambda: ticks.append(1), str(tmp_path))
        [built.watcher] = built.run_config.callbacks
        built.suggest, built.ticks = lambda: built.tune_config.search_alg.suggest("id"), ticks
        return built

    return build_tuner


def start_trial(built, **fields):
    trial = SimpleNamespace(trial_id="id", config=built.suggest(), **fields)
    built.watcher.on_trial_start(0, [], trial)
    return trial


@pytest.mark.parametrize(
    ("settings", "address", "bundles"),
    [
        (["resources.cpus=2"], CLUSTER, [{"CPU": 2}]),
        (["resources.gpus=1"], CLUSTER, [{"CPU": 1, "GPU": 1}]),
        (["resources.gpus=0.5"], CLUSTER, [{"CPU": 1, "GPU": 0.5}]),
        (["resources.gpus=1", *TWO_RANKS], CLUSTER, [{"CPU": 1, "GPU": 1}] * 2),
        (["resources.gpus=1", *TWO_RANKS], None, [{"CPU": 1}] * 2),  # minrl has reserved both GPUs itself
    ],
)
def test_each_rank_requests_its_cores_and_gpus(build, settings, address, bundles):
    built = build(*settings, address=address)
    request = built.trainable.default_resource_request(built.suggest())
    assert (request.bundles, request.strategy) == (bundles, "PACK")


def test_tune_retries_as_the_sweep_says_and_stores_nothing(build, tmp_path):
    built = build(retries=5)
    assert built.run_config.failure_config.max_failures == 5
    assert built.run_config.checkpoint_config.checkpoint_at_end is False
    assert (built.run_config.storage_path, built.run_config.verbose) == (str(tmp_path), 0)
    assert built.tune_config.num_samples == -1
    for part, plain in ((built.watcher, tune.Callback), (built.tune_config.search_alg, Searcher)):
        assert type(pickle.loads(pickle.dumps(part))) is plain


@pytest.mark.parametrize("gpus", [0, 1])
def test_only_processes_without_a_gpu_are_reused(build, gpus):
    variants = {"first": [f"resources.gpus={gpus}"], "on_cpu": ["algorithm=grpo"]}
    assert build(variants=variants).tune_config.reuse_actors is (gpus == 0)


def test_a_later_job_with_a_gpu_waits_for_the_next_run_of_tune(build, lab):
    built = build()
    lab.submit("resources.gpus=1")
    lab.schedule.follow()
    assert built.suggest() == Searcher.FINISHED
    assert not lab.schedule.is_over()


def test_later_jobs_with_custom_code_get_new_processes(build, monkeypatch):
    built = build()
    monkeypatch.setattr(tuner.TrialJob, "needs_new_process", True)
    first, second = (built.trainable.default_resource_request(built.suggest()) for _ in range(2))
    assert first != second
    assert first.bundles[0]["CPU"] == second.bundles[0]["CPU"] == 1


@pytest.mark.parametrize(
    ("result", "errors", "num_waiting"), [({}, [], 0), ({ERROR_KEY: "nan"}, ["nan"], 0), ({REQUEUE_KEY: True}, [], 1)]
)
def test_the_last_result_reaches_the_schedule(build, lab, result, errors, num_waiting):
    built = build(seeds=1)
    trial = start_trial(built, last_result=result)
    assert (built.suggest(), len(built.ticks)) == (None, 1)
    built.watcher.on_trial_complete(0, [], trial)
    assert (list(lab.schedule.errors.values()), len(lab.schedule.waiting)) == (errors, num_waiting)
    assert not built.watcher.running
    assert (built.suggest() == Searcher.FINISHED) is (num_waiting == 0)


@pytest.mark.parametrize(
    ("error", "failures", "cause"),
    [(RayActorError(), 2, "died, 2 times"), (RayActorError(), 1, "died:"), (OSError(), 1, "disk is gone")],
)
def test_the_cause_of_a_failure_reaches_the_schedule(build, lab, tmp_path, error, failures, cause):
    pickled, text = tmp_path / "error.pkl", tmp_path / "error.txt"
    pickled.write_bytes(pickle.dumps(error))
    text.write_text("Traceback\n  a line\nOSError: disk is gone\n\n")
    built = build()
    trial = start_trial(built, pickled_error_file=pickled, error_file=text, num_failures=failures)
    built.watcher.on_trial_error(0, [], trial)
    [message] = lab.schedule.errors.values()
    assert cause in message
    assert not built.watcher.running


def test_tune_stops_only_when_no_trial_is_left_to_save_its_checkpoint(build, lab):
    built = build()
    stopper, stop = built.run_config.stop, lab.schedule.queue.stop
    with stop.fresh_stop_file():
        assert not stopper.stop_all()
        trial = start_trial(built)
        add_stop_line(stop.file)
        assert not stopper.stop_all()
        assert not stopper("id", {})
        built.watcher.on_trial_recover(0, [], trial)
        assert stopper.stop_all()


def test_a_sweep_whose_processes_never_start_ends(build, lab):
    built = build()
    built.suggest()
    built.watcher.on_step_end(0, [])
    assert len(built.ticks) == 2
    lab.now += START_TIMEOUT_S + 1
    with pytest.raises(MachineError):
        built.watcher.on_step_end(1, [])


def test_tune_runs_again_until_no_job_is_left(lab, monkeypatch):
    schedule, seen = lab.open(seeds=2), []

    def fit():
        seen.append(schedule.queue.stop.trials_run)
        lab.complete(schedule.start_next())

    monkeypatch.setattr(tuner, "connect_to_ray", lambda address, stop: nullcontext())
    monkeypatch.setattr(tune, "Tuner", lambda trainable, **configs: SimpleNamespace(fit=fit))
    tuner.run_jobs(schedule, lambda: None)
    assert (seen, schedule.queue.stop.trials_run) == ([True, True], False)


def test_a_kill_for_lack_of_memory_reaches_tune_as_a_dead_process(monkeypatch):
    manager, seen = tuner.RayActorManager, []
    monkeypatch.setattr(manager, "_actor_task_failed", lambda self, task, error: seen.append(type(error)))
    with tuner._treat_oom_as_actor_death():
        manager._actor_task_failed(None, None, OutOfMemoryError("killed"))
        manager._actor_task_failed(None, None, OSError())
    manager._actor_task_failed(None, None, OutOfMemoryError("killed"))
    assert seen == [RayActorError, OSError, OutOfMemoryError]


def test_the_sweep_takes_its_signals_back_from_tune(build, lab, monkeypatch):
    built, calls = build(), []
    monkeypatch.setattr(lab.schedule.queue.stop, "install", lambda: calls.append("install"))
    built.watcher.on_step_begin(0, [])
    assert calls == ["install"]


def test_tunes_run_ends_if_only_its_ended_processes_can_have_the_gpus(build, tmp_path):
    built = build("resources.gpus=2", seeds=2)
    trial = start_trial(built, last_result={})
    assert built.suggest() is None
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("minrl.sweeps.running.queue.release_gpus", lambda trial: None)  # its process is still there
        built.watcher.on_trial_complete(0, [], trial)
    assert built.suggest() == Searcher.FINISHED


@pytest.mark.parametrize("avoided", [None, frozenset({"node/0"})])
def test_room_for_a_job_is_sought_outside_the_slots_that_it_avoids(build, monkeypatch, avoided):
    built, asked = build(), []
    monkeypatch.setattr(tuner, "has_room_elsewhere", lambda job, slots, parked: asked.append(slots))
    built.watcher.has_room_for(replace(built.suggest()["job"], avoided=avoided))
    assert asked == [avoided or frozenset()]

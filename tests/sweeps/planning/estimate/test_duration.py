"""How long a sweep takes is what its trials took, times those that are left, over how many run at once."""

import os
import socket
from dataclasses import replace
from pathlib import Path

import pytest

from minrl.config.compose import compose
from minrl.config.evaluation_steps import is_evaluated_after
from minrl.config.schema import ProgramConfig
from minrl.core import keys
from minrl.core.host import available_cores
from minrl.records.directory import LifecycleState, TrialRecord, TrialStatus
from minrl.records.plan import write_plan
from minrl.sweeps.file.spec import SweepSpec
from minrl.sweeps.planning.estimate.duration import (
    compute_local_concurrency,
    compute_makespan,
    estimate_seconds_left,
    find_measured_speed,
)
from minrl.sweeps.planning.estimate.needs import estimate_local_seconds
from minrl.sweeps.planning.estimate.totals import describe_cost
from minrl.sweeps.planning.ledger import TrialRow, TrialState
from minrl.sweeps.planning.trials import PlannedTrial, build_plan, expand_to_trials
from minrl.sweeps.trainers.custom.command_trainer import CommandTrainer
from tests.model_configs import write_model_config

PLANNED = TrialRow("grpo", 0, {}, "id", Path("x"), TrialState.planned, 0, 10)
DONE = replace(PLANNED, state=TrialState.done, step=10, started_at=100.0, updated_at=130.0)
RUNNING = replace(PLANNED, state=TrialState.running, step=5, metrics={keys.PERF_WALL_TIME: 5.0})


def test_makespan_follows_the_concurrency() -> None:
    assert compute_makespan([3.0, 3.0, 3.0], 2) == 6.0
    assert compute_makespan([5.0, 1.0, 1.0], 2) == 5.0
    assert compute_makespan([], 2) == 0.0


def test_time_left_uses_the_duration_of_finished_trials() -> None:
    assert estimate_seconds_left([PLANNED], 2) is None
    assert estimate_seconds_left([RUNNING, PLANNED], 2) == pytest.approx(10.0), (
        "a second a step, as far as one has come"
    )
    assert estimate_seconds_left([DONE, RUNNING, PLANNED], 2) == pytest.approx(30.0), "evaluations and loading included"
    assert estimate_seconds_left([DONE, RUNNING, PLANNED], 1) == pytest.approx(45.0)
    assert estimate_seconds_left([DONE], 1) == 0.0


def test_a_model_of_unknown_size_gives_no_speed_and_gets_no_time(tmp_path: Path) -> None:
    config_file = write_model_config(tmp_path / "model") / "config.json"
    trials = _trials("mine", f"model.path={config_file.parent}")
    _end(tmp_path, _spec("earlier", f"model.path={config_file.parent}"), 30.0, available_cores())
    assert estimate_local_seconds(trials, tmp_path, concurrency=1) == pytest.approx(60.0)
    config_file.unlink()
    assert find_measured_speed("tiny", tmp_path) is None
    _end(tmp_path, _spec("toy"), 30.0, available_cores())
    assert estimate_local_seconds(trials, tmp_path) is None


def test_an_interrupted_trial_does_not_affect_the_speed_estimate() -> None:
    gone_on = replace(DONE, updated_at=90_000.0, metrics={keys.PERF_WALL_TIME: 20.0})
    assert estimate_seconds_left([gone_on, DONE, PLANNED], 1, since=80_000.0) == pytest.approx(30.0)
    assert estimate_seconds_left([gone_on, PLANNED], 1, since=80_000.0) == pytest.approx(20.0)


def test_concurrency_is_limited_by_the_cores() -> None:
    config = compose([f"resources.cpus={available_cores()}"])
    assert compute_local_concurrency(config, None) == 1
    assert (
        compute_local_concurrency(replace(config, resources=replace(config.resources, cpus=1)), None)
        == available_cores()
    )
    assert compute_local_concurrency(replace(config, resources=replace(config.resources, cpus=0.001)), 3) == 3


def _trials(name: str, *overrides: str) -> list[PlannedTrial]:
    return expand_to_trials(_spec(name, *overrides))


def _spec(name: str, *overrides: str) -> SweepSpec:
    return SweepSpec(f"{name}.yaml", name, {"grpo": ("algorithm=grpo",)}, (0, 1), overrides=overrides)


def _end(runs_dir: Path, spec: SweepSpec, seconds: float, cores: int, evaluation: float = 0.0) -> None:
    """A sweep whose trials have taken so long each, on so many cores.

    evaluation: seconds of each evaluation. With it, training took 18 s, as the trials have logged.
    """
    trials = expand_to_trials(spec)
    write_plan(runs_dir / spec.name, build_plan(spec, trials, "code"))
    for trial in trials:
        record = TrialRecord(runs_dir / spec.name / trial.directory)
        record.create(trial.config, trial.identity, {"code_hash": "code", "cores": cores})
        steps = trial.config.trainer.steps
        for step in range(steps + 1) if evaluation else ():
            timed = {keys.timing_key("step"): 18 / steps} if step else {}
            if is_evaluated_after(step, trial.config):
                timed[keys.timing_key("evaluate")] = evaluation
            record.append_metrics(step, timed)
        record.write_status(
            TrialStatus(LifecycleState.done, steps, steps, 1000.0, 1000.0 + seconds, os.getpid(), socket.gethostname())
        )


def test_duration_is_estimated_from_earlier_sweeps_of_the_scale(tmp_path: Path) -> None:
    trials = _trials("mine")
    cores = available_cores()
    assert estimate_local_seconds(trials, tmp_path) is None
    assert describe_cost(trials, tmp_path).endswith("FLOP")
    _end(tmp_path, _spec("elsewhere"), 500.0, cores + 1)
    assert find_measured_speed("tiny", tmp_path) is None
    _end(tmp_path, _spec("earlier"), 30.0, cores)
    assert find_measured_speed("small", tmp_path) is None
    assert estimate_local_seconds(trials, tmp_path, concurrency=1) == pytest.approx(60.0)
    assert describe_cost(trials, tmp_path).endswith(" here")


def test_training_evaluation_and_overhead_are_timed_separately(tmp_path: Path) -> None:
    """A trial of 20 steps and 5 evaluations took 18 s for steps, 5 * 2 s for evaluations, and 2 s for the rest."""
    earlier = _spec("earlier", "trainer.steps=20", "evaluation.every=10", "evaluation.final_k=null")
    _end(tmp_path, earlier, 30.0, available_cores(), evaluation=2.0)

    def takes(*overrides: str) -> float | None:
        return estimate_local_seconds(_trials("mine", "evaluation.final_k=null", *overrides)[:1], tmp_path)

    assert takes("trainer.steps=20", "evaluation.every=10") == pytest.approx(30.0)
    assert takes("trainer.steps=40", "evaluation.every=10") == pytest.approx(36 + 7 * 2 + 2)
    assert takes("trainer.steps=20", "evaluation.every=4") == pytest.approx(18 + 6 * 2 + 2)
    assert takes("trainer.steps=20", "evaluation.every=10", "evaluation.k=8") == pytest.approx(18 + 5 * 4 + 2)


def test_a_custom_trainer_gives_no_speed_measurement(tmp_path: Path) -> None:
    program = ProgramConfig("train {seed}", folder=str(tmp_path))
    other = SweepSpec("other.yaml", "other", {"a": ()}, (0, 1), trainer=CommandTrainer(program))
    _end(tmp_path, other, 30.0, available_cores())
    assert estimate_local_seconds(_trials("mine"), tmp_path) is None
    _end(tmp_path, _spec("earlier"), 30.0, available_cores())
    assert estimate_local_seconds(expand_to_trials(other), tmp_path) is None

"""How long a sweep takes is what its trials took, times those that are left, over how many run at once."""

from __future__ import annotations

import os
import socket
from dataclasses import replace
from pathlib import Path

import pytest

from minrl.core import keys
from minrl.core.host import available_cores
from minrl.sweeps.file.spec import SweepSpec
from minrl.sweeps.planning.estimate.needs import duration_here
from minrl.sweeps.planning.estimate.pace import at_once, in_turn, measured, time_left
from minrl.sweeps.planning.estimate.totals import describe_cost
from minrl.sweeps.planning.ledger import TrialRow, TrialState
from minrl.sweeps.planning.trials import Trial, describe, expand, write_plan
from minrl.trainer.config import ProgramConfig
from minrl.trainer.config.compose import compose
from minrl.trainer.records.directory import LifecycleState, TrialRecord, TrialStatus

PLANNED = TrialRow("grpo", 0, {}, "id", Path("x"), TrialState.planned, 0, 10)
DONE = replace(PLANNED, standing=TrialState.done, step=10, started_at=100.0, updated_at=130.0)
RUNNING = replace(PLANNED, standing=TrialState.running, step=5, metrics={keys.PERF_WALL_TIME: 5.0})


def test_trials_run_in_turn() -> None:
    assert in_turn([3.0, 3.0, 3.0], 2) == 6.0
    assert in_turn([5.0, 1.0, 1.0], 2) == 5.0
    assert in_turn([], 2) == 0.0


def test_time_left_is_by_what_whole_trials_took() -> None:
    assert time_left([PLANNED], 2) is None
    assert time_left([RUNNING, PLANNED], 2) == pytest.approx(10.0), "a second a step, as far as one has come"
    assert time_left([DONE, RUNNING, PLANNED], 2) == pytest.approx(30.0), "evaluations and loading included"
    assert time_left([DONE, RUNNING, PLANNED], 1) == pytest.approx(45.0)
    assert time_left([DONE], 1) == 0.0


def test_a_trial_that_stood_still_says_nothing_of_the_pace() -> None:
    gone_on = replace(DONE, updated_at=90_000.0, metrics={keys.PERF_WALL_TIME: 20.0})
    assert time_left([gone_on, DONE, PLANNED], 1, since=80_000.0) == pytest.approx(30.0)
    assert time_left([gone_on, PLANNED], 1, since=80_000.0) == pytest.approx(20.0)


def test_as_many_run_at_once_as_there_are_cores_for() -> None:
    config = compose([f"resources.cpus={available_cores()}"])
    assert at_once(config, None) == 1
    assert at_once(replace(config, resources=replace(config.resources, cpus=1)), None) == available_cores()
    assert at_once(replace(config, resources=replace(config.resources, cpus=0.001)), 3) == 3


def _trials(name: str, *overrides: str) -> list[Trial]:
    return expand(_spec(name, *overrides))


def _spec(name: str, *overrides: str) -> SweepSpec:
    return SweepSpec(f"{name}.yaml", name, {"grpo": ("algorithm=grpo",)}, (0, 1), overrides=overrides)


def _end(runs_dir: Path, spec: SweepSpec, seconds: float, cores: int, evaluation: float = 0.0) -> None:
    """A sweep whose trials have taken so long each, on so many cores.

    evaluation: seconds of each evaluation. With it, training took 18 s, as the trials have logged.
    """
    trials = expand(spec)
    write_plan(runs_dir / spec.name, describe(spec, trials, "code"))
    for trial in trials:
        record = TrialRecord(runs_dir / spec.name / trial.directory)
        record.create(trial.config, trial.identity, {"code_hash": "code", "cores": cores})
        steps = trial.config.trainer.steps
        for step in range(steps + 1) if evaluation else ():
            timed = {keys.timing("step"): 18 / steps} if step else {}
            if step % trial.config.evaluation.every == 0:
                timed[keys.timing("evaluate")] = evaluation
            record.append_metrics(step, timed)
        record.write_status(
            TrialStatus(LifecycleState.done, steps, steps, 1000.0, 1000.0 + seconds, os.getpid(), socket.gethostname())
        )


def test_before_a_sweep_runs_earlier_ones_of_its_scale_tell(tmp_path: Path) -> None:
    trials = _trials("mine")
    cores = available_cores()
    assert duration_here(trials, tmp_path) is None
    assert describe_cost(trials, tmp_path).endswith("FLOP")
    _end(tmp_path, _spec("elsewhere"), 500.0, cores + 1)
    assert measured("tiny", tmp_path) is None
    _end(tmp_path, _spec("earlier"), 30.0, cores)
    assert measured("small", tmp_path) is None
    assert duration_here(trials, tmp_path, concurrency=1) == pytest.approx(60.0)
    assert describe_cost(trials, tmp_path).endswith(" here")


def test_training_evaluations_and_the_rest_count_on_their_own(tmp_path: Path) -> None:
    """A trial of 20 steps and 3 evaluations took 18 s for steps, 3 * 2 s for evaluations, and 6 s for the rest."""
    earlier = _spec("earlier", "trainer.steps=20", "evaluation.every=10", "evaluation.final_k=null")
    _end(tmp_path, earlier, 30.0, available_cores(), evaluation=2.0)

    def takes(*overrides: str) -> float | None:
        return duration_here(_trials("mine", "evaluation.final_k=null", *overrides)[:1], tmp_path)

    assert takes("trainer.steps=20", "evaluation.every=10") == pytest.approx(30.0)
    assert takes("trainer.steps=40", "evaluation.every=10") == pytest.approx(36 + 5 * 2 + 6)
    assert takes("trainer.steps=20", "evaluation.every=5") == pytest.approx(18 + 5 * 2 + 6)
    assert takes("trainer.steps=20", "evaluation.every=10", "evaluation.k=8") == pytest.approx(18 + 3 * 4 + 6)


def test_a_custom_trainer_tells_nothing_of_how_long_trials_take(tmp_path: Path) -> None:
    program = ProgramConfig("train {seed}", folder=str(tmp_path))
    other = SweepSpec("other.yaml", "other", {"a": ()}, (0, 1), program=program)
    _end(tmp_path, other, 30.0, available_cores())
    assert duration_here(_trials("mine"), tmp_path) is None
    _end(tmp_path, _spec("earlier"), 30.0, available_cores())
    assert duration_here(expand(other), tmp_path) is None

"""On a GPU, the answer checker works during sampling and scoring. That changes no result."""

import threading
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path

import pytest
import torch
from safetensors.torch import load_file

from minrl.config import ResourcesConfig, TaskConfig, TrialConfig
from minrl.core import keys
from minrl.core.rollout import Verdict
from minrl.records.directory import TrialIdentity, TrialRecord
from minrl.records.reevaluation import read_all_metric_lines
from minrl.trainer.recording.trial_ids import compute_trial_id
from minrl.trainer.rewards.answers import Reference
from minrl.trainer.rewards.answers.pool import CheckerPool
from minrl.trainer.rewards.overlap import grade_during, grade_each_batch, grades_in_background
from minrl.trainer.tasks.arithmetic import ArithmeticTask
from minrl.trainer.trial.run import run_trial

ON_GPU = TrialConfig(task=TaskConfig("math"), resources=ResourcesConfig(gpus=1))
ON_CPU = TrialConfig(task=TaskConfig("math"))


@pytest.mark.parametrize(
    "task", [TaskConfig("mine.py:Task"), TaskConfig("math", reward="a.py:f"), TaskConfig("math", tools="a.py:f")]
)
def test_custom_code_stays_in_the_main_thread(task: TaskConfig) -> None:
    assert grades_in_background(ON_GPU)
    thread, _ = grade_during(threading.current_thread, lambda: None, replace(ON_GPU, task=task))
    assert thread is threading.current_thread()


def test_a_batch_is_graded_while_the_next_is_sampled() -> None:
    both = threading.Barrier(2, timeout=30)

    def sample() -> Iterator[int]:
        yield 0
        for batch in (1, 2):
            both.wait()
            yield batch

    def grade(batch: int) -> str:
        if batch < 2:
            both.wait()
        return f"graded {batch}"

    assert list(grade_each_batch(grade, sample(), ON_GPU)) == ["graded 0", "graded 1", "graded 2"]


def test_on_a_cpu_a_batch_is_graded_before_the_next_is_sampled() -> None:
    batches = iter([0, 1])
    assert next(grade_each_batch(str, batches, ON_CPU)) == "0"
    assert list(batches) == [1]


def test_an_error_of_grading_is_raised() -> None:
    with pytest.raises(ZeroDivisionError):
        grade_during(lambda: 1 / 0, lambda: None, ON_GPU)


def test_the_checker_outlives_the_thread_that_started_it() -> None:
    with CheckerPool(processes=1) as pool:
        for answer, verdict in (("0.5", Verdict.correct), ("0.4", Verdict.wrong)):
            assert grade_during(lambda: pool.check([(Reference("1/2"), answer)]), list, ON_GPU)[0] == [verdict]  # noqa: B023


@pytest.mark.parametrize("algorithm", ["grpo", "dapo", "remax"])
def test_a_trial_has_the_same_weights_and_metrics(
    algorithm: str,
    tiny_config: Callable[..., TrialConfig],
    bases_dir: Path,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    config = tiny_config(
        f"algorithm={algorithm}", "rollout.score_problems=2", "rollout.resample_ahead=true", "evaluation.final_k=2"
    )
    monkeypatch.setattr("minrl.config.sampling.MIN_PROBLEMS_PER_CALL", 4)
    verify, threads = ArithmeticTask.verify, set[str]()

    def verify_and_record_thread(*arguments: object) -> Verdict:
        threads.add(threading.current_thread().name)
        return verify(*arguments)

    def train(name: str) -> tuple[dict[str, torch.Tensor], list[dict[str, float]]]:
        identity = TrialIdentity("sweep", algorithm, 0, compute_trial_id(config))
        list(run_trial(config, identity, tmp_path / name, bases_dir, tracking=None))
        lines = read_all_metric_lines(TrialRecord(tmp_path / name))
        metrics = [{k: v for k, v in line.metrics.items() if not keys.is_machine_metric(k)} for line in lines]
        return load_file(tmp_path / name / "policy" / "model.safetensors"), metrics

    weights, metrics = train("in turns")
    monkeypatch.setattr(ArithmeticTask, "verify", verify_and_record_thread)
    for module in ("rewards.overlap", "step.collect"):
        monkeypatch.setattr(f"minrl.trainer.{module}.grades_in_background", lambda config: True)
    overlapped_weights, overlapped_metrics = train("overlapped")
    torch.testing.assert_close(overlapped_weights, weights, rtol=0, atol=0)
    assert overlapped_metrics == metrics
    assert "grading_0" in threads
    assert algorithm != "grpo" or threads == {"grading_0"}

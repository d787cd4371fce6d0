"""The process of a worker's trials, killed at the moments when it has no trial."""

import multiprocessing
import threading
import time
from dataclasses import replace
from multiprocessing.process import BaseProcess
from pathlib import Path

import pytest

from minrl.config.schema import ProgramConfig
from minrl.records.directory import LifecycleState, TrialIdentity, TrialRecord
from minrl.sweeps.running.job import TrialJob
from minrl.sweeps.running.workers.process import PROCESS_DIED_MESSAGE, TrialProcess, TrialProcessResult
from minrl.trainer.recording.input_hashes import hash_trial_inputs
from tests.command_configs import build_command_config

pytestmark = pytest.mark.long

COMMAND = """echo '{{"step": 1, "loss": {seed}}}' > {dir}/log.jsonl"""


def job(folder: Path, seed: int) -> TrialJob:
    config = build_command_config(ProgramConfig(COMMAND, None, "jsonl:", str(folder)), [], seed)
    identity = TrialIdentity("mine", "a", seed, str(seed) * 16)
    return TrialJob(
        config, identity, "", folder / str(seed), folder, None, folder / "stop", inputs=hash_trial_inputs(config)
    )


def new_child(before: list[BaseProcess]) -> BaseProcess:
    while not (new := [each for each in multiprocessing.active_children() if each not in before]):
        time.sleep(0.001)
    return new[0]


def assert_trains(process: TrialProcess, given: TrialJob) -> None:
    process.start_job(given)
    assert process.wait(120) == TrialProcessResult()
    status = TrialRecord(given.path).status()
    assert status is not None
    assert status.state is LifecycleState.done


def test_a_process_that_dies_before_it_reads_its_job_is_tried_again(tmp_path: Path) -> None:
    before = multiprocessing.active_children()
    with TrialProcess() as process:
        process.start_job(job(tmp_path, 0))
        new_child(before).kill()
        assert process.wait(120) == TrialProcessResult(PROCESS_DIED_MESSAGE, again=True)
        assert_trains(process, job(tmp_path, 0))


def test_a_process_that_dies_while_its_job_is_sent_is_tried_again(tmp_path: Path) -> None:
    before = multiprocessing.active_children()
    large = replace(job(tmp_path, 0), base="x" * 10_000_000)  # more than a socket holds, so sending waits
    killer = threading.Thread(target=lambda: new_child(before).kill(), daemon=True)
    with TrialProcess() as process:
        killer.start()
        process.start_job(large)
        assert process.wait(120) == TrialProcessResult(PROCESS_DIED_MESSAGE, again=True)


def test_an_idle_process_that_died_is_replaced(tmp_path: Path) -> None:
    before = multiprocessing.active_children()
    with TrialProcess() as process:
        assert_trains(process, job(tmp_path, 0))
        idle = new_child(before)
        idle.kill()
        idle.join()
        assert_trains(process, job(tmp_path, 1))

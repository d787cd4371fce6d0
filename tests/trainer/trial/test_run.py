"""Whole trials on a tiny task: what variants share, what a seed fixes, and what an interruption must not change."""

import json
import os
import platform
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Generator, Sequence
from dataclasses import replace
from pathlib import Path

import pyarrow.parquet as pq
import pytest

from minrl.config import TrialConfig
from minrl.config.preset_files import list_presets
from minrl.core import keys
from minrl.core.errors import ConfigError, MachineError
from minrl.records.directory import LifecycleState, MetricLine, TrialIdentity, TrialRecord, TrialStatus
from minrl.records.owner import HEARTBEAT_FILE, lock_trial_dir
from minrl.records.stop_request import request_stop
from minrl.trainer.custom_code.task_loading import load_task
from minrl.trainer.data.order import ProblemOrder
from minrl.trainer.recording.content_hashes import weights_hash
from minrl.trainer.recording.trial_ids import compute_trial_id
from minrl.trainer.trial.base_models.ensure import ensure_base_model
from minrl.trainer.trial.run import run_trial
from tests.records.sample_rows import read_samples
from tests.trainer.trial.killed_copy import copy_as_killed

Compose = Callable[..., TrialConfig]
AT_REST = ("optim.lr=0", "trainer.steps=2")
SCORED_METRICS = ("rollout/entropy", "rollout/kl_k1", "rollout/kl_k3")
LONGER = ("trainer.steps=5", "algorithm=grpo", "evaluation.every=3")  # a checkpoint after steps 2 and 4


def start(config: TrialConfig, path: Path, bases_dir: Path) -> Generator[TrialStatus]:
    identity = TrialIdentity("sweep", "variant", config.seed, compute_trial_id(config))
    return run_trial(config, identity, path, bases_dir, tracking=None)


def run(config: TrialConfig, path: Path, bases_dir: Path) -> TrialRecord:
    for _ in start(config, path, bases_dir):
        pass
    return TrialRecord(path)


def steps_taken(run: Generator[TrialStatus], count: int) -> list[TrialStatus]:
    """The first `count` statuses: of step 0, 1, ..."""
    return [next(run) for _ in range(count)]


def numbers(record: TrialRecord) -> list[tuple[int, dict[str, float]]]:
    """What metrics.jsonl says, but for time and machine."""
    return [
        (line.step, {key: value for key, value in line.metrics.items() if not keys.is_machine_metric(key)})
        for line in record.metric_lines()
    ]


def policy(record: TrialRecord) -> bytes:
    return (record.path / "policy" / "model.safetensors").read_bytes()


def times(lines: Sequence[MetricLine]) -> list[tuple[int, int]]:
    return [(line.step, line.timestamp_ms) for line in lines]


@pytest.fixture(scope="module")
def undisturbed(tmp_path_factory: pytest.TempPathFactory, tiny_config: Compose, bases_dir: Path) -> TrialRecord:
    return run(tiny_config(*LONGER), tmp_path_factory.mktemp("undisturbed") / "trial", bases_dir)


# --- what variants share ----------------------------------------------------------------------------------------------


def shared(record: TrialRecord) -> list[dict[str, float]]:
    sections = ("rollout/", "group/", "response_length/", "verify/", "val/", keys.REWARD_ACCURACY)
    return [
        {key: value for key, value in metrics.items() if key.startswith(sections)} for _, metrics in numbers(record)
    ]


@pytest.fixture(scope="module")
def reinforce_at_rest(
    tmp_path_factory: pytest.TempPathFactory, tiny_config: Compose, bases_dir: Path
) -> list[dict[str, float]]:
    return shared(run(tiny_config(*AT_REST), tmp_path_factory.mktemp("rest") / "trial", bases_dir))


@pytest.mark.parametrize(
    "preset",
    [
        pytest.param(name, marks=[] if name == "grpo" else [pytest.mark.long, pytest.mark.release])
        for name in list_presets("algorithm")
    ],
)
def test_with_learning_rate_zero_every_preset_measures_the_same(
    preset: str,
    tmp_path: Path,
    tiny_config: Compose,
    bases_dir: Path,
    reinforce_at_rest: list[dict[str, float]],
) -> None:
    record = run(tiny_config(*AT_REST, f"algorithm={preset}"), tmp_path / "trial", bases_dir)
    found = shared(record)
    if preset == "random_reward":  # this metric describes the drawn rewards; all others must stay the true ones
        for own, true in zip(found[1:], reinforce_at_rest[1:], strict=True):
            assert own[keys.GROUP_VARIED_REWARD] > true[keys.GROUP_VARIED_REWARD]
            own[keys.GROUP_VARIED_REWARD] = true[keys.GROUP_VARIED_REWARD]
    for own, true in zip(found[1:], reinforce_at_rest[1:], strict=True):
        for key in SCORED_METRICS:  # a method that scores all responses has other batches, and so other rounding
            assert own[key] == pytest.approx(true[key], abs=2e-7)
            own[key] = true[key]
    assert found == reinforce_at_rest
    assert len(reinforce_at_rest) == 3, "the evaluation before the first step, and two steps"
    assert all(keys.ROLLOUT_ENTROPY in metrics and keys.GROUP_MIXED in metrics for metrics in reinforce_at_rest[1:])


def test_the_tiny_task_has_groups_of_every_kind(reinforce_at_rest: list[dict[str, float]]) -> None:
    """Otherwise the tests above would say little."""
    for kind in (keys.GROUP_ALL_CORRECT, keys.GROUP_ALL_WRONG, keys.GROUP_MIXED):
        assert any(metrics[kind] > 0 for metrics in reinforce_at_rest[1:])


@pytest.mark.long
def test_variants_differ_once_they_learn(tmp_path: Path, tiny_config: Compose, bases_dir: Path) -> None:
    raft, grpo = (
        shared(run(tiny_config(f"algorithm={preset}"), tmp_path / preset, bases_dir)) for preset in ("raft", "grpo")
    )
    assert raft[:2] == grpo[:2], "step 1 samples from the base, whatever the variant"
    assert raft[2] != grpo[2]


# --- what a seed fixes ------------------------------------------------------------------------------------------------


@pytest.mark.long
def test_the_same_seed_gives_the_same_numbers_and_the_same_policy(
    undisturbed: TrialRecord, tmp_path: Path, tiny_config: Compose, bases_dir: Path
) -> None:
    again = run(tiny_config(*LONGER), tmp_path / "again", bases_dir)
    assert numbers(again) == numbers(undisturbed)
    assert policy(again) == policy(undisturbed)
    other = run(tiny_config(*LONGER, "seed=1"), tmp_path / "other", bases_dir)
    assert numbers(other) != numbers(undisturbed)


def test_a_finished_trial_leaves_its_record_and_its_last_state(undisturbed: TrialRecord) -> None:
    status = undisturbed.status()
    assert status is not None
    assert (status.state, status.step, status.steps) == (LifecycleState.done, 5, 5)
    assert [step for step, _ in numbers(undisturbed)] == [0, 1, 2, 3, 4, 5]
    evaluated = [step for step, metrics in numbers(undisturbed) if keys.val_key("all", keys.average_at(4)) in metrics]
    assert evaluated == [0, 3, 5]
    assert sorted(p.name for p in (undisturbed.path / "samples").iterdir()) == [f"step_{k}.parquet" for k in evaluated]
    rows = read_samples(undisturbed.path / "samples" / "step_5.parquet")
    assert [row.sample_index for row in rows] == [0, 1, 2, 3] * 2
    assert [path.name for path in (undisturbed.path / "checkpoints").iterdir()] == ["step_5"]
    assert undisturbed.names().heldout == undisturbed.environment()["heldout_problems"] == 6


@pytest.mark.long
def test_trial_records_the_hash_of_its_base_weights(
    undisturbed: TrialRecord, tmp_path: Path, tiny_config: Compose, bases_dir: Path
) -> None:
    """A base's seed does not: the same recipe comes to other weights on another processor."""
    base = ensure_base_model(undisturbed.config(), bases_dir)
    assert undisturbed.environment()["base_weights"] == weights_hash(base)
    config = tiny_config("trainer.steps=2")
    began = start(config, tmp_path / "moved", bases_dir)
    steps_taken(began, 1)
    began.close()
    record = TrialRecord(tmp_path / "moved")
    environment = record.environment()
    record.write_environment({**environment, "base_weights": "of another machine"})
    with pytest.raises(ConfigError, match="moved began with other weights of its base model"):
        run(config, record.path, bases_dir)
    record.write_environment(environment)
    assert run(config, record.path, bases_dir).environment()["base_weights"] == weights_hash(base)
    given = run(tiny_config(f"model.path={base}", "trainer.steps=1"), tmp_path / "given", bases_dir)
    assert "base_weights" not in given.environment()


@pytest.mark.long
def test_saved_policy_keeps_the_settings_of_its_base_model(
    undisturbed: TrialRecord, tmp_path: Path, tiny_config: Compose, bases_dir: Path
) -> None:
    """Started from a policy that names a second end of sequence, and settings for users, as published models do."""
    base = tmp_path / "base"
    shutil.copytree(undisturbed.path / "policy", base)
    generation = {"eos_token_id": [1, 9], "do_sample": True, "temperature": 0.6, "top_p": 0.9}
    (base / "generation_config.json").write_text(json.dumps(generation))
    record = run(tiny_config(f"model.path={base}", "trainer.steps=1"), tmp_path / "trial", bases_dir)
    saved = record.path / "policy"
    assert policy(record) != policy(undisturbed)
    assert sorted(file.name for file in saved.iterdir()) == sorted(file.name for file in base.iterdir())
    defaults = json.loads((saved / "generation_config.json").read_text())
    assert defaults == {"eos_token_id": [1, 9], "do_sample": True, "temperature": 1.0, "top_k": 0}
    for name in ("tokenizer.json", "tokenizer_config.json"):
        assert (saved / name).read_bytes() == (base / name).read_bytes()
    before = read_samples(undisturbed.path / "samples" / "step_5.parquet")
    rows = [row for step in (0, 1) for row in read_samples(record.path / "samples" / f"step_{step}.parquet")]
    assert [row for row in before if "7" in row.response], "which is token 9"
    assert not [row for row in rows if "7" in row.response], "where it is an end"


def test_cumulative_counts_add_up(undisturbed: TrialRecord) -> None:
    generated = [metrics[keys.PERF_GENERATED_TOKENS] for step, metrics in numbers(undisturbed) if step]
    lengths = [metrics[keys.RESPONSE_LENGTH_MEAN] for step, metrics in numbers(undisturbed) if step]
    assert generated == pytest.approx([sum(lengths[: i + 1]) * 32 for i in range(5)])
    trained = [metrics[keys.PERF_TRAINED_TOKENS] for step, metrics in numbers(undisturbed) if step]
    assert trained == sorted(trained)


def test_the_trained_policy_and_its_base_are_as_readable_as_the_record(
    undisturbed: TrialRecord, tiny_config: Compose, bases_dir: Path
) -> None:
    mode = (undisturbed.path / "trial.json").stat().st_mode
    for folder in (undisturbed.path / "policy", ensure_base_model(tiny_config(*LONGER), bases_dir)):
        assert (folder / "model.safetensors").stat().st_mode == mode


# --- what an interruption must not change -----------------------------------------------------------------------------


@pytest.mark.parametrize("after", [pytest.param(1, marks=pytest.mark.long), 2, 3])
def test_interrupted_trial_resumes_bit_for_bit(
    after: int, undisturbed: TrialRecord, tmp_path: Path, tiny_config: Compose, bases_dir: Path
) -> None:
    config, path = tiny_config(*LONGER), tmp_path / "trial"
    first = start(config, path, bases_dir)
    steps_taken(first, after + 1)
    first.close()
    record = TrialRecord(path)
    status, before = record.status(), times(record.metric_lines())
    assert status is not None
    assert (status.state, status.step) == (LifecycleState.interrupted, after)
    assert f"step_{after}" in [p.name for p in (path / "checkpoints").iterdir()]

    second = list(start(config, path, bases_dir))
    assert [status.step for status in second] == list(range(after + 1, 6)), "no step is taken twice"
    assert numbers(record) == numbers(undisturbed)
    assert policy(record) == policy(undisturbed)
    assert times(record.metric_lines())[: len(before)] == before


def test_the_steps_of_a_killed_trial_never_fall(tmp_path: Path, tiny_config: Compose, bases_dir: Path) -> None:
    """It repeats the steps since its checkpoint. Until it has passed them, its record says how far it had come."""
    config, path = tiny_config(*LONGER), tmp_path / "trial"
    first = start(config, path, bases_dir)
    steps_taken(first, 4)
    record = TrialRecord(path)
    killed = record.status()
    first.close()
    assert killed is not None
    assert killed.step == 3
    shutil.rmtree(path / "checkpoints" / "step_3")
    record.write_status(killed)

    def reached(*_phase: object) -> None:
        shown.append(getattr(record.status(), "step", 0))

    shown: list[int] = []
    identity = TrialIdentity("sweep", "variant", config.seed, compute_trial_id(config))
    taken = [status.step for status in run_trial(config, identity, path, bases_dir, None, on_phase=reached)]
    assert taken == [3, 4, 5], "from the checkpoint after step 2"
    assert shown == sorted(shown)
    assert shown[0] == 3


@pytest.mark.long
@pytest.mark.parametrize(("refreshed", "goes_on_at"), [("2", 3), ("null", 1)])
def test_samples_that_were_drawn_ahead_are_drawn_again_by_the_same_policy(
    refreshed: str, goes_on_at: int, undisturbed: TrialRecord, tmp_path: Path, tiny_config: Compose, bases_dir: Path
) -> None:
    config = tiny_config(*LONGER, f"rollout.refresh_every={refreshed}")
    whole = run(config, tmp_path / "whole", bases_dir)
    first = start(config, tmp_path / "parts", bases_dir)
    steps_taken(first, 4)  # up to step 3, between two refreshes
    first.close()
    second = list(start(config, tmp_path / "parts", bases_dir))
    assert [status.step for status in second if status.step] == list(range(goes_on_at, 6))
    parts = TrialRecord(tmp_path / "parts")
    assert numbers(parts) == numbers(whole)
    assert policy(parts) == policy(whole)
    own = [metrics[keys.ROLLOUT_ENTROPY] for step, metrics in numbers(undisturbed) if step]
    late = [metrics[keys.ROLLOUT_ENTROPY] for step, metrics in numbers(whole) if step]
    assert (late[0], late[1] == own[1]) == (own[0], False), "the second step's samples are the first policy's"


@pytest.mark.long
def test_native_sampler_resumes_bit_for_bit_and_matches_engine_logprobs(
    tmp_path: Path, tiny_config: Compose, bases_dir: Path
) -> None:
    config = tiny_config(*LONGER, "rollout=native")
    whole = run(config, tmp_path / "whole", bases_dir)
    first = start(config, tmp_path / "parts", bases_dir)
    steps_taken(first, 4)
    first.close()
    parts = run(config, tmp_path / "parts", bases_dir)
    assert numbers(parts) == numbers(whole)
    assert policy(parts) == policy(whole)
    differences = [metrics[keys.SYNC_LOGPROB_DIFF_MAX] for step, metrics in numbers(whole) if step]
    assert len(differences) == 5
    assert max(differences) < 2e-5


@pytest.mark.long
@pytest.mark.parametrize("preset", ["ppo", "dpo", "dapo"])
def test_method_state_survives_an_interruption(
    preset: str, tmp_path: Path, tiny_config: Compose, bases_dir: Path
) -> None:
    config = tiny_config("trainer.steps=4", f"algorithm={preset}", "evaluation.every=4")
    whole = run(config, tmp_path / "whole", bases_dir)
    first = start(config, tmp_path / "parts", bases_dir)
    steps_taken(first, 4)
    first.close()
    parts = run(config, tmp_path / "parts", bases_dir)
    assert numbers(parts) == numbers(whole)
    assert policy(parts) == policy(whole)
    expected = {"ppo": keys.CRITIC_VALUE_LOSS, "dpo": keys.ACTOR_DPO_MARGIN, "dapo": keys.BATCH_FURTHER_PROMPTS}[preset]
    assert any(expected in metrics for _, metrics in numbers(whole))


@pytest.mark.long
def test_a_trial_interrupted_before_its_first_step_starts_anew(
    undisturbed: TrialRecord, tmp_path: Path, tiny_config: Compose, bases_dir: Path
) -> None:
    config, path = tiny_config(*LONGER), tmp_path / "trial"
    first = start(config, path, bases_dir)
    steps_taken(first, 1)
    first.close()
    before = times(TrialRecord(path).metric_lines())
    assert numbers(run(config, path, bases_dir)) == numbers(undisturbed)
    assert times(TrialRecord(path).metric_lines())[:1] == before


@pytest.mark.long
def test_a_trial_killed_past_its_checkpoint_takes_the_lost_steps_again_and_keeps_their_lines(
    undisturbed: TrialRecord, tmp_path: Path, tiny_config: Compose, bases_dir: Path
) -> None:
    """What a killed process leaves behind is its directory as it stood between two steps."""
    config, killed = tiny_config(*LONGER), tmp_path / "killed"
    alive = start(config, tmp_path / "alive", bases_dir)
    steps_taken(alive, 4)
    copy_as_killed(tmp_path / "alive", killed, checkpoint_step=2)
    alive.close()
    record = TrialRecord(killed)
    before = times(record.metric_lines())
    assert [step for step, _ in before] == [0, 1, 2, 3]
    assert [p.name for p in (killed / "checkpoints").iterdir()] == ["step_2"]
    with open(killed / "metrics.jsonl", "ab") as file:  # and half a line, half a checkpoint, half a policy
        file.write(b'{"crc32": 12, "line": {"step": 4, "timest')
    for leftover in ("checkpoints/.step_4.1.tmp", ".policy.tmp"):
        (killed / leftover).mkdir()
        (killed / leftover / "state.pt").write_bytes(b"half")

    run(config, killed, bases_dir)
    assert numbers(record) == numbers(undisturbed)
    assert policy(record) == policy(undisturbed)
    assert times(record.metric_lines())[:4] == before
    assert not list(killed.glob(".*"))


@pytest.mark.long
def test_a_trial_has_one_owner(tmp_path: Path, tiny_config: Compose, bases_dir: Path) -> None:
    first = start(tiny_config(*LONGER), tmp_path / "trial", bases_dir)
    next(first)
    lines = TrialRecord(tmp_path / "trial").metric_lines()
    with pytest.raises(ConfigError, match=rf"trial is being run by process {os.getpid()}: wait for it, or stop it"):
        next(start(tiny_config(*LONGER), tmp_path / "trial", bases_dir))
    assert TrialRecord(tmp_path / "trial").metric_lines() == lines
    first.close()
    next(start(tiny_config(*LONGER), tmp_path / "trial", bases_dir))


def test_remote_owner_is_reported_until_its_heartbeat_times_out(tmp_path: Path) -> None:
    record = TrialRecord(tmp_path / "trial")
    now = time.time()
    status = TrialStatus(LifecycleState.running, 3, 9, started_at=now, updated_at=now - 20, pid=1, host="far.away")
    record.write_status(status)
    told = r"on far.away, last heard of 2\d s ago: .* gone after 3 min of silence"
    with pytest.raises(ConfigError, match=told), lock_trial_dir(record.path):
        pass
    os.utime(record.path / HEARTBEAT_FILE, (now - 200, now - 200))
    record.write_status(replace(status, updated_at=now - 200))
    with lock_trial_dir(record.path):
        pass


def test_a_trial_whose_directory_is_removed_ends_and_makes_no_other(
    tmp_path: Path, tiny_config: Compose, bases_dir: Path
) -> None:
    trial = start(tiny_config(*LONGER), tmp_path / "trial", bases_dir)
    steps_taken(trial, 2)
    (tmp_path / "trial").rename(tmp_path / "trash")  # in one move, because the trial's threads still add files
    with pytest.raises(MachineError, match="trial was removed during training"):
        next(trial)
    assert not (tmp_path / "trial").exists()


def test_a_finished_trial_is_not_run_again(undisturbed: TrialRecord, tiny_config: Compose, bases_dir: Path) -> None:
    before = (undisturbed.path / "metrics.jsonl").read_bytes()
    [status] = start(tiny_config(*LONGER), undisturbed.path, bases_dir)
    assert status.state is LifecycleState.done
    assert (undisturbed.path / "metrics.jsonl").read_bytes() == before


def at_rate(config: TrialConfig, lr: float) -> TrialConfig:
    """At a learning rate that nobody may write, which does at once what else takes a trial many steps."""
    return replace(config, optim=replace(config.optim, lr=lr))


def test_a_loss_that_is_not_finite_ends_a_trial_as_diverged(
    tmp_path: Path, tiny_config: Compose, bases_dir: Path
) -> None:
    record = run(at_rate(tiny_config(), 1e30), tmp_path / "trial", bases_dir)
    status = record.status()
    assert status is not None
    assert status.state is LifecycleState.diverged
    assert status.state.final
    assert status.reason == "step 1: the loss or its gradient is not finite"
    assert [step for step, _ in numbers(record)] == [0]


@pytest.mark.long
@pytest.mark.parametrize("rollout", ["native", "transformers"])
@pytest.mark.parametrize(("every", "step"), [(1, 1), (5, 2)])
def test_a_policy_that_gives_no_probabilities_any_more_has_diverged(
    rollout: str, every: int, step: int, tmp_path: Path, tiny_config: Compose, bases_dir: Path
) -> None:
    """Its weights are finite, but too large to compute with: seen in an evaluation, or when the next step samples."""
    once = ("trainer.updates_per_step=1", f"rollout={rollout}", f"evaluation.every={every}")
    status = run(at_rate(tiny_config(*once), 1e18), tmp_path / "trial", bases_dir).status()
    assert status is not None
    assert (status.state, status.reason) == (
        LifecycleState.diverged,
        f"step {step}: the policy's logits are not finite",
    )


@pytest.mark.parametrize(
    "algorithm",
    ["grpo", *(pytest.param(name, marks=pytest.mark.long) for name in ("rloo", "reinforce_rej_std", "dpo"))],
)
def test_one_response_a_problem_is_enough_to_evaluate(
    algorithm: str, tmp_path: Path, tiny_config: Compose, bases_dir: Path
) -> None:
    """Its samples are recorded with what the algorithm makes of them: a group of one is its own mean."""
    config = tiny_config("trainer.steps=1", "evaluation.k=1", f"algorithm={algorithm}")
    record = run(config, tmp_path / "trial", bases_dir)
    assert keys.val_key("all", keys.average_at(1)) in record.metric_lines()[-1].metrics
    assert {row.advantage for row in read_samples(record.path / "samples" / "step_1.parquet")} <= {0.0, None}


@pytest.mark.long
def test_a_run_stops_as_done_once_its_bound_is_reached(tmp_path: Path, tiny_config: Compose, bases_dir: Path) -> None:
    record = run(tiny_config("+trainer.stop_at={actor/grad_norm: 0}"), tmp_path / "trial", bases_dir)
    status = record.status()
    assert status is not None
    assert (status.state, status.step) == (LifecycleState.done, 1)
    assert status.reason == "stop_at: actor/grad_norm reached 0.0"
    assert keys.val_key("all", keys.average_at(4)) in record.metric_lines()[-1].metrics
    assert policy(record)


@pytest.mark.long
def test_a_run_is_stopped_below_a_bound_and_by_its_user(tmp_path: Path, tiny_config: Compose, bases_dir: Path) -> None:
    bounded = run(tiny_config("+trainer.stop_below={actor/ratio/min: 10}"), tmp_path / "bounded", bases_dir)
    config = tiny_config()
    began = start(config, tmp_path / "asked", bases_dir)
    steps_taken(began, 1)
    request_stop(tmp_path / "asked", "answers are\nempty")
    *_, last = began
    for status, reason in ((bounded.status(), "actor/ratio/min fell below 10"), (last, "answers are empty")):
        assert status is not None
        assert (status.state, status.reason) == (LifecycleState.stopped, reason)
        assert status.step < config.trainer.steps
    assert policy(bounded)
    assert policy(TrialRecord(tmp_path / "asked"))
    assert [status.state for status in start(config, tmp_path / "asked", bases_dir)] == [LifecycleState.stopped]


@pytest.mark.long
def test_a_rule_that_holds_before_training_fails_the_trial(
    tmp_path: Path, tiny_config: Compose, bases_dir: Path
) -> None:
    with pytest.raises(ConfigError, match=r"stop: rollout/entropy is \S+ before training, so it already reaches 0.01"):
        run(tiny_config("+trainer.stop_at={rollout/entropy: 0.01}"), tmp_path / "trial", bases_dir)


# --- verifiers --------------------------------------------------------------------------------------------------------

COUNTING = """
from minrl.trainer.tasks.arithmetic import ArithmeticTask

class Counting(ArithmeticTask):
    asked = closed = 0

    def verify_all(self, pairs):
        Counting.asked += 1
        return [self.verify(problem, response) for problem, response in pairs]

    def close(self):
        Counting.closed += 1
"""


@pytest.mark.long
@pytest.mark.parametrize("ending", ["done", "stopped"])
def test_a_verifier_that_keeps_processes_is_closed_with_its_trial(
    ending: str, tiny_config: Compose, bases_dir: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "counting.py").write_text(COUNTING)
    monkeypatch.syspath_prepend(tmp_path)
    config = tiny_config("task.name=counting:Counting", "model.base.skill_steps=2")
    ensure_base_model(config, bases_dir)
    task = sys.modules["counting"].Counting
    task.closed = 0  # the base's report has one of its own
    trial = start(config, tmp_path / "trial", bases_dir)
    if ending == "done":
        list(trial)
    else:
        steps_taken(trial, 2)
        trial.close()
    assert task.asked >= 2
    assert task.closed == 1


# --- memory -----------------------------------------------------------------------------------------------------------


@pytest.mark.long
def test_the_peak_is_that_of_this_process_since_the_trial_began() -> None:
    """Not of what it held before, nor of the process that started it: getrusage tells the larger of all three."""
    code = (
        "from minrl.config.compose import compose; from minrl.trainer.trial.memory import "
        "measure_peak_memory, free_memory_and_reset_peak\n"
        "config = compose([]); held = b'x' * 2**29; [before] = measure_peak_memory(config).values(); del held\n"
        "free_memory_and_reset_peak(config); print(before, *measure_peak_memory(config).values())"
    )
    held = b"x" * (3 * 2**29)
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    before, after = map(float, done.stdout.split())
    assert 0.5 < before < len(held) / 2**30
    assert after < before - 0.4


@pytest.mark.long
@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="another C library")
def test_freed_tensors_between_others_go_back_to_the_system() -> None:
    code = (
        "import re, torch; from minrl.core.allocator import release_memory\n"
        "def held(): return int(re.search(r'VmRSS:\\s+(\\d+)', open('/proc/self/status').read())[1]) / 1024\n"
        "torch.ones(7 * 2**20)  # once 28 MB have been freed, such sizes are kept\n"
        "tensors = [torch.ones(2**20) for _ in range(128)]; del tensors[::2]\n"
        "before = held(); release_memory(); print(before - held())"
    )
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert float(done.stdout) > 200, "of the 256 MiB that were freed"


@pytest.mark.parametrize("tuning", [False, True])
def test_tuning_evaluates_on_training_problems_that_it_leaves_out(
    tuning, tmp_path, tiny_config, bases_dir, monkeypatch
):
    trained, batch = set(), ProblemOrder.batch

    def record_batch(*arguments):
        problems = batch(*arguments)
        trained.update(problem.id for problem in problems)
        return problems

    monkeypatch.setattr(ProblemOrder, "batch", record_batch)
    config = tiny_config(f"evaluation.tuning={tuning}", "evaluation.final_k=2", "rollout.prompts_per_step=24")
    record = run(config, tmp_path / "trial", bases_dir)
    task = load_task(config.task)
    train, heldout = ({problem.id for problem in problems} for problems in (task.train(), task.heldout()))
    assert trained <= train
    assert train.isdisjoint(heldout)
    during_training, final = list(record.path.glob("eval/step_*.parquet")), record.final_files()
    assert (len(during_training), len(final)) == (3, 3)
    for file in (*during_training, *final):
        evaluated = set(pq.read_table(file)["problem_id"].to_pylist())
        assert evaluated
        assert evaluated <= (train - trained if tuning else heldout), file

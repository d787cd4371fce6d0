"""One step by numbers worked by hand: who is asked for what, in which order, and what the step's metrics add up to.

The parts answer at once and remember what they were given; each moves a clock of the test's by seconds of its own.
"""

import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest
import torch
from transformers import get_scheduler

from minrl.config import AlgorithmConfig, TrialConfig
from minrl.core import keys
from minrl.core.rollout import Group, Problem, Rollout, Scores, Verdict
from minrl.core.seeds import derive_seed
from minrl.trainer.algorithm.advantage import compute_advantages
from minrl.trainer.algorithm.mini_batches import MiniBatch
from minrl.trainer.data.order import ProblemOrder
from minrl.trainer.engines.distributed.launch import LocalLauncher
from minrl.trainer.loop import train_step
from minrl.trainer.recording.checkpoint import TrialProgress
from minrl.trainer.step.components import TrialComponents
from minrl.trainer.step.settings import scheduled_learning_rate
from minrl.trainer.step.timer import PhaseTimer
from minrl.trainer.trial.base_models.ensure import ensure_base_model
from minrl.trainer.trial.build import build_components

PROBLEMS = [Problem(str(i), f"{i}=", "1", "set", "level") for i in range(12)]
PROMPT = (5, 6, 7)
# What is sampled for the four problems of a step, by place: whether it is right, and its tokens.
SAMPLED = (((True, 1), (True, 2)), ((True, 3), (False, 4)), ((False, 5), (False, 6)), ((False, 7), (False, 8)))
TOKENS = 36
OFF = 0.01  # the generator's log-probabilities from the engine's
SIZES = ("rollout.prompts_per_step=4", "rollout.n=2", "trainer.updates_per_step=2")
SCORED = ("algorithm.kl_loss_coef=0", "rollout.score_problems=null", *SIZES)

Compose = Callable[..., TrialConfig]


@dataclass
class Stage:
    """Every part of a step at once, and the clock that all of them move."""

    values: float | None = None
    has_moving_entropy: bool = False  # the number of earlier calls of any kind, to tell scores apart
    now: float = 100.0
    events: list[str] = field(default_factory=list)
    asked: list[tuple[Sequence[Problem], int, int]] = field(default_factory=list)
    scored: list[Scores] = field(default_factory=list)
    updates: list[tuple[MiniBatch, Scores, AlgorithmConfig, float]] = field(default_factory=list)

    def train(self) -> Sequence[Problem]:
        return PROBLEMS

    def heldout(self) -> Sequence[Problem]:
        return []

    def verify(self, problem: Problem, response: str) -> Verdict:
        self.now += 0.25
        return Verdict(response)

    def sample(self, problems: Sequence[Problem], n: int, seed: int, sampling=None) -> list[list[Rollout]]:
        self.now += 4.0
        self.events.append("sample")
        self.asked.append((problems, n, seed))
        return [
            [
                Rollout(
                    problem,
                    i,
                    PROMPT,
                    (9,) * length,
                    (Verdict.correct if right else Verdict.wrong).value,
                    "stop",
                    logprobs=(-1.0 - OFF,) * length,
                )
                for i, (right, length) in enumerate(row)
            ]
            for problem, row in zip(problems, SAMPLED[: len(problems)], strict=True)
        ]

    def score(self, rollouts: Sequence[Rollout]) -> Scores:
        self.now += 8.0
        self.events.append("score")
        ones = [torch.ones(len(rollout.response_ids)) for rollout in rollouts]
        values = None if self.values is None else [line * self.values for line in ones]
        entropy = len(self.scored) + len(self.updates) if self.has_moving_entropy else 0.5
        self.scored.append(
            Scores([-line for line in ones], [line * entropy for line in ones], [-1.5 * line for line in ones], values)
        )
        return self.scored[-1]

    def update(self, mini: MiniBatch, scores: Scores, algorithm: AlgorithmConfig, lr: float) -> Mapping[str, float]:
        self.now += 16.0
        self.events.append("update")
        self.updates.append((mini, scores, algorithm, lr))
        number = float(len(self.updates))
        return {
            keys.ACTOR_LR: lr,
            keys.ACTOR_GRAD_NORM: number,
            keys.ACTOR_RATIO_MAX: 1 + number,
            keys.ACTOR_RATIO_MIN: 1 / number,
        }

    def token_weights(self):
        return {}

    def state(self) -> dict[str, Any]:
        return {}

    def load_state(self, state: dict[str, Any]) -> None: ...

    def save_policy(self, path: Path) -> None: ...

    def close(self) -> None: ...

    def parts(self, config: TrialConfig) -> TrialComponents:
        order = ProblemOrder(PROBLEMS, config.rollout.prompts_per_step, config.seed)
        return TrialComponents(config, self, order, self, self)

    def lengths(self, update: int) -> list[int]:
        return [len(sample.rollout.response_ids) for sample in self.updates[update][0].samples]


@pytest.fixture
def stage(monkeypatch: pytest.MonkeyPatch) -> Stage:
    made = Stage()
    monkeypatch.setattr(time, "perf_counter", lambda: made.now)
    return made


def silent(_: str) -> None: ...


# --- the learning rate ------------------------------------------------------------------------------------------------


def test_the_learning_rate_warms_up_and_then_stays_constant(tiny_config: Compose) -> None:
    config = tiny_config("optim.lr=0.01", "optim.lr_scale=0.5", "optim.warmup_updates=4")
    expected = [0.00125, 0.0025, 0.00375, 0.005, 0.005, 0.005]
    assert [scheduled_learning_rate(config, update) for update in range(6)] == pytest.approx(expected, rel=1e-12)


@pytest.mark.parametrize(("schedule", "least"), [("linear", 0.0), ("cosine", 0.0), ("cosine", 0.1)])
def test_a_decay_is_that_of_transformers_after_the_warm_up(schedule: str, least: float, tiny_config: Compose) -> None:
    """Whose first update of a warm-up has a learning rate of 0, unlike ours."""
    own = [f"optim.schedule={schedule}", f"optim.min_lr_ratio={least}", "optim.warmup_updates=3", "optim.lr=0.25"]
    config = tiny_config(*own, "optim.lr_scale=2", "trainer.steps=6", "trainer.updates_per_step=2")
    kind, given = ("cosine_with_min_lr", {"min_lr_rate": least}) if least else (schedule, {})
    optimizer = torch.optim.SGD([torch.nn.Parameter(torch.zeros(1))], lr=0.5)
    scheduler = get_scheduler(kind, optimizer, 3, 12, scheduler_specific_kwargs=given)
    wanted = []
    for _ in range(12):
        wanted.append(scheduler.get_last_lr()[0])
        optimizer.step()
        scheduler.step()
    assert [scheduled_learning_rate(config, update) for update in range(3, 12)] == pytest.approx(wanted[3:])
    assert [scheduled_learning_rate(config, update) for update in range(3)] == pytest.approx([0.5 / 3, 1 / 3, 0.5])


@pytest.mark.parametrize("updates", [0, 1])
def test_without_a_warm_up_the_first_update_has_the_whole_rate(updates: int, tiny_config: Compose) -> None:
    config = tiny_config("optim.lr=0.01", f"optim.warmup_updates={updates}")
    assert [scheduled_learning_rate(config, update) for update in range(3)] == [0.01, 0.01, 0.01]


def test_updates_are_counted_through_from_the_first_step_on(stage: Stage, tiny_config: Compose) -> None:
    config = tiny_config(*SCORED, "algorithm=grpo", "optim.lr=1", "optim.warmup_updates=5")
    parts, progress = stage.parts(config), TrialProgress()
    logged = [train_step(step, parts, progress, silent)[keys.ACTOR_LR] for step in (1, 2, 3)]
    assert [lr for *_, lr in stage.updates] == pytest.approx([0.2, 0.4, 0.6, 0.8, 1.0, 1.0], rel=1e-12)
    assert logged == pytest.approx([0.3, 0.7, 1.0], rel=1e-12), "the mean over a step's updates"


def test_an_update_without_samples_is_left_out_and_counted_in_the_warm_up(stage: Stage, tiny_config: Compose) -> None:
    config = tiny_config(*SCORED, "algorithm=raft", "optim.lr=1", "optim.warmup_updates=5")
    parts, progress = stage.parts(config), TrialProgress()
    metrics = [train_step(step, parts, progress, silent) for step in (1, 2)]
    assert [lr for *_, lr in stage.updates] == pytest.approx([0.2, 0.6], rel=1e-12)
    assert [each[keys.BATCH_EMPTY_UPDATES] for each in metrics] == [1.0, 1.0]
    assert metrics[0][keys.BATCH_KEPT] == 3 / 8


# --- who is asked for what --------------------------------------------------------------------------------------------


def test_samples_are_those_of_the_step_whatever_the_variant(stage: Stage, tiny_config: Compose) -> None:
    for name in ("grpo", "raft"):
        parts, progress = stage.parts(tiny_config(*SCORED, f"algorithm={name}", "seed=3")), TrialProgress()
        for step in (1, 2):
            train_step(step, parts, progress, silent)
    expected = [(parts.order.batch(step), 2, derive_seed(3, "rollout", step)) for step in (1, 2)]
    assert stage.asked == [*expected, *expected]
    assert expected[0][0] != expected[1][0]


def test_a_step_samples_scores_once_and_updates(stage: Stage, tiny_config: Compose) -> None:
    config = tiny_config(*SCORED, "algorithm=grpo")
    told: list[str] = []
    train_step(1, stage.parts(config), TrialProgress(), told.append)
    assert stage.events == ["sample", "score", "update", "update"]
    assert told == [
        *("sampling", "checking answers", "scoring", "updating"),
        *("updating 1 of 2", "updating 2 of 2"),
    ]
    for number, (mini, scores, algorithm, _) in enumerate(stage.updates):
        assert all(map(torch.equal, scores.logprobs, stage.scored[0].logprobs, strict=True)), (
            "of before the first update"
        )
        assert algorithm is config.algorithm
        assert mini.all_lengths == ((1, 2, 3, 4), (5, 6, 7, 8))[number]


@pytest.mark.parametrize("step", [1, 2, 3, 4])
def test_random_choices_within_a_group_change_with_the_step(step: int, stage: Stage, tiny_config: Compose) -> None:
    config = tiny_config(*SCORED, "algorithm=grpo", "algorithm.random_removal=true", "seed=3")
    train_step(step, stage.parts(config), TrialProgress(step=step - 1), silent)
    found = [len(sample.rollout.response_ids) for mini, *_ in stage.updates for sample in mini.samples]
    groups = [
        Group(
            PROBLEMS[0],
            tuple(Rollout(PROBLEMS[0], i, PROMPT, (9,) * length, "", "stop") for i, (_, length) in enumerate(row)),
            tuple(Verdict.correct if right else Verdict.wrong for right, _ in row),
        )
        for row in SAMPLED
    ]
    credits = compute_advantages(groups, config.algorithm, derive_seed(3, "assign", step))
    expected = [
        length
        for row, credit in zip(SAMPLED, credits, strict=True)
        for (_, length), kept in zip(row, credit.kept, strict=True)
        if kept
    ]
    assert found == expected
    assert len(found) == 2, "three groups of four are uniform"


def test_a_critics_values_make_advantages_of_the_rewards(stage: Stage, tiny_config: Compose) -> None:
    config = tiny_config(*SCORED, "algorithm=ppo", "algorithm.gamma=1", "algorithm.gae_lambda=1")
    stage.values = 0.25
    metrics = train_step(1, stage.parts(config), TrialProgress(), silent)
    [sample] = [each for each in stage.updates[0][0].samples if len(each.rollout.response_ids) == 3]
    assert sample.tokens is not None
    assert sample.tokens.returns.tolist() == [1.0] * 3
    # Values that are the same everywhere explain nothing: var(return - value) is var(return).
    assert metrics[keys.CRITIC_EXPLAINED_VARIANCE] == pytest.approx(0.0, abs=1e-12)


# --- what it comes to -------------------------------------------------------------------------------------------------


def test_tokens_and_seconds_add_up_over_steps(stage: Stage, tiny_config: Compose) -> None:
    parts, progress = stage.parts(tiny_config(*SCORED, "algorithm=grpo")), TrialProgress()
    first, second = (train_step(step, parts, progress, silent) for step in (1, 2))
    seconds = {"sample": 4.0, "verify": 2.0, "score": 8.0, "update": 32.0, "step": 46.0}
    for metrics in (first, second):
        assert {name: metrics[keys.timing_key(name)] for name in seconds} == seconds
        assert metrics[keys.PERF_TOKENS_PER_S] == TOKENS / 46
    # Of the first update the two of zero advantage run through no pass; of the second, all of zero, the shortest does.
    trained = 3 + 4 + 5
    for step, metrics in enumerate((first, second), 1):
        assert metrics[keys.PERF_GENERATED_TOKENS] == step * TOKENS
        assert metrics[keys.PERF_TRAINED_TOKENS] == step * trained
        assert metrics[keys.PERF_WALL_TIME] == step * 46.0
        assert metrics[keys.BATCH_EMPTY_UPDATES] == 0.0
    assert progress == TrialProgress(2, 2 * TOKENS, 2 * trained, 92.0, progress.sync_floor)


def test_a_step_logs_metrics_of_all_samples_and_of_the_weight_sync(stage: Stage, tiny_config: Compose) -> None:
    progress = TrialProgress()
    metrics = train_step(1, stage.parts(tiny_config(*SCORED, "algorithm=raft")), progress, silent)
    assert metrics[keys.REWARD_ACCURACY] == 3 / 8
    assert metrics[keys.ROLLOUT_KL_K1] == 0.5
    assert metrics[keys.RESPONSE_LENGTH_MEAN] == TOKENS / 8
    assert metrics[keys.SYNC_LOGPROB_DIFF_MEAN] == pytest.approx(OFF, rel=1e-4)
    assert progress.sync_floor == metrics[keys.SYNC_LOGPROB_DIFF_MEAN]


def test_resampled_groups_are_counted_but_not_measured(stage: Stage, tiny_config: Compose) -> None:
    """Three groups are uniform. Of the three tried in their places, with 21 tokens, the second is mixed."""
    config = tiny_config(*SCORED, "algorithm=dapo", "algorithm.resample_rounds=1")
    metrics = train_step(1, stage.parts(config), TrialProgress(), silent)
    assert metrics[keys.PERF_GENERATED_TOKENS] == TOKENS + 21
    assert metrics[keys.RESPONSE_LENGTH_MEAN] == TOKENS / 8
    assert stage.lengths(0) == [3, 4, 3, 4]
    assert metrics[keys.BATCH_EMPTY_UPDATES] == 1.0


def test_metrics_of_updates_are_means_over_those_that_were_taken(stage: Stage, tiny_config: Compose) -> None:
    both = train_step(1, stage.parts(tiny_config(*SCORED, "algorithm=grpo")), TrialProgress(), silent)
    assert both[keys.ACTOR_GRAD_NORM] == 1.5
    assert (both[keys.ACTOR_RATIO_MAX], both[keys.ACTOR_RATIO_MIN]) == (3.0, 0.5), "but the step's extremes"
    assert stage.lengths(0) == [1, 2, 3, 4]
    one = train_step(1, stage.parts(tiny_config(*SCORED, "algorithm=raft")), TrialProgress(), silent)
    assert one[keys.ACTOR_GRAD_NORM] == 3.0
    assert stage.lengths(2) == [1, 2, 3]


def test_evaluation_time_is_a_separate_phase(stage: Stage) -> None:
    told: list[str] = []
    clock = PhaseTimer(told.append)
    with clock("evaluate"):
        stage.now += 3.0
        assert told == ["evaluating"], "it is told as it begins"
    assert (clock.seconds, clock.total) == ({"evaluate": 3.0}, 3.0)


def test_a_phase_that_comes_again_adds_to_its_time(stage: Stage) -> None:
    clock = PhaseTimer(silent)
    for phase, seconds in (("sample", 2.0), ("verify", 0.5), ("sample", 1.0)):
        with clock(phase):
            stage.now += seconds
    assert (clock.seconds, clock.total) == ({"sample": 3.0, "verify": 0.5}, 3.5)


def test_a_step_that_keeps_nothing_has_no_metrics_of_an_update(
    stage: Stage, tiny_config: Compose, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(Stage, "verify", lambda *_: Verdict.unparsable)
    progress = TrialProgress()
    metrics = train_step(1, stage.parts(tiny_config(*SCORED, "algorithm=raft")), progress, silent)
    assert not [key for key in metrics if key.startswith("actor/")]
    assert metrics[keys.BATCH_EMPTY_UPDATES] == 2.0
    assert (progress.step, progress.trained_tokens, stage.events[-1]) == (1, 0, "score")


def test_shuffled_responses_depend_only_on_the_seed_and_the_step(tiny_config: Compose) -> None:
    def first_updates(steps: Iterable[int], *overrides: str) -> list[tuple[int, ...]]:
        stage = Stage()
        parts = stage.parts(tiny_config(*SCORED, "algorithm=grpo", *overrides))
        for step in steps:
            train_step(step, parts, TrialProgress(), silent)
        return [tuple(sample.index for sample in mini.samples) for mini, *_ in stage.updates[::2]]

    shuffled = first_updates((1, 2, 3), "trainer.shuffle_responses=true")
    assert first_updates((1, 2, 3)) == [(0, 1, 2, 3)] * 3
    assert len(set(shuffled)) == 3
    assert first_updates((3,), "trainer.shuffle_responses=true") == shuffled[2:], "as after resuming"
    assert first_updates((1, 2, 3), "trainer.shuffle_responses=true", "seed=7") != shuffled


# --- samples drawn ahead ----------------------------------------------------------------------------------------------


def test_the_samples_of_several_steps_are_drawn_before_the_first_of_them(tiny_config: Compose) -> None:
    """Each step's own problems by its own seed, as without; only the policy that samples is an older one."""
    late, usual = Stage(), Stage()
    config = tiny_config(*SCORED, "algorithm=grpo", "rollout.refresh_every=2", "trainer.steps=3")
    parts, progress = late.parts(config), TrialProgress()
    metrics = [train_step(step, parts, progress, silent) for step in (1, 2, 3)]
    draw, train = ["sample", "score"], ["update", "update"]
    assert late.events == [*draw, *draw, *train, *draw, *train, *draw, *train], (
        "step 3 is the last: nothing is drawn for a 4th"
    )
    own = usual.parts(tiny_config(*SCORED, "algorithm=grpo"))
    for step in (1, 2, 3):
        train_step(step, own, TrialProgress(), silent)
    del late.asked[2]  # for the entropy and the KL of step 2
    assert late.asked == usual.asked
    assert [each[keys.PERF_GENERATED_TOKENS] for each in metrics] == [TOKENS, 2 * TOKENS, 3 * TOKENS]


def test_old_log_probabilities_are_those_of_the_policy_that_has_sampled(tiny_config: Compose) -> None:
    stage = Stage(has_moving_entropy=True)
    parts = stage.parts(tiny_config(*SCORED, "algorithm=grpo", "rollout.refresh_every=2"))
    for step in (1, 2):
        train_step(step, parts, TrialProgress(), silent)
    assert [scores.entropies[0].item() for _, scores, _, _ in stage.updates] == [0, 0, 1, 1]


@pytest.mark.parametrize("score_problems", ["null", "64"])
def test_entropy_and_kl_are_those_of_the_present_policy_with_stale_samples(tiny_config, bases_dir, score_problems):
    """Both variants have the same weights after step 1, and 256 responses measure them."""

    def train(refresh_every):
        sizes = ["rollout.prompts_per_step=64", f"rollout.score_problems={score_problems}"]
        config = tiny_config(*sizes, "algorithm=reinforce", "optim.lr=0.01", f"rollout.refresh_every={refresh_every}")
        parts, progress = (
            build_components(config, ensure_base_model(config, bases_dir), LocalLauncher()),
            TrialProgress(),
        )
        return [train_step(step, parts, progress, silent) for step in (1, 2)]

    (first, stale), (_, fresh) = train("null"), train(1)
    assert abs(first[keys.ROLLOUT_KL_K1]) < 1e-5 < 0.02 < fresh[keys.ROLLOUT_KL_K1]
    assert stale[keys.ROLLOUT_KL_K1] == pytest.approx(fresh[keys.ROLLOUT_KL_K1], rel=0.3)
    assert stale[keys.ROLLOUT_ENTROPY] == pytest.approx(fresh[keys.ROLLOUT_ENTROPY], rel=0.1)
    assert stale.keys() >= {key for key in fresh if key.startswith("rollout/")}


def test_the_time_of_a_step_covers_all_its_work(stage: Stage, tiny_config: Compose) -> None:
    def wait(*_: object) -> None:
        stage.now += 100.0

    parts, progress, before = stage.parts(tiny_config(*SCORED, "algorithm=grpo")), TrialProgress(), stage.now
    metrics = train_step(1, parts, progress, wait, after=wait)
    assert metrics[keys.timing_key("step")] == progress.wall_time_s == stage.now - before


@pytest.mark.parametrize(("reward", "trained"), [("pm1", 4), ("score", 8)])
def test_a_response_without_a_verdict_is_trained_on_only_by_its_score(
    stage: Stage, tiny_config: Compose, monkeypatch: pytest.MonkeyPatch, reward: str, trained: int
) -> None:
    def verify(task, sampled, *_):
        verdicts = Verdict.correct, Verdict.unparsable
        return [Group(it[0].problem, tuple(it), verdicts, (1.0, 0.5), undecided=frozenset({1})) for it in sampled]

    monkeypatch.setattr("minrl.trainer.step.components.grade_rollouts", verify)
    config = tiny_config(*SCORED, "algorithm=reinforce", f"algorithm.reward={reward}")
    train_step(1, stage.parts(config), TrialProgress(), silent)
    assert sum(len(mini.samples) for mini, *_ in stage.updates) == trained

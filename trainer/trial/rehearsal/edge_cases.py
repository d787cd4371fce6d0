"""Tries the cases that a trial meets rarely or late, with the real engine, sampler, grader and step function."""

import math
import shutil
import time
from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path

from minrl.config import TrialConfig
from minrl.config.sampling import MIN_PROBLEMS_PER_CALL, train_sampling_options
from minrl.core.machine_check import format_bytes
from minrl.core.rollout import Problem, Rollout
from minrl.records.directory import TrialRecord
from minrl.trainer.custom_code.isolation import seed_global_rngs
from minrl.trainer.custom_code.open_episodes import close_episodes
from minrl.trainer.custom_code.task_loading import modules_named_in_task_params
from minrl.trainer.custom_code.trial_hashes import has_custom_code, list_custom_code_settings
from minrl.trainer.data.order import ProblemOrder
from minrl.trainer.loop import train_step
from minrl.trainer.models.build import load_hf_config
from minrl.trainer.models.prompt_lengths import compute_length_limits, get_context_length
from minrl.trainer.models.prompts import encode_prompt, encode_prompts, with_thinking_tags
from minrl.trainer.recording.checkpoint import TrialProgress
from minrl.trainer.rewards.correctness import reject_guessed_verdicts
from minrl.trainer.sampling import RolloutSource
from minrl.trainer.sampling.episodes import EpisodeSampler
from minrl.trainer.step.components import TrialComponents
from minrl.trainer.step.state import restore_step_state, serialize_step_state
from minrl.trainer.step.sync_check import check_sampler_sync
from minrl.trainer.trial import memory
from minrl.trainer.trial.averaging import WeightAverage
from minrl.trainer.trial.checkpoints import CheckpointSaver
from minrl.trainer.trial.forecast.compute_time import count_eval_problems
from minrl.trainer.trial.rehearsal.fake_samplers import (
    SHORT_RESPONSE_TOKENS,
    FixedTokenSampler,
    Regrade,
    TokenReplaySampler,
    force_all_correct,
    force_all_wrong,
    force_mixed_verdicts,
)
from minrl.trainer.trial.rehearsal.job import RehearsalEventWriter, RehearsalJob
from minrl.trainer.trial.rehearsal.meters import MemoryGrowthMeter

TIME_LIMIT_S = 60.0  # for grading all problems, and for taking all steps
GRADING_BATCH_SIZE = 64  # problems
CUSTOM_CODE_BATCH_SIZE = 256  # custom code may rely on the size of the batch, so it keeps one of up to this size
LR_SCALE = 1e-3  # staged responses teach nonsense, which must not make the model diverge
ODD_RESPONSES = (
    "",
    " ",
    "\n\n",
    "\\boxed{}",
    "\\boxed{",
    "\\boxed{1/0}",
    "\\boxed{x}",
    "-",
    "0",
    "nan",
    "答え \ufffd ²",
)
# Code that evaluates an answer never finishes these.
POWER_TOWERS = (
    "\\boxed{9^{9^{9^{9}}}}",
    "\\boxed{9**9**9**9}",
    "<answer>9**9**9**9</answer>",
    "#### 9**9**9**9",
    "9**9**9**9",
)


def with_small_batch(
    components: TrialComponents, problems: Sequence[Problem] | None = None, at_least: int = 2
) -> TrialComponents:
    """The components for steps with few problems, by default of all training problems."""
    config = components.config
    problems = components.order.problems if problems is None else problems
    if has_custom_code(config):
        at_least = max(at_least, CUSTOM_CODE_BATCH_SIZE // config.rollout.n)
    count = min(at_least, config.rollout.prompts_per_step, len(problems))
    updates = config.trainer.updates_per_step if count == config.rollout.prompts_per_step else 1
    rollout = replace(config.rollout, prompts_per_step=count)
    trainer = replace(config.trainer, updates_per_step=updates)
    order = ProblemOrder(problems, count, config.seed)
    return replace(components, config=replace(config, rollout=rollout, trainer=trainer), order=order)


class EdgeCaseRunner:
    """Tests edge cases with the `components` of a finished trial. `samples` are ordinary responses of its policy."""

    def __init__(
        self,
        job: RehearsalJob,
        components: TrialComponents,
        base: Path,
        samples: Sequence[Rollout],
        events: RehearsalEventWriter,
    ) -> None:
        assert components.data is not None
        assert components.data.prompts is not None
        self._job = job
        self._events = events
        self._samples = samples
        self._base = base
        self._data, self._prompts = components.data, components.data.prompts
        self._components = replace(components, config=_edge_case_config(components.config, job.real_steps), ahead={})
        self._small_batch_components = with_small_batch(self._components)
        self._step_number = job.config.trainer.steps
        assert isinstance(components.sampler, EpisodeSampler)
        self._rules = components.sampler.rules
        self._tokenizer = self._rules.tokenizer
        shape = load_hf_config(base)
        eos_ids = self._rules.eos_ids
        tokens = [token for sample in samples for token in sample.response_ids if token not in eos_ids]
        limits = compute_length_limits(
            components.config.rollout, get_context_length(shape), str(job.config.model.path or "the model")
        )
        self._make_fake_sampler = partial(
            TokenReplaySampler,
            tokenizer=self._tokenizer,
            room=limits,
            tokens=tokens or samples[0].prompt_ids,
            end=eos_ids[0],
        )

    def update_on_longest(self) -> None:
        """Fills a micro-batch of each rank with the longest prompts and responses."""
        config, problems = self._components.config, self._prompts.longest_training
        tokens = len(encode_prompt(self._tokenizer, problems[0])) + config.rollout.max_response_length
        responses = 2
        if not self._job.is_shrunk:  # twice as many as fit, because a method may reject half of them
            capacity = math.ceil(config.engine.micro_batch_tokens / config.rollout.max_response_length)
            responses = 2 * capacity * config.engine.ranks
        sized = with_small_batch(self._components, problems, math.ceil(responses / config.rollout.n))
        count = sized.config.rollout.prompts_per_step
        components = replace(sized, order=_FixedBatchOrder(self._components.order.problems, problems[:count]))
        self._run_step(components, self._make_fake_sampler(components, longest=responses), force_mixed_verdicts)
        self._events.send_measurements(longest_trained_tokens=tokens)

    def sample_longest(self) -> None:
        """Wakes the sampler next to the optimizer's state, and samples up to the length limit."""
        components = self._components
        problems = [self._prompts.longest_training[0], self._prompts.longest_heldout[0]]
        groups = components.sampler.sample(
            problems, 1, 0, replace(train_sampling_options(components.config), stops=False)
        )
        rollouts = [rollout for group in groups for rollout in group]
        check_sampler_sync(rollouts, components.engine.score(rollouts), TrialProgress(), components.dtype)
        components.grade_rollouts(groups, components.config.trainer.steps)
        longest = max(rollout.num_tokens for rollout in rollouts)
        self._events.send_measurements(longest_sampled_tokens=longest)

    def sample_largest_batch(self) -> None:
        """Samples as many responses at once as the largest evaluation will, if a step has fewer.

        vLLM needs no such test, because its memory is fixed at its start.
        """
        config = self._components.config
        rollout = config.rollout
        evaluation = config.evaluation
        problems = self._data.evaluated
        if self._job.is_shrunk or rollout.traits.reserves_memory:
            return
        during, final = count_eval_problems(config, len(problems))
        calls = [(during, evaluation.k), (min(final, MIN_PROBLEMS_PER_CALL), evaluation.final_k or 0)]
        count, k = max(calls, key=math.prod)
        capacity = rollout.max_tokens_in_flight // (self._prompts.longest + rollout.max_response_length)
        if min(count * k, capacity) > rollout.prompts_per_step * rollout.n:
            self._events.send("doing", "the largest batch of an evaluation")
            batch = [self._prompts.longest_heldout[0], *problems[1 : min(count, math.ceil(capacity / k))]]
            groups = self._components.sampler.sample(batch, k, 0)
            close_episodes(rollout.episode for group in groups for rollout in group)

    def train_on_rare_batches(self) -> None:
        """Each variant gets a batch of mixed groups, of all-wrong ones, of all-correct ones, and of empty responses."""
        cases = (
            ("mixed groups", force_mixed_verdicts, SHORT_RESPONSE_TOKENS),
            ("all responses wrong", force_all_wrong, SHORT_RESPONSE_TOKENS),
            ("all responses correct", force_all_correct, SHORT_RESPONSE_TOKENS),
            ("empty responses", force_mixed_verdicts, 0),
        )
        for label, variant in self._job.variants.items():
            components = replace(
                self._small_batch_components,
                config=replace(self._small_batch_components.config, algorithm=variant.algorithm),
            )
            for case, regrade, length in cases:
                self._events.send("doing", f"{label}, {case}")
                self._run_step(components, self._make_fake_sampler(components, short=length), regrade)

    def run_remaining_steps(self) -> None:
        """Custom code takes all remaining steps. If that takes too long, it takes ten that lead to the last."""
        components, last = self._small_batch_components, self._job.real_steps
        deadline = time.monotonic() + TIME_LIMIT_S
        growth = MemoryGrowthMeter()
        while self._step_number < last and time.monotonic() < deadline:
            self._events.send("doing", f"step {self._step_number + 1}")
            self._run_step(components, self._make_fake_sampler(components), force_mixed_verdicts)
            growth.count_step()
        reached = self._step_number
        numbers = sorted({last * tenth // 10 for tenth in range(1, 11)})
        for number in numbers:
            if number > reached:
                self._events.send("doing", f"step {number}, after skipping most steps since {reached}")
                self._step_number = number - 1
                self._run_step(components, self._make_fake_sampler(components), force_mixed_verdicts)
                growth.count_step()
        self._report_growth(growth)
        if reached < last:
            self._events.send("not_checked", f"most steps of {self._job.identity.variant} after step {reached}")

    def _report_growth(self, growth: MemoryGrowthMeter) -> None:
        steps = self._job.real_steps
        batch_ratio = (
            self._components.config.rollout.prompts_per_step
            / self._small_batch_components.config.rollout.prompts_per_step
        )
        for kind, per_step in growth.growth_per_step().items():
            if not per_step:
                continue
            self._events.send_measurements(**{f"{kind}_step_growth_bytes": per_step})
            if kind == "host":
                self._events.send_measurements(host_later_growth_bytes=per_step * (steps - growth.steps))
            total = f"{format_bytes(per_step * steps)} in {steps:,} steps"
            if batch_ratio > 1:
                total += f", or {format_bytes(per_step * steps * batch_ratio)} if it grows with each response"
            name = "GPU" if kind == "gpu" else kind
            self._events.send("warning", f"{name} memory grows by {format_bytes(per_step)} a step. That is {total}")

    def save_last_checkpoint(self) -> Path:
        """Writes a checkpoint with all the state that custom code has gathered. Returns the folder of checkpoints."""
        record = TrialRecord(self._job.trial_path)
        shutil.rmtree(record.path / "checkpoints", ignore_errors=True)
        self._events.send("doing", f"checkpoint at step {self._step_number}")
        saver = CheckpointSaver(self._components, record, self._base, WeightAverage(None))
        saver.save_checkpoint(TrialProgress(step=self._step_number))
        saver.wait()
        return record.path / "checkpoints"

    def grade_test_responses(self) -> None:
        """Grades odd responses, and two ordinary ones to each held-out problem. Custom code gets all problems."""
        problems = list(self._data.evaluated)
        self._grade_texts([problems[0], self._data.training[0]], ODD_RESPONSES)
        if has_custom_code(self._components.config):
            problems += self._data.training
        deadline = time.monotonic() + TIME_LIMIT_S
        for start in range(0, len(problems), GRADING_BATCH_SIZE):
            if time.monotonic() > deadline:
                self._events.send("not_checked", f"grading {len(problems) - start:,} of {len(problems):,} problems")
                return
            self._grade_texts(problems[start : start + GRADING_BATCH_SIZE], [self._samples[0].response])

    def grade_power_towers(self) -> None:
        """Checks that custom grading does not hang on `POWER_TOWERS`. The built-in answer checker has a time limit."""
        config = self._components.config
        if not (
            modules_named_in_task_params(config.task)
            or any(key.startswith("task.") for key, _ in list_custom_code_settings(config))
        ):
            return
        for text in POWER_TOWERS:
            self._events.send("doing", f"grading the response {text}")
            with self._events.time_limit(2 * config.task.timeout_s):  # `_grade_texts` adds a second response
                self._grade_texts(self._data.training[:1], [text])

    def _grade_texts(self, problems: Sequence[Problem], texts: Sequence[str]) -> None:
        groups = []
        for problem in problems:
            group = []
            for index, text in enumerate([*texts, f"\\boxed{{{problem.answer}}}"]):
                group.append(replace(self._make_rollout(problem, text), sample_index=index))
            groups.append(group)
        config = self._components.config
        reject_guessed_verdicts(self._components.grade_rollouts(groups, config.trainer.steps), config.algorithm)

    def _make_rollout(self, problem: Problem, text: str) -> Rollout:
        """A response with this text. With turns or hooks, it is a real episode with this text in each turn."""
        tokens = self._tokenizer(text, add_special_tokens=False)["input_ids"]
        if not self._rules.has_environment:
            prompts = encode_prompts(self._tokenizer, [problem])
            [problem] = with_thinking_tags(self._tokenizer, [problem], prompts)
            return Rollout(problem, 0, tuple(prompts[0]), (*tokens, self._rules.eos_ids[0]), text, "stop")
        [[rollout]] = EpisodeSampler(FixedTokenSampler(tokens, self._rules.eos_ids[0]), self._rules).sample(
            [problem], 1, seed=0
        )
        return rollout

    def _run_step(self, components: TrialComponents, sampler: RolloutSource, regrade: Regrade) -> None:
        """Takes the next step. A step function's state must then survive a checkpoint."""
        self._step_number = min(self._step_number + 1, self._job.real_steps)
        seed_global_rngs(components.config, "step", self._step_number)
        staged = replace(components, sampler=EpisodeSampler(sampler, self._rules), regrade=regrade)
        train_step(self._step_number, staged, TrialProgress(step=self._step_number - 1), lambda phase: None)
        restore_step_state(components, serialize_step_state(components))
        memory.measure_peak_memory(components.config)  # a GPU's peak is the largest of these readings


class _FixedBatchOrder(ProblemOrder):
    """Has the same batch in every step."""

    def __init__(self, problems: Sequence[Problem], batch: Sequence[Problem]) -> None:
        super().__init__(problems, len(batch), seed=0)
        self._batch = batch

    def batch(self, step: int) -> list[Problem]:
        return list(self._batch)


def _edge_case_config(config: TrialConfig, steps: int) -> TrialConfig:
    return replace(
        config,
        trainer=replace(config.trainer, steps=steps),
        rollout=replace(config.rollout, refresh_every=1),
        optim=replace(config.optim, lr_scale=config.optim.lr_scale * LR_SCALE),
    )

"""Samples, grades and scores the responses of one step, and counts them."""

import math
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import partial
from itertools import accumulate, chain, islice
from typing import cast

from torch import Tensor

from minrl.config import AlgorithmConfig, TrialConfig, dynamic_sampling
from minrl.config.choices import Baseline, Rejected
from minrl.config.required_passes import (
    MIN_SCORED_RESPONSES,
    count_scored_problems,
    count_scored_responses,
    reads_all_references,
    uses_partial_scoring,
)
from minrl.config.sampling import GREEDY, SamplingOptions, train_sampling_options
from minrl.core import keys
from minrl.core.rollout import Group, Problem, Rollout, Scores, Scoring, is_scored
from minrl.core.seeds import derive_seed
from minrl.trainer.algorithm.advantage import apply_random_rewards, depends_on_verdicts, passes_group_filter
from minrl.trainer.algorithm.custom_functions import load_advantage_function
from minrl.trainer.custom_code.open_episodes import close_episodes
from minrl.trainer.recording.checkpoint import TrialProgress
from minrl.trainer.rewards.correctness import reject_guessed_verdicts
from minrl.trainer.rewards.overlap import grade_during, grades_in_background
from minrl.trainer.sampling.multi_turn.branches import ParentEpisodeIndex
from minrl.trainer.step.components import TrialComponents
from minrl.trainer.step.deferred_reference import defer_references
from minrl.trainer.step.metric_sample import (
    estimate_from_new_responses,
    list_sample_rows,
    select_metric_sample,
    shuffle_problems,
)
from minrl.trainer.step.partial_scoring import add_policy_scores, score_metric_rows
from minrl.trainer.step.response import Response, build_responses, responses_to_partial_scores, responses_to_scores
from minrl.trainer.step.saved_groups import SavedGroups
from minrl.trainer.step.sync_check import check_sampler_sync
from minrl.trainer.step.timer import PhaseTimer


@dataclass(frozen=True, slots=True)
class MeasuredSamples:
    """The samples that a step's metrics cover: true verdicts, scores, and the rewards before any change."""

    groups: Sequence[Group]
    scores: Scores
    rewards: Sequence[tuple[float, ...]]


def get_refresh_interval(config: TrialConfig) -> int:
    """The number of steps between two refreshes of the policy that samples."""
    return config.rollout.refresh_every or config.trainer.steps


class RolloutCollector:
    """Samples, grades and scores the responses of one step. A `sampling` of None means the settings of training.

    Attributes:
        measurable: For each call, the samples that metrics may cover: unchanged training problems, from one policy.
        scores_partially: Responses get only the scores that metrics need. `Step.update` adds those for the loss.
    """

    def __init__(self, number: int, components: TrialComponents, progress: TrialProgress, timer: PhaseTimer) -> None:
        self.number = number
        self.timer = timer
        self._components = components
        self._config = components.config
        self._progress = progress
        self._reward_seed = derive_seed(components.config.seed, "assign", number)
        self._num_sample_calls = 0
        self._scores_during_grading = False  # in the next call of `grade_rollouts`
        self._batch_scores: Scores | None = None  # from then until the next call of `score`
        self.parents = ParentEpisodeIndex()
        self.saved_groups = SavedGroups(components.order.batch(number), components.config.trainer.record_groups)
        self.scores_partially = uses_partial_scoring(components.config)
        self.tokens = self.responses = 0
        self.has_batch = self.has_updated = False
        self.measurable: list[MeasuredSamples] = []
        self.metrics: dict[str, float] = {}

    @property
    def measured_samples(self) -> MeasuredSamples | None:
        """The samples for the step's metrics: the first group of each problem.

        If these include the whole batch, other problems are left out.
        """
        if not self.measurable:
            return None
        if self._config.algorithm.step is None:
            return self.measurable[0]
        return _first_group_per_problem(self.measurable, self._components.order.batch(self.number))

    def sample_batch(self, n: int, sampling: SamplingOptions | None = None) -> list[list[Response]]:
        """Samples the problems that all variants of the seed get in this step, with dynamic sampling if it is set."""
        config = self._config
        problems = self._components.order.batch(self.number)
        seed = self._next_seed(sampling) if self.has_batch else derive_seed(config.seed, "rollout", self.number)
        self.has_batch |= sampling != GREEDY
        self._scores_during_grading = self.scores_partially and grades_in_background(config)
        if config.algorithm.rejected is Rejected.resample and sampling != GREEDY:
            return self._sample_dynamically(problems, n, seed, sampling)
        groups = self.sample_and_grade(problems, [n] * len(problems), seed, sampling)
        return self._score_and_record(groups, sampling, range(len(groups)))

    def sample(
        self, problems: Sequence[Problem], sizes: Sequence[int], sampling: SamplingOptions | None
    ) -> list[list[Response]]:
        """Samples, grades and scores ``sizes[i]`` responses to ``problems[i]``."""
        problems = [
            self.parents.link_to_parent(problem)
            if len(problem.prefix) and not self._components.order.contains(problem)
            else problem
            for problem in problems
        ]
        requests = [(problem, size) for problem, size in zip(problems, sizes, strict=True) if size]
        if not requests:
            return [[] for _ in problems]
        seed = self._next_seed(sampling)
        groups = self.sample_and_grade(
            [problem for problem, _ in requests], [size for _, size in requests], seed, sampling
        )
        unchanged = [index for index, group in enumerate(groups) if self._components.order.contains(group.problem)]
        scored = iter(self._score_and_record(groups, sampling, unchanged))
        return [next(scored) if size else [] for size in sizes]

    def _sample_dynamically(
        self, problems: Sequence[Problem], n: int, seed: int, sampling: SamplingOptions | None
    ) -> list[list[Response]]:
        """Dynamic sampling (DAPO, arXiv 2503.14476, section 3.2): other problems replace rejected groups."""
        batch_size = len(problems)
        rounds = self._config.algorithm.resample_rounds or 0
        samples_ahead = self._config.rollout.resample_ahead
        # The limit bounds the cost if few groups pass.
        spare_problems = islice(self._components.order.resampling_candidates(self.number), rounds * batch_size)
        requested = list(problems)
        if samples_ahead and self._progress.pass_rate is not None:
            requested += islice(
                spare_problems, dynamic_sampling.num_extra_problems(batch_size, self._progress.pass_rate)
            )
        groups = self.sample_and_grade(requested, [n] * len(requested), seed, sampling)
        responses = self._score_and_record(groups[:batch_size], sampling, range(batch_size))
        rejected = [index for index in range(batch_size) if not self._passes(groups[index])]
        accepted = list(filter(self._passes, groups[batch_size:]))
        num_tried = len(requested)

        def current_pass_rate() -> float:
            return dynamic_sampling.estimate_pass_rate(batch_size - len(rejected) + len(accepted), num_tried)

        for _ in range(rounds):
            missing = max(0, len(rejected) - len(accepted))
            requested = list(
                islice(
                    spare_problems,
                    dynamic_sampling.num_problems_to_resample(missing, current_pass_rate())
                    if samples_ahead
                    else missing,
                )
            )
            if not requested:
                break
            num_tried += len(requested)
            accepted += filter(
                self._passes,
                self.sample_and_grade(requested, [n] * len(requested), self._next_seed(sampling), sampling),
            )
        self._progress.pass_rate = current_pass_rate() if samples_ahead else None
        replacements = self._score_and_record(accepted[: len(rejected)], sampling, ())
        for index, group in zip(rejected, replacements, strict=False):
            responses[index] = group
        unfilled = len(rejected) - len(replacements)
        self.metrics.setdefault(keys.BATCH_FURTHER_PROMPTS, float(num_tried - batch_size))
        self.metrics.setdefault(keys.BATCH_UNFILLED, unfilled / self._config.rollout.prompts_per_step)
        return responses

    def measure_present_policy(self) -> None:
        """Measures entropy and KL on a few new responses, for a step whose own come from an older policy."""
        config, problems = self._config, self._components.order.batch(self.number)
        size = count_scored_responses(config.rollout.score_problems, len(problems), len(problems) * config.rollout.n)
        n = math.ceil(size / len(problems))
        chosen = [problems[index] for index in shuffle_problems(problems, config, self.number)[: math.ceil(size / n)]]
        seed = derive_seed(config.seed, "measure", self.number)
        with self._time_sampling():
            groups = self._components.sampler.sample(_number_repeated_problems(chosen), n, seed, None)
        close_episodes(rollout.episode for group in groups for rollout in group)
        with self.timer("score"):
            scores = self._components.engine.score(list(chain.from_iterable(groups)))
        self.metrics |= estimate_from_new_responses(groups, scores, len(problems), config)

    def _passes(self, group: Group) -> bool:
        return passes_group_filter(self._apply_reward_settings(group), self._config.algorithm)

    def _apply_reward_settings(self, group: Group) -> Group:
        if group.undecided and depends_on_verdicts(self._config.algorithm):  # otherwise they would be punished as wrong
            group = replace(group, unscored=group.unscored | group.undecided)
        return apply_random_rewards(group, self._config.algorithm, self._reward_seed)

    def _next_seed(self, sampling: SamplingOptions | None) -> int:
        if sampling != GREEDY:
            self._num_sample_calls += 1
        return derive_seed(self._config.seed, "rollout", self.number, self._num_sample_calls)

    # --- sampling and grading -----------------------------------------------------------------------------------------

    def sample_and_grade(
        self, problems: Sequence[Problem], sizes: Sequence[int], seed: int, sampling: SamplingOptions | None
    ) -> list[Group]:
        """Samples and grades a group for each problem. The engine does not score them yet."""
        sampled: dict[int, list[Rollout]] = {}
        distinct = _number_repeated_problems(problems)
        sampling = sampling or self._sampling_with_few_logprobs()
        with self._time_sampling():
            for call_index, n in enumerate(dict.fromkeys(sizes)):  # a sampler takes one size at a time
                indices = [index for index, size in enumerate(sizes) if size == n]
                call_seed = derive_seed(seed, n) if call_index else seed
                new_groups = self._components.sampler.sample(
                    [distinct[index] for index in indices], n, call_seed, sampling
                )
                sampled |= zip(indices, new_groups, strict=True)
        groups = [sampled[index] for index in range(len(problems))]
        self.responses += sum(sizes)
        self.tokens += sum(len(rollout.response_ids) for group in groups for rollout in group)
        for group in groups:
            for rollout in group:
                self.parents.add(rollout.problem)
        return self.grade_rollouts(groups)

    @contextmanager
    def _time_sampling(self) -> Iterator[None]:
        """Counts the time of tools and replies as a phase of its own."""
        rules = self._components.rules
        tool_seconds = 0.0 if rules is None else rules.replies.seconds
        with self.timer("sample"):
            yield
        if rules is not None and rules.has_environment:
            self.timer.move_seconds(rules.replies.seconds - tool_seconds, source="sample", target="tools")

    def _sampling_with_few_logprobs(self) -> SamplingOptions | None:
        """Asks vLLM for only a few log-probabilities if just the sync check reads them. All would take seconds."""
        config = self._config
        if not self.scores_partially or not config.rollout.traits.has_slow_logprobs or config.algorithm.tis_clip:
            return None
        problems, setting = self._components.order.batch(self.number), config.rollout.score_problems
        if count_scored_responses(setting, len(problems), len(problems) * config.rollout.n) > len(problems):
            count = len(problems)  # `select_metric_sample` then looks for unlikely tokens
        else:
            count = max(MIN_SCORED_RESPONSES, count_scored_problems(setting, len(problems)))
        ids = frozenset(problems[index].id for index in shuffle_problems(problems, config, self.number)[:count])
        return replace(train_sampling_options(config), logprobs_of=ids)

    def grade_rollouts(self, sampled: Sequence[Sequence[Rollout]]) -> list[Group]:
        if self._scores_during_grading:
            groups = self._grade_and_score_batch(sampled)
        else:
            with self.timer("verify"):
                groups = self._components.grade_rollouts(sampled, self.number - 1)
        reject_guessed_verdicts(groups, self._config.algorithm)
        return groups if self._components.regrade is None else self._components.regrade(groups)

    def _grade_and_score_batch(self, sampled: Sequence[Sequence[Rollout]]) -> list[Group]:
        """Scores the step's batch for its metrics while the answers are checked. Extra problems may follow it."""
        self._scores_during_grading = False

        def score_batch() -> float:
            start = time.perf_counter()
            self._batch_scores = self._score_for_metrics(sampled[: self._config.rollout.prompts_per_step])
            return time.perf_counter() - start

        with self.timer("verify"):
            grade = partial(self._components.grade_rollouts, sampled, self.number - 1)
            groups, scoring_seconds = grade_during(grade, score_batch, self._config)
        self.timer.move_seconds(scoring_seconds, source="verify", target="score")
        return groups

    # --- scoring ------------------------------------------------------------------------------------------------------

    def _score_and_record(
        self, groups: Sequence[Group], sampling: SamplingOptions | None, measurable: Sequence[int]
    ) -> list[list[Response]]:
        """Scores the groups, and records those at the indices `measurable` for the step's metrics."""
        if not groups:
            return []
        algorithm = self._config.algorithm
        if sampling != GREEDY and algorithm.advantage is not None and load_advantage_function(algorithm).needs_greedy:
            greedy = self.sample_and_grade([group.problem for group in groups], [1] * len(groups), 0, GREEDY)
            groups = [replace(group, greedy=greedy_group) for group, greedy_group in zip(groups, greedy, strict=True)]
        responses, scores = self.score(groups)
        if sampling is None and not self.measurable:
            rollouts = [rollout for group in groups for rollout in group.rollouts]
            self.metrics |= check_sampler_sync(rollouts, scores, self._progress, self._components.dtype)
        if sampling is None and measurable and not (self.measurable and self.has_updated):
            rewards = [tuple(response.reward for response in group) for group in responses]
            self.measurable.append(_select_groups(MeasuredSamples(groups, scores, rewards), measurable))
        return responses

    def score(self, groups: Sequence[Group]) -> tuple[list[list[Response]], Scores]:
        """Scores the groups with the current policy.

        Returns:
            The responses to train on, and the scores for metrics, whose reference is always the base model.
        """
        config, engine, frozen = self._config, self._components.engine, self._components.frozen
        rollouts = [rollout for group in groups for rollout in group.rollouts]
        has_moved_reference = frozen is not None and frozen.has_reference
        with self.timer("score"):
            if self._batch_scores is not None:
                scores = training_scores = self._batch_scores
                self._batch_scores = None
            else:
                scores = training_scores = self._score_groups([group.rollouts for group in groups])
            if frozen is not None and has_moved_reference:
                training_scores = replace(scores, ref_logprobs=frozen.score("reference", rollouts)[0])
            responses = build_responses(
                list(map(self._apply_reward_settings, groups)), training_scores, config.algorithm
            )
        if not self.scores_partially:
            unscored = [response for response in chain.from_iterable(responses) if not is_scored(response.ref_logprobs)]
            missing = [response.rollout for response in unscored]
            deferred = defer_references(lambda: engine.score(missing, Scoring.reference).ref_logprobs, len(missing))
            for response, reference in zip(unscored, deferred, strict=True):
                response.ref_logprobs = cast(Tensor, reference)
        self.saved_groups.add(responses)
        return responses, scores

    def _score_groups(self, groups: Sequence[Sequence[Rollout]]) -> Scores:
        """A step function begins with the passes of minrl's own step, so an equal function gives equal curves."""
        engine, rollouts = self._components.engine, list(chain.from_iterable(groups))
        if self._config.rollout.score_problems is None or reads_all_references(self._config.algorithm):
            return engine.score(rollouts)
        if self._config.algorithm.baseline is Baseline.critic:  # its values come with the policy's scores
            return engine.score(rollouts, Scoring.policy)
        scores = self._score_for_metrics(groups)
        return scores if self.scores_partially else add_policy_scores(engine, rollouts, scores)

    def _score_for_metrics(self, groups: Sequence[Sequence[Rollout]]) -> Scores:
        """Only the step's first responses have the sample. Later ones, such as replacements, get no pass here."""
        sample = [] if self.measurable else select_metric_sample(groups, self._config, self.number)
        return score_metric_rows(self._components.engine, list(chain.from_iterable(groups)), list_sample_rows(sample))

    def collect_scores(self, responses: Sequence[Response], algorithm: AlgorithmConfig) -> Scores:
        if self.scores_partially:
            return responses_to_partial_scores(responses)
        return responses_to_scores(responses, reads_all_references(algorithm))


def _select_groups(measured: MeasuredSamples, indices: Sequence[int]) -> MeasuredSamples:
    starts = [0, *accumulate(map(len, measured.rewards))]
    rows = [row for index in indices for row in range(starts[index], starts[index + 1])]
    groups = [measured.groups[index] for index in indices]
    rewards = [measured.rewards[index] for index in indices]
    return MeasuredSamples(groups, measured.scores.of_rows(rows), rewards)


def _first_group_per_problem(calls: Sequence[MeasuredSamples], batch: Sequence[Problem]) -> MeasuredSamples:
    groups = [group for call in calls for group in call.groups]
    batch_counts = Counter(problem.id for problem in batch)
    seen = Counter[str]()
    indices = []
    has_batch = batch_counts.keys() <= {group.problem.id for group in groups}
    max_for_other_problems = 0 if has_batch else 1
    for index, group in enumerate(groups):
        seen[group.problem.id] += 1
        if seen[group.problem.id] <= batch_counts.get(group.problem.id, max_for_other_problems):
            indices.append(index)
    scores = Scores(
        [row for call in calls for row in call.scores.logprobs],
        [row for call in calls for row in call.scores.entropies],
        [row for call in calls for row in call.scores.ref_logprobs],
    )
    return _select_groups(
        MeasuredSamples(groups, scores, [rewards for call in calls for rewards in call.rewards]), indices
    )


def _number_repeated_problems(problems: Sequence[Problem]) -> list[Problem]:
    """Sets `Problem.draw` for repeated problems, which would otherwise get the same random numbers."""
    seen = Counter[str]()
    distinct = []
    for problem in problems:
        draw = f"#{seen[problem.id]}" if seen[problem.id] else ""
        distinct.append(problem if problem.draw == draw else replace(problem, draw=draw))
        seen[problem.id] += 1
    return distinct

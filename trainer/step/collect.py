"""Samples, checks and scores the responses of one step, and keeps count of them."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import cached_property
from itertools import accumulate, islice

from minrl.core import keys
from minrl.core.seeds import derive
from minrl.trainer.algorithm.advantage import as_rewarded, passes_filter, reads_verdicts
from minrl.trainer.algorithm.custom_functions import advantage_function
from minrl.trainer.config import TrialConfig, dynamic_sampling
from minrl.trainer.config.choices import GeneratorBackend, Rejected
from minrl.trainer.config.required_passes import spares_passes
from minrl.trainer.config.sampling import GREEDY, Sampling, training_sampling
from minrl.trainer.records.checkpoint import TrialProgress
from minrl.trainer.rewards.grading import TrainerState, verify
from minrl.trainer.rollout import Group, Problem, Rollout, Scores
from minrl.trainer.sampling.multi_turn.branches import ParentIndex
from minrl.trainer.step.components import Parts
from minrl.trainer.step.partial_scoring import sampled_problems, score_sample
from minrl.trainer.step.response import Response, as_scores, as_spared_scores, responses_of
from minrl.trainer.step.sync_check import check_sync
from minrl.trainer.step.timer import Clock


@dataclass(frozen=True, slots=True)
class MeasuredSamples:
    """The samples that a step's metrics cover: true verdicts, scores, and the rewards before any change."""

    groups: Sequence[Group]
    scores: Scores
    rewards: Sequence[tuple[float, ...]]


def refresh_interval(config: TrialConfig) -> int:
    """The number of steps between two refreshes of the policy that samples."""
    return config.rollout.refresh_every or config.trainer.steps


class Collector:
    """The samples of step `number`. In all methods, a `sampling` of None is that of training.

    measurable: for each call, the samples of unchanged training problems by one policy.
    is_stale: the sampler lacks the newest update.
    spares: responses get only the scores that metrics need. `Step.update` adds those for the loss.
    """

    def __init__(self, number: int, parts: Parts, progress: TrialProgress, clock: Clock) -> None:
        self.number, self.clock = number, clock
        self._parts = parts
        self._config = parts.config
        self._progress = progress
        self._reward_seed = derive(parts.config.seed, "assign", number)
        self._calls = 0
        self.parents = ParentIndex()
        self.spares = spares_passes(parts.config)
        self.tokens = self.responses = 0
        self.has_batch = self.is_stale = self.has_updated = False
        self.measurable: list[MeasuredSamples] = []
        self.metrics: dict[str, float] = {}

    @property
    def measured(self) -> MeasuredSamples | None:
        """The first group of each problem. If these include the whole batch, other problems are left out."""
        if not self.measurable:
            return None
        if self._config.algorithm.step is None:
            return self.measurable[0]
        return _first_groups(self.measurable, self._parts.order.batch(self.number))

    def batch(self, n: int, sampling: Sampling | None = None) -> list[list[Response]]:
        """The groups of the problems that all variants of the seed get, after dynamic sampling if that is set."""
        config, problems = self._config, self._parts.order.batch(self.number)
        seed = self._next_seed(sampling) if self.has_batch else derive(config.seed, "rollout", self.number)
        self.has_batch |= sampling != GREEDY
        if config.algorithm.rejected is Rejected.resample and sampling != GREEDY:
            return self._resampled(problems, n, seed, sampling)
        groups = self.draw(problems, [n] * len(problems), seed, sampling)
        return self._scored(groups, sampling, range(len(groups)))

    def sample(
        self, problems: Sequence[Problem], sizes: Sequence[int], sampling: Sampling | None
    ) -> list[list[Response]]:
        """A group of each size for each problem."""
        problems = [
            self.parents.link_to_parent(problem)
            if len(problem.prefix) and not self._parts.order.has(problem)
            else problem
            for problem in problems
        ]
        asked = [(problem, size) for problem, size in zip(problems, sizes, strict=True) if size]
        if not asked:
            return [[] for _ in problems]
        groups = self.draw([it for it, _ in asked], [size for _, size in asked], self._next_seed(sampling), sampling)
        unchanged = [place for place, group in enumerate(groups) if self._parts.order.has(group.problem)]
        scored = iter(self._scored(groups, sampling, unchanged))
        return [next(scored) if size else [] for size in sizes]

    def _resampled(
        self, problems: Sequence[Problem], n: int, seed: int, sampling: Sampling | None
    ) -> list[list[Response]]:
        """Dynamic sampling (DAPO, arXiv 2503.14476, section 3.2): other problems replace rejected groups."""
        size = len(problems)
        rounds = self._config.algorithm.resample_rounds or 0
        is_ahead = self._config.rollout.resample_ahead
        waiting = islice(self._parts.order.further(self.number), rounds * size)  # bounds the cost if few groups pass
        asked = list(problems)
        if is_ahead and self._progress.pass_rate is not None:
            asked += islice(waiting, dynamic_sampling.asked_with_batch(size, self._progress.pass_rate))
        groups = self.draw(asked, [n] * len(asked), seed, sampling)
        responses = self._scored(groups[:size], sampling, range(size))
        rejected = [place for place in range(size) if not self._passes(groups[place])]
        found = list(filter(self._passes, groups[size:]))
        tried = len(asked)

        def rate() -> float:
            return dynamic_sampling.pass_rate(size - len(rejected) + len(found), tried)

        for _ in range(rounds):
            missing = max(0, len(rejected) - len(found))
            asked = list(islice(waiting, dynamic_sampling.asked_for(missing, rate()) if is_ahead else missing))
            if not asked:
                break
            tried += len(asked)
            found += filter(self._passes, self.draw(asked, [n] * len(asked), self._next_seed(sampling), sampling))
        self._progress.pass_rate = rate() if is_ahead else None
        replacements = self._scored(found[: len(rejected)], sampling, ())
        for place, group in zip(rejected, replacements, strict=False):
            responses[place] = group
        unfilled = len(rejected) - len(replacements)
        self.metrics.setdefault(keys.BATCH_FURTHER_PROMPTS, float(tried - size))
        self.metrics.setdefault(keys.BATCH_UNFILLED, unfilled / self._config.rollout.prompts_per_step)
        return responses

    def _passes(self, group: Group) -> bool:
        return passes_filter(self._rewarded(group), self._config.algorithm)

    def _rewarded(self, group: Group) -> Group:
        if group.undecided and reads_verdicts(self._config.algorithm):  # otherwise they would be punished as wrong
            group = replace(group, unscored=group.unscored | group.undecided)
        return as_rewarded(group, self._config.algorithm, self._reward_seed)

    def _next_seed(self, sampling: Sampling | None) -> int:
        self._calls += sampling != GREEDY
        return derive(self._config.seed, "rollout", self.number, self._calls)

    # --- sampling and checking ----------------------------------------------------------------------------------------

    def draw(
        self, problems: Sequence[Problem], sizes: Sequence[int], seed: int, sampling: Sampling | None
    ) -> list[Group]:
        """Checked groups without scores."""
        if self.is_stale:
            self.refresh()
        sampled: dict[int, list[Rollout]] = {}
        distinct = _with_own_draws(problems)
        sampling = sampling or self._with_few_logprobs()
        how = () if sampling is None else (sampling,)
        with self._time_sampling():
            for number, n in enumerate(dict.fromkeys(sizes)):  # a sampler takes one size at a time
                places = [place for place, size in enumerate(sizes) if size == n]
                own_seed = derive(seed, n) if number else seed
                found = self._parts.generator.sample([distinct[place] for place in places], n, own_seed, *how)
                sampled |= zip(places, found, strict=True)
        groups = [sampled[place] for place in range(len(problems))]
        self.responses += sum(sizes)
        self.tokens += sum(len(rollout.response_ids) for group in groups for rollout in group)
        for group in groups:
            for rollout in group:
                self.parents.add(rollout.problem)
        return self.checked(groups)

    @contextmanager
    def _time_sampling(self) -> Iterator[None]:
        """Counts the time of tools and replies as a phase of its own."""
        rules = self._parts.rules
        tool_seconds = 0.0 if rules is None else rules.replies.seconds
        with self.clock("sample"):
            yield
        if rules is not None and rules.has_environment:
            self.clock.move_seconds(rules.replies.seconds - tool_seconds, source="sample", target="tools")

    def _with_few_logprobs(self) -> Sampling | None:
        """vLLM takes seconds to return log-probabilities. If only `check_sync` reads them, it needs just a few."""
        config = self._config
        if not self.spares or config.rollout.backend is not GeneratorBackend.vllm or config.algorithm.tis_clip:
            return None
        return replace(training_sampling(config), logprobs_of=self._sample_of_batch)

    @cached_property
    def _sample_of_batch(self) -> frozenset[str]:
        return sampled_problems(self._parts.order.batch(self.number), self._config, self.number)

    def checked(self, sampled: Sequence[Sequence[Rollout]]) -> list[Group]:
        with self.clock("verify"):
            state = TrainerState(self.number - 1, self._config.trainer.steps)
            groups = verify(self._parts.task, sampled, self._config.task, state)
        return groups if self._parts.regrade is None else self._parts.regrade(groups)

    def refresh(self) -> None:
        """Gives the sampler the policy's weights."""
        with self.clock("update"):
            self._parts.generator.load_weights(self._parts.engine.weights())
        self.is_stale = False

    # --- scoring ------------------------------------------------------------------------------------------------------

    def _scored(
        self, groups: Sequence[Group], sampling: Sampling | None, measurable: Sequence[int]
    ) -> list[list[Response]]:
        """measurable: the places of the groups that metrics may cover."""
        if not groups:
            return []
        algorithm = self._config.algorithm
        if sampling != GREEDY and algorithm.advantage is not None and advantage_function(algorithm).needs_greedy:
            greedy = self.draw([group.problem for group in groups], [1] * len(groups), 0, GREEDY)
            groups = [replace(group, greedy=one) for group, one in zip(groups, greedy, strict=True)]
        responses, scores = self.score(groups)
        if sampling is None and not self.measurable:
            rollouts = [rollout for group in groups for rollout in group.rollouts]
            self.metrics |= check_sync(rollouts, scores, self._progress, self._parts.dtype)
        if sampling is None and measurable and not (self.measurable and self.has_updated):
            rewards = [tuple(each.reward for each in group) for group in responses]
            self.measurable.append(_of_places(MeasuredSamples(groups, scores, rewards), measurable))
        return responses

    def score(self, groups: Sequence[Group]) -> tuple[list[list[Response]], Scores]:
        """The responses under the current policy, and their scores with the base model as the reference."""
        with self.clock("score"):
            rollouts = [rollout for group in groups for rollout in group.rollouts]
            frozen = self._parts.frozen
            if self.spares:
                scores = seen = score_sample(self._parts.engine, groups, self._sample_of_batch)
            else:
                scores = seen = self._parts.engine.score(rollouts)
            if frozen is not None and frozen.has_reference:
                seen = replace(scores, ref_logprobs=frozen.score("reference", rollouts)[0])
            return responses_of(list(map(self._rewarded, groups)), seen, self._config.algorithm), scores

    def scores_of(self, responses: Sequence[Response]) -> Scores:
        return as_spared_scores(responses) if self.spares else as_scores(responses)


def _of_places(measured: MeasuredSamples, places: Sequence[int]) -> MeasuredSamples:
    starts = [0, *accumulate(map(len, measured.rewards))]
    rows = [row for place in places for row in range(starts[place], starts[place + 1])]
    groups = [measured.groups[place] for place in places]
    rewards = [measured.rewards[place] for place in places]
    return MeasuredSamples(groups, measured.scores.of_rows(rows), rewards)


def _first_groups(calls: Sequence[MeasuredSamples], batch: Sequence[Problem]) -> MeasuredSamples:
    groups = [group for call in calls for group in call.groups]
    wanted = Counter(problem.id for problem in batch)
    seen = Counter[str]()
    places = []
    has_batch = wanted.keys() <= {group.problem.id for group in groups}
    of_others = 0 if has_batch else 1
    for place, group in enumerate(groups):
        seen[group.problem.id] += 1
        if seen[group.problem.id] <= wanted.get(group.problem.id, of_others):
            places.append(place)
    scores = Scores(
        [row for call in calls for row in call.scores.logprobs],
        [row for call in calls for row in call.scores.entropies],
        [row for call in calls for row in call.scores.ref_logprobs],
    )
    return _of_places(MeasuredSamples(groups, scores, [rewards for call in calls for rewards in call.rewards]), places)


def _with_own_draws(problems: Sequence[Problem]) -> list[Problem]:
    """A response's random numbers follow from its problem's id. A problem that is named twice must get other ones."""
    seen, distinct = Counter[str](), []
    for problem in problems:
        draw = f"#{seen[problem.id]}" if seen[problem.id] else ""
        distinct.append(problem if problem.draw == draw else replace(problem, draw=draw))
        seen[problem.id] += 1
    return distinct

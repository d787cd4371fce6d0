"""What a method can do in one training step. `algorithm.step` names a function of a `Step`.

This interface is public (docs/reference/custom_algorithms.md). minrl's own step in `trainer.loop` uses it, too.
Custom step functions get a subclass, `CheckedStep`, which also looks for their mistakes.
"""

from __future__ import annotations

import copy
import random
from collections.abc import Iterable, Sequence
from dataclasses import replace
from functools import cached_property
from typing import TYPE_CHECKING, Any

from torch import Tensor

from minrl.config import AlgorithmConfig, TrialConfig
from minrl.config.choices import Baseline
from minrl.config.sampling import SamplingOptions
from minrl.core import keys
from minrl.core.errors import ConfigError
from minrl.core.rollout import Problem, Rollout, Scores
from minrl.core.seeds import derive_seed
from minrl.trainer.algorithm.advantage import compute_advantages
from minrl.trainer.algorithm.gae import add_gae_advantages
from minrl.trainer.algorithm.kl_reward import compute_kl_penalties
from minrl.trainer.algorithm.mini_batches import MiniBatch, find_rows_with_gradient, split_into_mini_batches
from minrl.trainer.algorithm.zero_variance import add_zero_variance_advantages
from minrl.trainer.custom_code.stop_signals import confirm_custom_results
from minrl.trainer.engines.frozen_models import FrozenModels
from minrl.trainer.sampling.multi_turn.given_responses import attach_to_problems
from minrl.trainer.step.arguments import (
    require_groups,
    require_integer,
    require_list_of,
    require_nonempty_groups,
    require_problems,
)
from minrl.trainer.step.components import TrialComponents
from minrl.trainer.step.partial_scoring import add_scores_for_loss, drop_unmeasured_metrics
from minrl.trainer.step.response import (
    Response,
    collect_advantages,
    require_finite_float,
    require_float,
    responses_to_group,
    set_advantages,
)
from minrl.trainer.step.rollout_metrics import compute_advantage_metrics
from minrl.trainer.step.settings import ASSIGN_SETTINGS, UPDATE_SETTINGS, override_algorithm, scheduled_learning_rate
from minrl.trainer.step.step_metrics import StepTracker, aggregate_update_metrics
from minrl.trainer.step.timer import PHASE_LABELS

if TYPE_CHECKING:
    from transformers import PreTrainedTokenizerBase


class Step:
    """One training step, which a custom step function (``algorithm.step``) receives.

    A group is a list of `Response` objects. To try a step function, use `open_step`.

    Example:
        >>> def train_on_correct(step: minrl.Step):
        ...     groups = step.sample()
        ...     for group in groups:
        ...         for response in group:
        ...             response.advantage = 1.0 if response.correct else None
        ...     step.update(groups)
        >>> train_on_correct(step)
    """

    def __init__(self, components: TrialComponents, tracker: StepTracker) -> None:
        self._components = components
        self._tracker = tracker
        self._collector = tracker.collector

    def __setattr__(self, name: str, value: object) -> None:
        if not name.startswith("_"):
            raise ConfigError(f"step.{name} cannot be set: keep values in the dictionary step.state")
        super().__setattr__(name, value)

    # --- what a step knows --------------------------------------------------------------------------------------------

    @property
    def number(self) -> int:
        """The step's number, starting at 1."""
        return self._collector.number

    @cached_property
    def config(self) -> TrialConfig:
        """The trial's settings, such as ``config.trainer.steps``. Changing one is an error."""
        return copy.deepcopy(self._components.config)

    @property
    def _config(self) -> TrialConfig:
        return self._components.config

    @property
    def state(self) -> dict[Any, Any]:
        """A dictionary for values that you keep between steps. It starts empty, and is in every checkpoint."""
        return self._components.state

    @cached_property
    def rng(self) -> random.Random:
        """A random generator that depends only on the trial's seed and the step's number."""
        return random.Random(derive_seed(self._config.seed, "method", self.number))

    @property
    def problems(self) -> list[Problem]:
        """All training problems."""
        return list(self._components.order.problems)

    @property
    def batch(self) -> list[Problem]:
        """The problems that all variants of this seed get in this step."""
        return self._components.order.batch(self.number)

    @property
    def tokenizer(self) -> PreTrainedTokenizerBase:
        """The policy's tokenizer."""
        return self._frozen.tokenizer

    @property
    def _frozen(self) -> FrozenModels:
        assert self._components.frozen is not None
        return self._components.frozen

    # --- sampling and scoring -----------------------------------------------------------------------------------------

    def sample(
        self,
        problems: Iterable[Problem] | None = None,
        n: int | Sequence[int] | None = None,
        temperature: float | None = None,
    ) -> list[list[Response]]:
        """Samples responses from the current policy, grades them, and computes their log-probabilities.

        Args:
            problems: Defaults to `batch`, with dynamic sampling and old samples if the settings ask for them.
            n: The number of responses, for all problems or for each. Defaults to ``rollout.n``, or to 1 for greedy
                responses.
            temperature: Defaults to ``rollout.temperature``. 0 gives the greedy response. `Response.sampler_logprobs`
                use this temperature, and `Response.logprobs` keep the default.

        Returns:
            One group of responses per problem.

        Raises:
            ConfigError: If a problem is invalid, ``n`` does not fit the problems, or the temperature is negative.

        Example:
            >>> groups = step.sample(step.batch[:2], n=[2, 3])
            >>> [len(group) for group in groups]
            [2, 3]
        """
        return self._sample_groups(problems, n, self._sampling_for_temperature(temperature))

    def _sample_groups(
        self, problems: Iterable[Problem] | None, n: int | Sequence[int] | None, sampling: SamplingOptions | None
    ) -> list[list[Response]]:
        if problems is None and n is None and sampling is None and self._tracker.ahead is not None:
            groups = self._tracker.ahead
            self._tracker.ahead = None
            return groups
        if n is None:
            n = 1 if sampling and sampling.is_greedy else self._config.rollout.n
        if problems is None and not isinstance(n, Iterable):
            return self._collector.sample_batch(require_integer(n, "n", minimum=1), sampling)
        requested = self.batch if problems is None else require_problems(problems)
        sizes = list(n) if isinstance(n, Iterable) else [n] * len(requested)
        if len(sizes) != len(requested):
            raise ConfigError(
                f"n has {len(sizes)} numbers for {len(requested)} problems: give one number, or one for each"
            )
        return self._collector.sample(requested, [require_integer(size, "n", minimum=0) for size in sizes], sampling)

    def _sampling_for_temperature(self, temperature: float | None) -> SamplingOptions | None:
        if temperature is None or temperature == self._config.rollout.temperature:
            return None
        if (value := require_finite_float(temperature, "temperature")) < 0:
            raise ConfigError(f"temperature={value} must not be negative: 0 gives the greedy response")
        return SamplingOptions(value)

    def score(self, responses: Iterable[Response | str], problems: Iterable[Problem] | None = None) -> list[Response]:
        """Scores given responses with the current policy, so that you can train on them.

        Args:
            responses: Responses, which keep their reward and advantage, or strings such as known solutions. A string
                needs a problem, and is graded.
            problems: Another problem for each response, such as the one without its hint.

        Returns:
            New responses with the same tokens and new log-probabilities.

        Raises:
            ConfigError: If a string has no problem, or the numbers of problems and responses differ.

        Example:
            >>> [response] = step.score(["12"], step.batch[:1])
            >>> response.text
            '12'
        """
        inputs: list[Any] = require_list_of(responses, Response | str, "responses")  # type: ignore[arg-type]
        rollouts = self._rollouts_for_scoring(inputs, problems)
        texts = [[rollout] for response, rollout in zip(inputs, rollouts, strict=True) if isinstance(response, str)]
        graded = iter(self._collector.grade_rollouts(texts) if texts else ())
        groups = [
            next(graded) if isinstance(response, str) else replace(responses_to_group([response]), rollouts=(rollout,))
            for response, rollout in zip(inputs, rollouts, strict=True)
        ]
        scored = [group[0] for group in self._collector.score(groups)[0]] if groups else []
        return [_copy_with_scores(response, rescored) for response, rescored in zip(inputs, scored, strict=True)]

    def logprobs(
        self, responses: Iterable[Response], model: str = "policy", problems: Iterable[Problem] | None = None
    ) -> list[Tensor]:
        """Computes each token's log-probability under a model, without changing the responses.

        Args:
            responses: A flat list of responses.
            model: "policy" (with its current weights), "base", "reference", or a name in ``model.others``.
            problems: Another problem for each response, whose prompt is used instead.

        Returns:
            One tensor of shape [T] per response, where T is its number of tokens.

        Raises:
            ConfigError: If the model is unknown, or the numbers of problems and responses differ.

        Example:
            >>> group = step.sample()[0]
            >>> logprobs = step.logprobs(group, model="base")
            >>> logprobs[0].shape == group[0].logprobs.shape
            True
        """
        rollouts = self._rollouts_for_scoring(require_list_of(responses, Response, "responses"), problems)
        if model == "base" or (model == "reference" and not self._frozen.has_reference):
            return list(self._score_with_engine(rollouts).ref_logprobs)
        return self._score_with_model(model, rollouts)[0]

    def entropies(
        self, responses: Iterable[Response], model: str = "policy", problems: Iterable[Problem] | None = None
    ) -> list[Tensor]:
        """Computes the entropy of a model's distribution before each token, in nats.

        Args:
            responses: A flat list of responses.
            model: The model's name, as in `logprobs`.
            problems: Another problem for each response, whose prompt is used instead.

        Returns:
            One tensor of shape [T] per response, where T is its number of tokens.

        Raises:
            ConfigError: If the model is unknown, or the numbers of problems and responses differ.
        """
        return self._score_with_model(
            model, self._rollouts_for_scoring(require_list_of(responses, Response, "responses"), problems)
        )[1]

    def _score_with_engine(self, rollouts: Sequence[Rollout]) -> Scores:
        with self._collector.timer("score"):
            return self._components.engine.score(rollouts) if rollouts else Scores([], [], [])

    def _score_with_model(self, model: str, rollouts: Sequence[Rollout]) -> tuple[list[Tensor], list[Tensor]]:
        if model == "policy":
            scores = self._score_with_engine(rollouts)
            return list(scores.logprobs), list(scores.entropies)
        with self._collector.timer("score"):
            return self._frozen.score(model, rollouts)

    def _rollouts_for_scoring(
        self, responses: Sequence[Response | str], problems: Iterable[Problem] | None
    ) -> list[Rollout]:
        """Converts responses to rollouts without the sampler's entropies, so that the engine scores them itself."""
        inputs = [
            response if isinstance(response, str) else replace(response.rollout, entropies=None)
            for response in responses
        ]
        if problems is None:
            if any(isinstance(item, str) for item in inputs):
                raise ConfigError("a text needs its problem: write step.score(texts, problems)")
            return [item for item in inputs if isinstance(item, Rollout)]
        new_problems = require_problems(problems)
        if len(new_problems) != len(inputs):
            raise ConfigError(
                f"there are {len(new_problems)} problems for {len(inputs)} responses: give one for each response"
            )
        assert self._components.rules is not None
        new_problems = list(map(self._collector.parents.link_to_parent, new_problems))
        return attach_to_problems(
            self._components.rules, inputs, new_problems, derive_seed(self._config.seed, "given", self.number)
        )

    # --- training -----------------------------------------------------------------------------------------------------

    def assign[Groups: Sequence[Sequence[Response]]](self, groups: Groups, **settings: Any) -> Groups:
        """Sets each `Response.advantage` from the rewards, as the configured algorithm does.

        Args:
            groups: The groups, which are changed in place. Rejected responses get the advantage None.
            **settings: Settings of ``algorithm`` to override in this call.

        Returns:
            The same groups.

        Raises:
            ConfigError: If a setting is invalid, a reward is not finite, or a response is in several groups.

        Example:
            >>> groups = step.assign(step.sample(), normalize="none")
        """
        algorithm = override_algorithm(self._config, settings, ASSIGN_SETTINGS)
        nonempty_groups = [group for group in require_groups(groups) if group]
        members = [response for group in nonempty_groups for response in set(group)]
        if len(members) > len(set(members)):
            raise ConfigError(
                "a response is in several groups, and can have only one advantage: use copy.copy(response)"
            )
        with self._collector.timer("score"):
            responses = [response for group in nonempty_groups for response in group]
            scores = self._collector.collect_scores(responses, algorithm)
            self._set_advantages(nonempty_groups, scores, algorithm)
        return groups

    def _set_advantages(self, groups: list[list[Response]], scores: Scores, algorithm: AlgorithmConfig) -> None:
        penalties = compute_kl_penalties(scores, algorithm)
        penalty_sums = [penalty.sum().item() for penalty in penalties]
        # The responses have their random rewards already.
        without_random_reward = replace(algorithm, random_reward=None)
        advantages = compute_advantages(
            list(map(responses_to_group, groups)),
            without_random_reward,
            self._tracker.next_seed("assign"),
            penalty_sums,
        )
        advantages = add_gae_advantages(advantages, scores.values or [], algorithm, penalties)
        advantages = add_zero_variance_advantages(advantages, scores.entropies, algorithm)
        for group, group_advantages in zip(groups, advantages, strict=True):
            set_advantages(group, group_advantages)
        self._collector.saved_groups.add(groups)
        self._tracker.assigned_with = algorithm
        self._tracker.log(compute_advantage_metrics(advantages, scores.values))

    def update(
        self,
        groups: Sequence[Sequence[Response]] | Sequence[Response],
        updates: int | None = None,
        lr_scale: float = 1.0,
        **settings: Any,
    ) -> dict[str, float]:
        """Trains the policy once on all responses that have an advantage.

        Args:
            groups: The groups, or a flat list of responses.
            updates: The number of mini-batches of consecutive groups. Defaults to ``trainer.updates_per_step``.
            lr_scale: A factor for the step's learning rate.
            **settings: Settings of ``algorithm`` to override in this call.

        Returns:
            The means of the ``actor/*`` metrics.

        Raises:
            ConfigError: If an argument is invalid, or an advantage is not finite or has the wrong shape.

        Example:
            >>> groups = step.assign(step.sample())
            >>> metrics = step.update(groups, entropy_coeff=0.01)
            >>> "actor/grad_norm" in metrics
            True
        """
        config = self._config
        algorithm = override_algorithm(config, settings, UPDATE_SETTINGS)
        default_updates = config.trainer.updates_per_step
        num_updates = default_updates if updates is None else require_integer(updates, "updates", minimum=1)
        if (scale := require_finite_float(lr_scale, "lr_scale")) < 0:
            raise ConfigError(f"lr_scale={scale} must not be negative")
        return self._run_updates(groups, algorithm, num_updates, scale)

    def _run_updates(
        self, groups: Sequence[Any], algorithm: AlgorithmConfig, num_updates: int, lr_scale: float
    ) -> dict[str, float]:
        confirm_custom_results()  # before any weight changes, so that the previous step can still be saved
        config, tracker = self._config, self._tracker
        default_updates = config.trainer.updates_per_step
        shuffle_seed = tracker.next_seed("shuffle") if config.trainer.shuffle_responses else None
        batches, scores = self._mini_batches(require_nonempty_groups(groups), algorithm, num_updates, shuffle_seed)
        if config.rollout.score_problems is not None:
            with self._collector.timer("score"):
                scores = add_scores_for_loss(self._components.engine, batches, scores, algorithm)
        update_metrics = []
        with self._collector.timer("update"):
            for index, mini_batch in enumerate(batches):
                self._collector.timer.on_phase(f"{PHASE_LABELS['update']} {index + 1} of {num_updates}")
                if mini_batch.samples:  # without kept samples there is no optimizer step
                    schedule_index = (self.number - 1) * default_updates + index * default_updates // num_updates
                    lr = scheduled_learning_rate(config, schedule_index) * lr_scale
                    metrics = self._components.engine.update(mini_batch, scores, algorithm, lr)
                    if config.rollout.score_problems is not None:
                        metrics = drop_unmeasured_metrics(metrics, mini_batch, scores, algorithm, num_updates)
                    update_metrics.append(metrics)
                    tracker.record_update(mini_batch, find_rows_with_gradient(mini_batch.samples, algorithm), metrics)
                tracker.record_weights(
                    mini_batch, self._components.engine.token_weights() if mini_batch.samples else {}
                )
        tracker.planned_updates += num_updates
        return aggregate_update_metrics(update_metrics)

    def gradient(self, groups: Sequence[Sequence[Response]] | Sequence[Response], **settings: Any) -> dict[str, Tensor]:
        """Computes the gradient of the loss, without updating the policy. DeepSpeed does not support this.

        Args:
            groups: The groups, or a flat list of responses. They form one mini-batch.
            **settings: Settings of ``algorithm`` to override in this call.

        Returns:
            The gradients before clipping, by parameter name. Each has the shape of its parameter.

        Raises:
            ConfigError: As in `update`.
        """
        algorithm = override_algorithm(self._config, settings, UPDATE_SETTINGS)
        with self._collector.timer("update"):
            [mini_batch], scores = self._mini_batches(require_nonempty_groups(groups), algorithm, 1, None)
            return self._components.engine.gradient(mini_batch, scores, algorithm)

    def _mini_batches(
        self, groups: list[list[Response]], algorithm: AlgorithmConfig, num_updates: int, shuffle_seed: int | None
    ) -> tuple[list[MiniBatch], Scores]:
        responses = [response for group in groups for response in group]
        needs_returns = algorithm.baseline is Baseline.critic
        if needs_returns and any(response.returns is None and response.advantage is not None for response in responses):
            raise ConfigError("the critic needs the returns of all trained responses: call step.assign on them first")
        batches = split_into_mini_batches(
            list(map(responses_to_group, groups)), list(map(collect_advantages, groups)), num_updates, shuffle_seed
        )
        trained = (sample.rollout for mini_batch in batches for sample in mini_batch.samples)
        if algorithm.tis_clip is not None and any(rollout.logprobs is None for rollout in trained):
            raise ConfigError("tis_clip needs the sampler's log-probabilities, and a trained response has none")
        scores = self._collector.collect_scores(responses, algorithm)
        self._collector.saved_groups.add(groups)
        return list(map(self._tracker.move_resampled_last, batches)), scores

    def reset_reference(self, mix: float = 1.0) -> None:
        """Makes the current policy the reference of the KL terms, for responses that are scored later.

        KL metrics still use the base model. The first call loads another copy of the model.

        Args:
            mix: The policy's share in the new weights. The rest comes from the previous reference.

        Raises:
            ConfigError: If ``mix`` is not between 0 and 1.
        """
        if not 0 <= (share := require_finite_float(mix, "mix")) <= 1:
            raise ConfigError(f"mix={share} must be between 0 and 1")
        with self._collector.timer("update"):
            self._frozen.reset_reference(self._components.engine.weights(), share)

    def log(self, **numbers: Any) -> None:
        """Logs custom metrics as ``method/NAME``. Several values in one step are averaged.

        Args:
            **numbers: The values by name. Those that are not finite are left out.

        Raises:
            ConfigError: If a value is not a single number.

        Example:
            >>> step.log(retries=3)
        """
        self._tracker.log(
            {keys.method_key(name): require_float(value, f"the metric {name}") for name, value in numbers.items()}
        )


def _copy_with_scores(original: Response | str, scored: Response) -> Response:
    if isinstance(original, str):  # no sampler wrote it, so there is nothing for `algorithm.tis_clip` to correct
        return replace(scored, rollout=replace(scored.rollout, logprobs=tuple(scored.logprobs.tolist())))
    names = ("rollout", "logprobs", "entropies", "ref_logprobs", "values")
    return replace(original, **{name: getattr(scored, name) for name in names})

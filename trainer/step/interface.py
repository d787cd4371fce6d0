"""What a method can do in one training step. `algorithm.step` names a function of a `Step`.

This interface is public (docs/reference/custom_algorithms.md). minrl's own step in `trainer.loop` uses it, too.
"""

from __future__ import annotations

import copy
import random
from collections.abc import Iterable, Sequence
from dataclasses import replace
from functools import cached_property
from typing import TYPE_CHECKING, Any, TypeVar

from torch import Tensor

from minrl.core import keys
from minrl.core.errors import ConfigError
from minrl.core.seeds import derive
from minrl.trainer.algorithm.advantage import assign
from minrl.trainer.algorithm.gae import critique
from minrl.trainer.algorithm.kl_reward import kl_penalties
from minrl.trainer.algorithm.mini_batches import MiniBatch, cut, with_gradient
from minrl.trainer.algorithm.zero_variance import weigh_zero_variance
from minrl.trainer.config import AlgorithmConfig, TrialConfig
from minrl.trainer.config.choices import Baseline
from minrl.trainer.config.sampling import Sampling
from minrl.trainer.engines.frozen_models import FrozenModels
from minrl.trainer.rollout import Problem, Rollout, Scores
from minrl.trainer.sampling.multi_turn.given_responses import attach_to_problems
from minrl.trainer.step.components import Parts
from minrl.trainer.step.partial_scoring import completed, measured_only
from minrl.trainer.step.response import Response, as_credit, as_group, finite, number, set_credit
from minrl.trainer.step.rollout_metrics import credit_metrics
from minrl.trainer.step.settings import OF_ASSIGN, OF_UPDATE, learning_rate, with_settings
from minrl.trainer.step.step_metrics import Tally, over_updates
from minrl.trainer.step.timer import DOING

if TYPE_CHECKING:
    from transformers import PreTrainedTokenizerBase

Groups = TypeVar("Groups", bound=Sequence[Sequence[Response]])
Item = TypeVar("Item")


class Step:
    """One step of a trial. A group is a list of responses. Methods raise `ConfigError` for wrong arguments."""

    def __init__(self, parts: Parts, tally: Tally) -> None:
        self._parts = parts
        self._tally = tally
        self._collector = tally.collector
        self._audit = tally.audit

    def __setattr__(self, name: str, value: object) -> None:
        if not name.startswith("_"):
            raise ConfigError(f"step.{name} cannot be set: keep values in the dictionary step.state")
        super().__setattr__(name, value)

    # --- what a step knows --------------------------------------------------------------------------------------------

    @property
    def number(self) -> int:
        """1 for the first step."""
        return self._collector.number

    @cached_property
    def config(self) -> TrialConfig:
        """The trial's settings, such as ``config.trainer.steps``. Changing one is an error."""
        config = copy.deepcopy(self._parts.config)
        if self._audit:
            self._audit.gave_config(config)
        return config

    @property
    def _config(self) -> TrialConfig:
        if vars(self).get("config", self._parts.config) != self._parts.config:
            raise ConfigError(
                "step.config was changed: give the setting to a call, as in step.update(groups, ratio=...)"
            )
        return self._parts.config

    @property
    def state(self) -> dict[Any, Any]:
        """What the method remembers between steps. It starts empty, and is in every checkpoint."""
        return self._parts.state

    @cached_property
    def rng(self) -> random.Random:
        """Random numbers that depend only on the trial's seed and on the step's number."""
        return random.Random(derive(self._config.seed, "method", self.number))

    @property
    def problems(self) -> list[Problem]:
        """All training problems."""
        return self._given("problems", list(self._parts.order.problems))

    @property
    def batch(self) -> list[Problem]:
        """The problems that all variants of this seed get in this step."""
        return self._given("batch", self._parts.order.batch(self.number))

    def _given(self, name: str, problems: list[Problem]) -> list[Problem]:
        if self._audit:
            self._audit.gave_problems(name, problems)
        return problems

    @property
    def tokenizer(self) -> PreTrainedTokenizerBase:
        return self._frozen.tokenizer

    @property
    def _frozen(self) -> FrozenModels:
        assert self._parts.frozen is not None
        return self._parts.frozen

    # --- sampling and scoring -----------------------------------------------------------------------------------------

    def sample(
        self,
        problems: Iterable[Problem] | None = None,
        n: int | Sequence[int] | None = None,
        temperature: float | None = None,
    ) -> list[list[Response]]:
        """A group of new responses from the current policy for each problem, checked and scored.

        problems: by default `batch`, with dynamic sampling and old samples if the settings ask for them.
        n: responses for each problem, as one number or one for each; by default `rollout.n`.
        temperature: by default `rollout.temperature`; 0 gives the greedy response. `logprobs` stay at the default,
        and `sampler_logprobs` are at this one.
        """
        sampling = self._sampling(temperature)
        groups = self._sample(problems, n, sampling)
        if not self._audit:
            return groups
        if problems is not None or n is not None:
            self._audit.chose()
        return self._audit.sampled(groups, is_greedy=sampling is not None and sampling.is_greedy)

    def _sample(
        self, problems: Iterable[Problem] | None, n: int | Sequence[int] | None, sampling: Sampling | None
    ) -> list[list[Response]]:
        if problems is None and n is None and sampling is None and self._tally.ahead is not None:
            groups = self._tally.ahead
            self._tally.ahead = None
            return groups
        if n is None:
            n = 1 if sampling and sampling.is_greedy else self._config.rollout.n
        if problems is None and not isinstance(n, Iterable):
            return self._collector.batch(_whole(n, "n", least=1), sampling)
        asked = self.batch if problems is None else _problems(problems)
        sizes = list(n) if isinstance(n, Iterable) else [n] * len(asked)
        if len(sizes) != len(asked):
            raise ConfigError(f"n has {len(sizes)} numbers for {len(asked)} problems: give one number, or one for each")
        return self._collector.sample(asked, [_whole(size, "n", least=0) for size in sizes], sampling)

    def _sampling(self, temperature: float | None) -> Sampling | None:
        if temperature is None or temperature == self._config.rollout.temperature:
            return None
        if (value := finite(temperature, "temperature")) < 0:
            raise ConfigError(f"temperature={value} must not be negative: 0 gives the greedy response")
        return Sampling(value)

    def score(self, responses: Iterable[Response | str], problems: Iterable[Problem] | None = None) -> list[Response]:
        """New responses with the same tokens, scored by the current policy, and ready to be trained on.

        problems: another prompt for each response, such as the one without its hint. Responses keep their reward and
        advantage. A text, such as a known solution, needs a problem, and is checked.
        """
        given: list[Any] = _listed(responses, Response | str, "responses")  # type: ignore[arg-type]
        rollouts = self._rollouts(given, problems)
        texts = [[rollout] for each, rollout in zip(given, rollouts, strict=True) if isinstance(each, str)]
        checked = iter(self._collector.checked(texts) if texts else ())
        groups = [
            next(checked) if isinstance(each, str) else replace(as_group([each]), rollouts=(rollout,))
            for each, rollout in zip(given, rollouts, strict=True)
        ]
        scored = [group[0] for group in self._collector.score(groups)[0]] if groups else []
        copies = [_with_scores(each, new) for each, new in zip(given, scored, strict=True)]
        return [self._audit.watch(each) for each in copies] if self._audit else copies

    def logprobs(
        self, responses: Iterable[Response], model: str = "policy", problems: Iterable[Problem] | None = None
    ) -> list[Tensor]:
        """The log-probability of each token of each response, [T] each. Changes nothing.

        model: "policy" as it is now, "base", "reference", or a name in `model.others`.
        problems: another prompt for each response.
        """
        rollouts = self._rollouts(_listed(responses, Response, "responses"), problems)
        if model == "base" or (model == "reference" and not self._frozen.has_reference):
            if self._audit:
                self._audit.scored_with(model)
            return list(self._by_engine(rollouts).ref_logprobs)
        return self._by_model(model, rollouts)[0]

    def entropies(
        self, responses: Iterable[Response], model: str = "policy", problems: Iterable[Problem] | None = None
    ) -> list[Tensor]:
        """Like `logprobs`, but the entropy in nats of the model's distribution before each token."""
        return self._by_model(model, self._rollouts(_listed(responses, Response, "responses"), problems))[1]

    def _by_engine(self, rollouts: Sequence[Rollout]) -> Scores:
        with self._collector.clock("score"):
            return self._parts.engine.score(rollouts) if rollouts else Scores([], [], [])

    def _by_model(self, model: str, rollouts: Sequence[Rollout]) -> tuple[list[Tensor], list[Tensor]]:
        if self._audit:
            self._audit.scored_with(model)
        if model == "policy":
            scores = self._by_engine(rollouts)
            return list(scores.logprobs), list(scores.entropies)
        with self._collector.clock("score"):
            return self._frozen.score(model, rollouts)

    def _rollouts(self, responses: Sequence[Response | str], problems: Iterable[Problem] | None) -> list[Rollout]:
        """Without the sampler's entropies, so that the engine scores them itself."""
        given = [each if isinstance(each, str) else replace(each.rollout, entropies=None) for each in responses]
        if problems is None:
            if any(isinstance(each, str) for each in given):
                raise ConfigError("a text needs its problem: write step.score(texts, problems)")
            return [each for each in given if isinstance(each, Rollout)]
        if self._audit:
            self._audit.chose()
        asked = _problems(problems)
        if len(asked) != len(given):
            raise ConfigError(f"there are {len(asked)} problems for {len(given)} responses: give one for each response")
        assert self._parts.rules is not None
        asked = list(map(self._collector.parents.link_to_parent, asked))
        return attach_to_problems(self._parts.rules, given, asked, derive(self._config.seed, "given", self.number))

    # --- training -----------------------------------------------------------------------------------------------------

    def assign(self, groups: Groups, **settings: Any) -> Groups:
        """Sets each advantage from the rewards as the configured algorithm does, and returns the groups.

        Rejected responses get None. settings: replace those of `algorithm` in this call, as in ``normalize="none"``.
        """
        algorithm = with_settings(self._config, settings, OF_ASSIGN)
        filled = [group for group in _groups(groups) if group]
        if len(places := [each for group in filled for each in set(group)]) > len(set(places)):
            raise ConfigError(
                "a response is in several groups, and can have only one advantage: use copy.copy(response)"
            )
        with self._collector.clock("score"):
            scores = self._collector.scores_of([each for group in filled for each in group])
            if self._audit:
                self._audit.before_assign(filled, algorithm, settings)
            penalties = kl_penalties(scores, algorithm)
            lost = [each.sum().item() for each in penalties]
            drawn = replace(algorithm, random_reward=None)  # the responses have their random rewards already
            credits = assign(list(map(as_group, filled)), drawn, self._tally.seed("assign"), lost)
            credits = critique(credits, scores.values or [], algorithm, penalties)
            credits = weigh_zero_variance(credits, scores.entropies, algorithm)
            for group, credit in zip(filled, credits, strict=True):
                set_credit(group, credit)
            if self._audit:
                self._audit.after_assign(filled, algorithm)
            self._tally.assigned_with = algorithm
            self._tally.log(credit_metrics(credits, scores.values))
        return groups

    def update(
        self,
        groups: Sequence[Sequence[Response]] | Sequence[Response],
        updates: int | None = None,
        lr_scale: float = 1.0,
        **settings: Any,
    ) -> dict[str, float]:
        """Trains once on all responses that have an advantage. Returns the means of the actor/* metrics.

        updates: the number of mini-batches of consecutive groups; by default `trainer.updates_per_step`.
        lr_scale: multiplies the step's learning rate.
        settings: replace those of `algorithm` in this call, as in ``entropy_coeff=0.01``.
        """
        config, tally = self._config, self._tally
        algorithm = with_settings(config, settings, OF_UPDATE)
        usual = config.trainer.updates_per_step
        count = usual if updates is None else _whole(updates, "updates", least=1)
        if (scale := finite(lr_scale, "lr_scale")) < 0:
            raise ConfigError(f"lr_scale={scale} must not be negative")
        if self._audit:
            self._audit.planned(scale, is_usual=count == usual and scale == 1)
        shuffle_seed = tally.seed("shuffle") if config.trainer.shuffle_responses else None
        batches, scores = self._mini_batches(groups, algorithm, count, shuffle_seed)
        if self._collector.spares:
            with self._collector.clock("score"):
                scores = completed(self._parts.engine, batches, scores, algorithm)
        taken = []
        with self._collector.clock("update"):
            for place, mini in enumerate(batches):
                self._collector.clock.on_phase(f"{DOING['update']} {place + 1} of {count}")
                if mini.samples:  # without kept samples there is no optimizer step
                    lr = learning_rate(config, (self.number - 1) * usual + place * usual // count) * scale
                    metrics = self._parts.engine.update(mini, scores, algorithm, lr)
                    if self._collector.spares:
                        metrics = measured_only(metrics, mini, scores, algorithm, count)
                    taken.append(metrics)
                    tally.trained(mini, with_gradient(mini.samples, algorithm), metrics)
        tally.planned_updates += count
        return over_updates(taken)

    def gradient(self, groups: Sequence[Sequence[Response]] | Sequence[Response], **settings: Any) -> dict[str, Tensor]:
        """The gradient of the loss of all groups as one mini-batch, before clipping, by parameter. Changes nothing.

        settings: as in `update`. DeepSpeed does not support this.
        """
        algorithm = with_settings(self._config, settings, OF_UPDATE)
        with self._collector.clock("update"):
            [mini], scores = self._mini_batches(groups, algorithm, 1, None)
            return self._parts.engine.gradient(mini, scores, algorithm)

    def _mini_batches(
        self, given: Sequence[Any], algorithm: AlgorithmConfig, count: int, shuffle_seed: int | None
    ) -> tuple[list[MiniBatch], Scores]:
        groups = [group for group in _groups([[it] if isinstance(it, Response) else it for it in given]) if group]
        responses = [each for group in groups for each in group]
        needs_returns = algorithm.baseline is Baseline.critic
        if needs_returns and any(each.returns is None and each.advantage is not None for each in responses):
            raise ConfigError("the critic needs the returns of all trained responses: call step.assign on them first")
        batches = cut(list(map(as_group, groups)), list(map(as_credit, groups)), count, shuffle_seed)
        trained = (sample.rollout for mini in batches for sample in mini.samples)
        if algorithm.tis_clip is not None and any(rollout.logprobs is None for rollout in trained):
            raise ConfigError("tis_clip needs a sampler that returns log-probabilities: set rollout=native or vllm")
        scores = self._collector.scores_of(responses)
        if self._audit:
            self._audit.updating(groups, algorithm)
        return list(map(self._tally.measured_first, batches)), scores

    def reset_reference(self, mix: float = 1.0) -> None:
        """Makes the current policy the reference of the KL terms, for responses that are scored from now on.

        mix: the policy's share in the new weights; the rest is the previous reference. Metrics of the KL divergence
        stay with the base model. The first call loads another copy of the model.
        """
        if not 0 <= (share := finite(mix, "mix")) <= 1:
            raise ConfigError(f"mix={share} must be between 0 and 1")
        if self._audit:
            self._audit.moved_reference()
        with self._collector.clock("update"):
            self._frozen.reset_reference(self._parts.engine.weights(), share)

    def log(self, **numbers: Any) -> None:
        """Logs each finite number as method/NAME. Several values in one step give their mean."""
        self._tally.log({keys.method(name): number(value, f"the metric {name}") for name, value in numbers.items()})


def _with_scores(given: Response | str, scored: Response) -> Response:
    if isinstance(given, str):  # no sampler wrote it, so there is nothing for `algorithm.tis_clip` to correct
        return replace(scored, rollout=replace(scored.rollout, logprobs=tuple(scored.logprobs.tolist())))
    names = ("rollout", "logprobs", "entropies", "ref_logprobs", "values")
    return replace(given, **{name: getattr(scored, name) for name in names})


def _listed(given: Iterable[Any], kind: type[Item], name: str) -> list[Item]:
    items = list(given) if isinstance(given, Iterable) and not isinstance(given, str) else None
    if items is None or not all(isinstance(each, kind) for each in items):
        wrong = given if items is None else next(each for each in items if not isinstance(each, kind))
        is_nested = isinstance(wrong, list)
        hint = "join groups with [r for group in groups for r in group]" if is_nested else "see minrl.Step"
        how = "be" if items is None else "contain"
        raise ConfigError(f"{name} must be a list of {name}, and not {how} a {type(wrong).__name__}: {hint}")
    return items


def _problems(given: Iterable[Problem]) -> list[Problem]:
    problems = _listed(given, Problem, "problems")
    for problem in problems:
        if not (isinstance(problem.prompt, str) and problem.prompt):
            raise ConfigError(
                f"problem {problem.id} has the prompt {problem.prompt!r}, which must be a text, and not empty"
            )
    return problems


def _groups(given: Sequence[Sequence[Response]]) -> list[list[Response]]:
    if not isinstance(given, Sequence) or any(isinstance(each, Response) for each in given):
        raise ConfigError("groups must be a list of lists of responses, as step.sample returns it")
    return [_listed(group, Response, "responses") for group in given]


def _whole(value: Any, name: str, least: int) -> int:
    if (found := finite(value, name)) != int(found) or found < least:
        raise ConfigError(f"{name}={found:g} must be a whole number of at least {least}")
    return int(found)

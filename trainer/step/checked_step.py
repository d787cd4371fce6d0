"""The `Step` that custom step functions get. It reports their calls to a `StepChecker`, and changes no result."""

from collections.abc import Iterable, Sequence
from functools import cached_property
from typing import Any

from torch import Tensor

from minrl.config import AlgorithmConfig, TrialConfig
from minrl.config.sampling import SamplingOptions
from minrl.core.errors import ConfigError
from minrl.core.rollout import Problem, Rollout, Scores
from minrl.trainer.algorithm.mini_batches import MiniBatch
from minrl.trainer.step.components import TrialComponents
from minrl.trainer.step.interface import Step
from minrl.trainer.step.response import (
    Response,
)
from minrl.trainer.step.step_checks import StepChecker
from minrl.trainer.step.step_metrics import StepTracker


class CheckedStep(Step):
    def __init__(self, components: TrialComponents, tracker: StepTracker) -> None:
        super().__init__(components, tracker)
        tracker.collector.scores_partially = False  # the function may read any score
        self._checker = tracker.checker = StepChecker(components, self.number)

    @cached_property
    def config(self) -> TrialConfig:
        config = super().config
        self._checker.watch_config(config)
        return config

    @property
    def _config(self) -> TrialConfig:
        if vars(self).get("config", self._components.config) != self._components.config:
            raise ConfigError(
                "step.config was changed: give the setting to a call, as in step.update(groups, ratio=...)"
            )
        return self._components.config

    @property
    def problems(self) -> list[Problem]:
        problems = super().problems
        self._checker.watch_problem_list("problems", problems)
        return problems

    @property
    def batch(self) -> list[Problem]:
        problems = super().batch
        self._checker.watch_problem_list("batch", problems)
        return problems

    def score(self, responses: Iterable[Response | str], problems: Iterable[Problem] | None = None) -> list[Response]:
        return [self._checker.track_response(response) for response in super().score(responses, problems)]

    def logprobs(
        self, responses: Iterable[Response], model: str = "policy", problems: Iterable[Problem] | None = None
    ) -> list[Tensor]:
        self._checker.mark_model_used(model)
        return super().logprobs(responses, model, problems)

    def entropies(
        self, responses: Iterable[Response], model: str = "policy", problems: Iterable[Problem] | None = None
    ) -> list[Tensor]:
        self._checker.mark_model_used(model)
        return super().entropies(responses, model, problems)

    def reset_reference(self, mix: float = 1.0) -> None:
        super().reset_reference(mix)
        self._checker.record_reference_reset()

    def _sample_groups(
        self, problems: Iterable[Problem] | None, n: int | Sequence[int] | None, sampling: SamplingOptions | None
    ) -> list[list[Response]]:
        groups = super()._sample_groups(problems, n, sampling)
        if problems is not None or n is not None:
            self._checker.mark_reads_as_used()
        return self._checker.track_sampled_groups(groups, is_greedy=sampling is not None and sampling.is_greedy)

    def _rollouts_for_scoring(
        self, responses: Sequence[Response | str], problems: Iterable[Problem] | None
    ) -> list[Rollout]:
        if problems is not None:
            self._checker.mark_reads_as_used()
        return super()._rollouts_for_scoring(responses, problems)

    def _set_advantages(self, groups: list[list[Response]], scores: Scores, algorithm: AlgorithmConfig) -> None:
        self._checker.before_assign(groups, algorithm)
        super()._set_advantages(groups, scores, algorithm)
        self._checker.after_assign(groups, algorithm)

    def _run_updates(
        self, groups: Sequence[Any], algorithm: AlgorithmConfig, num_updates: int, lr_scale: float
    ) -> dict[str, float]:
        is_usual = num_updates == self._config.trainer.updates_per_step and lr_scale == 1
        self._checker.record_update_options(lr_scale, is_usual)
        return super()._run_updates(groups, algorithm, num_updates, lr_scale)

    def _mini_batches(
        self, groups: list[list[Response]], algorithm: AlgorithmConfig, num_updates: int, shuffle_seed: int | None
    ) -> tuple[list[MiniBatch], Scores]:
        batches, scores = super()._mini_batches(groups, algorithm, num_updates, shuffle_seed)
        self._checker.before_update(groups, algorithm)
        return batches, scores

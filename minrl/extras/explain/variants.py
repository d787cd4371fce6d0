"""Takes a variant's step on responses that all variants share, and records its losses in place of its updates."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, NoReturn, cast

from torch import Tensor

from minrl.config import AlgorithmConfig, TrialConfig
from minrl.config.choices import Baseline, Rejected
from minrl.config.compose import flatten_config
from minrl.config.measurement import EPISODE_RULES
from minrl.config.sampling import GREEDY, SamplingOptions
from minrl.config.schema import find_trunk_references, operational_settings
from minrl.core.errors import ConfigError
from minrl.core.rollout import Group, Problem, Rollout, Scores
from minrl.trainer.algorithm.custom_functions import load_step_function
from minrl.trainer.algorithm.mini_batches import MiniBatch
from minrl.trainer.custom_code.loading import add_location_to_errors
from minrl.trainer.custom_code.static_analysis import names_used_by_custom_code
from minrl.trainer.engines import Engine
from minrl.trainer.engines.forward_backward import MicroBatchRunner
from minrl.trainer.engines.frozen_models import FrozenModels
from minrl.trainer.engines.token_weights import TokenWeights
from minrl.trainer.loop import default_step
from minrl.trainer.recording.checkpoint import TrialProgress
from minrl.trainer.step.checked_step import CheckedStep
from minrl.trainer.step.collect import RolloutCollector
from minrl.trainer.step.components import TrialComponents
from minrl.trainer.step.effect_tracking import EffectTracker
from minrl.trainer.step.interface import Step
from minrl.trainer.step.step_metrics import StepTracker
from minrl.trainer.step.timer import PhaseTimer

LossSlopes = dict[int, Tensor]  # the slopes [2, T] of one mini-batch, by the index of each response in the batch

# Settings whose whole effect shows in the first update of a step, and settings without an effect on training.
_OBSERVABLE_SETTINGS = (
    *(f"algorithm.{name}" for name in ("objective", "reward", "positive_weight", "keep_", "random_", "baseline")),
    *(f"algorithm.{name}" for name in ("normalize", "sign", "loss_agg_mode", "denominator", "kl_", "entropy_coeff")),
    "algorithm.std_epsilon",
    *(f"algorithm.{name}" for name in ("dpo_beta", "zero_variance_weight", "advantage", "tis_clip", "rejected")),
    "optim.grad_clip",
    "trainer.shuffle_responses",
    "trainer.trunks",
    "evaluation.",
    "resources.",
    "scale",
)
_NO_SAMPLER_MESSAGE = "it needs the sampler's log-probabilities, which explain has only with rollout=native"
_SETTINGS_BY_DESCRIPTION = {
    "the ratio and its clip": ("algorithm.ratio", "algorithm.clip_ratio"),
    "the custom loss at other ratios than 1": ("algorithm.loss",),
    "dynamic sampling": ("algorithm.resample_rounds",),
    "old samples": ("rollout.refresh_every",),
    "the learning rate": ("optim.lr", "optim.warmup", "optim.schedule", "optim.min_lr"),
    "the optimizer": ("optim.",),
    "later steps of the step function": ("algorithm.step", "model.others"),
}


class NotExplainedError(Exception):
    """A variant needs more than the shared responses."""


def list_unobservable_differences(config: TrialConfig, baseline: TrialConfig, is_own_reference: bool) -> list[str]:
    """The differences between two variants that one batch cannot show, in words or as settings."""
    settings = flatten_config(config)
    baseline_settings = flatten_config(baseline)
    ignored = (*_OBSERVABLE_SETTINGS, *operational_settings())
    differing = [key for key in settings | baseline_settings if settings.get(key) != baseline_settings.get(key)]
    descriptions = [
        next(
            (description for description, prefixes in _SETTINGS_BY_DESCRIPTION.items() if key.startswith(prefixes)), key
        )
        for key in differing
        if not key.startswith(ignored)
    ]
    if is_own_reference and any(key.startswith("algorithm.kl_") for key in differing):
        descriptions.append("the KL terms (0 at this model)")
    return list(dict.fromkeys(descriptions))


def find_differing_episode_rules(config: TrialConfig, sampled: TrialConfig) -> list[str]:
    """The settings of episodes in which a variant differs from the configuration that samples the batches."""
    return [f"task.{name}" for name in EPISODE_RULES if getattr(config.task, name) != getattr(sampled.task, name)]


def find_unsupported_reason(config: TrialConfig) -> str | None:
    """Why a variant's update cannot be calculated at another variant's checkpoint; None if it can."""
    if config.algorithm.baseline is Baseline.critic:
        return "it needs its own trained critic"
    if any(setting.startswith("model.others") for setting in find_trunk_references(config)):
        return "its model.others names a variant: give the folder of that policy"
    return None


@dataclass
class SharedBatch:
    """One batch of the checkpoint's policy. Each sampling, checking and scoring is done once for all variants."""

    components: TrialComponents
    number: int
    drawn: dict[object, list[Group]] = field(default_factory=dict)
    scored: dict[object, tuple[Sequence[Rollout], Scores]] = field(default_factory=dict)

    def draw(
        self, problems: Sequence[Problem], n: int, seed: int, sampling: SamplingOptions | None = None
    ) -> list[Group]:
        key = tuple(problem.id for problem in problems), n, sampling
        if key not in self.drawn:
            collector = RolloutCollector(self.number, self.components, TrialProgress(), PhaseTimer(lambda doing: None))
            self.drawn[key] = collector.sample_and_grade(problems, [n] * len(problems), seed, sampling)
        return self.drawn[key]

    @property
    def groups(self) -> list[Group]:
        config = self.components.config
        return self.draw(self.components.order.batch(self.number), config.rollout.n, config.seed)

    def score(self, rollouts: Sequence[Rollout]) -> Scores:
        key = tuple(map(id, rollouts))
        if key not in self.scored:
            self.scored[key] = rollouts, self.components.engine.score(rollouts)  # they stay alive, so ids stay theirs
        return self.scored[key][1]


@dataclass
class ExplainedVariant:
    """A variant whose step runs on the shared batches.

    `config` has its settings from the sweep file. `frozen`, `state` and `effects` belong to its step function.
    `lr_scales` has that function's factor on the learning rate, for each update of the last recorded step.
    """

    config: TrialConfig
    frozen: FrozenModels | None = None
    state: dict[Any, Any] = field(default_factory=dict)
    effects: EffectTracker = field(default_factory=EffectTracker)
    lr_scales: list[float] = field(default_factory=list)

    def record_losses(self, batch: SharedBatch, passes: MicroBatchRunner) -> list[LossSlopes]:
        """The loss of each update of its step. Raises `NotExplainedError`, and `ConfigError` for a mistake."""
        shared, algorithm = batch.components.config, self.config.algorithm
        if algorithm.rejected is Rejected.resample:
            algorithm = replace(algorithm, rejected=Rejected.drop, resample_rounds=None)
        config = replace(shared, algorithm=algorithm, trainer=self.config.trainer)
        if batch.groups[0].rollouts[0].logprobs is None and self._needs_sampler_logprobs():
            raise NotExplainedError(_NO_SAMPLER_MESSAGE)
        recorder = _LossRecordingEngine(batch, passes)
        components = replace(batch.components, config=config, engine=cast(Engine, recorder), frozen=self.frozen)
        components = replace(components, state=self.state, effects=self.effects)
        step_metrics = StepTracker(components, _SharedBatchCollector(batch, components))
        if algorithm.step is None:
            default_step(_RecordedStep(components, step_metrics, recorder))
        else:
            try:
                with add_location_to_errors(algorithm.step, passing=NotExplainedError):
                    load_step_function(algorithm)(_RecordedCustomStep(components, step_metrics, recorder))
            except ConfigError as error:  # it may need the state of earlier steps
                raise NotExplainedError(f"it fails in step {batch.number} without earlier steps: {error}") from error
        if recorder.lacking is not None:  # the function has caught the error
            raise NotExplainedError(recorder.lacking)
        if step_metrics.checker:
            step_metrics.checker.end()
        self.lr_scales = recorder.lr_scales
        return recorder.losses

    def _needs_sampler_logprobs(self) -> bool:
        is_read = "sampler_logprobs" in names_used_by_custom_code(self.config)
        return self.config.algorithm.tis_clip is not None or is_read


class _RecordedStep(Step):
    def __init__(self, components: TrialComponents, step_metrics: StepTracker, recorder: _LossRecordingEngine) -> None:
        super().__init__(components, step_metrics)
        self._recorder = recorder

    def update(self, groups: Any, updates: int | None = None, lr_scale: float = 1.0, **settings: Any) -> Any:
        recorder = self._recorder
        if settings.get("tis_clip") is not None and recorder.rollouts[0].logprobs is None:
            recorder.give_up(_NO_SAMPLER_MESSAGE)
        super().update(groups, updates, lr_scale, **settings)
        recorder.lr_scales += [float(lr_scale)] * (len(recorder.losses) - len(recorder.lr_scales))
        return _UnknownMetrics(recorder)


class _RecordedCustomStep(_RecordedStep, CheckedStep):
    """Also checks a custom step function, as a trial does."""


class _UnknownMetrics(Mapping[str, float]):
    """What `update` returns. Only real updates have metrics."""

    def __init__(self, recorder: _LossRecordingEngine) -> None:
        self._recorder = recorder

    def _reject_access(self, *key: str) -> NoReturn:
        self._recorder.give_up("its step function reads the metrics of real updates")

    __getitem__ = __iter__ = __len__ = _reject_access


class _SharedBatchCollector(RolloutCollector):
    def __init__(self, batch: SharedBatch, components: TrialComponents) -> None:
        super().__init__(batch.number, components, TrialProgress(), PhaseTimer(lambda doing: None))
        self._batch, self._has_shared = batch, False

    def sample_and_grade(
        self, problems: Sequence[Problem], sizes: Sequence[int], seed: int, sampling: SamplingOptions | None
    ) -> list[Group]:
        groups = self._batch.groups
        is_batch = list(problems) == [group.problem for group in groups]
        if is_batch and sampling == GREEDY and set(sizes) == {1}:
            return self._batch.draw(problems, 1, seed, sampling)
        if self._has_shared or not is_batch or sampling is not None or set(sizes) != {len(groups[0].rollouts)}:
            raise NotExplainedError("its step function samples other responses than the shared ones")
        self._has_shared = True
        return groups


class _LossRecordingEngine:
    """The engine of a variant's step. lacking: why it cannot imitate this step."""

    def __init__(self, batch: SharedBatch, passes: MicroBatchRunner) -> None:
        self.losses: list[LossSlopes] = []
        self.lr_scales: list[float] = []
        self.lacking: str | None = None
        self.rollouts = [rollout for group in batch.groups for rollout in group.rollouts]
        self._batch, self._passes = batch, passes
        self._indices = {id(rollout.response_ids): index for index, rollout in enumerate(self.rollouts)}
        self._needed_new_policy = False

    def give_up(self, reason: str) -> NoReturn:
        self.lacking = reason
        raise NotExplainedError(reason)

    def score(self, rollouts: Sequence[Rollout]) -> Scores:
        self._needed_new_policy |= bool(self.losses)
        return self._batch.score(rollouts)

    def gradient(self, mini: MiniBatch, scores: Scores, algorithm: AlgorithmConfig) -> dict[str, Tensor]:
        self._needed_new_policy |= bool(self.losses)
        return self._batch.components.engine.gradient(mini, scores, algorithm)

    def weights(self) -> Iterable[tuple[str, Tensor]]:
        return self._batch.components.engine.weights()

    def update(self, mini: MiniBatch, scores: Scores, algorithm: AlgorithmConfig, lr: float) -> Mapping[str, float]:
        if self._needed_new_policy:
            self.give_up("its step function uses the updated policy between two updates")
        indices = [self._find_rollout_index(sample.rollout) for sample in mini.samples]
        current = self._batch.score(self.rollouts).of_rows(indices)
        loss: LossSlopes = {}
        for index, slopes in zip(
            indices, self._passes.compute_output_gradients(mini, scores, algorithm, current), strict=True
        ):
            if not slopes.isfinite().all():
                raise ConfigError("its loss has a gradient that is not finite")
            loss[index] = loss.get(index, 0) + slopes
        self.losses.append(loss)
        return {}

    def token_weights(self) -> Mapping[int, TokenWeights]:
        """Empty, because a preview logs no metrics."""
        return {}

    def _find_rollout_index(self, rollout: Rollout) -> int:
        index = self._indices.get(id(rollout.response_ids))
        if index is None or rollout.prompt_ids != self.rollouts[index].prompt_ids:
            self.give_up("its step function trains on other responses than the shared ones")
        return index

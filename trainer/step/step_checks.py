"""Records what the calls of a custom step read, and checks the values that it sets as settings are checked.

The results go to the trial's `EffectTracker`. The built-in step is not checked.
"""

from collections.abc import Collection, Iterable, Iterator, Sequence

import torch

from minrl.config import AlgorithmConfig, TrialConfig
from minrl.config.algorithm_rules import GROUP_BASELINES
from minrl.config.choices import Baseline, Normalize, Objective, Rejected, Sign
from minrl.config.required_passes import needs_old_logprobs
from minrl.core.errors import ConfigError
from minrl.core.rollout import Problem
from minrl.trainer.algorithm.smoke_test import check_loss_independence
from minrl.trainer.custom_code.static_analysis import names_used_by_custom_code
from minrl.trainer.step.components import TrialComponents
from minrl.trainer.step.effect_tracking import StepModification, find_caller_location
from minrl.trainer.step.response import Response
from minrl.trainer.step.tracked_response import (
    REFERENCE_ACTION,
    TrackedResponse,
    get_field_writes,
    list_writes_to_fields,
)

Groups = Sequence[Sequence[Response]]

_GRADE_FIELDS = ("reward", "verdict", "score", "parts")  # code that sets one of them may keep the others consistent
_SCORE_FIELDS = ("logprobs", "ref_logprobs", "entropies")  # a schedule of settings may come to read them
_FILTER_SETTINGS = ("keep_all_correct", "keep_all_wrong")
# Settings that only `assign` applies. Custom advantages replace baseline and normalization on purpose.
_ASSIGN_ONLY_SETTINGS = (
    "kl_reward_coef",
    "advantage",
    "zero_variance_weight",
    "random_removal",
    "sign",
    *_FILTER_SETTINGS,
)
_ASSIGN_ACTION = StepModification("", "assign")


class StepChecker:
    """Checks one call of a custom step function for lines without an effect, and for invalid values.

    Values that the function has read count as used once it makes a choice for training.
    """

    def __init__(self, components: TrialComponents, number: int) -> None:
        self._components = components
        self._effects = components.effects
        self._number = number
        self._sampled: list[list[Response]] = []
        self._problem_lists: dict[StepModification, tuple[list[Problem], list[Problem]]] = {}
        self._configs: list[TrialConfig] = []
        self._has_trained = self._has_chosen = False

    # --- what the function gets ---------------------------------------------------------------------------------------

    def track_response(self, response: Response) -> Response:
        tracked = TrackedResponse.from_response(response, self._effects)
        if "parts" not in tracked.writes:
            tracked.parts = dict(response.parts)  # metrics read the original
        return tracked

    def track_sampled_groups(self, groups: Groups, is_greedy: bool) -> list[list[Response]]:
        if self._sampled:
            self.mark_reads_as_used()
        if is_greedy and any(len(group) > 1 for group in groups):
            self._effects.warn(f"{find_caller_location()}: temperature=0 gives the same response each time. Use n=1")
        self._sampled = [[self.track_response(response) for response in group] for group in groups]
        return [list(group) for group in self._sampled]

    def watch_problem_list(self, name: str, problems: list[Problem]) -> None:
        self._problem_lists[StepModification(find_caller_location(), name)] = problems, list(problems)

    def watch_config(self, config: TrialConfig) -> None:
        self._configs.append(config)

    # --- what it calls ------------------------------------------------------------------------------------------------

    def mark_reads_as_used(self) -> None:
        """Marks all values that the function has read as used, because a call's arguments may depend on them."""
        self._has_chosen = True
        self._effects.mark_used(self._effects.seen)

    def mark_model_used(self, model: str) -> None:
        self._effects.mark_used([StepModification("", model)])

    def record_reference_reset(self) -> None:
        self._effects.expect_effect(
            REFERENCE_ACTION,
            f"{find_caller_location()} resets the reference, but nothing has used it. Set algorithm.kl_loss_coef "
            "above 0",
        )

    def before_assign(self, groups: Groups, algorithm: AlgorithmConfig) -> None:
        self._record_call(groups, has_arguments=algorithm is not self._components.config.algorithm)
        call = StepModification(find_caller_location(), "assign")
        names = _fields_read_by_assign(algorithm)
        self._effects.mark_used([_ASSIGN_ACTION])
        if "ref_logprobs" in names:
            self._effects.mark_used([REFERENCE_ACTION])
        for response in _iter_responses(groups):
            _check_finite(response, names)
            read = list_writes_to_fields(response, names)
            if any(action.what in _GRADE_FIELDS for action in read):
                read += list_writes_to_fields(response, _GRADE_FIELDS)
            self._effects.add_dependencies(read, call)
            for action in list_writes_to_fields(response, ["advantage"]):
                self._effects.mark_ignored(action, is_certain=action not in self._effects.seen)
        if algorithm.baseline is Baseline.critic:  # it learns from the returns, whatever becomes of the advantages
            self._effects.mark_used([call])
        self._check_group_sizes(groups, algorithm, call.place)

    def after_assign(self, groups: Groups, algorithm: AlgorithmConfig) -> None:
        call = StepModification(find_caller_location(), "assign")
        for response in _iter_responses(groups):
            get_field_writes(response)["advantage"] = call
        for group in groups:
            for text in _find_reward_warnings(
                [response for response in group if response.advantage is not None], algorithm
            ):
                self._effects.warn(text)

    def before_update(self, groups: Groups, algorithm: AlgorithmConfig) -> None:
        """Records which fields `Step.update` or `Step.gradient` reads, and which it ignores."""
        self._record_call(groups, has_arguments=algorithm is not self._components.config.algorithm)
        effects = self._effects
        names = _fields_read_by_update(algorithm)
        if "ref_logprobs" in names:
            effects.mark_used([REFERENCE_ACTION])
        for response in _iter_responses(groups):
            effects.mark_used(list_writes_to_fields(response, names))
            if response.advantage is None:
                continue
            self._has_trained = True
            if algorithm.loss is None:
                _check_finite(response, names)
            for name, action in get_field_writes(response).items():
                may_decide = action in effects.seen and name != "reward"
                is_scheduled = name in _SCORE_FIELDS and self._has_chosen
                effects.mark_ignored(action, is_certain=not (may_decide or is_scheduled))
        is_other_loss = algorithm.loss_params is not self._components.config.algorithm.loss_params
        if is_other_loss and (fault := check_loss_independence(algorithm)):
            effects.warn(f"with the loss_params of {find_caller_location()}, {fault}")

    def record_update_options(self, lr_scale: float, is_usual: bool) -> None:
        if not is_usual:
            self.mark_reads_as_used()
        self._expect_effect(
            StepModification("", "lr_scale"),
            lr_scale > 0,
            f"{find_caller_location()} has trained only with lr_scale=0. Raise it",
        )

    def _record_call(self, groups: Groups, has_arguments: bool) -> None:
        self._effects.run_deferred_check()
        self._effects.has_state |= bool(self._components.state)
        if has_arguments or groups != self._sampled:
            self.mark_reads_as_used()

    def _expect_effect(self, action: StepModification, has_effect: bool, text: str) -> None:
        self._effects.expect_effect(action, text)
        if has_effect:
            self._effects.mark_used([action])

    def _check_group_sizes(self, groups: Groups, algorithm: AlgorithmConfig, location: str) -> None:
        is_dpo = algorithm.objective is Objective.dpo
        if not groups or algorithm.zero_variance_weight or not (is_dpo or algorithm.baseline in GROUP_BASELINES):
            return
        action = StepModification(location, "groups")
        self._expect_effect(
            action,
            any(len(group) > 1 for group in groups),
            f"{location} gives step.assign only groups of one response, which have nothing to compare with. Use larger "
            "groups, or algorithm=reinforce",
        )
        self._effects.mark_ignored(action, is_certain=groups == self._sampled)

    # --- the end of the step ------------------------------------------------------------------------------------------

    def end(self) -> None:
        config, effects = self._components.config, self._effects
        effects.run_deferred_check()
        for action, (current, original) in self._problem_lists.items():
            if current != original:
                text = f"{action.place} gets a copy of step.{action.what}. Pass the changed list to step.sample"
                self._expect_effect(action, self._has_chosen or bool(self._components.state), text)
        if any(config_copy != config for config_copy in self._configs):
            effects.warn(
                f"{config.algorithm.step} changes step.config, which has no effect. Give the setting to a call, as in "
                "step.update(groups, lr_scale=0.5)"
            )
        for name in _settings_needing_assign(config):
            action = StepModification("", f"algorithm.{name}")
            effects.expect_effect(
                action, f"algorithm.{name} has had no effect, because only step.assign applies it. Call that"
            )
            effects.add_dependencies([action], _ASSIGN_ACTION)
        for name in config.model.others:
            text = f"model.others.{name} has not been used. Call step.logprobs(responses, {name!r}), or remove it"
            effects.expect_effect(StepModification("", name), text)
        effects.has_state |= bool(self._components.state)
        if effects.has_state or not self._has_trained:
            self.mark_reads_as_used()
        effects.end_step(self._number, self._has_trained)


def _iter_responses(groups: Groups) -> Iterator[Response]:
    return (response for group in groups for response in group)


def _fields_read_by_assign(algorithm: AlgorithmConfig) -> list[str]:
    if algorithm.objective is Objective.dpo:
        return ["is_graded", "verdict"]
    names = ["is_graded", "reward"]
    keeps_all = algorithm.keep_all_correct and algorithm.keep_all_wrong and algorithm.sign is Sign.both
    if algorithm.random_removal or not keeps_all:
        names.append("verdict")
    if algorithm.advantage is not None:
        names += _GRADE_FIELDS
    if algorithm.kl_reward_coef:
        names += ["logprobs", "ref_logprobs"]
    if algorithm.zero_variance_weight is not None:
        names.append("entropies")
    return names


def _fields_read_by_update(algorithm: AlgorithmConfig) -> list[str]:
    names = ["advantage"]
    if needs_old_logprobs(algorithm):
        names.append("logprobs")
    if algorithm.kl_loss_coef or algorithm.objective is Objective.dpo or algorithm.loss is not None:
        names.append("ref_logprobs")
    return names


def _settings_needing_assign(config: TrialConfig) -> Iterable[str]:
    """The trial's settings that need `assign`, except those that the code may apply itself."""
    algorithm = config.algorithm
    names = [name for name in _ASSIGN_ONLY_SETTINGS if getattr(algorithm, name) != getattr(AlgorithmConfig, name)]
    if algorithm.rejected is Rejected.resample:  # `sample` applies the filters
        names = [name for name in names if name not in _FILTER_SETTINGS]
    if not names:
        return []
    in_code = names_used_by_custom_code(config)
    return [name for name in names if not {"config", "algorithm", name} <= in_code]


def _check_finite(response: Response, names: Collection[str]) -> None:
    for location, name in list_writes_to_fields(response, _SCORE_FIELDS):
        if name in names and not torch.as_tensor(getattr(response, name)).isfinite().all():
            raise ConfigError(f"{location} sets response.{name} to NaN or infinity: check for a logarithm of zero")


def _find_reward_warnings(kept: Sequence[Response], algorithm: AlgorithmConfig) -> Iterator[str]:
    """Warns of changed grades in a group that break the rules which are validated for built-in rewards."""
    changed = [response for response in kept if list_writes_to_fields(response, ["reward", "verdict"])]
    if not changed or algorithm.advantage is not None:
        return
    direction = {Sign.positive: 1, Sign.negative: -1, Sign.both: 0}[algorithm.sign]
    for response in changed:
        first, *others = list_writes_to_fields(response, ["reward", "verdict"])
        if direction and not others and direction * response.advantage < 0 and direction * response.reward < 0:
            yield (
                f"{first.place} reverses the gradient of a response that algorithm.sign={algorithm.sign} selects. "
                "Set response.correct and response.reward together"
            )
    location = list_writes_to_fields(changed[0], ["reward", "verdict"])[0].place
    rewards = [float(response.reward) for response in kept]
    divides_by_std = algorithm.normalize is Normalize.group_std and algorithm.baseline not in GROUP_BASELINES
    if divides_by_std and algorithm.sign is Sign.both and min(rewards) == max(rewards) and kept[0].advantage:
        yield (
            f"{location} gives a group equal rewards, so algorithm.normalize=group_std divides by zero. "
            "Set algorithm.baseline=group_mean"
        )

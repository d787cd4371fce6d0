"""Finds out from a trial's metrics that its rewards give no signal to learn from, and names the likely cause.

Every command and the dashboard show these warnings. Their texts hold no measured numbers, so that equal ones can be
shown once. A warning needs the problem in all steps since the start, or in the newest `WINDOW_STEPS` steps.
"""

import math
import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import lru_cache
from pathlib import Path
from statistics import fmean
from typing import Any

from minrl.config.compose import flatten_config_dict
from minrl.core import keys
from minrl.core.errors import DamagedError
from minrl.records.directory import TrialRecord, TrialStatus

Metrics = Mapping[str, float]

WARNING_SHARE = 0.9  # share of responses that causes a warning
MAJORITY_SHARE = 0.5  # share of responses that explains a constant reward; more cut-off ones cause a warning
MIN_RESPONSES, MIN_GROUPS = 32, 20  # least samples for a share of responses, and for a reward that does not vary
MIN_STEPS_IF_UNKNOWN = (
    3  # least steps if their samples are not known: of custom trainers, and of parts, which may abstain
)
WINDOW_STEPS = 10  # least steps for a problem that began later

REWARD = "reward"
NO_THINKING = "model.chat_template_kwargs.enable_thinking=false"
_UNCLOSED = keys.VERIFY_UNCLOSED_THINKING
_CUT_OFF = keys.RESPONSE_LENGTH_CLIP_RATIO
_FAILURE_KEYS = (_UNCLOSED, _CUT_OFF, keys.VERIFY_TIMEOUT, keys.VERIFY_UNPARSABLE)  # a cause comes before its effects
_VARIED_PREFIX = keys.group_varied_key("")
_TRL_GROUPS = ("frac_reward_zero_std", "train/frac_reward_zero_std")
_TRL_PART = re.compile(r"(?:train/)?rewards/(.+)/std")
_VERL_SCORES = ("critic/score/min", "critic/score/max")
_OTHER_KEYS = (keys.GROUP_MIXED, keys.REWARD_ACCURACY, keys.BATCH_KEPT, *_TRL_GROUPS, *_VERL_SCORES)


def find_no_signal_warnings(steps: Sequence[Metrics], settings: Mapping[str, Any], is_over: bool = False) -> list[str]:
    """The warnings for a trial, after these steps. `settings` have dotted names, and may be those of another trainer.

    is_over: no more steps will follow, so a short trial is assessed on the samples that it has.
    """
    trial = _SignalDiagnosis([step for step in steps if any(map(is_signal_metric, step))], settings, is_over)
    if not trial.steps or not may_lack_reward_signal(trial.steps[-1]):
        return []
    failure, constant = trial.ungradable_warning(), trial.constant_reward_warning()
    if constant is not None:
        return [failure or constant]  # all other problems follow from it
    causes = [failure] if failure else [trial.cut_off_warning(), trial.nothing_kept_warning()]
    return [line for line in (*causes, *trial.constant_part_warnings()) if line is not None]


def is_signal_metric(key: str) -> bool:
    """Whether `find_no_signal_warnings` needs this metric."""
    return (
        key in _FAILURE_KEYS or key in _OTHER_KEYS or key.startswith(_VARIED_PREFIX) or bool(_TRL_PART.fullmatch(key))
    )


def may_lack_reward_signal(newest: Metrics) -> bool:
    """Whether a trial with these newest values may have a warning. Otherwise its steps need not be read."""
    fails = any(newest.get(key, 0.0) > MAJORITY_SHARE for key in _FAILURE_KEYS)
    varied = {REWARD: newest.get(keys.GROUP_MIXED), **_reward_variation(newest)}
    return fails or 0 in (*varied.values(), newest.get(keys.BATCH_KEPT))


def read_no_signal_warnings(record: TrialRecord, status: TrialStatus) -> tuple[str, ...]:
    """`find_no_signal_warnings` for a trial's folder. A corrupted folder is reported elsewhere."""
    if may_lack_reward_signal(status.metrics):
        with suppress(DamagedError, FileNotFoundError, ValueError):
            is_over = status.state.final or 0 < status.steps <= status.step
            return _read_warnings_cached(record.path, status.step, is_over, status.updated_at)
    return ()


def read_custom_code_warnings(record: TrialRecord) -> list[str]:
    """What a trial has noticed about its custom code (`trainer.custom_code.isolation`)."""
    with suppress(DamagedError, FileNotFoundError):
        return list(record.environment().get("code_warnings", ()))
    return []


@lru_cache(maxsize=1024)  # live views ask every second
def _read_warnings_cached(path: Path, step: int, is_over: bool, updated_at: float) -> tuple[str, ...]:
    record = TrialRecord(path)
    steps = [line.metrics for line in record.metric_lines() if line.step <= step]
    return tuple(find_no_signal_warnings(steps, flatten_config_dict(record.read_config_dict()), is_over))


def _reward_variation(step: Metrics) -> dict[str, float]:
    """For the reward, the score and each of its parts, a number that is 0 if it varied in no group of the step."""
    variation = {
        key.removeprefix(_VARIED_PREFIX): value for key, value in step.items() if key.startswith(_VARIED_PREFIX)
    }
    variation |= {keys.PART + match[1]: value for key, value in step.items() if (match := _TRL_PART.fullmatch(key))}
    for key in step.keys() & _TRL_GROUPS:
        variation[REWARD] = 1 - step[key]
    if all(key in step for key in _VERL_SCORES):
        variation[REWARD] = step[_VERL_SCORES[1]] - step[_VERL_SCORES[0]]
    return {name: value for name, value in variation.items() if not math.isnan(value)}


@dataclass(frozen=True)
class _SignalDiagnosis:
    steps: Sequence[Metrics]
    settings: Mapping[str, Any]
    is_over: bool

    @property
    def has_known_batches(self) -> bool:
        """Whether its settings plan steps, and say what each one samples."""
        needed = ("task.name", "rollout.n", "rollout.prompts_per_step")
        return self.settings.get("trainer.steps") != 0 and all(name in self.settings for name in needed)

    def ungradable_warning(self) -> str | None:
        """A warning if nearly all responses have no answer that could be graded."""
        steps = self._recent_steps(MIN_RESPONSES, self.settings.get("rollout.n", 1))
        if not any(_mean_over_steps(steps, key) >= WARNING_SHARE for key in _FAILURE_KEYS):
            return None
        return self._describe_cause(steps, "(nearly) all", WARNING_SHARE)

    def cut_off_warning(self) -> str | None:
        """A warning if most responses are cut off. The others may still give a signal."""
        steps = self._recent_steps(MIN_RESPONSES, self.settings.get("rollout.n", 1))
        if _mean_over_steps(steps, _CUT_OFF) <= MAJORITY_SHARE:
            return None
        return self._describe_cause(steps, "most", MAJORITY_SHARE)

    def constant_reward_warning(self) -> str | None:
        steps = self._recent_steps(MIN_GROUPS)
        if not steps or any(self._reward_varied(step) != 0 for step in steps):
            return None
        accuracies = {step.get(keys.REWARD_ACCURACY) for step in steps}
        if self.has_known_batches and any(_reward_variation(step).get(keys.SCORE) for step in steps):
            cause = "scores vary, but their verdicts do not: set algorithm.reward=score, or change the task's threshold"
        elif failure := self._describe_cause(steps, "most", MAJORITY_SHARE):
            cause = failure
        elif not self.has_known_batches or self.settings.get("algorithm.reward") == "score":
            cause = "the responses to a problem get one score: check that the reward function can read them"
        elif accuracies == {0}:
            cause = "all responses are wrong: compare some with their reference answers, or use easier problems"
        elif accuracies == {1}:
            cause = "all responses are correct: use harder problems"
        else:
            cause = "each problem is solved always or never: raise rollout.temperature or rollout.n"
        return f"the reward never varies within a group, so there is no signal to learn from. Likely cause: {cause}"

    def nothing_kept_warning(self) -> str | None:
        steps = self._recent_steps(MIN_GROUPS)
        if not steps or any(step.get(keys.BATCH_KEPT) != 0 for step in steps):
            return None
        if self.settings.get("algorithm.step"):
            return (
                "no response is trained on: the step function must set advantages (step.assign), and call step.update"
            )
        return (
            "no response is trained on, because the algorithm rejects them all by their verdicts: "
            "check the task's threshold, or use an algorithm without a filter, such as grpo"
        )

    def constant_part_warnings(self) -> Iterator[str]:
        """Yields a warning for each part of the reward that has never varied.

        It is normal that a part stops varying, for example once a format is learned.
        """
        if not self._recent_steps(MIN_GROUPS):
            return
        varied = [_reward_variation(step) for step in self.steps]
        for name in sorted({name for step in varied for name in step if name.startswith(keys.PART)}):
            values = [step[name] for step in varied if name in step]
            if not any(values) and (self.is_over or len(values) >= MIN_STEPS_IF_UNKNOWN):
                yield (
                    f"the part {name.removeprefix(keys.PART)!r} of the reward has never varied within a group, so "
                    "nothing is learned from it. Check that its function can read the responses, and hides no errors"
                )

    def _recent_steps(self, samples: int, per_group: int = 1) -> Sequence[Metrics]:
        """The steps that must show a problem: all of a young trial, later the newest. Empty if there are too few."""
        size = self.settings["rollout.prompts_per_step"] * per_group if self.has_known_batches else None
        needed = MIN_STEPS_IF_UNKNOWN if size is None else math.ceil(samples / size)
        return self.steps[-max(needed, WINDOW_STEPS) :] if self.is_over or len(self.steps) >= needed else ()

    def _reward_varied(self, step: Metrics) -> float | None:
        """A number that is 0 if the reward varied in no group of the step; None if that is unknown.

        Runs of earlier releases have only verdicts, which decide any reward but the score.
        """
        by_verdict = (
            self.has_known_batches
            and self.settings.get("algorithm.reward") != "score"
            and self.settings["rollout.n"] > 1
        )
        return _reward_variation(step).get(REWARD, step.get(keys.GROUP_MIXED) if by_verdict else None)

    def _describe_cause(self, steps: Sequence[Metrics], quantifier: str, share: float) -> str | None:
        """The first of `_FAILURE_KEYS` that has this share of responses, with advice."""
        key = next((key for key in _FAILURE_KEYS if _mean_over_steps(steps, key) >= share), None)
        if key is None:
            return None
        symptom = {
            _UNCLOSED: "never close their thinking, and so have no answer",
            _CUT_OFF: "are cut off",
            keys.VERIFY_TIMEOUT: "time out in the answer checker",
            keys.VERIFY_UNPARSABLE: "are unparsable",
        }[key]
        if self.has_known_batches:
            return f"{quantifier} responses {symptom}: {self._suggest_fix(key, steps)}"
        return f"{quantifier} responses {symptom}" + (
            ": raise their maximum length in your trainer" if key == _CUT_OFF else ""
        )

    def _suggest_fix(self, key: str, steps: Sequence[Metrics]) -> str:
        longer = f"raise rollout.max_response_length (now {self.settings.get('rollout.max_response_length')})"
        is_cut_off = _mean_over_steps(steps, _CUT_OFF) >= MAJORITY_SHARE
        if key == keys.VERIFY_TIMEOUT:
            limit = "task.params.time_limit_s" if "task.params.time_limit_s" in self.settings else "task.timeout_s"
            return f"raise {limit}, or check what the task waits for"
        if key == keys.VERIFY_UNPARSABLE and self.settings.get("task.reward"):
            return "the reward function returns None for them. Check that it can read the responses"
        if key == _UNCLOSED or (is_cut_off and _mean_over_steps(steps, _UNCLOSED) >= MAJORITY_SHARE):
            no_thinking = f"turn thinking off, for example with {NO_THINKING}"
            return f"{longer}, or {no_thinking}" if is_cut_off else f"the model ends too early, so {no_thinking}"
        if self.settings.get("task.params.chat") is False:
            template = "the chat template is off. For an instruct model, set task.params.chat=true"
            return f"{template}; otherwise {longer if is_cut_off else self._answer_format_advice()}"
        return f"{longer}, and check that the model ends its responses" if is_cut_off else self._answer_format_advice()

    def _answer_format_advice(self) -> str:
        form = {"last_box": "\\boxed{}", "last_tag": "<answer> tag"}.get(self.settings.get("task.params.take", ""))
        if form is None:
            return "check that the prompt asks for the form of answer that the task reads"
        return f"ask for the {form} that the task reads (task.params.instruction), or set task.params.take=last_number"


def _mean_over_steps(steps: Sequence[Metrics], key: str) -> float:
    """The mean share. A step without the metric counts as 0: no response thought in it, for example."""
    return fmean(step.get(key, 0.0) for step in steps) if steps else 0.0

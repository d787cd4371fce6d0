"""A response that records which line of a step function has set each field, and whether the function reads it."""

import copy
import sys
from collections.abc import Iterable
from dataclasses import fields
from typing import Any, ClassVar, Self

from torch import Tensor

from minrl.core.rollout import Verdict
from minrl.trainer.step.deferred_reference import resolve_reference
from minrl.trainer.step.effect_tracking import (
    EffectTracker,
    StepModification,
    find_caller_location,
    is_minrl_frame,
    is_replace_frame,
)
from minrl.trainer.step.response import Response

_SET_REWARD = "Advantages come from response.reward: change that before step.assign"
ADVICE_BY_FIELD = {
    "reward": "Set it before step.assign, and train on these advantages. DPO reads only response.correct",
    "verdict": "Only filters and DPO read it, in step.assign. To change advantages, set response.reward before that",
    "score": _SET_REWARD,
    "parts": _SET_REWARD,
    "is_graded": "Set it before step.assign",
    "advantage": "Set it after step.assign, which overwrites it, and before step.update",
    "logprobs": "Set it after step.score and before step.update, with an algorithm that has a ratio",
    "ref_logprobs": "Set it after step.score and before step.update, with algorithm.kl_loss_coef above 0",
    "entropies": "The entropy bonus uses the policy's own entropies. To weight tokens, change response.advantage",
}
REFERENCE_ACTION = StepModification("", "reference")  # the model that `Step.reset_reference` moves
_SLOTS = {field.name: vars(Response)[field.name] for field in fields(Response)}


class TrackedResponse(Response):
    """A response that records the reads and writes of its fields. A checkpoint stores it as a plain `Response`.

    Attributes:
        writes: The action that has set each field last. Copies keep it.
    """

    __slots__ = ("_effects", "writes")
    _effects: EffectTracker
    writes: dict[str, StepModification]
    _original: ClassVar[TrackedResponse | None] = None  # `dataclasses.replace` reads it, and then calls the constructor

    def __init__(self, *values: Any, **keywords: Any) -> None:
        original, TrackedResponse._original = TrackedResponse._original, None
        plain = Response(*values, **keywords)
        if original is None:
            self._copy_fields_from(plain, EffectTracker())
            return
        self._copy_fields_from(original, original._effects)
        caller = sys._getframe(1)
        while caller.f_back is not None and is_replace_frame(caller):
            caller = caller.f_back
        for name, value in _get_field_values(plain).items():
            if value is not _SLOTS[name].__get__(original):
                self._set_field(name, value, is_minrl_frame(caller))

    @classmethod
    def from_response(cls, response: Response, effects: EffectTracker) -> Self:
        tracked = cls.__new__(cls)
        tracked._copy_fields_from(response, effects)
        return tracked

    def _copy_fields_from(self, response: Response, effects: EffectTracker) -> None:
        effects.run_deferred_check()
        self._effects, self.writes = effects, dict(get_field_writes(response))
        for name, value in _get_field_values(response).items():
            _SLOTS[name].__set__(self, value)

    def __copy__(self) -> Self:
        return self.from_response(self, self._effects)

    def __deepcopy__(self, memo: dict[int, Any]) -> Self:
        self._resolve_reference()
        copied = memo[id(self)] = copy.copy(self)
        for name, value in _get_field_values(self).items():
            _SLOTS[name].__set__(copied, copy.deepcopy(value, memo))
        return copied

    def __reduce_ex__(self, protocol: object) -> tuple[Any, ...]:
        if not is_minrl_frame(sys._getframe(1)):  # the copy cannot be followed
            self._effects.mark_used(self.writes.values())
        self._resolve_reference()
        return Response, (None,) * len(_SLOTS), (None, _get_field_values(self))

    def _resolve_reference(self) -> None:
        slot = _SLOTS["ref_logprobs"]
        slot.__set__(self, resolve_reference(slot.__get__(self)))

    @property
    def correct(self) -> bool:
        if not is_minrl_frame(sys._getframe(1)):
            self._record_read("verdict")
        return self.verdict is Verdict.correct

    @correct.setter
    def correct(self, value: bool) -> None:
        self._set_field("verdict", Verdict.correct if value else Verdict.wrong, by_minrl=False)

    def _set_field(self, name: str, value: Any, by_minrl: bool) -> None:
        self._effects.run_deferred_check()
        if name == "verdict" and isinstance(value, str):
            value = Verdict.__members__.get(value, value)
        if by_minrl:
            self.writes.pop(name, None)
        elif name in ADVICE_BY_FIELD:
            self._record_write(name, find_caller_location(), _differs(getattr(self, name), value))
        _SLOTS[name].__set__(self, value)

    def _record_write(self, name: str, location: str, is_change: bool) -> None:
        action = self.writes[name] = StepModification(location, name)
        self._effects.add_dependencies(self._effects.seen, action)
        if is_change:
            public_name = "correct" if name == "verdict" else name
            self._effects.expect_effect(
                action, f"{location} sets response.{public_name}, but no update has used it. {ADVICE_BY_FIELD[name]}"
            )

    def _record_read(self, name: str) -> None:
        self._effects.run_deferred_check()
        self._effects.seen.update(list_writes_to_fields(self, [name]))
        if name == "ref_logprobs":
            self._effects.mark_used([REFERENCE_ACTION])
        value = getattr(self, name)
        if (before := _get_mutation_stamp(value)) is None:
            return
        location = find_caller_location()

        def note_change_in_place() -> None:
            if _get_mutation_stamp(value) != before:
                self._record_write(name, location, is_change=True)

        self._effects.defer(note_change_in_place)


def _make_tracked_property(name: str) -> property:
    def read(response: TrackedResponse) -> Any:
        caller = sys._getframe(1)
        if is_replace_frame(caller):
            TrackedResponse._original = response
            return _SLOTS[name].__get__(response)
        if name == "ref_logprobs":
            response._resolve_reference()
        if not is_minrl_frame(caller):
            response._record_read(name)
        return _SLOTS[name].__get__(response)

    def write(response: TrackedResponse, value: Any) -> None:
        response._set_field(name, value, is_minrl_frame(sys._getframe(1)))

    return property(read, write)


for _name in ADVICE_BY_FIELD:
    setattr(TrackedResponse, _name, _make_tracked_property(_name))


def get_field_writes(response: Response) -> dict[str, StepModification]:
    return response.writes if isinstance(response, TrackedResponse) else {}


def list_writes_to_fields(response: Response, names: Iterable[str]) -> list[StepModification]:
    """The actions that have set these fields."""
    writes = get_field_writes(response)
    return [writes[name] for name in names if name in writes]


def _get_field_values(response: Response) -> dict[str, Any]:
    return {name: slot.__get__(response) for name, slot in _SLOTS.items()}


def _differs(old: Any, new: Any) -> bool:
    if isinstance(old, int | float | str) and isinstance(new, int | float | str):
        return bool(old != new)
    return old is not new


def _get_mutation_stamp(value: Any) -> object:
    """A stamp that changes if `value` is modified in place; None if it cannot be modified."""
    if isinstance(value, Tensor) and not value.is_inference():
        return value._version
    if isinstance(value, dict):
        return {key: id(item) for key, item in value.items()}
    return None

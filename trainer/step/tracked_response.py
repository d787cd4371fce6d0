"""A response that records which line of a step function has set each field, and whether the function reads it."""

from __future__ import annotations

import copy
import sys
from collections.abc import Iterable
from dataclasses import fields
from typing import Any, ClassVar, Self

from torch import Tensor

from minrl.trainer.rollout import Verdict
from minrl.trainer.step.effect_tracking import Action, Effects, calling_line, is_copying, is_own
from minrl.trainer.step.response import Response

_SET_REWARD = "Advantages come from response.reward: change that before step.assign"
ADVICE = {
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
REFERENCE = Action("", "reference")  # the model that `Step.reset_reference` moves
_SLOTS = {field.name: vars(Response)[field.name] for field in fields(Response)}


class WatchedResponse(Response):
    """writes: the action that has set each field last. Copies keep it, and a checkpoint has a plain `Response`."""

    __slots__ = ("_effects", "writes")
    _effects: Effects
    writes: dict[str, Action]
    _original: ClassVar[WatchedResponse | None] = None  # `dataclasses.replace` reads it, and then calls the constructor

    def __init__(self, *values: Any, **named: Any) -> None:
        original, WatchedResponse._original = WatchedResponse._original, None
        given = Response(*values, **named)
        if original is None:
            self._fill(given, Effects())
            return
        self._fill(original, original._effects)
        caller = sys._getframe(1)
        while caller.f_back is not None and is_copying(caller):
            caller = caller.f_back
        for name, value in _values(given).items():
            if value is not getattr(original, name):
                self._set(name, value, is_own(caller))

    @classmethod
    def of(cls, response: Response, effects: Effects) -> Self:
        watched = cls.__new__(cls)
        watched._fill(response, effects)
        return watched

    def _fill(self, response: Response, effects: Effects) -> None:
        effects.catch_up()
        self._effects, self.writes = effects, dict(writes_of(response))
        for name, value in _values(response).items():
            _SLOTS[name].__set__(self, value)

    def __copy__(self) -> Self:
        return self.of(self, self._effects)

    def __deepcopy__(self, memo: dict[int, Any]) -> Self:
        copied = memo[id(self)] = copy.copy(self)
        for name, value in _values(self).items():
            _SLOTS[name].__set__(copied, copy.deepcopy(value, memo))
        return copied

    def __reduce_ex__(self, protocol: object) -> tuple[Any, ...]:
        if not is_own(sys._getframe(1)):  # the copy cannot be followed
            self._effects.use(self.writes.values())
        return Response, (None,) * len(_SLOTS), (None, _values(self))

    @property
    def correct(self) -> bool:
        if not is_own(sys._getframe(1)):
            self._note_read("verdict")
        return self.verdict is Verdict.correct

    @correct.setter
    def correct(self, value: bool) -> None:
        self._set("verdict", Verdict.correct if value else Verdict.wrong, by_minrl=False)

    def _set(self, name: str, value: Any, by_minrl: bool) -> None:
        self._effects.catch_up()
        if name == "verdict" and isinstance(value, str):
            value = Verdict.__members__.get(value, value)
        if by_minrl:
            self.writes.pop(name, None)
        elif name in ADVICE:
            self._note_write(name, calling_line(), _differs(getattr(self, name), value))
        _SLOTS[name].__set__(self, value)

    def _note_write(self, name: str, place: str, is_change: bool) -> None:
        action = self.writes[name] = Action(place, name)
        self._effects.feed(self._effects.seen, action)
        if is_change:
            shown = "correct" if name == "verdict" else name
            self._effects.expect(action, f"{place} sets response.{shown}, but no update has used it. {ADVICE[name]}")

    def _note_read(self, name: str) -> None:
        self._effects.catch_up()
        self._effects.seen.update(written(self, [name]))
        if name == "ref_logprobs":
            self._effects.use([REFERENCE])
        value = getattr(self, name)
        if (before := _version(value)) is None:
            return
        place = calling_line()

        def note_change_in_place() -> None:
            if _version(value) != before:
                self._note_write(name, place, is_change=True)

        self._effects.defer(note_change_in_place)


def _watched_field(name: str) -> property:
    def read(response: WatchedResponse) -> Any:
        caller = sys._getframe(1)
        if is_copying(caller):
            WatchedResponse._original = response
        elif not is_own(caller):
            response._note_read(name)
        return _SLOTS[name].__get__(response)

    def write(response: WatchedResponse, value: Any) -> None:
        response._set(name, value, is_own(sys._getframe(1)))

    return property(read, write)


for _name in ADVICE:
    setattr(WatchedResponse, _name, _watched_field(_name))


def writes_of(response: Response) -> dict[str, Action]:
    return response.writes if isinstance(response, WatchedResponse) else {}


def written(response: Response, names: Iterable[str]) -> list[Action]:
    """The actions that have set these fields."""
    writes = writes_of(response)
    return [writes[name] for name in names if name in writes]


def _values(response: Response) -> dict[str, Any]:
    return {name: slot.__get__(response) for name, slot in _SLOTS.items()}


def _differs(old: Any, new: Any) -> bool:
    if isinstance(old, int | float | str) and isinstance(new, int | float | str):
        return bool(old != new)
    return old is not new


def _version(value: Any) -> object:
    """What differs after a change in place; None if the value cannot change."""
    if isinstance(value, Tensor) and not value.is_inference():
        return value._version
    if isinstance(value, dict):
        return {key: id(each) for key, each in value.items()}
    return None

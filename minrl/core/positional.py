"""Reads stored pickles, which give the fields of a dataclass by position, after the class has gained fields."""

import inspect
import pickle
from collections.abc import Sequence
from dataclasses import MISSING, fields
from functools import cache
from typing import Any


class PickledByPosition:
    """The base of a frozen dataclass with slots, which Python pickles as a list of values.

    A release may add fields with defaults at the end. A user's subclass still gets the values of its own fields.
    """

    __slots__ = ()

    def __init_subclass__(cls, **options: Any) -> None:
        super().__init_subclass__(**options)
        # `dataclass` replaces this method if a class only inherits it.
        cls.__setstate__ = cls.__setstate__  # type: ignore[method-assign]

    def __setstate__(self: Any, values: Sequence[Any]) -> None:
        names = _infer_pickled_fields(self.__class__, len(values))
        for name, value in zip(names, values, strict=True):
            object.__setattr__(self, name, value)
        if len(names) < len(self.__dataclass_fields__):
            for field in fields(self):
                if field.name not in names:
                    default = field.default if field.default_factory is MISSING else field.default_factory()
                    object.__setattr__(self, field.name, default)


@cache
def _infer_pickled_fields(cls: Any, count: int) -> tuple[str, ...]:
    """The fields that the class had when it was pickled with `count` values."""
    current = tuple(field.name for field in fields(cls))
    if count == len(current):
        return current
    classes: list[Any] = [parent for parent in reversed(cls.__mro__) if "__dataclass_fields__" in vars(parent)]
    base = next(parent for parent in classes if PickledByPosition in parent.__bases__)
    declared = {parent: [name for name in inspect.get_annotations(parent) if name in current] for parent in classes}
    required = sum(field.default is MISSING and field.default_factory is MISSING for field in fields(base))
    for length in range(required, len(declared[base])):
        earlier = declared | {base: declared[base][:length]}
        names = tuple(dict.fromkeys(name for class_fields in earlier.values() for name in class_fields))
        if len(names) == count:
            return names
    raise pickle.UnpicklingError(f"{cls.__name__} was saved with {count} fields, but has {len(current)}")

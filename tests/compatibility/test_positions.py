"""Stored pickles that give fields by position."""

import copy
import pickle
from dataclasses import field, fields, is_dataclass, make_dataclass

import pytest

from minrl.core import rollout
from minrl.core.positional import PickledByPosition
from minrl.core.rollout import Graded, Group, Problem, Rollout

EARLIER_LENGTHS = [(Problem, 9), (Problem, 11), (Problem, 14), (Rollout, 8), (Group, 4), (Group, 7), (Graded, 2)]


@pytest.mark.parametrize("slots", [False, True])
@pytest.mark.parametrize("own", [[], ["solution"], ["hidden"], ["solution", "prefix"]])
@pytest.mark.parametrize(("base", "length"), EARLIER_LENGTHS)
def test_a_subclass_gets_its_values_from_an_earlier_pickle(base, length, own, slots):
    def derive(parent):
        added = [(name, str, field(default="")) for name in own]
        return make_dataclass("Custom", added, bases=(parent,), frozen=True, slots=slots)

    earlier = derive(
        make_dataclass(
            "Earlier", [(item.name, str, field(default="")) for item in fields(base)[:length]], frozen=True, slots=True
        )
    )
    values = {item.name: item.name for item in fields(earlier)}
    current = derive(base)
    loaded = object.__new__(current)
    loaded.__setstate__(earlier(**values).__getstate__())
    assert loaded == current(**values) == copy.deepcopy(loaded)


@pytest.mark.parametrize("count", [2, 99])
def test_a_pickle_that_fits_no_release_is_rejected(count):
    with pytest.raises(pickle.UnpicklingError):
        object.__new__(Problem).__setstate__([""] * count)


def test_every_class_that_checkpoints_store_by_position_can_get_new_fields():
    for cls in vars(rollout).values():
        if is_dataclass(cls) and "__slots__" in vars(cls):
            assert issubclass(cls, PickledByPosition), cls

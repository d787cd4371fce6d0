"""Scores responses with the base model only if a method reads the result. That model never changes, so it can wait."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import cache

from torch import Tensor


@dataclass(frozen=True, slots=True)
class DeferredReference:
    """Stands for `Response.ref_logprobs` until they are read. The first reader scores all responses of one call."""

    score_all: Callable[[], Sequence[Tensor]]
    row: int


def defer_references(score_all: Callable[[], Sequence[Tensor]], count: int) -> list[DeferredReference]:
    score_once = cache(score_all)
    return [DeferredReference(score_once, row) for row in range(count)]


def resolve_reference(value: Tensor | DeferredReference) -> Tensor:
    return value.score_all()[value.row].clone() if isinstance(value, DeferredReference) else value

"""The entry ``tried`` of a plan: results that the user has seen, and then left by editing the sweep file.

It travels with the plan to archives, to MLflow and to sweeps that reuse trials, and it outlives the trials' folders.
`sweeps.running.tried` writes it, and `analysis.compare.tries` counts it.
"""

from collections.abc import Mapping
from typing import Any, NotRequired, TypedDict

from minrl.core.file_hashes import hash_json


class TriedTrial(TypedDict):
    """A finished trial."""

    trial_id: str
    seed: int
    base_seed: int
    inputs: str  # see `hash_inputs`
    scores: dict[str, float]  # by endpoint
    diverged: NotRequired[bool]  # absent: it has not, or an earlier release has recorded it


class TriedCell(TypedDict):
    """Trials that differ only in their seeds."""

    variant: str  # its name at that time; ``SWEEP/VARIANT`` if it comes from another sweep
    settings: dict[str, Any]  # the complete configuration, with the seeds 0
    headline: str  # the endpoint of its main result; empty if it has none
    trials: list[TriedTrial]
    chosen: NotRequired[list[str]]  # the axes of which minrl chose the best value. Absent: any learning rate


def hash_inputs(inputs: Mapping[str, str]) -> str:
    """One hash for a trial's code and data."""
    return hash_json(sorted(inputs.values()))

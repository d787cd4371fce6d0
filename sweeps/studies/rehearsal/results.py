"""What a rehearsal has found."""

from __future__ import annotations

from dataclasses import dataclass, field
from pathlib import Path


@dataclass(frozen=True)
class Failure:
    """The `check` that failed, what it was `doing`, and the `places` in the code, the innermost last.

    error_type: that of the error which `message` quotes. None if minrl wrote all of the message.
    """

    check: str
    doing: str
    message: str
    places: tuple[str, ...] = ()
    out_of_memory: bool = False
    error_type: str | None = None

    def __str__(self) -> str:
        return f"{self.check} ({self.doing}): {self.message}" if self.doing else f"{self.check}: {self.message}"


@dataclass
class RehearsedTrial:
    """The rehearsal of one trial, which stands for these `variants`.

    checks: the seconds of each check that has passed. measured: by names that end with their unit.
    fits_with: if memory ran out, settings with which the rehearsal then passed.
    """

    variants: list[str]
    is_shrunk: bool
    checks: dict[str, float] = field(default_factory=dict)
    measured: dict[str, float] = field(default_factory=dict)
    failure: Failure | None = None
    fits_with: str | None = None
    warnings: list[str] = field(default_factory=list)
    not_checked: list[str] = field(default_factory=list)

    def describe_failure(self) -> str:
        """One line on the `failure`, with a remedy if memory ran out."""
        assert self.failure is not None
        if not self.failure.out_of_memory:
            return f"{', '.join(self.variants)}: {self.failure}"
        remedy = "Try model.lora_rank=32, a lower rollout.max_response_length, or a larger machine"
        if self.fits_with is not None:
            remedy = f"It passes with {self.fits_with}: add these to the overrides"
        return f"{', '.join(self.variants)}: {self.failure.check}: out of memory. {remedy}"


@dataclass(frozen=True)
class Rehearsal:
    """The result of `minrl.rehearse`.

    failures: why the sweep would not survive on this machine. report: the file to send.
    seconds, gpu_hours, disk_bytes: of the trials that have yet to run; None if unknown. They follow from measurements
    if `is_measured`, and otherwise from published figures of the GPU.
    """

    trials: list[RehearsedTrial]
    failures: list[str]
    warnings: list[str]
    not_checked: list[str]
    is_measured: bool
    seconds: float | None
    gpu_hours: float | None
    disk_bytes: float | None
    report: Path

    @property
    def passed(self) -> bool:
        return not self.failures

"""What a rehearsal has found."""

from dataclasses import dataclass, field
from pathlib import Path

from minrl.trainer.trial.rehearsal.job import ExhaustedMemory

OUT_OF_MEMORY = {
    ExhaustedMemory.host: "out of host memory",
    ExhaustedMemory.gpu: "out of GPU memory",
    ExhaustedMemory.vllm: "out of GPU memory for vLLM's share",
}


@dataclass(frozen=True)
class Failure:
    """The `check` that failed, what it was `doing`, and the `places` in the code, the innermost last.

    error_type: that of the error which `message` quotes. None if minrl wrote all of the message.
    """

    check: str
    doing: str
    message: str
    places: tuple[str, ...] = ()
    full_memory: ExhaustedMemory | None = None
    error_type: str | None = None

    @property
    def out_of_memory(self) -> bool:
        return self.full_memory is not None

    def __str__(self) -> str:
        # A trial's own message on memory names settings that the rehearsal has yet to try.
        message = OUT_OF_MEMORY[self.full_memory] if self.full_memory and self.error_type else self.message
        return f"{self.check} ({self.doing}): {message}" if self.doing else f"{self.check}: {message}"


@dataclass
class RehearsedTrial:
    """The rehearsal of one trial, which stands for these `variants`.

    checks: the seconds of each check that has passed. measured: by names that end with their unit.
    fits_with: if memory ran out, settings with which the rehearsal then passed. fails_with: the last that did not.
    """

    variants: list[str]
    is_shrunk: bool
    checks: dict[str, float] = field(default_factory=dict)
    measured: dict[str, float] = field(default_factory=dict)
    failure: Failure | None = None
    fits_with: str | None = None
    warnings: list[str] = field(default_factory=list)
    not_checked: list[str] = field(default_factory=list)
    fails_with: str | None = None
    attention: str | None = None

    def describe_failure(self) -> str:
        """One line on the `failure`, with a remedy only if the rehearsal has passed with it."""
        assert self.failure is not None
        variants = ", ".join(self.variants)
        if self.failure.full_memory is None:
            return f"{variants}: {self.failure}"
        line = f"{variants}: {self.failure.check}: {OUT_OF_MEMORY[self.failure.full_memory]}"
        if self.fits_with is not None:
            return f"{line}. It passes with {self.fits_with}: add these to the overrides"
        if self.fails_with is not None:
            return f"{line}. It also fails with {self.fails_with}"
        return f"{line}. minrl found no setting that saves this memory and keeps the results"


@dataclass(frozen=True)
class Rehearsal:
    """The result of a sweep's smoke test, as `rehearse` returns it.

    Attributes:
        trials: The short trials, each with its ``variants``, its passed ``checks`` and what it has ``measured``.
        failures: Why the sweep would fail on this machine.
        warnings: Problems that do not fail the rehearsal.
        not_checked: What the rehearsal could not test.
        is_measured: Whether the estimates come from measurements. Otherwise they use the GPU's published figures.
        seconds: The estimated time of the remaining trials. None if it is unknown.
        gpu_hours: Their estimated GPU hours. None if they are unknown.
        disk_bytes: Their estimated disk space. None if it is unknown.
        report: The JSON report, which you can attach to a bug report.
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
        """Whether no check has failed."""
        return not self.failures

"""Carries the error of a rank to rank 0, which raises an error of the same type with the same message.

So advice, exit codes and retries do not depend on the rank. A report is plain data, because a pickle can run code, and
because some errors cannot be pickled.
"""

import json
import socket
import sys
import traceback
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import asdict, dataclass
from typing import Any, Self

import torch.distributed as dist


@dataclass(frozen=True)
class ErrorReport:
    """An error of one rank. `types` has the module and name of its class, and of each base class."""

    rank: int
    ranks: int
    host: str
    types: list[tuple[str, str]]
    arguments: list[Any]
    message: str
    trace: str
    is_connection_error: bool

    @classmethod
    def from_error(cls, error: BaseException, rank: int, ranks: int) -> Self:
        types = [(kind.__module__, kind.__name__) for kind in type(error).__mro__]
        arguments = list(error.args)
        if isinstance(error, OSError) and error.filename is not None:
            arguments = [error.errno, error.strerror, error.filename, None, error.filename2]
        arguments = [value if isinstance(value, int | float | None) else str(value) for value in arguments]
        trace = "".join(traceback.format_exception(error))
        return cls(rank, ranks, socket.gethostname(), types, arguments, str(error), trace, is_connection_error(error))

    @classmethod
    def from_json(cls, line: str) -> Self:
        return cls(**json.loads(line))

    def to_json(self) -> str:
        return json.dumps(asdict(self))

    @property
    def summary(self) -> str:
        """One line, with the rank and its host."""
        first_line = self.message.partition("\n")[0]
        return f"rank {self.rank} of {self.ranks} failed on {self.host} with {self.types[0][1]}: {first_line}"

    def rebuild_error(self) -> Exception:
        """The error, with the rank's traceback as its cause. If its class cannot be used, a base class stands in."""
        error = next(self._iter_equal_errors(), None) or RuntimeError(f"{self.types[0][1]}: {self.message}")
        error.__cause__ = RankTracebackError(self)
        return error

    def _iter_equal_errors(self) -> Iterator[Exception]:
        for module, name in self.types:
            kind = getattr(sys.modules.get(module), name, None)
            if not isinstance(kind, type) or not issubclass(kind, Exception) or kind is Exception:
                continue
            for arguments in (self.arguments, [self.message]):
                with suppress(Exception):  # the class takes other arguments
                    if str(error := kind(*arguments)) == self.message:
                        yield error


class RankTracebackError(Exception):
    """The cause of a rebuilt error. It prints the traceback of the rank."""

    def __init__(self, report: ErrorReport) -> None:
        super().__init__(report)
        self.report = report

    def __str__(self) -> str:
        return f"rank {self.report.rank} of {self.report.ranks}, on {self.report.host}:\n{self.report.trace}"


def find_error_report(error: BaseException) -> ErrorReport | None:
    """The report of the rank that has caused `error`, if there is one."""
    return next((cause.report for cause in _iter_causes(error) if isinstance(cause, RankTracebackError)), None)


def is_connection_error(error: BaseException) -> bool:
    """Whether gloo, NCCL or the ranks' store has failed. The real cause is then often on another rank."""
    return any(
        isinstance(cause, dist.DistError) or (type(cause) is RuntimeError and "gloo" in str(cause).lower())
        for cause in _iter_causes(error)
    )


def _iter_causes(error: BaseException | None) -> Iterator[BaseException]:
    seen = set()
    while error is not None and id(error) not in seen:
        seen.add(id(error))
        yield error
        error = error.__cause__

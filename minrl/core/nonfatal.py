"""Keeps training alive if an estimate, a display or the output itself fails.

Put estimates and displays into `warn_on_error`. Keep checks, exit codes and all that trials need outside of it.

Tests set `MINRL_STRICT=1`, which raises the errors of estimates and displays.
"""

import os
import sys
import threading
import traceback
from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager, redirect_stderr, redirect_stdout, suppress
from types import TracebackType
from typing import IO, Any, TextIO, cast

from minrl.core.errors import ConfigError, MachineError, truncate_message

STRICT_VARIABLE = "MINRL_STRICT"  # if it is 1, bugs in estimates and displays raise. The tests set it

_reported: set[str] = set()  # the parts that have failed, and the causes
_redirect_lock = threading.RLock()
_protected_blocks = 0


def warn_on_error(part: str) -> AbstractContextManager[None, bool]:
    """Turns an error in the block into a warning, which is printed once for each part and each cause.

    part: the subject of the warning, such as "the time estimate".
    """
    return _WarnOnError(part)


class _WarnOnError(AbstractContextManager[None, bool]):
    def __init__(self, part: str) -> None:
        self._part = part

    def __enter__(self) -> None:
        pass

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, tb: TracebackType | None) -> bool:
        if not isinstance(error, Exception):
            return False
        if isinstance(error, ConfigError | MachineError):
            _warn_once(self._part, str(error))
            return True
        if os.environ.get(STRICT_VARIABLE) == "1":
            return False
        frame = traceback.extract_tb(tb)[-1]
        location = f" ({os.path.basename(frame.filename)}, line {frame.lineno})"
        _warn_once(self._part, f"{type(error).__name__}: {error}", location)
        return True


@contextmanager
def open_display[T](part: str, create: Callable[[], AbstractContextManager[T]]) -> Iterator[T | None]:
    """Opens and closes a display with `warn_on_error`, and yields None if it cannot open. Errors of the block raise."""
    stack, display = ExitStack(), None
    with warn_on_error(part):
        display = stack.enter_context(create())
    try:
        yield display
    finally:
        with warn_on_error(part):
            stack.close()


def _warn_once(part: str, cause: str, location: str = "") -> None:
    if part in _reported or cause in _reported:
        return
    _reported.update((part, cause))
    line = (
        f"warning: {part} failed, and minrl continues without it: {truncate_message(' '.join(cause.split()))}{location}"
    )
    print(line, file=NonfatalStream(sys.stderr), flush=True)


@contextmanager
def protect_output() -> Iterator[None]:
    """Within the block, printing raises no error. Use it only where the results are files, and not the output."""
    global _protected_blocks
    _reported.clear()
    with ExitStack() as stack:
        for redirect, stream in ((redirect_stdout, sys.stdout), (redirect_stderr, sys.stderr)):
            # A stream is None if the process has started without it, as with `>&-`.
            protected = NonfatalStream(stream or stack.enter_context(open(os.devnull, "w")))
            stack.enter_context(redirect(cast(TextIO, protected)))
            stack.callback(protected.flush)
        _protected_blocks += 1
        try:
            yield
        finally:
            _protected_blocks -= 1


def is_output_protected() -> bool:
    return _protected_blocks > 0


class NonfatalStream:
    """A stream that escapes characters which its encoding lacks, and drops text that it cannot write."""

    def __init__(self, stream: IO[str]) -> None:
        self._stream = stream

    def write(self, text: str) -> int:
        with self._dropping_on_error():
            try:
                self._stream.write(text)
            except UnicodeEncodeError:
                encoding = getattr(self._stream, "encoding", None) or "ascii"
                self._stream.write(text.encode(encoding, "backslashreplace").decode(encoding))
        return len(text)

    def writelines(self, lines: Iterable[str]) -> None:
        for line in lines:
            self.write(line)

    def flush(self) -> None:
        if getattr(self._stream, "closed", False):  # nothing is lost. At the exit, logging flushes all old streams
            return
        with self._dropping_on_error():
            self._stream.flush()

    def __getattr__(self, name: str) -> Any:
        return getattr(self._stream, name)

    @contextmanager
    def _dropping_on_error(self) -> Iterator[None]:
        try:
            yield
        except Exception as error:  # the stream of a notebook or a logger may raise anything
            with suppress(OSError, ValueError, AttributeError):  # it has no file descriptor
                self._drop_buffer(is_permanent=isinstance(error, BrokenPipeError))
            _warn_once("the output", str(error))

    def _drop_buffer(self, is_permanent: bool) -> None:
        """Flushes to /dev/null. Otherwise Python tries again at its end, and changes the exit code to 120.

        A closed pipe stays replaced, so that new processes can print, too. A full disk may have space again later.
        """
        descriptor = self._stream.fileno()
        with _redirect_lock, open(os.devnull, "wb") as devnull:
            original = os.dup(descriptor)
            try:
                os.dup2(devnull.fileno(), descriptor)
                self._stream.flush()
            finally:
                if not is_permanent:
                    os.dup2(original, descriptor)
                os.close(original)

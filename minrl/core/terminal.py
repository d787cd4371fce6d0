r"""Prints text from users, data and models without executing the control sequences in it.

A problem's id, a note or an exception may contain sequences that clear the screen, write to the clipboard or reverse a
line. `escape_terminal_output` prints them escaped (``\x1b``), wherever in the program they come from. This includes
colours: minrl's own are styles of `open_console`, and never part of a text.
"""

from __future__ import annotations

import re
import sys
import traceback
from collections.abc import Callable, Iterable, Iterator, Sized
from contextlib import contextmanager, nullcontext
from functools import cache
from types import TracebackType
from typing import IO, TYPE_CHECKING, Any, cast

from minrl.core.nonfatal import is_output_protected, warn_on_error

if TYPE_CHECKING:
    from rich.console import Console, ConsoleOptions, RenderableType, RenderHook
    from rich.file_proxy import FileProxy
    from rich.segment import Segment
    from rich.text import Text

ProgressCallback = Callable[[int, int], None]  # arguments: how many are done, of how many

_CONTROL_CHARS = r"\r(?!\n)|[\x00-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f\u200e\u200f\u202a-\u202e\u2066-\u2069\ud800-\udfff]"
_COLOURS = r"\x1b\[[\d;]*m"
_REDRAWING = r"\r|\x1b\[\?25[lh]|\x1b\[\d*[AK]"
_TQDM = r"\A\r|\A(?:\x1b\[A)+\Z"  # progress bars of downloads, which move the cursor in separate writes


def escape_controls(text: str, allowed: str = "") -> str:
    r"""Escapes control characters as ``\x1b``. Sequences that match the regular expression `allowed` stay."""
    return re.sub(
        f"({allowed or '(?!)'})|{_CONTROL_CHARS}", lambda match: match[1] or _escape_character(match[0]), text
    )


def escape_unprintable(text: str, but: str = "") -> str:
    """`text` with all unprintable characters escaped, including colours. Characters in `but` stay."""
    return "".join(char if char.isprintable() or char in but else repr(char)[1:-1] for char in text)


def _escape_character(character: str) -> str:
    return f"\\x{ord(character):02x}" if ord(character) < 256 else f"\\u{ord(character):04x}"


def open_console(**options: Any) -> Console:
    """Rich's console for everything that a command prints. It escapes the text, and then adds minrl's colours.

    It reads no markup and no emoji codes, because a folder may be named ``runs [old]``, and a variant ``a:b:c``. It
    does not colour numbers and paths by itself.
    """
    options = {"markup": False, "emoji": False, "highlight": False} | options
    return _console_class()(**options)


@cache
def _console_class() -> type[Console]:
    from rich.console import Console  # here, because it takes time that `minrl --version` does not need
    from rich.file_proxy import FileProxy

    class EscapingConsole(Console):
        """Escapes text before the layout, so that columns are as wide as what they show."""

        def print(self, *objects: Any, **options: Any) -> None:
            with warn_on_error("a part of the output") if is_output_protected() else nullcontext():
                if not self.is_terminal:  # a file has no right edge
                    objects = tuple(_keep_words_whole(self, item) for item in objects)
                    options.setdefault("crop", False)
                super().print(*objects, **options)

        def render_str(self, text: str, **options: Any) -> Text:
            return super().render_str(escape_controls(text), **options)

        def render(self, renderable: RenderableType, options: ConsoleOptions | None = None) -> Iterable[Segment]:
            _escape_renderable(renderable)
            for segment in super().render(renderable, options):
                yield segment if segment.control else segment._replace(text=escape_controls(segment.text))

        def push_render_hook(self, hook: RenderHook) -> None:
            """A live display has just installed streams that would turn sequences into colours. It removes them."""
            super().push_render_hook(hook)
            if isinstance(sys.stdout, FileProxy):
                sys.stdout = _EscapingStream(sys.stdout)
            if isinstance(sys.stderr, FileProxy):
                sys.stderr = _EscapingStream(sys.stderr, _TQDM)

    return EscapingConsole


def _keep_words_whole(console: Console, item: object) -> object:
    """Makes each column of a table at least as wide as its longest word, even if the table then does not fit."""
    from rich.console import Group  # here, for the same reason
    from rich.protocol import rich_cast
    from rich.table import Table

    if isinstance(item, Group):
        return Group(*(cast("RenderableType", _keep_words_whole(console, part)) for part in item.renderables))
    table = rich_cast(item)
    if not isinstance(table, Table):
        return item
    _escape_renderable(table)
    unlimited = console.options.update_width(sys.maxsize)  # a word may be wider than the console
    for column in table.columns:
        word_widths = (console.measure(cell, options=unlimited).minimum for cell in (column.header, *column.cells))
        column.min_width = max(column.min_width or 0, *word_widths)
    return table


def _escape_renderable(renderable: object) -> None:
    """Escapes a `Text`, or those in a table, in place. Styles stay on their characters."""
    from rich.table import Table  # here, for the same reason
    from rich.text import Span, Text

    if isinstance(renderable, Table):
        for column in renderable.columns:
            for cell in (column.header, *column.cells, column.footer):
                _escape_renderable(cell)
    elif isinstance(renderable, Text) and (escaped := escape_controls(plain := renderable.plain)) != plain:
        spans = [
            Span(len(escape_controls(plain[:start])), len(escape_controls(plain[:end])), style)
            for start, end, style in renderable.spans
        ]
        renderable.plain, renderable.spans = escaped, spans


@contextmanager
def progress_bar(description: str) -> Iterator[ProgressCallback]:
    """Shows what a command is doing, on the terminal of standard error, and removes it after the block.

    Yields a function that reports how far it is. Elsewhere, such as in a pipe, nothing is shown. Print nothing within
    the block.
    """
    console = open_console(stderr=True)
    if not console.is_terminal:
        yield lambda done, total: None
        return
    from rich.progress import BarColumn, TextColumn, TimeElapsedColumn  # here, for the same reason
    from rich.progress import Progress as Bar

    columns = TextColumn("{task.description}", markup=False), BarColumn(), TextColumn("{task.fields[far]}")
    # Standard output may be a file, which must not lose its text to the terminal.
    with Bar(*columns, TimeElapsedColumn(), console=console, transient=True, redirect_stdout=False) as bar:
        task = bar.add_task(description, total=None, far="")
        yield lambda done, total: bar.update(task, completed=done, total=total, far=f"{done:,} of {total:,}")


def with_progress_bar[T](items: Iterable[T], description: str, total: int | None = None) -> Iterator[T]:
    """Yields the items, and shows the progress with `progress_bar`. `total` is their number if they have no length."""
    num_items = len(items) if isinstance(items, Sized) else total
    with progress_bar(description) as report:
        for done, item in enumerate(items):
            if num_items is not None:
                report(done, num_items)
            yield item


class _EscapingStream:
    """A stream that escapes text with `escape_controls`, and otherwise behaves like the one that it wraps."""

    def __init__(self, stream: IO[str] | FileProxy, allowed: str = "") -> None:
        self._stream, self._allowed = stream, allowed
        self._encoding = getattr(stream, "encoding", None)

    @property
    def rich_proxied_file(self) -> _EscapingStream:
        """The stream that rich's consoles write to instead of this one. Only it lets colours through."""
        stream: Any = self._stream
        while hasattr(stream, "rich_proxied_file"):
            stream = stream._stream if isinstance(stream, _EscapingStream) else stream.rich_proxied_file
        return _EscapingStream(stream, f"{_COLOURS}|{_REDRAWING}" if stream.isatty() else _COLOURS)

    def write(self, text: str) -> int:
        escaped = escape_controls(text, self._allowed)
        if self._encoding == "ascii":
            escaped = escaped.encode("ascii", "backslashreplace").decode()
        self._stream.write(escaped)
        return len(text)

    def writelines(self, lines: Iterator[str]) -> None:
        for line in lines:
            self.write(line)

    def __getattr__(self, name: str) -> Any:
        if name == "buffer" and self._encoding in (None, "ascii"):  # `typer.echo` would write there, unescaped
            raise AttributeError(name)
        return getattr(self._stream, name)


@contextmanager
def escape_terminal_output() -> Iterator[None]:
    """Applies `escape_controls` to all that the block prints, and to the traceback of an error that ends it."""
    streams = sys.stdout, sys.stderr
    sys.stdout, sys.stderr = _EscapingStream(sys.stdout), _EscapingStream(sys.stderr, _TQDM)
    try:
        yield
    except Exception:
        sys.excepthook = _print_traceback  # Python prints it after this block has ended
        raise
    finally:
        sys.stdout, sys.stderr = streams


def _print_traceback(kind: type[BaseException], error: BaseException, trace: TracebackType | None) -> None:
    sys.stderr.write(escape_controls("".join(traceback.format_exception(kind, error, trace))))

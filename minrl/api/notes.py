"""Reports the notes and warnings that accompany a result."""

from __future__ import annotations

import logging
from collections.abc import Sequence
from contextlib import AbstractContextManager, nullcontext
from typing import TYPE_CHECKING

from minrl.core.errors import reword_for_python

if TYPE_CHECKING:
    from minrl.analysis.runs import Runs
    from minrl.core.terminal import ProgressCallback

log = logging.getLogger(__name__)


class NoteLogger:
    """Logs each line, for Python. Commands have a subclass that prints them."""

    def add(self, line: str) -> None:
        log.warning("%s", reword_for_python(line))  # Python hides lower levels by default

    def warn(self, line: str) -> None:
        self.add(line)

    def add_paragraph(self, lines: Sequence[str]) -> None:
        for line in lines:
            self.add(line)

    def add_draft(self, sources: Sequence[Runs]) -> None:
        """Reports the open questions, if the files of these runs are ambiguous."""
        from minrl.analysis.runs import drafts  # only here, because it needs pandas

        self.add_paragraph(drafts.format_draft_heading(sources))

    def flush(self) -> None:
        """Reports the lines that were held back. A log holds none back."""

    def progress(self) -> AbstractContextManager[ProgressCallback | None]:
        """A context for reading runs, with a function that shows the progress, or None."""
        return nullcontext()

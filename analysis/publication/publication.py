"""`Publication`: the table, the methods and the summary of one comparison, as texts and as files."""

from __future__ import annotations

import logging
import os
from dataclasses import dataclass
from pathlib import Path

from minrl.analysis.compare.gate import Gate
from minrl.analysis.publication.files import ENDINGS, check_files, write_file
from minrl.analysis.publication.formats import as_latex, as_markdown
from minrl.analysis.publication.markup import UNICODE, for_github, for_latex, with_definitions
from minrl.analysis.publication.methods import methods_of
from minrl.analysis.publication.paper_table import table_of
from minrl.analysis.publication.results import Results
from minrl.analysis.publication.summary import gate_summary, summary_of
from minrl.core.errors import ConfigError
from minrl.core.files import local_path
from minrl.core.terminal import escape_controls

log = logging.getLogger(__name__)

_OTHER_ENGINES = "use XeLaTeX or LuaLaTeX with a font that has them"
File = str | os.PathLike[str] | None


@dataclass(frozen=True, repr=False)
class Publication:
    """A comparison for a paper or a pull request. A gate has only a summary. Notebooks show the summary."""

    _source: Results | Gate

    @property
    def gate(self) -> Gate | None:
        """The result of the requirements, with its exit code; None without requirements."""
        return self._source if isinstance(self._source, Gate) else None

    def table(self, format: str = "tex", label: str = "results") -> str:
        """Variants by benchmarks or endpoints, with a caption. format: tex, with the label ``tab:LABEL``, or md."""
        table = table_of(self._require_results("table", format))
        return as_latex(table, label) if format == "tex" else as_markdown(table)

    def methods(self, format: str = "txt") -> str:
        """One paragraph on seeds, budget, endpoint, test, correction, tuning and runs left out, as tex, md or txt."""
        text = methods_of(self._require_results("methods", format))
        if format == "tex":
            return with_definitions(f"{for_latex(text)}\n")
        return f"{for_github(text) if format == 'md' else escape_controls(' '.join(text.split()))}\n"

    def summary(self) -> str:
        """The result in a few lines of Markdown."""
        return gate_summary(self._source) if isinstance(self._source, Gate) else summary_of(self._source)

    def save(self, *, table: File = None, methods: File = None, summary: File = None) -> list[Path]:
        """Writes these files in the formats of their endings, and returns their paths.

        A summary is appended to a file without an ending, and to ``$GITHUB_STEP_SUMMARY``. Other files are replaced.
        Raises `ConfigError` before it writes any file.
        """
        requested = {"table": table, "methods": methods, "summary": summary}
        files = {kind: local_path(os.fspath(file), kind) for kind, file in requested.items() if file is not None}
        check_files(files)
        texts = {kind: self._render_file(kind, path) for kind, path in files.items()}
        for kind, path in files.items():
            write_file(kind, path, texts[kind])
            if path.suffix.lower() == ".tex" and UNICODE in texts[kind]:
                log.warning("%s has letters that pdflatex prints as code points: %s", path, _OTHER_ENGINES)
        return list(files.values())

    def _render_file(self, kind: str, path: Path) -> str:
        suffix = path.suffix.lower().removeprefix(".")
        if kind == "summary":
            return self.summary()
        return self.table(suffix, path.stem) if kind == "table" else self.methods(suffix)

    def _require_results(self, kind: str, format: str) -> Results:
        if f".{format}" not in ENDINGS[kind]:
            formats = ", ".join(suffix[1:] for suffix in ENDINGS[kind])
            raise ConfigError(f"unknown format {format!r} of the {kind}: choose from {formats}")
        if isinstance(self._source, Gate):
            raise ConfigError(f"a gate has only a summary: for the {kind}, leave out the requirements")
        return self._source

    def __repr__(self) -> str:
        return self.summary()

    def _repr_markdown_(self) -> str:
        return self.summary()

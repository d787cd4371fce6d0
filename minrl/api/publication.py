"""`Publication`: the table, the methods and the summary of one comparison, as texts and as files."""

import logging
import os
from dataclasses import dataclass
from pathlib import Path

from minrl.analysis.publication.files import ALLOWED_SUFFIXES, check_output_files, write_publication_file
from minrl.analysis.publication.formats import render_latex_table, render_markdown_table, render_methods
from minrl.analysis.publication.markup import UNICODE_MACRO
from minrl.analysis.publication.methods import build_methods_paragraph, list_training_settings
from minrl.analysis.publication.paper_table import build_paper_table
from minrl.analysis.publication.results import PublicationResults
from minrl.analysis.publication.summary import render_comparison_summary
from minrl.core.errors import ConfigError
from minrl.core.files import parse_user_path
from minrl.extras.gate.result import Gate
from minrl.extras.gate.summary import render_gate_summary

log = logging.getLogger(__name__)

_LATEX_ENGINE_HINT = "use XeLaTeX or LuaLaTeX with a font that has them"
File = str | os.PathLike[str] | None


@dataclass(frozen=True, repr=False)
class Publication:
    """A comparison for a paper or a pull request. A gate has only a summary. Notebooks show the summary."""

    _source: PublicationResults | Gate

    @property
    def gate(self) -> Gate | None:
        """The result of the requirements, with its exit code; None without requirements."""
        return self._source if isinstance(self._source, Gate) else None

    def table(self, format: str = "tex", label: str = "results") -> str:
        """Models by benchmarks, with a caption. format: tex, with the label ``tab:LABEL``, or md."""
        table = build_paper_table(self._require_results("table", format))
        return render_latex_table(table, label) if format == "tex" else render_markdown_table(table)

    def methods(self, format: str = "txt") -> str:
        """A paragraph on seeds, endpoints, tests, tuning and runs left out, and a table of settings: tex, md or txt."""
        results = self._require_results("methods", format)
        return render_methods(build_methods_paragraph(results), list_training_settings(results), format)

    def summary(self) -> str:
        """The result in a few lines of Markdown."""
        return (
            render_gate_summary(self._source)
            if isinstance(self._source, Gate)
            else render_comparison_summary(self._source)
        )

    def save(self, *, table: File = None, methods: File = None, summary: File = None) -> list[Path]:
        """Writes these files in the formats of their endings, and returns their paths.

        A summary is appended to a file without an ending, and to ``$GITHUB_STEP_SUMMARY``. Other files are replaced.
        Raises `ConfigError` before it writes any file.
        """
        requested = {"table": table, "methods": methods, "summary": summary}
        files = {kind: parse_user_path(os.fspath(file), kind) for kind, file in requested.items() if file is not None}
        check_output_files(files)
        texts = {kind: self._render_file(kind, path) for kind, path in files.items()}
        for kind, path in files.items():
            write_publication_file(kind, path, texts[kind])
            if path.suffix.lower() == ".tex" and UNICODE_MACRO in texts[kind]:
                log.warning("%s has letters that pdflatex prints as code points: %s", path, _LATEX_ENGINE_HINT)
        return list(files.values())

    def _render_file(self, kind: str, path: Path) -> str:
        suffix = path.suffix.lower().removeprefix(".")
        if kind == "summary":
            return self.summary()
        return self.table(suffix, path.stem) if kind == "table" else self.methods(suffix)

    def _require_results(self, kind: str, format: str) -> PublicationResults:
        if f".{format}" not in ALLOWED_SUFFIXES[kind]:
            formats = ", ".join(suffix[1:] for suffix in ALLOWED_SUFFIXES[kind])
            raise ConfigError(f"unknown format {format!r} of the {kind}: choose from {formats}")
        if isinstance(self._source, Gate):
            raise ConfigError(f"a gate has only a summary: for the {kind}, leave out the requirements")
        return self._source

    def __repr__(self) -> str:
        return self.summary()

    def _repr_markdown_(self) -> str:
        return self.summary()

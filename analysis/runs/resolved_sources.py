"""The runs that a user has named: minrl's own, and those of other tools, which are already read."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path

from minrl.analysis.runs import ALL_KEYS, Runs, drafts
from minrl.analysis.runs.earlier_ends import select_end_at_step
from minrl.analysis.runs.load import ReadProgress
from minrl.analysis.runs.read_options import ReadOptions
from minrl.analysis.runs.source import make_results_file_name, open_sources
from minrl.core.errors import ConfigError


@dataclass(frozen=True)
class ResolvedSources:
    """What a user has named. minrl's own runs are read by `runs`, because a sweep may still be running.

    own: minrl's sweeps, sweep files, archives and imported studies.
    study: all other sources, read as one study.
    lines, warnings: how they were read. See also `list_stored_import_warnings`.
    baselines: the runs of baseline files.
    until: the step of the earlier end at which minrl's sweeps are read.
    names, options: what opens the same runs in another command.
    """

    own: tuple[str, ...]
    runs_dir: Path
    tracking_uri: str | None = None
    study: Runs | None = None
    lines: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()
    baselines: tuple[Runs, ...] = ()
    until: int | None = None
    names: tuple[str, ...] = ()
    options: ReadOptions = field(default_factory=ReadOptions)

    @property
    def others(self) -> list[Runs]:
        """The runs that are already read."""
        if self.study is None:
            return list(self.baselines)
        return [self.study, *self.baselines]

    @property
    def label(self) -> str:
        """A title, which is also a file name for results."""
        return ",".join(filter(None, (make_results_file_name(self.own), *(runs.sweep for runs in self.others))))

    def describe_import(self, sweeps: Sequence[Runs]) -> Sequence[str]:
        """Lines on how the files were read. For a study that was imported earlier, the choices that it has stored."""
        return self.lines or [f"When imported: {choice['choice']}" for choice in drafts.list_import_choices(sweeps)]

    def runs(
        self, metric_keys: Sequence[str] = ALL_KEYS, progress: ReadProgress | None = None, environments: bool = False
    ) -> list[Runs]:
        """minrl's own runs as `open_sources` returns them, then the others."""
        sweeps = open_sources(self.own, self.runs_dir, self.tracking_uri, metric_keys, progress, environments)
        sweeps = [select_end_at_step(runs, self.until) for runs in sweeps]
        for stored in self.baselines:
            name = stored.runs["variant"].iloc[0]
            if any(other is not stored and name in set(other.runs["variant"]) for other in (*sweeps, *self.others)):
                raise ConfigError(f"the baseline {stored.source} has the name of other runs, {name}: rename the file")
        return [*sweeps, *self.others]


def list_stored_import_warnings(sources: Sequence[Runs]) -> list[str]:
    """The warnings that imported runs keep, because they apply to every result."""
    return list(dict.fromkeys(str(line) for runs in sources for line in runs.declared.warnings))

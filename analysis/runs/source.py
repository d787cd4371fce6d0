"""Opens what users name: a sweep, its sweep file, or an archive from `minrl export`.

An archive stands for all of its sweeps, and ``toy.zip:paper_ablation`` for one of them. Built-in archives need no path:
``tiny.zip:paper_ablation`` works in any folder. `minrl import` stores studies as archives in the runs folder, where
they are found by name.
"""

from collections.abc import Sequence
from pathlib import Path

from minrl.analysis.runs import ALL_KEYS, IMPORTED, Runs
from minrl.analysis.runs.archive import ARCHIVE_SUFFIX, BUILT_IN_ARCHIVES_DIR, read_archive
from minrl.analysis.runs.load import ReadProgress, load_sweep_runs
from minrl.core.addresses import default_tracking_uri, redact_credentials
from minrl.core.errors import ConfigError
from minrl.core.files import parse_user_path
from minrl.core.values import read_yaml
from minrl.records.plan import find_plan_file


def open_source(
    source: str, runs_dir: Path, tracking_uri: str | None = None, metric_keys: Sequence[str] = ALL_KEYS
) -> Runs:
    """The one sweep that `source` names. Raises `ConfigError` for an archive with several sweeps."""
    sweeps = open_sources([source], runs_dir, tracking_uri, metric_keys)
    if len(sweeps) > 1:
        names = ", ".join(f"{source}:{runs.sweep}" for runs in sweeps)
        raise ConfigError(f"{source} holds {len(sweeps)} sweeps: name one of {names}")
    return sweeps[0]


def open_sources(
    sources: Sequence[str],
    runs_dir: Path,
    tracking_uri: str | None = None,
    metric_keys: Sequence[str] = ALL_KEYS,
    progress: ReadProgress | None = None,
    environments: bool = False,
) -> list[Runs]:
    """All named sweeps in this order. Sweeps that are not in an archive come from their folders or the store.

    `metric_keys` apply to runs of minrl's trainer. Of other trainers all metrics are read, because the main one may
    have any name.

    The store is `tracking_uri`, by default mlflow.db in `runs_dir`. Points are cached in `runs_dir`. Raises
    `ConfigError` if a sweep does not exist, cannot be read, or is named twice.
    """
    uri = tracking_uri or default_tracking_uri(runs_dir)

    def read_source(name: str, patterns: Sequence[str]) -> list[Runs]:
        archive, sweep = parse_archive_source(name, runs_dir)
        if archive is not None:
            return read_archive(archive, sweep, patterns)
        return [load_sweep_runs(uri, resolve_sweep_name(name), patterns, runs_dir, progress, environments, runs_dir)]

    sweeps: list[Runs] = []
    for source in sources:
        opened = read_source(source, ALL_KEYS if find_imported_archive(runs_dir, source) else metric_keys)
        is_foreign = any(runs.unread and not runs.has_standard_metrics for runs in opened)
        sweeps += read_source(source, ALL_KEYS) if is_foreign else opened
    names = [(runs.source, runs.sweep) for runs in sweeps]
    for name in names:
        if names.count(name) > 1:
            raise ConfigError(f"sweep {name[1]!r} of {redact_credentials(name[0])} is named twice: name it once")
    return sweeps


def parse_archive_source(source: str, runs_dir: Path | None = None) -> tuple[Path | None, str | None]:
    """Splits ``toy.zip:name`` into path and sweep. For ``toy.zip`` the sweep is None, and for other names both are.

    With `runs_dir`, the names of studies that were imported into it also count as archives.
    """
    if runs_dir is not None and (study := find_imported_archive(runs_dir, source)) is not None:
        return study, None
    if source.endswith(ARCHIVE_SUFFIX):
        return _resolve_archive_path(source), None
    path, separator, sweep = source.rpartition(f"{ARCHIVE_SUFFIX}:")
    return (_resolve_archive_path(path + ARCHIVE_SUFFIX), sweep) if separator and sweep else (None, None)


def imported_archive_path(runs_dir: Path, name: str) -> Path:
    """The file in which `minrl import` stores the study with this name."""
    return runs_dir / IMPORTED / f"{name}{ARCHIVE_SUFFIX}"


def find_imported_archive(runs_dir: Path, name: str) -> Path | None:
    """The file of an imported study; None if there is none, or if a sweep has this name."""
    file = imported_archive_path(runs_dir, name)
    is_name = name == Path(name).name and not name.endswith(ARCHIVE_SUFFIX)
    return file if is_name and file.is_file() and find_plan_file(runs_dir / name) is None else None


def _resolve_archive_path(name: str) -> Path:
    """The user's file, or the built-in archive with this name if there is no such file."""
    path = parse_user_path(name, "FILE")
    built_in = BUILT_IN_ARCHIVES_DIR / path.name
    return built_in if path.name == name and not path.exists() and built_in.is_file() else path


def make_results_file_name(sources: Sequence[str]) -> str:
    """A file name for results of these sweeps: ``paper_ablation,positive_only`` or ``toy.zip``.

    It is unique, because names of sweeps contain neither commas nor @, and do not end like an archive.
    """
    parts: list[str] = []
    for source in sources:
        archive, sweep = parse_archive_source(source)
        parts.append(resolve_sweep_name(source) if archive is None else "@".join(filter(None, (sweep, archive.name))))
    return ",".join(parts)


def resolve_sweep_name(source: str) -> str:
    """The name in a sweep file, or `source` itself if it is not a file."""
    path = parse_user_path(source, "SWEEP")
    if path.suffix not in (".yaml", ".yml"):
        return source
    if not path.is_file():
        raise ConfigError(f"sweep file {source} not found: give a file that exists, or a sweep's name")
    content = read_yaml(path)
    name = content.get("name") if isinstance(content, dict) else None
    if not isinstance(name, str):
        raise ConfigError(f"{source} has no `name`: add the line `name: {path.stem}`")
    return name

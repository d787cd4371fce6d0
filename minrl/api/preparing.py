"""What comes before a sweep, from Python: its file, its data and its rehearsal."""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from minrl.api.arguments import PathLike, as_text, optional_path, runs_folder, several, tracking_address
from minrl.api.child import call_in_child
from minrl.api.starter_folders import write_starter_folder
from minrl.api.training import Numbers, Settings, as_file, as_overrides
from minrl.core.errors import ConfigError
from minrl.core.installation import require_full
from minrl.core.nonfatal import protect_output
from minrl.core.starter_files import FOLDERS
from minrl.core.terminal import open_console
from minrl.sweeps.studies.rehearsal.results import Rehearsal


@protect_output()
def init(
    sweep: str,
    *settings: Settings,
    scale: str | None = None,
    seeds: Numbers | None = None,
    variants: str | Sequence[str] = (),
    out: PathLike | None = None,
    gpu_hours: float | None = None,
) -> Path:
    """Writes a sweep file from a built-in sweep, like `minrl init`, and returns its path.

    sweep: with "notebooks", "examples" or "docs", it writes these to a new folder instead.
    settings: for all trials, as in `train`. gpu_hours: chooses the number of seeds for this budget.

    Raises `ConfigError` for a mistake, and if the file exists.
    """
    if sweep in FOLDERS:
        return write_starter_folder(sweep, optional_path(out), [*settings, scale, seeds, *several(variants), gpu_hours])
    require_full("minrl.init")
    from minrl.sweeps.file.changes import Changes  # only here, because these take a second
    from minrl.sweeps.planning.starting import start_sweep

    chosen_seeds = None if seeds is None else as_text(seeds)
    changes = Changes(scale, chosen_seeds, tuple(several(variants)), tuple(as_overrides(settings)))
    return start_sweep(sweep, changes, optional_path(out), open_console(), gpu_hours)


def prepare_data(
    spec: PathLike,
    source: PathLike | Mapping[str, PathLike] | None = None,
    *,
    replace: bool = False,
    processes: int = 2,
    test_all: bool = False,
    allow_loss: float | None = None,
) -> list[Path]:
    """Prepares all data sets of a sweep file, like `minrl data prepare`, and returns their folders.

    source: a folder with local copies, or the path of each set by its name. Other sets come from the Hub.
    Raises `ConfigError` for a source that cannot be read, and for a set that is there but does not fit the task.
    """
    require_full("minrl.prepare_data")
    from minrl.sweeps.file.spec import find_spec, load_spec
    from minrl.sweeps.planning.data import DataOptions, prepare_for  # as above

    if processes < 1:
        raise ConfigError(f"processes={processes} must be at least 1")
    sources = []
    if isinstance(source, Mapping):
        sources = [f"{name}={os.fspath(path)}" for name, path in source.items()]
    elif source is not None:
        sources = [os.fspath(source)]
    options = DataOptions(sources, replace, processes, test_all, allow_loss)
    return prepare_for(load_spec(find_spec(os.fspath(spec))), options, open_console())


def rehearse(
    spec: PathLike | Mapping[str, Any],
    runs_dir: PathLike | None = None,
    tracking_uri: str | None = None,
    *,
    offline: bool = False,
    concurrency: int | None = None,
    allow_code: str | Sequence[str] = (),
) -> Rehearsal:
    """Tries what could end a trial late, like `minrl sweep --rehearse`. The arguments are those of `sweep`.

    Raises `ConfigError` if the sweep could not start. A failed check raises nothing: see `Rehearsal.passed`.
    """
    require_full("minrl.rehearse")
    from minrl.api.sweeping import SweepRequest  # as above

    with as_file(spec) as (file, path):
        request = SweepRequest(
            file=file,
            runs_dir=runs_folder(runs_dir),
            tracking_uri=tracking_address(tracking_uri),
            offline=offline,
            concurrency=concurrency,
            allow_code=several(allow_code),
        )
        rehearsal: Rehearsal = call_in_child("minrl.api.sweeping:run_rehearsal", request, path=path)
    return rehearsal

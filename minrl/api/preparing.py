"""What comes before a sweep, from Python: its file, its data and its rehearsal."""

import os
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from minrl.api.arguments import (
    Numbers,
    PathLike,
    as_string_list,
    optional_number_list,
    optional_output_path,
    resolve_runs_dir,
    resolve_tracking_uri,
)
from minrl.api.child import call_in_child
from minrl.api.settings import Settings, as_overrides
from minrl.api.starter_folders import is_archive_name, write_project_folder, write_starter_folder
from minrl.api.sweep_dicts import as_sweep_file
from minrl.core.errors import ConfigError
from minrl.core.installation import require_full_install
from minrl.core.nonfatal import protect_output
from minrl.core.starter_files import FOLDERS
from minrl.core.terminal import open_console
from minrl.extras.rehearsal.results import Rehearsal


@protect_output()
def init(
    sweep: str,
    *settings: Settings,
    scale: str | None = None,
    seeds: Numbers | None = None,
    variants: str | Sequence[str] = (),
    out: PathLike | None = None,
    gpu_hours: float | None = None,
    allow_code: str | Sequence[str] = (),
) -> Path:
    """Writes a sweep file from a built-in sweep, like ``minrl init``.

    Args:
        sweep: The name of a built-in sweep. "notebooks", "examples" and "docs" write these to a new folder instead.
            An archive, such as "study.zip", becomes a folder that continues its study.
        *settings: Settings for all trials, as in `train`.
        scale: A preset of model, data and machine. ``minrl init`` lists them.
        seeds: Seeds that replace the sweep's, such as ``"0-2"`` or ``range(3)``.
        variants: The variants to include. Defaults to all.
        out: The file or folder to write. Defaults to SWEEP.yaml. The sweep is named after its file.
        gpu_hours: A budget from which minrl chooses the number of seeds.
        allow_code: The modules of an archive that you trust.

    Returns:
        The path of the sweep file, or else of the folder.

    Raises:
        ConfigError: If an argument is invalid, or the file exists.

    Example:
        >>> file = minrl.init("demo", "trainer.steps=20", out="short.yaml")
        >>> file.name
        'short.yaml'
    """
    sweep_options = [*settings, scale, seeds, *as_string_list(variants), gpu_hours]
    if is_archive_name(str(sweep)):
        return write_project_folder(str(sweep), optional_output_path(out), as_string_list(allow_code), sweep_options)
    if sweep in FOLDERS:
        return write_starter_folder(sweep, optional_output_path(out), sweep_options)
    require_full_install("minrl.init")
    from minrl.sweeps.file.changes import SweepChanges  # only here, because these take a second
    from minrl.sweeps.planning.init_sweep import init_sweep_file

    chosen_seeds = optional_number_list(seeds)
    changes = SweepChanges(scale, chosen_seeds, tuple(as_string_list(variants)), tuple(as_overrides(settings)))
    return init_sweep_file(sweep, changes, optional_output_path(out), open_console(), gpu_hours)


def prepare_data(
    spec: PathLike,
    source: PathLike | Mapping[str, PathLike] | None = None,
    *,
    replace: bool = False,
    processes: int = 2,
    test_all: bool = False,
    allow_loss: float | None = None,
) -> list[Path]:
    """Prepares all datasets of a sweep, like ``minrl data prepare``.

    Args:
        spec: A sweep file, or the name of a built-in sweep.
        source: A folder with local copies, or the path of each dataset by its name. Others come from the Hub.
        replace: Whether to prepare a dataset again if its task or source has changed.
        processes: The number of processes that check the reference answers.
        test_all: Whether to test every reference answer, however long it takes.
        allow_loss: The maximum share of rows without a usable answer. Defaults to the task's value, or else 0.1.

    Returns:
        The folders of the datasets.

    Raises:
        ConfigError: If a source cannot be read, or an existing dataset does not fit the task.

    Example:
        The sweep file sets ``task=gsm8k``. The folder has gsm8k_train.jsonl and gsm8k_test.jsonl.

        >>> folders = minrl.prepare_data("math.yaml", source="copies", processes=1)
        >>> [folder.name for folder in folders]
        ['gsm8k_test', 'gsm8k_train']
    """
    require_full_install("minrl.prepare_data")
    from minrl.sweeps.file.spec import find_sweep_file, load_spec
    from minrl.sweeps.planning.data import DataOptions, prepare_sweep_datasets  # as above

    if processes < 1:
        raise ConfigError(f"processes={processes} must be at least 1")
    sources = []
    if isinstance(source, Mapping):
        sources = [f"{name}={os.fspath(path)}" for name, path in source.items()]
    elif source is not None:
        sources = [os.fspath(source)]
    options = DataOptions(sources, replace, processes, test_all, allow_loss)
    return prepare_sweep_datasets(load_spec(find_sweep_file(os.fspath(spec))), options, open_console())


def rehearse(
    spec: PathLike | Mapping[str, Any],
    runs_dir: PathLike | None = None,
    tracking_uri: str | None = None,
    *,
    offline: bool = False,
    concurrency: int | None = None,
    allow_code: str | Sequence[str] = (),
) -> Rehearsal:
    """Runs a smoke test of a sweep, and measures its time and memory, like ``minrl sweep --rehearse``.

    Args:
        spec: A sweep file, the name of a built-in sweep, or a dict, as in `sweep`.
        runs_dir: The runs folder. Defaults to ``$MINRL_RUNS_DIR``, or else ``runs``.
        tracking_uri: The MLflow store. Defaults to ``$MLFLOW_TRACKING_URI``, or else mlflow.db in the runs folder.
        offline: Whether to train without MLflow.
        concurrency: The maximum number of trials at a time. Defaults to as many as fit.
        allow_code: Python modules or files with custom code that may run.

    Returns:
        The results of the checks. A failed check raises no error, so read `Rehearsal.passed`.

    Raises:
        ConfigError: If the sweep could not start.
        MachineError: If the new process dies, for example because memory runs out.

    Example:
        >>> variants = {"grpo": {"algorithm": "grpo"}}
        >>> spec = {"name": "first", "variants": variants, "seeds": [0]}
        >>> rehearsal = minrl.rehearse(spec, offline=True)
        >>> rehearsal.passed, rehearsal.failures
        (True, [])
    """
    require_full_install("minrl.rehearse")
    from minrl.api.sweeping import SweepRequest  # as above

    with as_sweep_file(spec) as (file, path):
        request = SweepRequest(
            file=file,
            runs_dir=resolve_runs_dir(runs_dir),
            tracking_uri=resolve_tracking_uri(tracking_uri),
            offline=offline,
            concurrency=concurrency,
            allow_code=as_string_list(allow_code),
        )
        rehearsal: Rehearsal = call_in_child("minrl.api.sweeping:run_rehearsal", request, path=path)
    return rehearsal

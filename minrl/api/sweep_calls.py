"""`sweep` and `tune` for Python. Each runs the function of its command in a new process."""

import os
import shlex
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from minrl.api.arguments import (
    Numbers,
    PathLike,
    as_path_strings,
    as_string_list,
    optional_number_list,
    require_at_least,
    resolve_runs_dir,
    resolve_tracking_uri,
)
from minrl.api.child import call_in_child
from minrl.api.opening import open_study
from minrl.api.settings import to_yaml_types
from minrl.api.study import Study
from minrl.api.sweep_dicts import as_sweep_file
from minrl.core.errors import TrialError
from minrl.core.installation import require_full_install
from minrl.sweeps.file.changes import SweepChanges
from minrl.sweeps.grid.sweep_grid import Scalar


@dataclass(frozen=True)
class Tuning:
    """The best settings for each variant, as `tune` returns them.

    Attributes:
        file: The sweep file with the search. Pass it to `sweep` to add seeds or variants.
        variants: The settings of each variant, with its best values.
        study: The runs, which are compared at the best values.
    """

    file: Path
    variants: Mapping[str, list[str]]
    study: Study


def sweep(
    spec: PathLike | Mapping[str, Any],
    runs_dir: PathLike | None = None,
    tracking_uri: str | None = None,
    *,
    offline: bool = False,
    add_seeds: Numbers | None = None,
    confirm: Numbers | None = None,
    until_decided: Numbers | None = None,
    max_seeds: int | None = None,
    claims: PathLike | None = None,
    concurrency: int | None = None,
    address: str | None = None,
    storage: str | None = None,
    notify: str | None = None,
    allow_code: str | Sequence[str] = (),
    allow_command: bool = False,
    reuse: PathLike | Sequence[PathLike] = (),
    keep_code: bool | None = None,
    retrain: bool = False,
    variants: str | Sequence[str] = (),
    seeds: Numbers | None = None,
    accept_edit: PathLike | Sequence[PathLike] = (),
    slurm: str | Sequence[str] | None = None,
) -> Study:
    """Trains every variant with every seed, like ``minrl sweep``. Call it again to resume.

    Args:
        spec: A sweep file, the name of a built-in sweep, or a dict with the keys of a sweep file. A dict is written to
            NAME_from_python.yaml in the current folder, so commands can use it, too.
        runs_dir: The runs folder. Defaults to ``$MINRL_RUNS_DIR``, or else ``runs``.
        tracking_uri: The MLflow store. Defaults to ``$MLFLOW_TRACKING_URI``, or else mlflow.db in the runs folder.
        offline: Whether to train without MLflow.
        add_seeds: Seeds to add to those of the file, such as ``"5-9"`` or ``range(5, 10)``.
        confirm: Ids of claims. The added seeds form a separate sweep that tests only these claims.
        until_decided: Ids of claims. minrl adds two seeds at a time until they are decided.
        max_seeds: The maximum number of seeds. ``until_decided`` requires it.
        claims: The claims file for ``confirm`` and ``until_decided``.
        concurrency: The maximum number of trials at a time. Defaults to as many as fit.
        address: The address of a Ray cluster that includes this machine.
        storage: Object storage to use instead of a shared runs folder, such as ``"s3://bucket/runs"``. Defaults to
            ``$MINRL_STORAGE``.
        notify: A webhook or shell command for the first failure and the end. Defaults to ``$MINRL_NOTIFY``.
        allow_code: Python modules or files with custom code that may run.
        allow_command: Whether the command in a sweep file may run without confirmation. A dict's command always may.
        reuse: Archives whose finished trials are used instead of training them again.
        keep_code: Whether variants stay on their submitted code after you have edited it. By default, only those do
            that were kept before.
        retrain: Whether to train the trials again, without reusing any. The former trials are retired.
        variants: Only these variants run now, or are trained again. Defaults to all.
        seeds: The same for seeds, such as ``"0-2"``.
        accept_edit: Files or folders whose edits change no result. Trials stay, and comparisons do not name them.
        slurm: Options of ``sbatch``, such as ``"--time=8:00:00"``. Slurm's jobs then train the trials, as with
            ``minrl submit --slurm``. Ctrl-C only ends the waiting for them.

    Returns:
        The sweep's runs.

    Raises:
        ConfigError: If the sweep or an argument is invalid.
        TrialError: If a trial fails, or training is stopped from outside.
        MachineError: If the new process dies, for example because memory runs out.
        KeyboardInterrupt: After Ctrl-C, once the running trials have saved a checkpoint.

    Example:
        >>> study = minrl.sweep("demo", concurrency=2)  # doctest: +SKIP
    """
    require_full_install("minrl.sweep")
    from minrl.api.sweeping import SweepRequest  # only here, because it takes a second

    folder, uri = resolve_runs_dir(runs_dir), resolve_tracking_uri(tracking_uri)
    with as_sweep_file(spec) as (file, path):
        request = SweepRequest(
            file=file,
            runs_dir=folder,
            tracking_uri=uri,
            offline=offline,
            add_seeds=optional_number_list(add_seeds),
            confirm=optional_number_list(confirm),
            until_decided=optional_number_list(until_decided),
            max_seeds=require_at_least(2, max_seeds, "max_seeds"),
            claims=None if claims is None else os.fspath(claims),
            concurrency=require_at_least(1, concurrency, "concurrency"),
            address=address,
            storage=storage or os.environ.get("MINRL_STORAGE"),
            notify=notify or os.environ.get("MINRL_NOTIFY"),
            allow_code=as_path_strings(allow_code),
            allow_command=allow_command or isinstance(spec, Mapping),
            reuse=as_path_strings(reuse),
            keep_code=keep_code,
            retrain=retrain,
            accept_edit=as_path_strings(accept_edit),
            changes=SweepChanges(seeds=optional_number_list(seeds), variants=tuple(as_string_list(variants))),
        )
        if slurm is None:
            name, exit_code = call_in_child("minrl.api.sweeping:run_sweep", request, path=path)
        else:
            options = shlex.split(slurm) if isinstance(slurm, str) else list(slurm)
            name, exit_code = call_in_child("minrl.api.sweeping:run_slurm_sweep", request, options, path=path)
    _check_sweep_exit_code(exit_code, name)
    return open_study(folder / name, folder, uri)


def tune(
    spec: PathLike | Mapping[str, Any],
    over: Mapping[str, Iterable[float | str]] | None = None,
    seeds: Numbers | None = None,
    *,
    metric: str | None = None,
    runs_dir: PathLike | None = None,
    tracking_uri: str | None = None,
    offline: bool = False,
    concurrency: int | None = None,
    address: str | None = None,
    allow_code: str | Sequence[str] = (),
    allow_command: bool = False,
    reuse: PathLike | Sequence[PathLike] = (),
) -> Tuning:
    """Runs a sweep with a search for each variant's best values, like ``minrl tune``. Call it again to resume.

    Args:
        spec: A sweep file, the name of a built-in sweep, or a dict, as in `sweep`.
        over: The values to try for each setting. Defaults to three learning rates.
        seeds: Further seeds, which come before those of the sweep.
        metric: The metric to choose by, such as "pass@k". Defaults to the main result.
        runs_dir: The runs folder. Defaults to ``$MINRL_RUNS_DIR``, or else ``runs``.
        tracking_uri: The MLflow store. Defaults to ``$MLFLOW_TRACKING_URI``, or else mlflow.db in the runs folder.
        offline: Whether to train without MLflow.
        concurrency: The maximum number of trials at a time. Defaults to as many as fit.
        address: The address of a Ray cluster that includes this machine.
        allow_code: Python modules or files with custom code that may run.
        allow_command: Whether the command in a sweep file may run without confirmation. A dict's command always may.
        reuse: Archives whose finished trials are used instead of training them again.

    Returns:
        The sweep file with the search, the best settings, and the runs.

    Raises:
        ConfigError: If the sweep or an argument is invalid.
        TrialError: If a trial fails, or training is stopped from outside.
        MachineError: If the new process dies, for example because memory runs out.
        KeyboardInterrupt: After Ctrl-C, once the running trials have saved a checkpoint.

    Example:
        >>> tuning = minrl.tune("demo", {"optim.lr": [1e-4, 3e-4]})  # doctest: +SKIP
    """
    require_full_install("minrl.tune")
    from minrl.analysis.runs.source import open_source  # only here, because they take a second
    from minrl.api.sweeping import SweepRequest
    from minrl.extras.tuning.search import list_best_settings
    from minrl.sweeps.file.spec import load_spec

    folder, uri = resolve_runs_dir(runs_dir), resolve_tracking_uri(tracking_uri)
    values = _parse_tuning_grid(over) if over else None
    with as_sweep_file(spec) as (file, path):
        request = SweepRequest(
            file=file,
            runs_dir=folder,
            tracking_uri=uri,
            offline=offline,
            concurrency=require_at_least(1, concurrency, "concurrency"),
            address=address,
            allow_code=as_path_strings(allow_code),
            allow_command=allow_command or isinstance(spec, Mapping),
            reuse=as_path_strings(reuse),
        )
        name, tuned_file, exit_code = call_in_child(
            "minrl.api.tuning:run_tuning", request, values, optional_number_list(seeds), metric, path=path
        )
    _check_sweep_exit_code(exit_code, name)
    study = open_study(folder / name, folder, uri)
    if study.status()["state"].isin(("missing", "running", "interrupted")).any():
        raise TrialError(f"{name} has unfinished trials: call again to resume")
    runs = open_source(name, folder, uri)
    return Tuning(tuned_file.absolute(), list_best_settings(load_spec(tuned_file), runs), study)


def _parse_tuning_grid(over: Mapping[str, Iterable[float | str]]) -> Mapping[str, tuple[Scalar, ...]]:
    """Checks the values as `--over` does."""
    from minrl.extras.tuning.search import parse_tuning_values  # only here, because it takes a second

    options = []
    for key, values in to_yaml_types(over, "over").items():
        listed = values if isinstance(values, list) else [values]
        options.append(f"{key}={','.join(map(str, listed))}")
    return parse_tuning_values(options)


def _check_sweep_exit_code(exit_code: int, name: str) -> None:
    if exit_code:
        outcome = "has failed trials" if exit_code == 1 else "was stopped"
        raise TrialError(
            f"{name} {outcome}: see the output above. Call again to resume; open_study({name!r}) has the rest"
        )

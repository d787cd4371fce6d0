"""Arguments, options and groups of options that several commands share."""

from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Annotated, Any, ClassVar

import typer

from minrl.core.errors import ConfigError
from minrl.core.files import is_module_name, parse_output_path, parse_runs_dir
from minrl.core.gitignore import ignore_in_git


def make_out_option(text: str) -> Any:
    """The option --out, with this help."""
    return typer.Option(parser=parse_output_path, metavar="PATH", help=text)


Overrides = Annotated[
    list[str] | None,
    typer.Argument(help="Settings as key=value, e.g. algorithm=grpo seed=1 trainer.steps=20."),
]


def _ignore_if_created(context: typer.Context, runs_dir: Path) -> Path:
    """Any command may create the folder. Those that train do not wait for their end (`ignore_in_git_if_new`)."""
    if not runs_dir.exists():
        context.call_on_close(partial(ignore_in_git, runs_dir.absolute()))
    return runs_dir


RunsDir = Annotated[
    Path,
    typer.Option(
        envvar="MINRL_RUNS_DIR",
        parser=parse_runs_dir,
        callback=_ignore_if_created,
        metavar="PATH",
        help="Folder of all runs.",
    ),
]


def parse_module_name(text: str) -> str:
    """Checks a value of --allow-code. Raises `ConfigError` if it names no module or Python file."""
    if not (is_module_name(text) or text.endswith(".py")):
        raise ConfigError(
            f"--allow-code {text!r} is not a module name: write a name such as parity, or a file such as ../parity.py"
        )
    return text


AllowCode = Annotated[
    list[str] | None,
    typer.Option(
        parser=parse_module_name, metavar="MODULE", help="Allow the file to run this Python module or file; repeatable."
    ),
]
TrackingUri = Annotated[
    str | None,
    typer.Option(
        envvar="MLFLOW_TRACKING_URI", metavar="URI", help="MLflow store; default: mlflow.db in the runs folder."
    ),
]
Offline = Annotated[bool, typer.Option("--offline", help="Do not use MLflow.")]
StorageUri = Annotated[
    str | None,
    typer.Option(
        envvar="MINRL_STORAGE",
        metavar="URI",
        help="Object storage instead of a shared runs folder, e.g. [bold]s3://bucket/runs[/].",
    ),
]
SubmittedAt = Annotated[
    str | None, typer.Option(envvar="RAY_ADDRESS", help="Ray cluster of a submitted sweep, e.g. http://HEAD:8265.")
]
StoredSweep = Annotated[
    str | None,
    typer.Option("--storage", metavar="URI", help="Object storage that contains the sweep."),
]
AllowCommand = Annotated[
    bool, typer.Option("--allow-command", help="Run the command that the sweep file names without asking.")
]
Reuse = Annotated[
    list[str] | None,
    typer.Option(
        metavar="ARCHIVE",
        help="Take finished trials from this archive of `minrl export` instead of training them; repeatable.",
    ),
]
Notify = Annotated[
    str | None,
    typer.Option(
        envvar="MINRL_NOTIFY", metavar="URL|COMMAND", help="Webhook or shell command for the first failure and the end."
    ),
]
Retrain = Annotated[
    bool,
    typer.Option(
        "--retrain", help="Train all trials again, or those of --variants and --seeds. Reuses and deletes nothing."
    ),
]
AcceptEdit = Annotated[
    list[str] | None,
    typer.Option(
        "--accept-edit",
        metavar="FILE",
        help="Keep the trials, because the edit of this file or folder changes no result; repeatable.",
    ),
]
Follow = Annotated[
    str | None,
    typer.Option(metavar="SWEEP", help="For job scripts: run the newest submission of this sweep, and submit nothing."),
]
DryRun = Annotated[bool, typer.Option("--dry-run", help="List the trials, their time, and what does not fit.")]
DryRunDetails = Annotated[
    bool,
    typer.Option(
        "--details", help="With --dry-run: also print memory, disk space, the power analysis and an example prompt."
    ),
]


def check_details_option(details: bool, dry_run: bool) -> None:
    """Raises `ConfigError` for --details without --dry-run."""
    if details and not dry_run:
        raise ConfigError("--details needs --dry-run: it adds estimates to the plan")


@dataclass(frozen=True)
class LocationOptions:
    """Where the runs are."""

    heading: ClassVar[str] = "Where the runs are"
    runs_dir: RunsDir = Path("runs")
    tracking_uri: TrackingUri = None


@dataclass(frozen=True)
class SchedulingOptions:
    """Where the trials of a sweep run, how many at a time, and which need not run."""

    heading: ClassVar[str] = "Scheduling"
    concurrency: Annotated[
        int | None, typer.Option(min=1, metavar="N", help="Most trials at a time; default: as many as fit.")
    ] = None
    address: Annotated[
        str | None,
        typer.Option(
            help="Address of a Ray cluster that includes this machine. From other machines, start a sweep with "
            "`minrl submit`."
        ),
    ] = None
    reuse: Reuse = None


@dataclass(frozen=True)
class ReportingOptions:
    """Where the results and the end of a sweep are sent."""

    heading: ClassVar[str] = "Storage and reporting"
    storage: StorageUri = None
    offline: Offline = False
    notify: Notify = None


@dataclass(frozen=True)
class PermissionOptions:
    """What a sweep file may run."""

    heading: ClassVar[str] = "Permissions"
    allow_code: AllowCode = None
    allow_command: AllowCommand = False


SweepSettings = Annotated[
    list[str] | None,
    typer.Argument(help="Settings for all trials as key=value, e.g. trainer.steps=20."),
]


@dataclass(frozen=True)
class SweepOverrideOptions:
    """What replaces the values of a sweep file."""

    heading: ClassVar[str] = "Change the sweep"
    scale: Annotated[
        str | None, typer.Option(metavar="NAME", help="Preset of model, data and machine; `minrl init` lists them.")
    ] = None
    seeds: Annotated[str | None, typer.Option(metavar="SEEDS", help="Seeds in place of the sweep's own, e.g. 0-2.")] = (
        None
    )
    variants: Annotated[str | None, typer.Option(metavar="NAMES", help="Only these variants, e.g. grpo,raftpp.")] = None

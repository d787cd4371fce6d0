"""The command `minrl`. A package is imported only when one of its commands runs.

Invalid input ends with one line on stderr and exit code 2.
"""

import errno
import gc
import importlib
import locale
import os
import re
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from functools import cache
from typing import Annotated, Any, NoReturn

import typer

from minrl.cli.help import HELP_FLAGS, PlainHelpCommand, PlainHelpGroup, make_typer_app

_START = "Start here"
_RESULTS = "More on results"
_SWEEPS = "Manage sweeps"
_EXTRAS = "Extras"
# command: its module and function, its panel, and its line in `minrl --help`
COMMANDS = {
    "init": ("init:init_command", _START, "Write a sweep file from a built-in sweep."),
    "sweep": ("sweep:sweep_command", _START, "Train every variant of a sweep file with every seed."),
    "status": ("status:status_command", _START, "Show the progress of all trials."),
    "ui": ("ui:ui_command", _START, "Open sweeps in MLflow."),
    "compare": ("compare:compare_command", _START, "Compare variants: of a sweep, or of your logs."),
    "figures": ("figures:figures_command", _START, "Draw figures as PNG, PDF and HTML, with their data."),
    "report": ("report:report_command", _RESULTS, "Write the results as one HTML file, to read or send."),
    "dashboard": ("dashboard:dashboard_command", _RESULTS, "Follow a running sweep in the browser."),
    "claims": ("claims:claims_command", _RESULTS, "Test the claims of a claims file on your runs."),
    "export": ("export:export_command", _RESULTS, "Pack runs into an archive that minrl can open."),
    "logs": ("cluster:logs_command", _SWEEPS, "Follow the output of a sweep."),
    "stop": ("stop:stop_command", _SWEEPS, "Stop sweeps, variants or trials."),
    "note": ("status:note_command", _SWEEPS, "Add a note to a sweep."),
    "reevaluate": ("reevaluate:reevaluate_command", _SWEEPS, "Add an evaluation to the finished trials of a sweep."),
    "doctor": ("repair:doctor_command", _SWEEPS, "Find and repair corrupted files."),
    "sync": ("repair:sync_command", _SWEEPS, "Send missing metrics to MLflow."),
    "work": ("work:work_command", "Clusters", "Train free trials of a sweep, next to other workers."),
    "submit": ("cluster:submit_app", "Clusters", "Run a sweep on Slurm, or on a Ray cluster."),
    "train": ("train:train_command", "Models and data", "Train one model, without Ray."),
    "base": ("base:base_command", "Models and data", "Train the base model, and show its accuracy."),
    "evaluate": ("evaluate:evaluate_command", "Models and data", "Measure the accuracy of a model."),
    "model": ("model:model_app", "Models and data", "Download a model before training."),
    "data": ("data:data_app", "Models and data", "Prepare datasets."),
    "tune": ("tune:tune_command", _EXTRAS, "Find the best learning rate for each variant."),
    "explain": ("explain:explain_command", _EXTRAS, "Compare the variants' updates, from one run."),
    "audit": ("audit:audit_command", _EXTRAS, "Find out which algorithm your trainer computes."),
    "import": ("importing:import_command", _EXTRAS, "Store runs of TRL, verl, W&B and others as a study."),
    "describe": ("describe:describe_command", _EXTRAS, "Save how your files are read, to edit it."),
    "literature": ("literature:literature_command", _EXTRAS, "Test published papers' claims on your runs."),
}
# The other commands need the full installation.
SKINNY_COMMANDS = (
    "init",  # for the notebooks; it asks for the full installation before it writes a sweep
    "describe",
    "status",
    "figures",
    "import",
    "compare",
    "claims",
    "literature",
    "report",
    "export",
    "dashboard",
)
# They read runs once, and end.
_SHORT_LIVED_COMMANDS = ("figures", "compare", "claims", "literature", "report", "export", "status", "sync")
_SCHEDULING_COMMANDS = ("sweep", "tune", "work", "reevaluate")  # their models are in other processes
_TRAINING_COMMANDS = ("init", "sweep", "tune", "work", "train", "reevaluate")  # they continue if their output fails
_EPILOG = "Try [bold]minrl sweep demo[/] to train a toy model."
_SKINNY_EPILOG = (
    "This installation, minrl-skinny, only reads results. It runs these commands: "
    f"{', '.join(name for name in COMMANDS if name in SKINNY_COMMANDS)}. "
    "The others need the full installation, and so does writing a sweep file.\n"
    "Try [bold]minrl compare FOLDER[/] on your logs."
)


class LazyGroup(PlainHelpGroup):
    """Lists all commands from `COMMANDS` alone and imports a command's package when that command is called."""

    def resolve_command(self, ctx: Any, args: list[str]) -> Any:
        name, placeholder, rest = super().resolve_command(ctx, args)
        if name in COMMANDS and name not in SKINNY_COMMANDS and not set(HELP_FLAGS) & set(rest):
            # Imported here, as packages are imported when a command runs.
            from minrl.core.installation import require_full_install

            require_full_install(f"minrl {name}", in_new_environment=name == "audit")
        return name, (_import_command(name) if name in COMMANDS else placeholder), rest

    def format_help(self, ctx: Any, formatter: Any) -> None:
        from minrl.core.installation import is_skinny_install  # here, as packages are imported when a command runs

        self.epilog = _SKINNY_EPILOG if is_skinny_install() else _EPILOG
        super().format_help(ctx, formatter)

    def make_context(self, *arguments: Any, **options: Any) -> Any:
        with _plain_usage_errors():
            return super().make_context(*arguments, **options)

    def invoke(self, ctx: Any) -> Any:
        with _plain_usage_errors():
            return super().invoke(ctx)


@contextmanager
def _plain_usage_errors() -> Iterator[None]:
    """Prints a wrong option like any other invalid input. Typer would draw a box, and let colours in it through."""
    try:
        yield
    except Exception as error:
        # The classes of these errors depend on Typer's version. One of them only means that help was printed.
        if not hasattr(error, "format_message") or type(error).__name__ == "NoArgsIsHelpError":
            raise
        from minrl.core.terminal import escape_controls  # here, as packages are imported when a command runs

        context = getattr(error, "ctx", None)
        command = "minrl" if context is None else context.command_path
        print(f"error: {escape_controls(error.format_message())}", file=sys.stderr)
        print(f"For all options, run `{command} --help`.", file=sys.stderr)
        raise typer.Exit(2) from None


app = make_typer_app(LazyGroup)


def _print_version_and_exit(is_requested: bool) -> None:
    if is_requested:
        import minrl

        print(f"minrl {minrl.__version__}")
        raise typer.Exit


@app.callback()
def root_callback(
    version: Annotated[
        bool, typer.Option("--version", callback=_print_version_and_exit, is_eager=True, help="Show the version.")
    ] = False,
) -> None:
    """Run ablation studies of reinforcement learning for language models.

    A [bold]sweep file[/] names variants and seeds. minrl trains each variant with
    each seed and compares them. Run a command again to resume it.
    """


def _register_placeholder(name: str, panel: str, summary: str) -> None:
    def placeholder() -> NoReturn:
        raise AssertionError(f"{name} is resolved by LazyGroup")

    app.command(name, help=summary, rich_help_panel=panel)(placeholder)


@cache
def _import_command(name: str) -> Any:
    """Imports a command from its module. Typer turns an application with one function into a command, not a group."""
    module, _, attribute = COMMANDS[name][0].partition(":")
    command: Any = getattr(importlib.import_module(f"minrl.cli.{module}"), attribute)
    if isinstance(command, typer.Typer):  # a group of commands
        return typer.main.get_command(command)
    single_command_app = make_typer_app()
    single_command_app.command(name, cls=PlainHelpCommand)(command)
    return typer.main.get_command(single_command_app)


for _name, (_, _panel, _summary) in COMMANDS.items():
    _register_placeholder(_name, _panel, _summary)


PATH_ERRORS = (FileExistsError, NotADirectoryError, IsADirectoryError, PermissionError)  # the user's path is wrong
DISK_ERRNOS = (errno.ENOSPC, errno.EDQUOT, errno.EFBIG, errno.EROFS, errno.EIO, errno.ESTALE)  # the disk has failed


def main() -> None:
    """Runs the command line. Exit codes: 0 success, 1 failure, 2 invalid input, 128 + N after signal N."""
    from minrl.core.signals import resend_lost_interrupts  # here, as packages are imported when a command runs

    resend_lost_interrupts()
    encoding = locale.getpreferredencoding(False).lower()
    if encoding not in ("utf-8", "utf8") and os.environ.get("PYTHONUTF8") != "1":  # files are in UTF-8 on every machine
        _restart_in_utf8()
    if os.path.expanduser("~") == "~":  # no HOME, and a user without a name
        os.environ["HOME"] = "/"  # as container runtimes set it; MLflow raises without one
    from minrl.core.nonfatal import protect_output  # as above
    from minrl.core.terminal import escape_terminal_output

    command = sys.argv[1] if len(sys.argv) > 1 else None
    is_short_lived = (command in _SHORT_LIVED_COMMANDS and "--watch" not in sys.argv) or "--dry-run" in sys.argv
    with (
        protect_output() if command in _TRAINING_COMMANDS else nullcontext(),
        escape_terminal_output(),
        _reduce_garbage_collection() if is_short_lived or command in _SCHEDULING_COMMANDS else nullcontext(),
    ):
        _run_app_and_report_errors()


@contextmanager
def _reduce_garbage_collection() -> Iterator[None]:
    """Makes the garbage collector run rarely, and skip existing objects at exit.

    Imports create many objects and little garbage. Scanning them slows a command that holds no model.
    """
    from minrl.core.garbage import freeze_at_exit

    previous_thresholds = gc.get_threshold()
    gc.set_threshold(500_000)
    freeze_at_exit()
    try:
        yield
    finally:
        gc.set_threshold(*previous_thresholds)


def _restart_in_utf8() -> NoReturn:
    os.environ["PYTHONUTF8"] = "1"
    if hasattr(os, "fork"):
        os.execv(sys.executable, sys.orig_argv)
    # On Windows, `execv` returns to the shell at once, without the exit code, and splits arguments at spaces.
    child = subprocess.Popen([sys.executable, *sys.orig_argv[1:]])
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # the terminal sends Ctrl-C to the child, too
    sys.exit(child.wait())


def _add_manual_hint(message: str) -> str:
    """Adds how to get the manual if the message cites a missing page. Only a clone has the folder docs/."""
    page = re.search(r"docs/(reference/\w+|guides/\w+|troubleshooting)\.md", message)
    return f"{message}. `minrl init docs` writes the manual" if page and not os.path.isfile(page[0]) else message


@contextmanager
def _explain_import_errors() -> Iterator[None]:
    """Names a broken package behind an error of transformers, which only says which of its own modules has failed."""
    try:
        yield
    except ImportError, OSError:
        if "transformers" in sys.modules:
            from minrl.config.torch_packages import check_torch_packages

            check_torch_packages()
        raise


def _run_app_and_report_errors() -> None:
    try:
        # These need only the standard library. In a clone without its links, importing the trainer is an error.
        from minrl.core.clone_check import warn_if_in_other_clone
        from minrl.trainer.custom_code.loading import wrap_custom_code_errors

        warn_if_in_other_clone()
        with _explain_import_errors(), wrap_custom_code_errors():
            app(prog_name="minrl")
    except ValueError as error:
        # Not above, because `minrl --help` needs none of the packages.
        from minrl.core.errors import ConfigError, UnsuitableMachineError, truncate_message

        if not isinstance(error, ConfigError):
            raise
        text = str(error) if isinstance(error, UnsuitableMachineError) else truncate_message(str(error))
        print(f"error: {_add_manual_hint(text)}", file=sys.stderr)
        sys.exit(2)
    except RuntimeError as error:
        from minrl.core.errors import MachineError  # as above

        if not isinstance(error, MachineError):
            raise
        print(f"error: {_add_manual_hint(str(error))}", file=sys.stderr)
        sys.exit(1)
    except OSError as error:
        if not isinstance(error, PATH_ERRORS) and error.errno not in DISK_ERRNOS:
            raise
        parts = [str(part) for part in (error.strerror, error.filename) if part]  # a cloud service gives only a text
        print(f"error: {': '.join(parts) or error}", file=sys.stderr)
        sys.exit(2 if isinstance(error, PATH_ERRORS) else 1)
    except AttributeError as error:  # OmegaConf raises one if Ctrl-C arrives while it fills a list
        if not _follows_interrupt(error):
            raise
        sys.exit(130)


def _follows_interrupt(error: BaseException | None) -> bool:
    return error is not None and (isinstance(error, KeyboardInterrupt) or _follows_interrupt(error.__context__))

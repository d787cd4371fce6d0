"""Asks before running the command of a sweep file, because the file may come from someone else."""

import json
import re
import sys
from pathlib import Path

import typer

from minrl.config.schema import ProgramConfig
from minrl.core.errors import ConfigError
from minrl.core.file_hashes import hash_json
from minrl.core.files import write_atomically
from minrl.core.masking import find_secrets, mask_secrets
from minrl.core.terminal import escape_unprintable
from minrl.sweeps.grid.sweep_grid import SweepGrid
from minrl.sweeps.trainers.custom.command_files import command_fingerprint
from minrl.sweeps.trainers.custom.placeholders import list_command_placeholders
from minrl.sweeps.trainers.custom.settings import format_command_setting
from minrl.trainer.custom_code.approved_hashes import ALLOWED_CODE_FILE, read_json_or_empty

ALLOW_COMMAND = "--allow-command"


def require_command_consent(program: ProgramConfig, spec: SweepGrid, runs_dir: Path, allowed: bool) -> None:
    """Shows the command and asks the user, if there is a terminal. Raises `ConfigError` without consent.

    The runs folder stores the answer for this command with the same files, and the same values where they choose code.
    """
    code = _list_executable_settings(program, spec)
    agreed_to: list[object] = [command_fingerprint(program), program.resume, *code]
    if program.evaluate:
        agreed_to.append(program.evaluate)
    consent_key = f"command {hash_json(agreed_to)}"
    if spec.is_built_in or consent_key in read_json_or_empty(runs_dir / ALLOWED_CODE_FILE):
        return
    if not allowed:
        confirm_command(program, spec)
    runs_dir.mkdir(parents=True, exist_ok=True)
    write_atomically(
        runs_dir / ALLOWED_CODE_FILE,
        json.dumps({**read_json_or_empty(runs_dir / ALLOWED_CODE_FILE), consent_key: True}, indent=1),
    )


def confirm_command(program: ProgramConfig, spec: SweepGrid) -> None:
    """Shows the command and asks. Raises `ConfigError` unless the answer is yes."""
    source = spec.source
    commands = [
        _format_for_consent(command) for command in (program.command, program.resume, program.evaluate) if command
    ]
    code = [escape_unprintable(value) for value in _list_executable_settings(program, spec)]
    if not (sys.stdin.isatty() and sys.stderr.isatty()):
        values = f" with {', '.join(code)}" if code else ""
        raise ConfigError(f"{source} runs the command `{commands[0]}`{values}: add {ALLOW_COMMAND} if you trust it")
    typer.echo(
        "\n  ".join([f"{source} runs in {program.folder}:", *commands, *(f"with {value}" for value in code)]), err=True
    )
    if not typer.confirm("Run it?", err=True):
        raise ConfigError("the command was not run")


def _format_for_consent(command: str) -> str:
    """Masks secrets only if each is a plain key, because the user must see everything that can run."""
    are_plain = all(re.fullmatch(r"(?=.*\d)[\w:-]{8,}", secret) for secret in find_secrets(command))
    return escape_unprintable(mask_secrets(command) if are_plain else command)


def _list_executable_settings(program: ProgramConfig, spec: SweepGrid) -> list[str]:
    """The settings that name a program or script, or that a second shell reads, such as ``launcher=torchrun``."""
    commands = program.command or "", program.resume or "", program.evaluate or ""
    names = {field.name for command in commands for field in list_command_placeholders(command) if field.place.runs}
    settings = [*spec.overrides, *(override for overrides in spec.variants.values() for override in overrides)]
    settings += [format_command_setting(name, value) for name, values in spec.all_axes.items() for value in values]
    settings += [format_command_setting("variant", label) for label in spec.variants]
    return sorted({str(override) for override in settings if override.partition("=")[0] in names})

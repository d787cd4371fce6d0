"""Gives versions to the environment variables that code names, and to the settings of the project's `.env`.

Secrets follow the rule for settings: a certain one does not count, and a guessed one has a private version.
"""

import os
from collections.abc import Iterable
from pathlib import Path

from dotenv import dotenv_values

from minrl.core.code_copy import find_copied_source
from minrl.core.file_versions import hash_content, read_file_stamp
from minrl.core.masking import find_secrets, mask_certain_secrets
from minrl.core.no_inputs import is_machine_variable
from minrl.core.secret_names import Suspicion, rate_name
from minrl.records.origin import ABSENT
from minrl.trainer.recording.mentions import Mentions, find_mentions
from minrl.trainer.recording.project_files import CONFIG_SUFFIXES, MAX_CODE_BYTES, SCRIPT_SUFFIXES

DOTENV = ".env"  # its name in records
DOTENV_FILES = (".env", ".env.local")
_MAX_SETTINGS_BYTES = 2**16  # a larger JSON file, or file without a suffix, is data


class Variables:
    """The variables of this process as they are now. folders: those that may have a `.env`; later ones win.

    Attributes:
        values: Those of the environment, and else of `.env`.
        private: The private ones among the versions that were read.
    """

    def __init__(self, folders: Iterable[Path]) -> None:
        files = [folder / name for folder in folders for name in DOTENV_FILES if os.path.isfile(folder / name)]
        settings = (dotenv_values(file, interpolate=False, encoding="latin-1") for file in files)
        self.dotenv = {name: value or "" for values in settings for name, value in values.items()}
        self.values = {**self.dotenv, **os.environ}
        self.private: set[str] = set()

    def read_versions(self, mentions: Iterable[Mentions]) -> dict[str, str]:
        """Those of the variables that are named, by their names in records."""
        names = {name for found in mentions for name in found.list_variables(self.values) if _counts(name)}
        return {f"${name}": self.read_version(f"${name}") for name in sorted(names)}

    def read_version(self, recorded_name: str) -> str:
        if recorded_name == DOTENV:
            settings = {name: value for name, value in sorted(self.dotenv.items()) if _counts(name)}
        else:
            name = recorded_name.removeprefix("$")
            settings = {name: self.values[name]} if name in self.values else {}
        if not settings:
            return ABSENT
        version = hash_content(repr(mask_certain_secrets(settings)).encode())
        if recorded_name == DOTENV or find_secrets(settings):
            self.private.add(version)
        return version

    def describe_code(self, paths: Iterable[str], settings: Iterable[object]) -> dict[str, str]:
        """For minrl's trainer: the versions that these files and settings name, and of `.env` if they load it."""
        code = (path for path in paths if path.endswith((*SCRIPT_SUFFIXES, *CONFIG_SUFFIXES)))
        in_settings = Mentions((), words=find_mentions(" ".join(map(str, settings))).words)
        mentions = [*filter(None, map(read_mentions, code)), in_settings]
        loads_dotenv = any(
            any(name.startswith("dotenv") for name in found.modules) or any(DOTENV in text for text in found.texts)
            for found in mentions
        )
        return self.read_versions(mentions) | ({DOTENV: self.read_version(DOTENV)} if loads_dotenv else {})


def is_variable(recorded_name: str) -> bool:
    return recorded_name == DOTENV or recorded_name.startswith("$")


def _counts(name: str) -> bool:
    return not is_machine_variable(name) and rate_name(name) is not Suspicion.certain


def read_mentions(path: str) -> Mentions | None:
    """Those of a script or a config file, or of its submitted copy. None for data."""
    name = os.path.basename(path).lower()
    is_code = name.endswith((*SCRIPT_SUFFIXES, *CONFIG_SUFFIXES))
    if (content := find_copied_source(path)) is None:
        may_be_settings = name.endswith((".json", ".env")) or name.startswith(".") or "." not in name
        limit = MAX_CODE_BYTES if is_code else _MAX_SETTINGS_BYTES if may_be_settings else -1
        if (stamp := read_file_stamp(path)) is None or stamp[1] > limit or not os.access(path, os.R_OK):
            return None
        content = Path(path).read_bytes()
    is_python = name.endswith(".py") or (content.startswith(b"#!") and b"python" in content.partition(b"\n")[0])
    return None if b"\0" in content else find_mentions(content.decode(errors="replace"), is_python)

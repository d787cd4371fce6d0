"""Gives versions to the environment variables that code names, and to the settings of the project's `.env`.

Secrets follow the rule for settings: a certain one does not count, and a guessed one has a private version.
"""

import os
from collections.abc import Iterable, Mapping
from pathlib import Path

from dotenv import dotenv_values

from minrl.core.code_copy import find_copied_source
from minrl.core.file_versions import CODE_SUFFIXES, hash_content, read_file_stamp
from minrl.core.masking import find_secrets, mask_certain_secrets
from minrl.core.no_inputs import is_machine_variable
from minrl.core.secret_names import Suspicion, rate_name
from minrl.records.origin import ABSENT, BY_COMMAND
from minrl.trainer.recording.mentions import Mentions, find_mentions
from minrl.trainer.recording.project_files import MAX_CODE_BYTES, locate_project_file

DOTENV = ".env"  # its name in records
DOTENV_FILES = (".env", ".env.local")
_MAX_SETTINGS_BYTES = 2**16  # a larger JSON file, or file without a suffix, is data


class Variables:
    """The variables of this process as they are now. root, folder: those of the project and of the sweep file.

    Attributes:
        dotenv: The settings in the `.env` files of these two folders.
        values: Those of the environment, and else of `dotenv`.
        private: The private ones among the versions that were read.
    """

    def __init__(self, root: Path, folder: Path) -> None:
        self._root = root
        self.dotenv = _read_dotenv(root) | _read_dotenv(folder)
        self.values = {**self.dotenv, **os.environ}
        self.private: set[str] = set()

    def read_versions(self, mentions: Mapping[str, Mentions]) -> tuple[dict[str, str], dict[str, str]]:
        """The versions of what these files name, and the file that names each variable. All are by recorded name.

        Code that loads a `.env` may find it in any folder above itself.
        """
        sources: dict[str, str] = {}
        files = set()
        for source, found in mentions.items():
            sources = {f"${name}": source for name in found.list_variables(self.values) if _counts(name)} | sources
            if any(name.startswith("dotenv") for name in found.modules) or any(DOTENV in text for text in found.texts):
                folders = () if source.startswith(("/", "~/")) else Path(source).parents
                files |= {DOTENV, *(str(folder / DOTENV) for folder in folders)}
        return {name: self.read_version(name) for name in sorted({*sources, *files})}, sources

    def read_version(self, recorded_name: str) -> str:
        if is_file := not recorded_name.startswith("$"):
            found = self.dotenv if recorded_name == DOTENV else _read_dotenv((self._root / recorded_name).parent)
            settings = {name: value for name, value in sorted(found.items()) if _counts(name)}
        else:
            settings = {name: self.values[name] for name in [recorded_name[1:]] if name in self.values}
        if not settings:
            return ABSENT
        version = hash_content(repr(mask_certain_secrets(settings)).encode())
        if is_file or find_secrets(settings):
            self.private.add(version)
        return version

    def describe_code(self, names: Iterable[str], settings: Iterable[object]) -> tuple[dict[str, str], dict[str, str]]:
        """`read_versions` for minrl's trainer, whose code has loaded the files with these names."""
        code = (name for name in names if name.endswith(CODE_SUFFIXES))
        mentions = {name: found for name in code if (found := read_mentions(locate_project_file(name, self._root)))}
        in_settings = Mentions((), words=find_mentions(" ".join(map(str, settings))).words)
        return self.read_versions(mentions | {BY_COMMAND: in_settings})


def _read_dotenv(folder: Path) -> dict[str, str]:
    files = (folder / name for name in DOTENV_FILES if os.path.isfile(folder / name))
    settings = (dotenv_values(file, interpolate=False, encoding="latin-1") for file in files)
    return {name: value or "" for values in settings for name, value in values.items()}


def is_variable(recorded_name: str) -> bool:
    return os.path.basename(recorded_name) == DOTENV or recorded_name.startswith("$")


def _counts(name: str) -> bool:
    return not is_machine_variable(name) and rate_name(name) is not Suspicion.certain


def read_mentions(path: str) -> Mentions | None:
    """Those of a script or a config file, or of its submitted copy. None for data."""
    name = os.path.basename(path).lower()
    if (content := find_copied_source(path)) is None:
        if name.endswith(CODE_SUFFIXES):
            limit = MAX_CODE_BYTES
        elif name.endswith((".json", ".env")) or name.startswith(".") or "." not in name:
            limit = _MAX_SETTINGS_BYTES
        else:
            return None
        if (stamp := read_file_stamp(path)) is None or stamp[1] > limit or not os.access(path, os.R_OK):
            return None
        content = Path(path).read_bytes()
    is_python = name.endswith(".py") or (content.startswith(b"#!") and b"python" in content.partition(b"\n")[0])
    return None if b"\0" in content else find_mentions(content.decode(errors="replace"), is_python)

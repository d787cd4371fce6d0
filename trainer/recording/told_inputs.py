"""Follows what a command is told: the paths and variables that it names, and those that its scripts name in turn."""

import glob
import os
import re
import sys
import tempfile
from collections import deque
from collections.abc import Collection, Iterable, Mapping, Sequence
from functools import partial
from itertools import accumulate, islice
from pathlib import Path
from typing import NamedTuple

from minrl.config.hub import find_cached_model_commit
from minrl.core.file_versions import CODE_SUFFIXES, CONFIG_SUFFIXES, read_file_stamp
from minrl.core.no_inputs import is_output_folder, is_tool_folder, list_machine_caches
from minrl.records.origin import BY_COMMAND
from minrl.trainer.recording.mentions import UNKNOWN, Mentions, expand_variables, find_mentions
from minrl.trainer.recording.packages import Environments, find_environment, split_installed_path
from minrl.trainer.recording.project_listing import (
    MAX_LISTED_FILES,
    ListedFile,
    ProjectListing,
    Stamps,
    is_sweep_folder,
    stamp_files,
)
from minrl.trainer.recording.variables import DOTENV, DOTENV_FILES, Variables, read_mentions

MAX_SCRIPTS = 2000  # that are searched for names
_HUB_NAME = re.compile(r"\w[\w.-]*/\w[\w.-]*")


class Command(NamedTuple):
    """text: with its values filled in. files: those that it names itself.

    values: each also names the project's code that has it as its name without the suffix.
    """

    text: str = ""
    files: Collection[Path] = ()
    values: Collection[str] = ()


class ToldInputs:
    """What one command names, directly or not. folder: where it runs.

    Attributes:
        files: By name, as on the disk.
        told: As in `Origin`.
        chosen: The names of the files that a value names without their suffix.
        members: The names of those that only a folder or a pattern names.
        variables, models: Their versions by name. A model's is its commit on the Hugging Face Hub.
        environments: The Python environments that it names.
        imports: The top-level names of the modules that it may import.
        caches: The folders with the caches of libraries.
    """

    def __init__(
        self, command: Command, folder: Path, listing: ProjectListing, variables: Variables, packages: Environments
    ) -> None:
        self._folder, self._listing, self._values = os.path.realpath(folder), listing, variables.values
        self._packages = packages
        self._pending = deque[tuple[Mentions, str, str]]()  # each with its name and its folder
        self._searched: set[str] = set()
        self.members: set[str] = set()
        self._import_folders = [self._folder, *self._values.get("PYTHONPATH", "").split(os.pathsep)]
        self.files: dict[str, ListedFile] = {}
        self.told: dict[str, str] = {}
        self.models: dict[str, str] = {}
        self.environments: set[str] = set()
        self.imports: set[str] = set()
        self.caches: tuple[str, ...] = ()
        self._add_caches(list_machine_caches(self._values))

        self._pending.append((find_mentions(command.text), BY_COMMAND, self._folder))
        for path in command.files:
            real = os.path.join(os.path.realpath(path.parent), path.name)
            self.told[listing.name_path(real)] = BY_COMMAND  # it counts even if the user calls it unread
            self._read_file(real)
        values = command.values
        # As ``b`` for conf/b.yaml, and ``my.b:f`` for my/b.py. A number is more likely that of a shard.
        stems = {*values, *(value.partition(":")[0].rpartition(".")[2] for value in values if ":" in value)}
        chosen = sorted(listing.find_by_stems([stem for stem in stems if stem and not stem.isdigit()]))
        for name in chosen:
            self._add_file(name, BY_COMMAND)
        self.chosen = set(map(listing.name_path, chosen))
        settings = Mentions((), words=frozenset(variables.dotenv))
        self._pending += [(settings, DOTENV, self._folder)] if command.text else []
        self.told[DOTENV] = BY_COMMAND

        found: dict[str, Mentions] = {}
        while self._pending:
            mentions, source, source_folder = self._pending.popleft()
            self._follow(mentions, source, source_folder)
            found |= {source: mentions} if mentions is not settings else {}
        self.variables, sources = variables.read_versions(found)
        self.told |= sources
        self.files = {name: file for name, file in self.files.items() if not file.path.startswith(self.caches)}

    def _add_caches(self, folders: Iterable[str]) -> None:
        """A library may keep its cache in the project's own folder, which then still counts."""
        self.caches += tuple(folder for folder in folders if not f"{self._folder}/".startswith(folder))

    def _follow(self, mentions: Mentions, source: str, folder: str) -> None:
        bases = list(dict.fromkeys([self._folder, folder]))
        caches = (expand_variables(path, self._values) for path in mentions.caches)
        self._add_caches(_join(self._folder, path) + "/" for path in caches)
        words = mentions.list_paths(self._values)
        # A script names a folder for outputs to write into it, or the name is a mere word. Only its parts count.
        outputs = [word for word in words if source != BY_COMMAND and is_output_folder(os.path.normpath(word))]
        for word in words:
            if word not in outputs:
                below = outputs if word.startswith(UNKNOWN) else ()
                self._add_word(word, source, [*bases, *(_join(self._folder, name) for name in below)])
        for module in mentions.list_modules():
            self._add_module(module, source, folder)

    def _add_word(self, word: str, source: str, bases: Sequence[str]) -> None:
        if word.startswith(UNKNOWN):
            word = word.partition("/")[2].replace("*", UNKNOWN)  # its folder is unknown
        elif word.startswith(("/../", "/./")):  # as after $(dirname "$0")
            word = word[1:]
        if not re.search(r"[^\W_]", word) or word.startswith(UNKNOWN):
            return
        if source != BY_COMMAND and is_output_folder(os.path.normpath(word)):
            return
        if UNKNOWN in word or "*" in word:
            for base in bases:
                self._add_pattern(_join(base, word), source)
            return
        paths = [path for base in bases if os.path.exists(path := _join(base, word))]
        if not paths and not word.startswith(("/", "~", "..")):
            paths = self._listing.find_by_ending(os.path.normpath(word))
        if not paths and _HUB_NAME.fullmatch(word) and (commit := find_cached_model_commit(word)):
            self.models[word] = commit
        for path in filter(self._may_be_input, paths):
            if os.path.isdir(path):
                self._add_folder(path, source)
            else:
                self._add_file(path, source)

    def _may_be_input(self, path: str) -> bool:
        """It also notes the Python environment to which the path belongs."""
        name = self._listing.name_path(path)
        if (environment := find_environment(path, self._listing.root)) is not None:
            self.environments.add(environment)
            return False
        is_general = self._listing.root.is_relative_to(path) or path == tempfile.gettempdir()
        is_general |= os.path.expanduser("~/.cache/").startswith(path + "/")
        is_skipped = any(map(is_tool_folder, name.split("/"))) or os.path.basename(path) in DOTENV_FILES
        is_library = split_installed_path(path) is not None and not path.startswith(f"{self._listing.root}/")
        return not (is_general or is_skipped or is_library or self._listing.is_of_machine(path, self.caches))

    def _is_new(self, name: str, source: str) -> bool:
        """Notes who has named it."""
        if name in self.told:
            return False
        if self._listing.is_unread(name):
            self._listing.unread.add(name)
            return False
        self.told[name] = source
        return True

    def _add_file(self, path: str, source: str) -> None:
        name = self._listing.name_path(path)
        if name in self.members and path not in self._searched:
            del self.told[name]  # its own mention says more than that of its folder
        if self._is_new(name, source):
            self._read_file(path)

    def _read_file(self, path: str) -> None:
        found = self._listing.read_files(stamp_files([path]))
        self.files |= found
        self.members.discard(self._listing.name_path(path))
        if found or read_file_stamp(path) is None:  # it is no sweep file, or only its copy is left
            self._search(path)

    def _add_folder(self, path: str, source: str) -> None:
        name = self._listing.name_path(path) + "/"
        if self._is_new(name, source):
            self._import_folders.append(path)
            files = self._listing.read_named(name, partial(self._listing.list_folder, path))
            self._add_group(files, name, CONFIG_SUFFIXES)

    def _add_pattern(self, pattern: str, source: str) -> None:
        parts = re.split(f"[*{UNKNOWN}]", pattern)
        top, name = os.path.dirname(parts[0]), self._listing.name_path(pattern).replace(UNKNOWN, "*")
        if top == "/" or self._listing.is_of_machine(top, self.caches):
            return
        files = self._listing.read_named(name, partial(self._list_matches, "*".join(map(glob.escape, parts))))
        if files and self._is_new(name, source):
            self._add_group(files, name, CODE_SUFFIXES)

    def _list_matches(self, pattern: str) -> Stamps:
        paths = sorted(islice(glob.iglob(pattern, recursive="**" in pattern), MAX_LISTED_FILES))
        inputs = {folder for folder in set(map(os.path.dirname, paths)) if self._may_be_input(folder + "/any")}
        inputs = {folder for folder in inputs if not any(map(is_sweep_folder, Path(folder, "any").parents))}
        paths = [path for path in paths if os.path.dirname(path) in inputs]
        paths = [path for path in paths if not self._listing.is_unread(self._listing.name_path(path))]
        stamps = dict(stamp_files(paths))
        for path in paths:
            if path not in stamps and os.path.isdir(path) and self._may_be_input(path):
                stamps |= self._listing.list_folder(path)
        return stamps

    def _add_group(self, files: Mapping[str, ListedFile], source: str, searched_suffixes: tuple[str, ...]) -> None:
        for name, file in files.items():
            if name not in self.told:
                self.told[name] = source
                self.members.add(name)
            self.files.setdefault(name, file)
            if name.endswith(searched_suffixes):
                self._search(file.path)

    def _search(self, path: str) -> None:
        if path not in self._searched and len(self._searched) < MAX_SCRIPTS:
            self._searched.add(path)
            if (mentions := read_mentions(path)) is not None:
                self._pending.append((mentions, self._listing.name_path(path), os.path.dirname(path)))

    def _add_module(self, module: str, source: str, folder: str) -> None:
        """module: its last parts may be a function or a class."""
        parts = module.lstrip(".").split(".")
        if parts[0] == "minrl":
            return
        endings = [
            ending
            for package in accumulate(parts, os.path.join)
            for ending in (f"{package}.py", f"{package}/__init__.py")
        ]
        if level := len(module) - len(module.lstrip(".")):
            paths = [_join(folder, "../" * (level - 1) + ending) for ending in endings]
        else:
            self.imports.add(parts[0])
            editable = self._packages.list_editable_folders(parts[0], self.environments)
            folders = [folder, *filter(None, self._import_folders), *editable]
            paths = [os.path.join(_join(self._folder, base), ending) for base in folders for ending in endings]
            if parts[0] not in sys.stdlib_module_names:
                paths += [path for ending in endings for path in self._listing.find_by_ending(ending)]
        for path in paths:
            if path not in self._searched and os.path.isfile(path):
                self._add_file(path, source)


def _join(base: str, path: str) -> str:
    """An absolute path without dots. Links stay in it, unless it goes up from one."""
    joined = os.path.join(base, os.path.expanduser(path))
    return os.path.realpath(joined) if "/../" in joined + "/" else os.path.normpath(joined)

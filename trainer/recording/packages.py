"""Finds the installed package to which a file belongs, in any Python environment, and its version."""

import base64
import hashlib
import json
import os
import re
import sys
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping
from functools import cache, cached_property
from pathlib import Path

from minrl.core.file_versions import add_version_detail, hash_content, read_file_stamp
from minrl.trainer.recording.project_files import locate_project_file, name_project_file

_SITE_PATH = re.compile(r"(.*?/(?:site|dist)-packages)/([^/]+)")
_METADATA_FOLDER = re.compile(r"([^-]+)(?:-.*)?\.(?:dist|egg)-info")
_RECORDED_MODULE = re.compile(r"^(\w[^,\n]*\.py),(?:sha256=)?([^,\n]*),", re.MULTILINE)
_TOP_LEVEL_NAME = re.compile(r"^[\w-]+", re.MULTILINE)


class SiteFolder:
    """The packages in one folder site-packages, as they are on first use."""

    def __init__(self, path: str) -> None:
        self.path = path
        self.read_version = cache(self._read_version)

    @cached_property
    def is_minrls(self) -> bool:
        """Whether this process imports from it."""
        return os.path.realpath(self.path) in {os.path.realpath(entry) for entry in list_own_sites()}

    def list_packages(self, entry: str) -> list[str]:
        """The packages that have installed this file or folder at the top. A namespace has several."""
        return self._packages_by_entry.get(entry.partition(".")[0], [])

    def find_editable_folder(self, package: str) -> str | None:
        source = json.loads(_read_text(self._metadata_folders[package] / "direct_url.json") or "{}")
        return str(Path.from_uri(source["url"])) if source.get("dir_info", {}).get("editable") else None

    def _read_version(self, package: str) -> str | None:
        if (folder := self._metadata_folders.get(package)) is None:
            return None
        metadata = _read_text(folder / "METADATA") or _read_text(folder / "PKG-INFO") or _read_text(folder)
        found = re.search(r"^Version: *(\S+)", metadata, re.MULTILINE)
        if found is None or not (record := _read_text(folder / "RECORD")):
            return found[1] if found else None
        return add_version_detail(found[1], self._hash_modules(record, (folder / "RECORD").stat().st_mtime_ns))

    def _hash_modules(self, record: str, installed_ns: int) -> str:
        """Distinguishes two commits of one version, and a package that the user has edited in place."""
        digests = dict(_RECORDED_MODULE.findall(record))
        for name in digests:
            path = os.path.join(self.path, name)
            if (stamp := read_file_stamp(path)) is not None and stamp[0] > installed_ns:
                digest = hashlib.sha256(Path(path).read_bytes()).digest()
                digests[name] = base64.urlsafe_b64encode(digest).decode().rstrip("=")
        return hash_content(repr(sorted(digests.items())).encode())

    @cached_property
    def _metadata_folders(self) -> dict[str, Path]:
        matches = ((_METADATA_FOLDER.fullmatch(path.name), path) for path in sorted(Path(self.path).glob("*-info")))
        return {re.sub(r"[_.]+", "-", match[1]).lower(): path for match, path in matches if match}

    @cached_property
    def _packages_by_entry(self) -> dict[str, list[str]]:
        packages = defaultdict(list)
        for package, folder in self._metadata_folders.items():
            listing = folder / "RECORD" if (folder / "RECORD").is_file() else folder / "top_level.txt"
            for entry in {*_read_top_level_names(listing, read_file_stamp(str(listing))), package.replace("-", "_")}:
                packages[entry].append(package)
        return packages


class Environments:
    """The packages next to minrl, and those of other Python environments. root: that of the project."""

    def __init__(self, root: Path) -> None:
        self._root = root
        self.get_site = cache(SiteFolder)

    def _list_sites(self, environments: Iterable[str]) -> dict[str, str]:
        """Each folder site-packages, with the name of its environment. That of minrl's own is empty."""
        named = {
            str(site): name_project_file(environment, self._root)
            for environment in sorted(environments)
            for site in Path(environment).glob("lib/python*/site-packages")
        }
        others = {site: name for site, name in named.items() if not self.get_site(site).is_minrls}
        return others | dict.fromkeys(list_own_sites(), "")

    def find_packages(self, names: Iterable[str], environments: Iterable[str]) -> dict[str, tuple[str, ...]]:
        """`Origin.packages` for these top-level names. Each named environment has its own, so variants may differ."""
        found: dict[str, tuple[str, ...]] = {}
        entries = {name.replace("-", "_") for name in names} - {"minrl"}
        for site, place in self._list_sites(environments).items():
            for package in {package for entry in entries for package in self.get_site(site).list_packages(entry)}:
                folder = name_project_file(site, self._root) if place else ""
                found[f"{package} in {place}" if place else package] = (folder,)
        return dict(sorted(found.items()))

    def list_editable_folders(self, name: str, environments: Iterable[str]) -> list[str]:
        """Where the code of this top-level name may be, if its package is installed in editable mode."""
        sites = map(self.get_site, self._list_sites(environments))
        folders = (site.find_editable_folder(package) for site in sites for package in site.list_packages(name))
        return [os.path.join(folder, inner) for folder in filter(None, folders) for inner in ("", "src")]

    def read_versions(self, packages: Mapping[str, Collection[str]]) -> dict[str, str]:
        """The present versions of `Origin.packages`, except for those that are not on this machine."""
        versions = {}
        for name, folders in packages.items():
            paths = [locate_project_file(folder, self._root) for folder in folders if folder]
            own = list_own_sites() if "" in folders else []
            package = name.partition(" ")[0]
            found = [self.get_site(path).read_version(package) for path in paths]
            found.append(next(filter(None, (self.get_site(path).read_version(package) for path in own)), None))
            if any(found):
                versions[name] = " and ".join(sorted(set(filter(None, found))))
        return versions


def find_environment(path: str, root: Path) -> str | None:
    """The Python environment that is or has this path. One that contains the project does not count."""
    for folder in (Path(path), *Path(path).parents):
        if root.is_relative_to(folder):
            break
        if any(os.path.exists(folder / name) for name in ("pyvenv.cfg", "conda-meta")):
            return str(folder)
    return None


def list_own_sites() -> list[str]:
    """The folders site-packages from which this process imports."""
    return [path for path in sys.path if split_installed_path(path + "/any")]


def split_installed_path(path: str) -> tuple[str, str] | None:
    """The folder site-packages with this path, and the entry of that folder. None for a path outside any."""
    match = _SITE_PATH.match(path)
    return (match[1], match[2]) if match else None


@cache
def _read_top_level_names(listing: Path, _stamp: object) -> frozenset[str]:
    """A process asks again for each trial, and an environment's listings have megabytes."""
    return frozenset(_TOP_LEVEL_NAME.findall(_read_text(listing))) - {"__pycache__"}


def _read_text(path: Path) -> str:
    """Empty if it is no file."""
    return path.read_text(errors="replace") if os.path.isfile(path) else ""

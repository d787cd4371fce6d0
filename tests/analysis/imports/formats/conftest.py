"""Writes small files, and reads a folder with the formats."""

import json
from collections import defaultdict
from pathlib import Path

import pandas as pd
import pytest

from minrl.analysis.imports.formats import FORMATS
from minrl.analysis.imports.formats.sheet import Sheet


class Folder:
    def __init__(self, root: Path) -> None:
        self.root = root
        self.unused: dict[str, str] = {}
        self.unknown: list[str] = []

    def write(self, name: str, content: object) -> Path:
        """Writes a mapping as JSON, and a list as JSON lines."""
        if isinstance(content, dict):
            content = json.dumps(content, indent=2)
        elif isinstance(content, list):
            content = "".join(json.dumps(row) + "\n" for row in content)
        file = self.root / name
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(content.encode() if isinstance(content, str) else content)
        return file

    def read(self) -> list[Sheet]:
        files = defaultdict(list)
        for file in sorted(each for each in self.root.rglob("*") if each.is_file()):
            files[next((each for each in FORMATS if each.recognises(file, file.read_bytes()[:65536])), None)] += [file]
        self.unknown = [self.name(file) for file in files.pop(None, [])]
        read = [each.read(found) for each, found in files.items()]
        self.unused = {self.name(file): reason for _, unused in read for file, reason in unused.items()}
        return [sheet for sheets, _ in read for sheet in sheets]

    def name(self, path: Path) -> str:
        return path.relative_to(self.root).as_posix()

    def means(self, metric: str = "accuracy") -> dict[tuple[str, str], float]:
        """The metric by run and benchmark. Fails if two sheets give it."""
        found = {}
        for sheet in self.read():
            rows = pd.DataFrame(sheet.rows)
            if metric in rows:
                key = self.name(sheet.named_by), rows["benchmark"].iloc[0]
                assert key not in found
                found[key] = round(rows[metric].mean(), 6)
        return found


@pytest.fixture
def folder(tmp_path: Path) -> Folder:
    return Folder(tmp_path)

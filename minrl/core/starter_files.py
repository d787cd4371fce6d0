"""The notebooks and examples that `minrl init` writes.

A checkout has them in their folders, and a wheel in one JSON file. The build runs this module, so it may import only
the standard library.
"""

from __future__ import annotations

import json
import re
from pathlib import Path

ROOT = Path(__file__).parents[2]
BUNDLE = "minrl/core/starter_files.json"
FOLDERS = {"notebooks": "analysis/notebooks", "examples": "examples"}
# These leave out the runs that an example has written next to its files.
PATTERNS = {
    "notebooks": ("[0-9][0-9]_*.ipynb",),
    "examples": ("README.md", "*/*.py", "*/*.yaml", "*/*.csv", "*/*.slurm", "*/Dockerfile", "logs/outputs/*.jsonl"),
}
LINK_TO_REPOSITORY = re.compile(r"\[([^\]]+)\]\((?:\.\./)+([^)]+)\)")


def read_starter_files(name: str) -> dict[str, str]:
    """The text of each file of "notebooks" or "examples", by its path in that folder."""
    if (ROOT / BUNDLE).is_file():
        return dict(json.loads((ROOT / BUNDLE).read_text(encoding="utf-8"))[name])
    folder = ROOT / FOLDERS[name]
    files = sorted(file for pattern in PATTERNS[name] for file in folder.glob(pattern))
    return {file.relative_to(folder).as_posix(): _read_for_copy(file) for file in files}


def write_bundle(folder: str) -> dict[str, str]:
    """Writes the wheel's JSON file into `folder`. Returns a mapping from its path there to its path in the wheel."""
    file = Path(folder, "starter_files.json")
    file.write_text(json.dumps({name: read_starter_files(name) for name in FOLDERS}), encoding="utf-8")
    return {str(file): BUNDLE}


def _read_for_copy(file: Path) -> str:
    """Without a notebook's outputs, and without links that work only in the repository."""
    text = file.read_text(encoding="utf-8")
    if file.suffix == ".md":
        return _replace_links(text)
    if file.suffix != ".ipynb":
        return text
    notebook = json.loads(text)
    for cell in notebook["cells"]:
        if cell["cell_type"] == "code":
            cell.update(outputs=[], execution_count=None)
        else:
            cell["source"] = _replace_links("".join(cell["source"])).splitlines(keepends=True)
    return json.dumps(notebook, indent=1, ensure_ascii=False) + "\n"


def _replace_links(markdown: str) -> str:
    return LINK_TO_REPOSITORY.sub(r"\1 (`\2` in minrl's repository)", markdown)

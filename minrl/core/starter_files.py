"""The notebooks, examples and manual that `minrl init` writes.

A checkout has them in their folders, and a wheel in one JSON file. The build runs this module, so it may import only
the standard library.
"""

import json
import os
import re
from pathlib import Path

ROOT = Path(__file__).parents[2]
BUNDLE = "minrl/core/starter_files.json"
CHANGELOG = "CHANGELOG.md"  # a part of the manual, because it has the upgrade steps
FOLDERS = {"notebooks": "analysis/notebooks", "examples": "examples", "docs": "docs"}
# These leave out the runs that an example has written next to its files.
PATTERNS = {
    "notebooks": ("[0-9][0-9]_*.ipynb",),
    "examples": ("README.md", "*/*.py", "*/*.yaml", "*/*.csv", "*/*.slurm", "*/Dockerfile", "logs/outputs/*.jsonl"),
    "docs": ("*.md", "guides/*.md", "reference/*.md", "studies/*.md"),
}
LINK_TO_REPOSITORY = re.compile(r"\[([^\]]+)\]\((?:\.\./)+([^)]+)\)")
RELATIVE_LINK = re.compile(r"!?\[([^\]]+)\]\(([\w./-]+)(#[^)]*)?\)")


def read_starter_files(name: str) -> dict[str, str]:
    """The text of each file of one of `FOLDERS`, by its path in that folder."""
    if (ROOT / BUNDLE).is_file():
        return dict(json.loads((ROOT / BUNDLE).read_text(encoding="utf-8"))[name])
    folder = ROOT / FOLDERS[name]
    files = sorted(file for pattern in PATTERNS[name] for file in folder.glob(pattern))
    if name == "docs":
        pages = {file: file.relative_to(folder) for file in files} | {ROOT / CHANGELOG: Path(CHANGELOG)}
        return {copy.as_posix(): _read_manual_page(page, pages) for page, copy in pages.items()}
    return {file.relative_to(folder).as_posix(): _read_for_copy(file) for file in files}


def write_bundle(folder: str) -> dict[str, str]:
    """Writes the wheel's JSON file into `folder`. Returns a mapping from its path there to its path in the wheel."""
    file = Path(folder, "starter_files.json")
    file.write_text(json.dumps({name: read_starter_files(name) for name in FOLDERS}), encoding="utf-8")
    return {str(file): BUNDLE}


def _read_manual_page(page: Path, pages: dict[Path, Path]) -> str:
    """Keeps the links between `pages`, each with the path of its copy. Other links become paths in the repository."""

    def replace_link(link: re.Match[str]) -> str:
        target = Path(os.path.normpath(page.parent / link[2]))
        if not re.search("[./]", link[2]):  # code, such as `tools[name](argument)`
            return link[0]
        if target in pages:
            return f"[{link[1]}]({Path(os.path.relpath(pages[target], pages[page].parent)).as_posix()}{link[3] or ''})"
        return f"{link[1]} (`{Path(os.path.relpath(target, ROOT)).as_posix()}` in minrl's repository)"

    return RELATIVE_LINK.sub(replace_link, page.read_text(encoding="utf-8"))


def _read_for_copy(file: Path) -> str:
    """Reads a file without notebook outputs, and without links that work only in the repository."""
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

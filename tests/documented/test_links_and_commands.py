"""Links of the pages lead somewhere, and their commands are ones that minrl takes."""

import re
import shlex
import tomllib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from minrl.analysis.claims.claims_file import load_claims
from minrl.config.compose import compose
from minrl.core.errors import MissingError
from minrl.sweeps.file.spec import load_spec
from tools.documented import commands
from tools.documented.__main__ import ROOT

MANUAL = sorted((ROOT / "docs").rglob("*.md"))
STUDIES = sorted((ROOT / "benchmarks" / "studies").glob("*.md"))
PAGES = [*ROOT.glob("*.md"), *MANUAL, *STUDIES]
SETTING = re.compile(r"[~+]?[a-z_.]+=")


def anchors(page: Path) -> set[str]:
    """As GitHub makes them of headings."""
    titles = re.findall(r"^#+ (.+)$", page.read_text(), re.MULTILINE)
    return {
        re.sub(r"[^\w\- ]", "", re.sub(r"\]\([^)]*\)", "", title)).strip().lower().replace(" ", "-") for title in titles
    }


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.stem)
def test_links_to_headings_lead_to_one(page: Path) -> None:
    linked = re.findall(r"\]\(([\w./-]*)#([\w-]+)\)", page.read_text())
    missing = [
        f"{name}#{anchor}"
        for name, anchor in linked
        if anchor not in anchors((page.parent / name).resolve() if name else page)
    ]
    assert missing == []


def test_the_index_links_to_every_page() -> None:
    index = ROOT / "docs" / "README.md"
    linked = {(index.parent / name).resolve() for name in re.findall(r"\]\(([\w./]+\.md)\)", index.read_text())}
    assert {*MANUAL, *STUDIES} - linked == {index}


@pytest.mark.parametrize("page", STUDIES, ids=lambda page: page.stem)
def test_the_findings_link_to_each_study_page_and_its_links_exist(page: Path) -> None:
    assert f"(../../benchmarks/studies/{page.name}" in (ROOT / "docs" / "studies" / "findings.md").read_text()
    linked = re.findall(r"\]\(([\w./-]+)\)", page.read_text())
    assert [name for name in linked if not (page.parent / name).exists()] == []


def test_the_citation_and_the_changelog_have_the_version_of_the_package() -> None:
    version = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["version"]
    assert f"\nversion: {version}\n" in (ROOT / "CITATION.cff").read_text()
    assert re.findall(r"^## (\d\S+) - ", (ROOT / "CHANGELOG.md").read_text(), re.MULTILINE)[0] == version


def written(page: Path) -> Iterator[list[str]]:
    """The minrl commands in blocks of shell, without comments."""
    for block in re.findall(r"```bash\n(.*?)```", page.read_text(), re.DOTALL):
        for line in block.replace("\\\n", " ").splitlines():
            words = shlex.split(line.strip().removeprefix(".venv/bin/").removeprefix(".venv-gpu/bin/"), comments=True)
            if words[:1] == ["minrl"]:
                yield words[1:]


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.stem)
def test_commands_in_pages_have_the_options_and_settings_that_they_use(page: Path) -> None:
    known: dict[str, Any] = dict(commands.iter_commands())
    for words in written(page):
        name = " ".join(words[:2]) if " ".join(words[:2]) in known else words[0]
        if name.startswith("-"):
            continue
        assert name in known, words
        options = {text for each in known[name].params for text in (*each.opts, *each.secondary_opts)}
        if name == "submit":  # which also takes those of `minrl sweep`
            options |= {text for each in known["sweep"].params for text in each.opts}
        own = words[: words.index("--")] if "--" in words else words  # the rest is the user's command
        given = {word.partition("=")[0] for word in own if word.startswith("--")}
        assert given - options - {"--help"} == set(), words
        if name == "train" and "..." not in words:
            try:
                compose([word for word in words[1:] if SETTING.match(word)])
            except MissingError:  # a package that is not installed here
                continue


def blocks(page: Path) -> Iterator[str]:
    return (block for block in re.findall(r"```yaml\n(.*?)```", page.read_text(), re.DOTALL) if "\n..." not in block)


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.stem)
def test_sweep_and_claims_files_in_pages_can_be_read(page: Path, tmp_path: Path) -> None:
    for number, block in enumerate(blocks(page)):
        file = tmp_path / f"{number}.yaml"
        file.write_text(block)
        if re.search(r"^variants:", block, re.MULTILINE):
            load_spec(file)
        elif re.search(r"^claims:", block, re.MULTILINE):
            load_claims(file)


def test_each_benchmark_script_is_named_on_a_page() -> None:
    text = "".join(page.read_text() for page in (*MANUAL, *STUDIES, ROOT / "benchmarks" / "README.md"))
    named = set(re.findall(r"benchmarks[./](\w+)", text)) | set(re.findall(r"`(\w+)\.py`", text))
    assert {script.stem for script in (ROOT / "benchmarks").glob("*.py")} - named == set()

"""`minrl init notebooks`, `examples` and `docs` in a checkout. tools/package_check.py tries them from the wheel."""

import re
from pathlib import Path

import nbformat
import pytest

from minrl import ConfigError, init
from minrl.cli.main import _add_manual_hint
from tests.conftest import ROOT


def test_notebooks_keep_their_code_and_lose_outputs_and_relative_links(minrl, tmp_path):
    done = minrl("init", "notebooks")
    assert "jupyter lab notebooks" in done.stdout, done.stderr
    for file in (ROOT / "analysis" / "notebooks").glob("*.ipynb"):
        original, copy = (nbformat.read(path, as_version=4) for path in (file, tmp_path / "notebooks" / file.name))
        nbformat.validate(copy)
        for before, after in zip(original.cells, copy.cells, strict=True):
            assert "](../" not in after.source
            if before.cell_type == "code":
                assert (after.source, after.outputs) == (before.source, [])


def test_examples_work_in_their_new_folder(minrl, tmp_path):
    assert init("examples", out=tmp_path / "new" / "mine") == tmp_path / "new" / "mine"
    assert "raftpp" in minrl("compare", "new/mine/logs/outputs").stdout
    with pytest.raises(ConfigError, match="takes only --out"):
        init("examples", seeds=[0], out=tmp_path / "other")


def test_the_manual_has_all_pages_and_no_broken_link(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    message = "see docs/reference/rewards.md"
    assert "minrl init docs" in _add_manual_hint(message)
    pages = set(init("docs").rglob("*.md"))
    assert _add_manual_hint(message) == message
    assert pages == {page.relative_to(ROOT) for page in (ROOT / "docs").rglob("*.md")} | {Path("docs/CHANGELOG.md")}
    assert "](CHANGELOG.md#upgrade-steps)" in Path("docs/upgrading.md").read_text()
    targets = [page.parent / link for page in pages for link in re.findall(r"\]\(([\w./-]+)[#)]", page.read_text())]
    assert targets
    assert [target for target in targets if not target.exists()] == []


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["examples"], "examples exists"),
        (["notebooks", "--out", "examples/README.md/below"], "cannot write"),
        (["notebooks", "--gpu-hours", "0"], "takes only --out"),
        (["notebooks", "trainer.steps=2"], "takes only --out"),
    ],
)
def test_a_mistake_changes_no_file(minrl, tmp_path, arguments, message):
    own = tmp_path / "examples" / "README.md"
    own.parent.mkdir()
    own.write_text("mine")
    done = minrl("init", *arguments)
    assert (done.returncode, message in done.stderr) == (2, True), done.stderr
    assert (sorted(tmp_path.rglob("*")), own.read_text()) == ([own.parent, own], "mine")

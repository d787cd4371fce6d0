"""What docs/ generate is what the code, and its commands, say today."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from minrl.trainer.config import metrics
from minrl.trainer.config.preset_files import GROUPS, presets
from tools.documented import commands, settings
from tools.documented.__main__ import DOCS, ROOT, reference_pages, result_pages, with_references, with_results


@pytest.mark.parametrize("page", reference_pages(), ids=lambda page: page.stem)
def test_references_are_up_to_date(page: Path) -> None:
    assert with_references(page.read_text()) == page.read_text(), "run `make docs`"


@pytest.mark.long
@pytest.mark.parametrize("page", result_pages(), ids=lambda page: page.stem)
def test_tables_are_what_their_commands_print(page: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(ROOT)
    assert with_results(page.read_text()) == page.read_text(), "run `make docs`"


def entries(*names: str) -> set[str]:
    """What stands as code at the beginning of a table's row, or in a heading."""
    text = "\n".join((DOCS / f"{name}.md").read_text() for name in names)
    return {*re.findall(r"^\| `([^`]+)`", text, re.MULTILINE), *re.findall(r"^## (minrl .+)$", text, re.MULTILINE)}


def test_every_setting_and_preset_has_an_entry() -> None:
    algorithms = {f"algorithm={name}" for name in entries("algorithms")}
    chosen = {f"{group}={name}" for group in GROUPS for name in presets(group)}
    assert {*settings.names(), *chosen} - entries("settings") - algorithms == set()


def test_every_metric_has_an_entry() -> None:
    assert {*metrics.in_training()} - entries("metrics") == set()


def test_every_command_and_option_has_an_entry() -> None:
    known = entries("commands")
    assert {f"minrl {name}" for name, _ in commands.commands()} <= known
    shown = [
        each for _, command in commands.commands() for each in command.params if not getattr(each, "hidden", False)
    ]
    flags = {name for each in shown for name in each.opts if name.startswith("--")}
    assert flags - {part for entry in known for part in re.split(r"[, ]+", entry)} == set()

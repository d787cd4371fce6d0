"""What docs/ generate is what the code, and its commands, say today."""

import json
import re
import shutil
from pathlib import Path

import pytest

from minrl.config import metrics
from minrl.config.preset_files import PRESET_GROUPS, list_presets
from tools.documented import commands, sessions, settings
from tools.documented.__main__ import (
    DOCS,
    ROOT,
    list_console_pages,
    list_reference_pages,
    refresh_references,
)

EXAMPLE_SWEEPS = [file for file in sorted(ROOT.glob("examples/*/*.yaml")) if "\nvariants:" in file.read_text()]


def is_study(page: Path) -> bool:
    return page.parent.name == "studies"


@pytest.mark.parametrize(
    "page", [page for page in list_reference_pages() if not is_study(page)], ids=lambda page: page.stem
)
def test_references_are_up_to_date(page: Path) -> None:
    assert refresh_references(page.read_text()) == page.read_text(), "run `make docs`"


@pytest.mark.long
@pytest.mark.parametrize("page", [*filter(is_study, list_reference_pages())], ids=lambda page: page.stem)
def test_generated_tables_of_studies_are_up_to_date(page: Path) -> None:
    assert refresh_references(page.read_text()) == page.read_text(), "run `make docs`"


@pytest.mark.long
@pytest.mark.parametrize("page", list_console_pages(), ids=lambda page: page.stem)
def test_outputs_are_what_their_commands_print(page: Path) -> None:
    assert sessions.refresh_console_outputs(page.read_text()) == page.read_text(), "run `make notebooks`"


@pytest.mark.long
@pytest.mark.release
@pytest.mark.timeout(1800)
@pytest.mark.parametrize("page", list_console_pages(), ids=lambda page: page.stem)
def test_the_commands_that_train_succeed(page: Path) -> None:
    assert "Traceback" not in sessions.refresh_console_outputs(page.read_text(), everything=True)


@pytest.mark.long
@pytest.mark.parametrize("file", EXAMPLE_SWEEPS, ids=lambda file: file.name)
def test_the_sweeps_of_the_examples_pass_their_dry_run(file: Path, minrl, tmp_path: Path) -> None:
    shutil.copytree(file.parent, tmp_path, dirs_exist_ok=True)
    if file.stem == "asdiv":  # its dataset is not included, so these rows have its layout
        rows = [
            {"body": f"Eva has {a} pens and gets {b}.", "question": "How many has she?", "formula": f"{a}+{b}={a + b}"}
            for a in range(20)
            for b in range(20)
        ]
        (tmp_path / "asdiv.jsonl").write_text("\n".join(map(json.dumps, rows)))
    done = minrl("sweep", file.name, "--dry-run", "--details")
    assert done.returncode == 0, done.stderr


def entries(*names: str) -> set[str]:
    """What stands as code at the beginning of a table's row."""
    text = "\n".join((DOCS / "reference" / f"{name}.md").read_text() for name in names)
    return set(re.findall(r"^\| `([^`]+)`", text, re.MULTILINE))


def test_every_setting_and_preset_has_an_entry() -> None:
    algorithms = {f"algorithm={name}" for name in entries("algorithms")}
    chosen = {f"{group}={name}" for group in PRESET_GROUPS for name in list_presets(group)}
    assert {*settings.list_setting_names(), *chosen} - entries("settings") - algorithms == set()


def test_every_metric_has_an_entry() -> None:
    assert {*metrics.list_training_metrics()} - entries("metrics") == set()


def test_every_command_has_an_entry() -> None:
    assert {f"minrl {name}" for name, _ in commands.iter_commands()} <= entries("commands")

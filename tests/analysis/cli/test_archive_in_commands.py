"""Every command either opens an archive, or explains that it cannot."""

import base64
import gzip
import json
import re
from collections import Counter
from dataclasses import replace
from pathlib import Path

import pytest

from minrl.analysis.runs.archive import BUILT_IN_ARCHIVES_DIR, read_archive
from minrl.sweeps.progress.imported import build_archive_trial_rows
from tests.conftest import Minrl


@pytest.mark.release
@pytest.mark.long
@pytest.mark.parametrize(
    ("command", "written", "expected"),
    [
        ("claims --out out", "out/claims.md", "opposite direction"),
        ("literature --out out", "out/literature.md", "Of 6 claims: 1 opposite direction, 5 undecided."),
        ("figures --no-png --out out", "out/final.md", "| grpo | 80.5 ± 1.3 | 10 |"),
    ],
)
def test_the_included_study_opens(command: str, written: str, expected: str, minrl: Minrl, tmp_path: Path) -> None:
    done = minrl(*command.split(), "word_problems.zip")
    assert done.returncode == 0, done.stderr
    assert expected in (tmp_path / written).read_text()


@pytest.mark.release
@pytest.mark.long
def test_the_report_of_the_included_study_has_responses(minrl: Minrl, tmp_path: Path) -> None:
    assert minrl("report", "word_problems.zip", "--out", "page.html").returncode == 0
    packed = re.findall(r'"(H4sI[\w+/=]+)"', (tmp_path / "page.html").read_text())  # gzip in base64
    assert any(b"10 - 7 = 3." in gzip.decompress(base64.b64decode(each)) for each in packed)


def test_status_shows_the_trials_of_an_archive(minrl: Minrl) -> None:
    lines = minrl("status", "real_model.zip").stdout.splitlines()
    assert lines[0] == "real_model: 10 done"
    rows = json.loads(minrl("status", "real_model.zip", "--json").stdout)
    [row] = [row for row in rows if (row["variant"], row["seed"]) == ("grpo", 1)]
    assert (row["sweep"], row["step"], row["steps"]) == ("real_model", 30, 30)
    assert row["metrics"]["val/all/average_at_4"] == pytest.approx(0.54, abs=0.005)


def test_a_trial_without_a_run_is_planned_and_the_others_keep_their_metrics() -> None:
    [runs] = read_archive(BUILT_IN_ARCHIVES_DIR / "real_model.zip")
    lost = runs.runs.iloc[0]
    partial = replace(runs, runs=runs.runs.iloc[:0:-1], metrics=runs.metrics[runs.metrics["run_id"] != lost["run_id"]])
    before, after = ({row.trial_id: row for row in build_archive_trial_rows(each)} for each in (runs, partial))
    assert Counter(row.state for row in after.values()) == {"done": 9, "planned": 1}
    assert after.pop(lost["trial_id"]).metrics == {}
    assert all(row == before[trial_id] for trial_id, row in after.items())


@pytest.mark.parametrize("command", ["note", "reevaluate"])
def test_commands_on_a_runs_folder_name_the_command_that_shows_an_archive(command: str, minrl: Minrl) -> None:
    done = minrl(command, "real_model.zip")
    assert done.returncode == 2
    assert done.stderr.endswith("`minrl dashboard real_model.zip` shows the archive\n")


def test_an_archive_needs_no_import(minrl: Minrl) -> None:
    done = minrl("import", "real_model.zip", "--name", "copy")
    assert done.returncode == 2
    assert done.stderr.endswith("needs no import: `minrl compare real_model.zip`\n")

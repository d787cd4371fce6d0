"""The first screen of `minrl claims`."""

from __future__ import annotations

import json
import subprocess
import sys
from dataclasses import replace
from math import ceil
from pathlib import Path
from typing import TYPE_CHECKING

import pandas as pd
import pytest

from minrl.analysis.claims import brief
from minrl.analysis.publication.verdicts.files import build_claim_tests_frame, verdicts_to_json
from minrl.core import keys
from tests.analysis.claims.test_joint_evidence import BETTER, CLOSE, TRAINS, WIDE, judged, study
from tests.analysis.conftest import SCORE

if TYPE_CHECKING:
    from tests.analysis.conftest import Planted


def printed(folder: Path, *arguments: str) -> list[str]:
    """Both streams, in the order in which a terminal gets them."""
    command = [sys.executable, "-u", "-m", "minrl", "claims", *arguments]
    return subprocess.check_output(command, cwd=folder, stderr=subprocess.STDOUT, text=True).splitlines()


def test_the_included_study_has_its_answer_first_and_fits_15_lines(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("COLUMNS", "100")
    lines = printed(tmp_path, "word_problems.zip")
    assert lines[0].startswith("10 seeds decide 1 of 6 claims")
    assert sum(ceil(len(line) / 100) or 1 for line in lines) <= 15
    assert sum("reinforce_rej skipped 74 of 1000" in line for line in lines) == 1
    assert lines[-1].startswith("Next: ")
    assert (tmp_path / "runs" / "claims" / "word_problems.zip" / "claims.html").is_file()


def test_logged_warnings_follow_the_answer(tmp_path: Path) -> None:
    first, *others = printed(tmp_path, "tiny.zip")
    assert "on the toy task decide" in first
    assert sum("treated as separate bases" in line for line in others) == 1


def test_a_row_has_the_verdict_and_the_difference_in_points(planted: Planted) -> None:
    """The standard error is 0.949 points, and t is 2.262."""
    verdicts = judged(study(planted, 8.0, 1.0), (TRAINS,), (CLOSE,), (BETTER,))
    rows = [
        (brief.format_yes_no_unclear(it), brief.format_claim_statement(it), brief.format_finding_effect(it.deciding))
        for it in brief.select_tested_verdicts(verdicts)
    ]
    assert rows == [
        ("yes", "Claim 3.", "+7.6 ± 2.1"),
        ("no", "Claim 2. [margin 1.0]", "+7.6 ± 2.1"),
        ("unclear", "Claim 1.", "+0.9 ± 2.1"),
    ]
    assert brief.list_claim_caveats(verdicts) == []


def test_a_row_names_which_of_several_tests_it_shows(planted: Planted) -> None:
    [verdict] = judged(study(planted, 8.0, 1.0), (BETTER, TRAINS))
    assert brief.format_claim_statement(verdict) == "Claim 1. [late training accuracy]"


def test_a_log_ratio_is_shown_as_a_ratio(planted: Planted) -> None:
    runs = study(planted, 0.0)
    points = runs.metrics[runs.metrics["key"] == SCORE]
    lengths = points.assign(key=keys.RESPONSE_LENGTH_MEAN, value=10.0 + 5 * (points["variant"] == "mine"))
    runs = replace(runs, metrics=pd.concat([runs.metrics, lengths]))
    [verdict] = judged(runs, (replace(BETTER, endpoint="length_ratio"),))
    assert brief.format_finding_effect(verdict.deciding) == "\N{MULTIPLICATION SIGN}1.50 (1.50 to 1.50)"


def test_a_condition_that_fails_is_shown_and_written(planted: Planted) -> None:
    runs = study(planted, 8.0)
    points = runs.metrics
    in_percent = points["value"].mask((points["variant"] == "mine") & (points["key"] == SCORE), points["value"] * 100)
    [verdict] = judged(replace(runs, metrics=points.assign(value=in_percent)), (BETTER,))
    [test] = json.loads(verdicts_to_json([verdict]))[0]["tests"]
    [failed] = [each for each in test["conditions"] if each["state"] == "fails"]
    assert failed["name"] == "same measure"
    assert brief.list_claim_caveats([verdict]) == [f"Claim 1: not tested, because {failed['reason']}."]


def test_new_columns_come_last(planted: Planted) -> None:
    table = build_claim_tests_frame(judged(study(planted, 1.0), (replace(BETTER, of=("absent",)),), (WIDE,)))
    assert [*table.columns[-4:]] == ["stated_difference", "half_width_3", "half_width_5", "half_width_10"]
    assert table["stated_difference"].isna().tolist() == [True, False]


def test_runs_of_different_training_keep_their_difference_without_a_verdict(planted: Planted) -> None:
    runs = study(planted, 8.0, 1.0)
    [tested] = judged(runs, (BETTER,))
    [verdict] = judged(replace(runs, runs=runs.runs.assign(code_hash=runs.runs["variant"])), (BETTER,))
    reason, difference = brief.list_claim_caveats([verdict])
    assert verdict.status == "not tested"
    assert "different versions of minrl's training" in reason
    assert f" is {brief.format_finding_effect(tested.deciding)} points in " in difference

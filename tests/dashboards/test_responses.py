"""Training responses, and responses that have only scores: in Python, archives, documents and a report."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

import minrl
from benchmarks.copies import write_copied_sweep
from minrl.analysis.runs.archive_writer import write_archive
from minrl.core import keys
from minrl.core.errors import ConfigError
from minrl.dashboards.documents import build_document
from minrl.dashboards.documents.session import DashboardSession
from minrl.dashboards.report import write_html_report
from minrl.records.directory import TrialRecord
from minrl.records.samples import GroupRow, write_groups
from tests.dashboards.browsing import look_at, opened

if TYPE_CHECKING:
    from playwright.sync_api import Browser

KEPT = GroupRow(1, "p", 0, "1 + 1 =", "<b>2</b>", "2", "wrong", 0.24, 0.5, 0.25, 0.75, True, 3, "stop", 0.24)
DROPPED = GroupRow(1, "p", 1, "hint: 1 + 1 =", "3", "2", "wrong", 0.16, None, None, None, False, 2, "stop", 0.16)


def write_sweep(folder: Path, has_only_scores: bool = False) -> str:
    name = write_copied_sweep(folder, runs=4, steps=5).stem
    for record in (TrialRecord(file.parent) for file in (folder / "runs" / name).glob("*/trial.json")):
        for step in range(1, 13):
            rows = [replace(row, step=step) for row in (KEPT, DROPPED)]
            write_groups(record.path / "groups" / f"step_{step}.parquet", rows)
        if has_only_scores:
            scores = {keys.REWARD_GUESSED_VERDICTS: 1.0, keys.val_key(keys.VAL_ALL, keys.SCORE): 0.2}
            record.replace_metrics(replace(line, metrics={**line.metrics, **scores}) for line in record.metric_lines())
    return name


def test_training_responses_enter_an_archive_only_on_request(tmp_path: Path) -> None:
    name = write_sweep(tmp_path)
    rows = minrl.open_study(name, runs_dir=tmp_path / "runs").samples("grpo", [1], training=True)
    assert rows[["step", "kept", "tokens"]].to_numpy().tolist() == [[12, True, 3], [12, False, 2]]
    sources = DashboardSession([name], tmp_path / "runs").get_snapshot().sources
    write_archive(tmp_path / "with.zip", sources, samples=True)
    write_archive(tmp_path / "without.zip", sources)
    assert minrl.open_study(tmp_path / "with.zip").samples("grpo", [1], training=True).equals(rows)
    with pytest.raises(ConfigError, match="holds no training responses: `minrl export --samples`"):
        minrl.open_study(tmp_path / "without.zip").samples(training=True)


@pytest.mark.parametrize("has_only_scores", [False, True])
def test_problems_count_as_solved_only_with_a_rule_for_correct(tmp_path: Path, has_only_scores: bool) -> None:
    session = DashboardSession([write_sweep(tmp_path, has_only_scores)], tmp_path / "runs")
    assert build_document(session, "samples", {})["measure"] == ("score" if has_only_scores else "accuracy")
    assert ("solved" in session.get_snapshot().empty_views) == has_only_scores


@pytest.mark.long
def test_a_report_offers_only_what_it_has_and_shows_scores(tmp_path: Path, browser: Browser) -> None:
    report = tmp_path / "report.html"
    write_html_report(DashboardSession([write_sweep(tmp_path, has_only_scores=True)], tmp_path / "runs"), report)
    with opened(browser, viewport={"width": 390, "height": 800}) as page:
        assert look_at(page, report.as_uri(), "responses&seed=1&step=999") is None
        assert page.get_by_role("combobox", name="seed").locator("option").all_text_contents() == ["0"]
        page.get_by_role("combobox", name="from").select_option("training")
        page.get_by_text("mean score 0.200").first.wait_for(state="attached")
        assert page.locator(".response p").all_text_contents()[:2] == [
            "score 0.24 · advantage 0.50 (tokens: 0.25 to 0.75) · 3 tokens",
            "score 0.16 · dropped · 2 tokens",
        ]
        assert page.locator(".response pre").all_text_contents()[:3] == ["<b>2</b>", "hint: 1 + 1 =", "3"]
        assert page.locator("input[name=step]").get_attribute("max") == "9"
        page.locator(".columns h3").first.evaluate("heading => heading.append('long_name_'.repeat(6))")
        assert page.evaluate("document.documentElement.scrollWidth") <= 390

"""The views of a search use display names, and show which values are best or dropped."""

from pathlib import Path

import pytest

from minrl.dashboards.documents import build_document
from minrl.dashboards.documents.session import DashboardSession
from minrl.records.plan import read_plan, write_plan
from minrl.records.search import write_search_record
from tests.dashboards.browsing import look_at, opened, until
from tests.written_sweep import write_sweep

RATE = "optim.lr_scale"


def test_views_name_mark_and_order_the_values(tmp_path: Path) -> None:
    variants = {"grpo": ["algorithm=grpo"], "raft": ["algorithm=raft"]}
    sweep = write_sweep(tmp_path, variants, seeds=3, axes={RATE: [16, 4, 0.25]})
    dropped = [{"variant": "grpo", "values": {RATE: 16}, "num_seeds": 3, "reason": "5.0 points behind lr_scale=4"}]
    write_plan(sweep, read_plan(sweep) | {"display_names": {"variants": {"grpo": "Old", "raft": "New"}}})
    session = DashboardSession(["mine"], tmp_path)
    rows = build_document(session, "board", {})["sweeps"][0]["rows"]
    assert [row["name"] for row in rows[:3]] == ["Old, lr_scale=0.25", "Old, lr_scale=4 (best)", "Old, lr_scale=16"]
    summary = build_document(session, "summary", {})
    assert "dotted line: Old" in summary["key"]
    means = sorted(row["mean"] / 100 for row in summary["pictures"][0]["rows"])
    accuracy = build_document(session, "history", {})["sweeps"][0]["accuracy"]
    assert [round(value, 6) for value in accuracy] == [round(mean, 6) for mean in means]

    write_plan(sweep, read_plan(sweep) | {"search": {"settings": [RATE], "by": None, "max_added": 0}})
    write_search_record(sweep, {"outcome": {"dropped": dropped, "unneeded": []}, "results": {}})
    points = build_document(DashboardSession(["mine"], tmp_path), "overview", {})["points"]
    old = [(point["name"].rpartition("=")[2].strip(), point["dash"]) for point in points if point["variant"] == "grpo"]
    assert old == [("4 (best)", "solid"), ("0.25", "dash"), ("16 (dropped)", "dot")]


@pytest.mark.long
def test_the_sums_of_token_weights_share_a_range(tmp_path: Path, browser, serve) -> None:
    tops = """[...document.querySelectorAll(".chart[aria-label^='Weight ']")].map((it) => it.layout.yaxis.range[1])"""
    session = DashboardSession(["token_weights.zip"], tmp_path)
    with serve(session) as address, opened(browser, viewport={"width": 1400, "height": 6000}) as page:
        assert look_at(page, address, "health") is None
        until(page, f"{tops}.length === 4", 60)
        assert min(page.evaluate(tops)) > 0.5 * max(page.evaluate(tops))

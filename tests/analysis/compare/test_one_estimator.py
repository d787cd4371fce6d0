"""Terminal, figures, dashboard and `Study` give the same numbers and name the same variants in included sweeps."""

import re
import zipfile
from decimal import Decimal
from pathlib import Path

import pytest

from minrl.analysis.compare.brief import describe_answer
from minrl.analysis.figures import SUMMARIES
from minrl.analysis.figures.differences import choose_baseline
from minrl.analysis.publication.tables.final import compute_final_scores
from minrl.analysis.runs.archive import BUILT_IN_ARCHIVES_DIR
from minrl.analysis.runs.manifest import read_manifest
from minrl.api.opening import open_study
from minrl.core.escapes import escape_markdown
from minrl.dashboards.documents import build_document
from minrl.dashboards.documents.session import DashboardSession
from tests.conftest import Minrl

PM = "\N{PLUS-MINUS SIGN}"
LOSSLESS_DIGITS = 20  # with fewer, the expected text would be rounded twice


def included() -> list[str]:
    """All sweeps that compare variants. Those of `minrl tune` test nothing."""
    studies = []
    for path in sorted(BUILT_IN_ARCHIVES_DIR.glob("*.zip")):
        with zipfile.ZipFile(path) as archive:
            sweeps = read_manifest(path, archive)["sweeps"]
        plans = {each["name"]: each["plan"] for each in sweeps if not each["name"].endswith("_tuning")}
        studies += [f"{path.name}:{name}" for name, plan in plans.items() if len(plan["variants"]) > 1]
    return studies


def in_points(cell: str) -> str:
    """Rewrites the shares in a cell with one decimal, or with two if they would look like 0."""

    def points(share: re.Match[str]) -> str:
        value = 100 * float(share[0])
        return f"{round(Decimal(value), 9):.{2 if 0.005 <= value < 0.05 else 1}f}"  # ties go to the even digit

    return re.sub(r"\d\.\d+", points, cell)


@pytest.mark.long
@pytest.mark.parametrize(
    "sweep",
    [
        it if "word_problems" in it or "asdiv" in it else pytest.param(it, marks=pytest.mark.release)
        for it in included()
    ],
)
def test_all_views_agree(sweep: str, minrl: Minrl, tmp_path: Path) -> None:
    study = open_study(sweep, tmp_path)
    shown = DashboardSession([sweep], tmp_path)
    runs = shown.get_snapshot().runs
    against, labels = choose_baseline(runs), {str(name): str(name) for name in runs.runs["variant"]}
    table = study.table(against).frame
    rows = table[table["endpoint"] == table["endpoint"].iloc[0]].set_index("of")
    assert set(rows.index) == labels.keys() - {against}

    def cells(digits: int, factor: int = 1) -> dict[str, str]:
        halves = {
            of: f" {PM} {factor * (row.high - row.low) / 2:.{digits}f}" if row.n >= 3 else ""
            for of, row in rows.iterrows()
        }
        halves |= {
            of: f" (repeats {PM} {factor * half:.{digits}f})" for of, half in rows["repeat_range"].dropna().items()
        }
        return {
            of: f"{factor * row.effect:+.{digits}f}{halves[of]}{' *' * row.significant}" for of, row in rows.iterrows()
        }

    starred = {of for of, cell in cells(1).items() if cell.endswith("*")}
    answer = describe_answer(study.table(against).columns, names_endpoint=True)

    printed = minrl("compare", sweep, "--against", against, "--markdown").stdout
    lines = [[cell.strip() for cell in line.split("|")[1:3]] for line in printed.splitlines() if line.startswith("|")]
    assert dict(lines[3 : 3 + len(rows)]) == {of: in_points(cell) for of, cell in cells(LOSSLESS_DIGITS).items()}
    assert escape_markdown(answer) in " ".join(printed.split())

    finding = study.figure("differences", against=against).layout.meta["finding"]
    assert finding.startswith(study.table(against).brief.answer)
    assert any(f" {of} {in_points(cell)}" in finding for of, cell in cells(LOSSLESS_DIGITS).items())

    summary = build_document(shown, "summary", {})
    pictured = {row["label"]: row["cell"] for row in summary["pictures"][0]["rows"]}
    assert summary["answer"] == study.table(against).brief.answer
    for of, cell in cells(LOSSLESS_DIGITS).items():
        assert pictured[of]["text"] == in_points(cell)
        assert pictured[of]["is_significant"] == (of in starred)

    for of, row in rows.iterrows():
        alone = study.compare(of, against)
        assert (alone.effect, alone.low, alone.high) == pytest.approx((row.effect, row.low, row.high))
    if not runs.axes:
        levels = compute_final_scores(runs).query("set == 'all'").set_index("point")["mean"]
        assert [levels[of] - levels[against] for of in rows.index] == pytest.approx(rows["effect"].tolist())


def test_runs_of_two_trainers_have_one_difference(minrl: Minrl, tmp_path: Path) -> None:
    sweeps = ["word_problems.zip", str(Path(__file__).with_name("word_problems_trl.zip"))]
    study = open_study(sweeps, tmp_path)
    difference = study.compare("grpo", "trl", accept_differences=True)
    finding = study.figure("differences", ["grpo", "trl"], against="trl").layout.meta["finding"]
    assert f"grpo {100 * difference.effect:+.1f} {PM} {100 * (difference.high - difference.low) / 2:.1f}" in finding

    printed = minrl("compare", *sweeps, "--of", "grpo", "--against", "trl", "--accept-differences", "--details").stdout
    rows = {line.partition("  ")[0]: line for line in printed.splitlines()}
    assert f"{PM} {100 * difference.half_width:.1f}" in rows["held-out accuracy, points"]
    assert "trl: 5 without a value" in rows["late KL to the base, nats"]  # TRL logs another estimator


def test_the_figure_of_effects_has_the_intervals_of_a_comparison() -> None:
    study = open_study("tiny.zip:positive_only_base1")
    drawing = SUMMARIES["effects"](
        DashboardSession(["tiny.zip:positive_only_base1"], Path("nowhere")).get_snapshot().runs
    )
    drawn = drawing.data.set_index(["outcome", "effect"]).loc["val/all/average_at_4", "clip-higher - RAFT++"]
    difference = study.compare("raftpp_clip_higher", "raftpp")
    assert drawn[["mean", "low", "high"]].tolist() == pytest.approx(
        [difference.effect, difference.low, difference.high]
    )
    assert "corrected" not in drawing.heading.finding + drawing.figure.layout.meta["caption"]

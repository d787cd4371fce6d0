"""`minrl compare` from the outside."""

from __future__ import annotations

import re
import sys
from pathlib import Path
from typing import TYPE_CHECKING

import pandas as pd
import pytest

import minrl
from minrl.api.opening import BUILT_IN_ARCHIVE, open_study
from minrl.core import keys

if TYPE_CHECKING:
    from tests.analysis.conftest import Store


def compare(monkeypatch: pytest.MonkeyPatch, *arguments: str) -> int:
    """`minrl compare` with these arguments in this process; returns its exit code."""
    monkeypatch.setattr(sys, "argv", ["minrl", "compare", *arguments, "--details"])
    with pytest.raises(SystemExit) as ended:
        minrl.main()
    return int(ended.value.code or 0)


def test_two_variants_are_compared_in_settings_numbers_a_sentence_and_a_figure(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    asked = ["--of", "raftpp", "--against", "raft", "--out", str(tmp_path)]
    assert compare(monkeypatch, f"{BUILT_IN_ARCHIVE}:positive_only", *asked) == 0
    lines = capsys.readouterr().out.splitlines()
    assert lines[0].split() == ["setting", "raftpp", "raft"]
    assert ["algorithm.ratio", "token", "none"] in [line.split() for line in lines]
    row = next(line.split() for line in lines if line.startswith("late held-out accuracy"))
    assert row[-1] == "5"
    assert any("in late held-out accuracy" in line for line in lines)
    assert lines[-2:] == [str(tmp_path / "differences.html"), str(tmp_path / "differences.csv")]
    table = pd.read_csv(tmp_path / "differences.csv")
    assert set(zip(table["point"], table["against"], strict=True)) == {("raftpp", "raft")}


def test_a_table_at_another_budget_names_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    file = tmp_path / "table.csv"
    asked = ["--against", "raft", "--budget", "generated_tokens", "--csv", str(file)]
    assert compare(monkeypatch, f"{BUILT_IN_ARCHIVE}:positive_only", *asked) == 0
    assert capsys.readouterr().out.startswith("minus raft at equal generated tokens ")
    assert pd.read_csv(file)["endpoint"].str.endswith(" at equal generated tokens").all()
    assert compare(monkeypatch, f"{BUILT_IN_ARCHIVE}:positive_only", "--against", "raft", "--budget", "tokns") == 2
    assert "'tokns' must be one of" in capsys.readouterr().err


def test_the_details_have_the_numbers_of_the_short_form_and_each_change_of_one_part(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    sweep = f"{BUILT_IN_ARCHIVE}:positive_only"
    assert compare(monkeypatch, sweep) == 0
    lines = [" ".join(line.split()) for line in capsys.readouterr().out.splitlines()]
    brief = open_study(sweep).table().brief
    assert [text for text in (brief.answer.partition(";")[0], *brief.caveats) if text not in " ".join(lines)] == []
    for column in brief.select_columns("main", "training"):
        for row in brief.rows[1:]:
            text = column.cells[row.variant].text
            assert any(line.startswith(f"{row.variant} ") and f" {text}" in line for line in lines), text
    assert any(line.startswith("clip_ratio_high=0.28 raftpp_clip_higher") for line in lines)


def test_tables_fit_a_terminal(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    monkeypatch.setenv("FORCE_COLOR", "1")
    monkeypatch.setenv("COLUMNS", "80")
    assert compare(monkeypatch, str(BUILT_IN_ARCHIVE), "--at", "rollout.n=8") == 0
    printed = re.sub(r"\x1b\[[\d;]*m", "", capsys.readouterr().out)
    assert max(map(len, printed.splitlines())) <= 80
    assert "One part at a time" in printed


def test_one_name_puts_every_variant_beside_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    sweep = f"{BUILT_IN_ARCHIVE}:paper_ablation"
    found = open_study(sweep)
    file = tmp_path / "new" / "table.csv"
    assert compare(monkeypatch, sweep, "--against", "grpo", "--markdown", "--csv", str(file)) == 0
    lines = capsys.readouterr().out.splitlines()
    cells = [[cell.strip() for cell in line.split("|")[1:-1]] for line in lines if line.startswith("| ")]
    rows = {first: rest for first, *rest in cells[: [row[0] for row in cells].index("method")]}  # then come the sets
    assert set(rows) == {"minus grpo", *found.runs["variant"]}
    late = found.metrics.query("variant == 'grpo' and key == 'rollout/entropy' and step > 37.5")["value"]
    assert float(rows["grpo"][2]) == pytest.approx(late.mean(), abs=1e-3)
    alone = found.compare("reinforce", "grpo", "kl_late")
    assert rows["reinforce"][3].removesuffix(" *") == "\N{MULTIPLICATION SIGN}{:.2f} ({:.2f} to {:.2f})".format(
        *alone.ratio
    )
    assert lines[-1] == str(file)
    table = pd.read_csv(file).set_index(["endpoint", "of"])
    assert table.loc[(alone.endpoint, "reinforce"), ["effect", "low", "high"]].tolist() == pytest.approx(
        [alone.effect, alone.low, alone.high]
    )


@pytest.mark.parametrize(
    ("arguments", "line"),
    [
        (["--of", "grpo"], "grpo is compared with which variant? name it by --against"),
        (["--against", "grpi"], "sweep 'pair' has no variant 'grpi' (did you mean 'grpo'?)"),
        (["--of", "grpo", "--against", "grpo"], "grpo is compared with itself: name two variants"),
        (["--of", "grpi", "--against", "grpo"], "sweep 'pair' has no variant 'grpi' (did you mean 'grpo'?)"),
        (
            ["--csv", "x.csv"],
            "--csv writes the table of all variants: add --against VARIANT, and leave out --of and --require",
        ),
        (["--png"], "--png and --out are for the figure of two variants: name them by --of and --against"),
    ],
)
def test_wrong_input_is_one_line_and_writes_nothing(
    arguments: list[str],
    line: str,
    store: Store,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    assert compare(monkeypatch, "pair", *arguments, "--runs-dir", str(store.runs_dir)) == 2
    told = capsys.readouterr().err
    assert told.startswith(f"error: {line}")
    assert told.count("\n") == 1
    assert not (store.runs_dir / "compare").exists()


def test_what_a_variant_lacks_is_told(
    empty_store: Store, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    for variant, seed in (("grpo", 0), ("mine", 0), ("grpo", 1)):
        empty_store.trial("s", variant, seed, {keys.REWARD_ACCURACY: dict.fromkeys(range(1, 9), 0.5)})
    asked = ["s", "--of", "mine", "--against", "grpo", "--runs-dir", str(empty_store.runs_dir)]
    assert compare(monkeypatch, *asked) == 0
    told = capsys.readouterr().out
    assert "mine and grpo have equal settings." in told
    assert "1, 2" in told  # the runs of both sides
    assert (empty_store.runs_dir / "compare" / "s" / "mine-grpo" / "differences.html").is_file()


def test_where_no_two_differ_in_one_setting_each_is_put_beside_one(
    store: Store, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    assert compare(monkeypatch, "pair", "--runs-dir", str(store.runs_dir)) == 0
    told = capsys.readouterr().out
    assert told.startswith("minus grpo")
    assert "One part at a time" not in told


def test_one_variant_alone_is_compared_with_nothing(
    empty_store: Store, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    empty_store.trial("s", "grpo", 0, {keys.REWARD_ACCURACY: dict.fromkeys(range(1, 9), 0.5)})
    assert compare(monkeypatch, "s", "--runs-dir", str(empty_store.runs_dir)) == 2
    assert capsys.readouterr().err.startswith("error: it takes two variants, and all runs are of grpo")

"""Imported names that differ stay different, and stay text."""

import csv
import json
from pathlib import Path

import pytest

from minrl.analysis.figures.canvas import wrap_row_label
from minrl.analysis.figures.style import assign_series_styles
from minrl.analysis.measures.variant_names import resolve_variant_name
from tests.conftest import Minrl


def compared(minrl: Minrl, folder: Path, seeds: dict[str, range], *options: str):
    with (folder / "t.csv").open("w", newline="", encoding="utf-8") as file:
        rows = [(name, seed, 0.1 * n + seed / 97) for n, name in enumerate(seeds, 1) for seed in seeds[name]]
        csv.writer(file).writerows([("variant", "seed", "accuracy"), *(("grpo", s, s / 90) for s in range(6)), *rows])
    done = minrl("compare", str(folder / "t.csv"), "--against", "grpo", "--csv", str(folder / "out.csv"), *options)
    assert done.returncode == 0, done.stderr
    with (folder / "out.csv").open(newline="", encoding="utf-8") as file:
        return {row["of"].removeprefix("'") for row in csv.DictReader(file)}, done


@pytest.mark.parametrize(
    "names",
    [
        ("len<512", "len>512"),
        ("a-b", "a_b"),
        ("k*2", "k^2"),
        ("=a", "@a"),
        ("x" * 80 + "1", "x" * 80 + "2"),
        ("1.0", "1"),
    ],
)
def test_names_that_differ_are_different_variants(minrl: Minrl, tmp_path: Path, names: tuple[str, str]) -> None:
    assert compared(minrl, tmp_path, {names[0]: range(3), names[1]: range(3, 6)})[0] == set(names)


def test_letter_case_is_merged_with_a_warning_unless_both_have_a_seed(minrl: Minrl, tmp_path: Path) -> None:
    found, done = compared(minrl, tmp_path, {"rloo": range(4), "RLOO": range(4, 6)})
    assert (found, "'RLOO'" in done.stderr) == ({"rloo"}, True)
    assert compared(minrl, tmp_path, {"k": range(3), "K": range(3)})[0] == {"k", "K"}


def test_an_accent_is_one_letter_in_both_forms(minrl: Minrl, tmp_path: Path) -> None:
    assert compared(minrl, tmp_path, {"re\u0301gle": range(3), "r\xe9gle": range(3, 6)})[0] == {"r\xe9gle"}


def test_a_name_can_be_given_as_written_or_as_earlier_releases_showed_it() -> None:
    assert resolve_variant_name("pass_1", {"grpo", "pass@1"}) == "pass@1"
    assert resolve_variant_name("pass@1", {"grpo", "pass_1"}) == "pass_1"
    assert resolve_variant_name("len_512", {"len<512", "len>512"}) == "len_512"  # then reported as unknown


def test_names_stay_text_in_markdown_and_terminals(minrl: Minrl, tmp_path: Path) -> None:
    names = dict.fromkeys(("a|b", "<img src=x>", "a:b:c", "\x1b[31mred"), range(3))
    printed = compared(minrl, tmp_path, names, "--markdown")[1].stdout
    assert [text for text in ("a|b", "<img", "\x1b") if text in printed] == []
    assert [text for text in ("a\\|b", "&lt;img", "a:b:c") if text not in printed] == []


def test_names_stay_apart_and_intact_in_figures() -> None:
    assert len({look.name for look in assign_series_styles(["dr-grpo", "dr_grpo", "GRPO", "grpo"]).values()}) == 4
    assert "".join(wrap_row_label("a" * 15 + "&lt;%{y}")) == "a" * 15 + "&lt;%{y}"


@pytest.mark.parametrize(
    ("cells", "cause"),
    [
        ([""] * 6, "no run has a value"),
        (["nan"] * 6, "no run has a value"),
        (["0.1", "0.2", "#DIV/0!", "0.4", "0.5", "0.6"], "row 4 has accuracy '#DIV/0!'"),
        (["0.1", "0.2", "0.3", "0.4", "OOM", "OOM"], "row 6 has accuracy 'OOM'"),
    ],
)
def test_cells_that_give_no_value_are_named(minrl: Minrl, tmp_path: Path, cells: list[str], cause: str) -> None:
    rows = [f"{'ab'[n // 3]},{n % 3},{cell},0.{n * n},{('0.2', 'off')[n // 3]}" for n, cell in enumerate(cells)]
    (tmp_path / "t.csv").write_text("\n".join(["variant,seed,accuracy,reward,clip", *rows]))
    done = minrl("compare", str(tmp_path / "t.csv"), "--against", "a", "--details")
    (warning,) = [line for line in done.stderr.split("warning: ") if "accuracy" in line]
    assert (done.returncode, cause in " ".join(warning.split())) == (0, True)
    assert ("held-out accuracy" in done.stdout) is ("0.1" in cells)


def test_lists_in_a_table_are_text(minrl: Minrl, tmp_path: Path) -> None:
    rows = [{"variant": v, "seed": s, "accuracy": len(v) / 4, "tags": [v, s]} for v in ("a", "bb") for s in range(3)]
    (tmp_path / "t.json").write_text(json.dumps(rows))
    record = json.loads(minrl("compare", str(tmp_path / "t.json"), "--against", "a", "--json").stdout)
    assert [entry["difference"] for entry in record["comparisons"]] == [0.25]

"""Imported runs that failed stay in the study, and close the gate."""

import json
from math import nan
from pathlib import Path

import pytest

from minrl.api.opening import open_study
from tests.conftest import Minrl

GATE = ("--of", "new", "--against", "old", "--require", "accuracy >= -0.05")
OLD = [f"old,{seed},{0.6 + seed / 100}" for seed in range(5)]
NEW = [f"new,{seed},{0.61 + seed / 90}" for seed in range(5)]


def gate(minrl: Minrl, folder: Path, rows: list[str], *options: str, head: str = "variant,seed,accuracy"):
    (folder / "s.csv").write_text("\n".join([head, *rows]))
    return minrl("compare", str(folder / "s.csv"), *GATE, *options)


@pytest.mark.parametrize("cell", ["nan", "NaN", "", "inf", "-", "null"])
def test_a_score_that_is_no_number_fails_the_gate(minrl: Minrl, tmp_path: Path, cell: str) -> None:
    assert gate(minrl, tmp_path, [*OLD, *NEW]).returncode == 0
    done = gate(minrl, tmp_path, [*OLD, *NEW[:3], f"new,3,{cell}", f"new,4,{cell}"], "--expect-runs", "5")
    assert (done.returncode, "new seeds 3-4" in done.stdout) == (3, True)


def test_a_variant_without_any_number_fails_the_gate_and_keeps_its_row(minrl: Minrl, tmp_path: Path) -> None:
    others = [row.replace("new", "other") for row in NEW]
    assert gate(minrl, tmp_path, [*OLD, *others, *(f"new,{seed},nan" for seed in range(5))]).returncode == 3
    table = minrl("compare", str(tmp_path / "s.csv"), "--against", "old", "--details").stdout
    assert ["new", "-", "5", "without", "a", "value"] in [line.split() for line in table.splitlines()]


def test_missing_run_fails_the_gate_by_the_run_count(minrl: Minrl, tmp_path: Path) -> None:
    rows = [*OLD[:4], *NEW[:4]]
    assert [gate(minrl, tmp_path, rows, "--expect-runs", n).returncode for n in "453"] == [0, 3, 2]


@pytest.mark.parametrize(("column", "state"), [("State", "crashed"), ("status", "Killed"), ("state", "diverged")])
def test_the_score_of_a_run_that_did_not_finish_fails_the_gate(minrl: Minrl, tmp_path: Path, column, state) -> None:
    rows = [f"{row},{state if row == NEW[2] else 'finished'}" for row in (*OLD, *NEW)]
    done = gate(minrl, tmp_path, rows, head=f"variant,seed,accuracy,{column}")
    assert (done.returncode, "new seed 2" in done.stdout) == (3, True)


def test_nan_in_a_table_with_a_column_for_each_seed_is_a_failed_run(minrl: Minrl, tmp_path: Path) -> None:
    header = ",".join(["variant", *(f"seed {seed}" for seed in range(5))])
    (tmp_path / "s.csv").write_text(header + "\nold,.6,.61,.62,.6,.6\nnew,.7,.72,.72,nan,\n")
    table = minrl("compare", str(tmp_path / "s.csv"), "--against", "old", "--details").stdout
    [row] = [line for line in table.splitlines() if line.startswith("new")]
    assert ("1 without a value, 1 not run" in row, "*" in row) == (True, False)


def imported(minrl: Minrl, folder: Path, changed):
    """The conditions of the runs of `new`. changed: gets variant, seed and a row, and returns what replaces in it."""
    (folder / "logs").mkdir()
    for variant in ("old", "new"):
        for seed in range(3):
            rows = [
                {"step": n, "accuracy": 0.5 + n / 99 + seed / 97, "loss": 0.1, "grad_norm": 1.0} for n in range(1, 21)
            ]
            lines = [json.dumps(row | changed(variant, seed, row["step"])) for row in rows]
            (folder / "logs" / f"{variant}-s{seed}.jsonl").write_text("\n".join(lines))
    assert minrl("import", str(folder / "logs"), "--name", "study").returncode == 0
    runs = open_study("study", folder / "runs").compare("new", "old").runs
    return runs.loc[runs["variant"] == "new", "condition"].tolist()


@pytest.mark.parametrize(
    ("key", "steps", "condition"),
    [
        ("loss", range(15, 21), "diverged"),
        ("grad_norm", range(15, 21), "diverged"),
        ("loss", range(21), "diverged"),
        ("accuracy", [20], "ended early"),
        ("grad_norm", [20], "complete"),  # a single overflow
        ("loss", [3, 4, 20], "complete"),  # it has recovered before
    ],
)
def test_a_metric_that_turns_nan_marks_its_run(minrl: Minrl, tmp_path: Path, key, steps, condition) -> None:
    def changed(variant: str, seed: int, step: int):
        return {key: nan} if (variant, seed) == ("new", 1) and step in steps else {}

    assert imported(minrl, tmp_path, changed) == ["complete", condition, "complete"]


def test_a_metric_that_all_runs_lack_at_their_end_is_no_divergence(minrl: Minrl, tmp_path: Path) -> None:
    assert imported(minrl, tmp_path, lambda _, __, step: {"loss": None} if step == 20 else {}) == ["complete"] * 3

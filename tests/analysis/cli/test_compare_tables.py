"""`minrl compare` on tables of scores, and its requirements."""

from pathlib import Path

import pytest

from tests.conftest import Minrl

DATA = Path(__file__).parents[2] / "analysis" / "imports" / "data"
SCORES = str(DATA / "final_scores.csv")


def test_a_table_of_final_scores_is_compared_by_seed(minrl: Minrl) -> None:
    asked = ("--variant", "variant", "--seed", "seed", "--metric", "accuracy", "--against", "grpo")
    done = minrl("compare", SCORES, *asked, "--details")
    assert done.returncode == 0, done.stderr
    rows = [line.split() for line in done.stdout.splitlines()]
    assert ["minus", "grpo", "held-out", "accuracy,", "points"] in rows
    assert ["grpo", "64.5%"] in rows
    assert ["raftpp", "-3.5", "\N{PLUS-MINUS SIGN}", "4.5"] in rows


def test_a_table_without_settings_is_compared_with_grpo(minrl: Minrl) -> None:
    done = minrl("compare", SCORES, "--details")
    assert done.returncode == 0, done.stderr
    assert "\nminus grpo" in done.stdout


@pytest.mark.parametrize(
    ("of", "required", "code", "says"),
    [
        ("raftpp", "accuracy >= -0.1", 0, "shown"),
        ("reinforce", "accuracy >= -0.05", 3, "the opposite is shown"),
        ("raftpp", "accuracy >= -0.04", 4, "new seeds of raftpp and grpo would give"),
        ("reinforce", "accuracy <= 0", 0, "shown"),
    ],
)
def test_a_requirement_ends_with_its_answer_as_exit_code(
    minrl: Minrl, of: str, required: str, code: int, says: str
) -> None:
    done = minrl("compare", SCORES, "--of", of, "--against", "grpo", "--require", required)
    assert done.returncode == code, done.stderr
    assert says in done.stdout


@pytest.mark.parametrize(
    ("arguments", "says"),
    [
        (("--against", "grpo", "--require", "accuracy > 0"), "must be METRIC >= NUMBER"),
        (("--against", "grpo", "--require", "accuracy >= 0"), "name it with --of (raftpp, reinforce)"),
        (("--require", "accuracy >= 0"), "name it with --against"),
        (("--metric", "acuracy", "--against", "grpo"), "did you mean 'accuracy'"),
        (("--seed", "sed", "--against", "grpo"), "--seed sed: no such column or parameter (did you mean 'seed'?)"),
        (("--against", "gpro"), "did you mean 'grpo'"),
    ],
)
def test_what_cannot_be_compared_is_reported_in_a_line(minrl: Minrl, arguments: tuple[str, ...], says: str) -> None:
    done = minrl("compare", SCORES, *arguments)
    assert done.returncode == 2
    assert says in done.stderr
    assert len(done.stderr.strip().splitlines()) == 1


def test_a_variant_that_is_not_compared_does_not_choose_the_unit(minrl: Minrl, tmp_path: Path) -> None:
    rows = [f"{name},{seed},{score + seed / 100}" for name, score in (("a", 0.4), ("b", 0.45)) for seed in range(3)]
    (tmp_path / "scores.csv").write_text("\n".join(["variant,seed,accuracy", *rows, "Total,6,2.61"]))
    done = minrl("compare", str(tmp_path / "scores.csv"), "--against", "a")
    assert "points above a (41.0%)" in done.stdout
    assert ["b", "+5.0"] in [line.split()[:2] for line in done.stdout.splitlines()]

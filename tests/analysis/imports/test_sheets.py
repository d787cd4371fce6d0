"""Tables of results, as people write them, give the right headline or name the doubt. Their values are made up."""

import pytest

from minrl import ConfigError, open_study
from minrl.analysis.claims.claims_file import load_claims
from minrl.analysis.claims.evaluate import evaluate_claims_with_advice
from tests.analysis.imports.reading import read_and_describe
from tests.analysis.imports.test_layouts import PAIRED, RUNS, STEPS, csv, lines, write


def write_sheet(folder, columns, unit=1):
    """columns: the values of grpo and dapo, by name. Each run gets a little noise, which is 0 in the mean."""
    rows = [
        {"method": variant, "seed": seed}
        | {name: round(pair[side] + unit * (seed - 1) * (side + 1) / 1000, 4) for name, pair in columns.items()}
        for side, variant in enumerate(("grpo", "dapo"))
        for seed in range(3)
    ]
    return write(folder / "logs", {"results.csv": csv(rows)})


def read_brief(folder):
    return " ".join(str(open_study(folder).table().brief).split())


@pytest.mark.parametrize("names", [("GSM8K", "MATH500"), ("gsm8k_acc", "math500_acc"), ("GSM8K (%)", "MATH (0-shot)")])
def test_a_mean_of_shares_and_percentages_is_not_compared(tmp_path, names):
    folder = write_sheet(tmp_path, dict(zip(names, [(50, 53), (0.5, 0.44)], strict=True)))
    brief = read_brief(folder)
    assert f"cannot be compared with grpo, because {names[1]} (up to 0.501) looks like a share" in brief
    assert not open_study(folder).require("accuracy >= 0", of="dapo", against="grpo")


@pytest.mark.parametrize(("name", "unit"), [("AIME24", 100), ("AIME24 (%)", 1)])
def test_low_percentages_are_no_shares(tmp_path, name, unit):
    brief = read_brief(write_sheet(tmp_path, {"GSM8K": (50, 53), name: (0.3, 0.5)}, unit))
    assert "higher than grpo by 1.6 points" in brief


@pytest.mark.parametrize(
    "names",
    [
        ("GSM8K (5-shot)", "MATH-500 (0-shot)", "AIME24 (avg@32)"),
        ("GSM8K", "MATH-500", "AIME24 avg@32"),
        ("gsm8k_pass@1", "math500_pass@1", "aime24_mean@32"),
        ("GSM8K [8-shot, CoT]", "MATH500 Acc.", "AIME24 (%)"),
    ],
)
def test_the_mean_has_all_benchmarks_however_they_were_evaluated(tmp_path, names):
    columns = dict(zip(names, [(80, 83), (50, 53), (11, 17)], strict=True)) | {"Avg.": (47, 51)}
    folder = write_sheet(tmp_path, columns, 100)
    assert not read_and_describe(folder).doubts
    assert open_study(folder).compare("dapo", "grpo").effect == pytest.approx(4)


@pytest.mark.parametrize(
    ("columns", "question"),
    [
        (("GSM8K (0-shot)", "GSM8K (5-shot)", "AIME24 (avg@32)"), r"but not GSM8K \(0-shot\), GSM8K \(5-shot\)"),
        (("GSM8K pass@1", "MATH500 pass@1", "AIME24 pass@8"), "but not AIME24 pass@8"),
        (("GSM8K", "MATH500", "OurBench"), r"but Avg\. is the mean of other columns"),
    ],
)
def test_a_headline_without_some_benchmarks_is_a_draft(tmp_path, columns, question):
    values = dict(zip(columns, [(80, 83), (50, 53), (11, 17)], strict=True)) | {"Avg.": (47, 51)}
    study = open_study(write_sheet(tmp_path, values, 100))
    with pytest.raises(ConfigError, match=question):
        study.require("accuracy >= 0", of="dapo", against="grpo")
    assert study.require("Avg. >= 0", of="dapo", against="grpo")


def write_graded(folder, column, right, wrong):
    files = {
        f"{variant}_seed{seed}.csv": csv(
            {"question_id": n, "level": n % 5 + 1, column: right if n < 20 * value else wrong} for n in range(20)
        )
        for variant, seed, value in RUNS
    }
    return write(folder / "logs", files)


@pytest.mark.parametrize(
    "graded", [("correct", "yes", "no"), ("Is correct?", "Y", "N"), ("passed", "PASS", "FAIL"), ("score", "✓", "✗")]
)
def test_words_for_right_and_wrong_are_results(tmp_path, graded):
    folder = write_graded(tmp_path, *graded)
    assert not read_and_describe(folder).doubts
    assert open_study(folder).compare("dapo", "grpo").effect == pytest.approx(PAIRED[0])


@pytest.mark.parametrize("graded", [("correct", "yes", "partly"), ("verdict", "yes", "no")])
def test_other_words_give_a_draft_that_a_study_file_answers(tmp_path, graded):
    column, _, wrong = graded
    folder = write_graded(tmp_path, *graded)
    assert f"Draft: the column {column} has words" in read_brief(folder)
    stated = f"""
        files: "{{variant}}_seed{{seed}}.csv"
        problem: question_id
        rename: {{{column}: {{"{wrong}": 0}}}}
        metrics: {{accuracy: {column}}}
    """
    study = open_study(write(folder, {"study.yaml": stated}) / "study.yaml")
    assert study.compare("dapo", "grpo").effect == pytest.approx(PAIRED[0])


def test_yes_and_no_of_a_setting_are_no_metric(tmp_path):
    rows = [{"method": v, "seed": s, "keep_all_correct": "no" if v == "dapo" else "yes", "f1": x} for v, s, x in RUNS]
    assert set(open_study(write(tmp_path, {"results.csv": csv(rows)})).metrics["key"]) == {"f1"}


def test_several_held_out_sets_of_verl_are_no_draft(tmp_path):
    names = ("openai/gsm8k/acc/mean@1", "aime24/acc/mean@32", "aime24/acc/best@32/mean")
    files = {
        f"{variant}-s{seed}.jsonl": lines(
            {"step": step, "data": {f"val-core/{name}": value for name in names}} for step in STEPS
        )
        for variant, seed, value in RUNS
    }
    reading = read_and_describe(write(tmp_path / "logs", files))
    assert not reading.doubts
    assert any("headline: the mean over aime24, openai/gsm8k " in line for line in reading.lines)


CLAIMS = """
relevant:
  ENDPOINT: {difference: MARGIN, because: it matters}
claims:
  - statement: DAPO is better.
    tests: [{endpoint: ENDPOINT, of: dapo, against: grpo, test: superiority, direction: greater}]
  - statement: Both are alike.
    tests: [{endpoint: ENDPOINT, of: dapo, against: grpo, test: equivalence}]
"""


def claim(folder, endpoint="score", margin=0.01):
    file = folder.parent / "claims.yaml"
    file.write_text(CLAIMS.replace("ENDPOINT", endpoint).replace("MARGIN", str(margin)))
    return evaluate_claims_with_advice([read_and_describe(folder).study.runs()], load_claims(file))


@pytest.mark.parametrize(
    ("names", "unit", "endpoint"),
    [
        (["accuracy"], 100, "score"),
        (["GSM8K", "MATH500"], 100, "steady_score"),
        (["gsm8k_acc", "math500_acc"], 1, "end_score"),
        (["score"], 1, "score"),
    ],
)
def test_a_claim_on_the_score_tests_the_headline_with_a_margin_in_shares(tmp_path, names, unit, endpoint):
    folder = write_sheet(tmp_path, dict.fromkeys(names, (0.5 * unit, 0.53 * unit)), unit)
    better, alike = claim(folder, endpoint)
    assert better.deciding.effect == pytest.approx(open_study(folder).compare("dapo", "grpo").effect)
    assert [str(verdict.status) for verdict in (better, claim(folder, endpoint, 0.05)[1])] == ["supported"] * 2
    assert str(alike.status) != "supported"


@pytest.mark.parametrize("name", ["train_accuracy", "loss", "score"])
def test_a_claim_on_the_score_tests_no_other_kind_of_metric(tmp_path, name):
    assert not claim(write_sheet(tmp_path, {name: (5, 7)}))[0].deciding.measured

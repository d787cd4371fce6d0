"""The authors' version of NuminaMath, downloaded copies of benchmarks, and rows that must not end a preparation."""

import pytest

from minrl.core.errors import ConfigError
from minrl.trainer.data.prepare.prepare import PrepareRequest, prepare_dataset
from minrl.trainer.data.prepared import read_prepared_dataset
from tests.small_model import write_rows

SUMS = [{"problem": f"What is {n} + 3?", "answer": str(n + 3)} for n in range(60)]


@pytest.fixture
def prepare_rows(tmp_path):
    def run(name, rows):
        return prepare_dataset(
            PrepareRequest(name, str(write_rows(tmp_path / "rows.jsonl", rows)), tmp_path / "set", processes=1)
        )

    return run


@pytest.mark.usefixtures("checked_here")
def test_any_order_gives_the_same_file_with_the_published_spaces(prepare_rows, tmp_path):
    twins = [{"problem": "Halve 1.", "answer": "0.5"}, {"problem": "Halve 1.", "answer": "1/2"}]
    rows = [*SUMS, *twins, {"problem": "\nDouble 2. ", "answer": "4"}]
    first, second = prepare_rows("numina_authors", rows), prepare_rows("numina_math", rows[::-1])
    assert (second["set"], second["problems"], second["sha256"]) == ("numina_authors", 62, first["sha256"])
    assert "\nDouble 2. " in [problem.prompt for problem in read_prepared_dataset(tmp_path / "set")]


def test_the_other_version_is_not_taken_for_the_authors(prepare_rows):
    with pytest.raises(ConfigError, match="needs a column answer"):
        prepare_rows("numina_authors", [{"problem": "1 + 1?", "solution": r"\boxed{2}", "source": "a"}])


@pytest.mark.long
def test_a_malformed_row_does_not_stop_the_preparation(prepare_rows):
    usable = [r"\{x|x=3\}", "(x=3)"]
    unusable = ["$" * 100_000 + "x$y", {"a": 1}, "9^{9^{9^{9}}}"]
    rows = [{"problem": f"Solve {n}.", "answer": answer} for n, answer in enumerate(usable + unusable)]
    rows += [{"problem": question, "answer": "1"} for question in ("a" + " " * 100_000 + "?", '{"a":1,[]:2}', [1])]
    counts = prepare_rows("numina_authors", SUMS + rows)["counts"]
    assert (counts["kept"], counts["unparsable_gold"], counts["no_question"]) == (64, 3, 1)


def test_a_benchmark_loses_no_row_with_a_wrong_type(prepare_rows):
    with pytest.raises(ConfigError, match="row 61: dict instead of a text"):
        prepare_rows("math500", [*SUMS, {"problem": "Which?", "answer": {"a": 1}}])


@pytest.mark.parametrize(
    ("name", "wanted", "other"),
    [
        ("olympiad_bench", "all/OE_TO_maths_en_COMP/part", "all/OE_MM_maths_en_COMP/part"),
        ("olympiad_bench", "OE_TO_maths_en_COMP", "OE_TO_physics_en_COMP"),
        ("gsm8k", "main/train-00000", "socratic/train-00000"),
    ],
)
def test_a_downloaded_repository_gives_the_same_subset_as_the_hub(tmp_path, name, wanted, other):
    for file in (wanted, other):
        write_rows(tmp_path / "copy" / f"{file}.jsonl", [{"question": file, "final_answer": "1", "answer": "#### 1"}])
    prepare_dataset(PrepareRequest(name, str(tmp_path / "copy"), tmp_path / "set"))
    assert [problem.prompt for problem in read_prepared_dataset(tmp_path / "set")] == [wanted]

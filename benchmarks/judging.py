"""Measures how often the answer checker is wrong, compared with Math-Verify, and prints tables in Markdown.

    python benchmarks/judging.py table              the model-labelled judgements, by kind
    python benchmarks/judging.py sets FOLDER ...    prepared sets: each reference in its other forms, and near misses

Math-Verify is used as in most recipes: its `parse` for the reference and for the answer in a box, then its `verify`,
with default settings. An error is a right answer that is rejected, or a wrong one that is rewarded.
"""

import csv
import logging
import sys
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path

from minrl.core.rollout import Verdict
from minrl.core.text_table import Cell, TextTable
from minrl.trainer.data.cleaning.reference_checker import read_checker_versions
from minrl.trainer.data.prepared import read_answer_type, read_prepared_dataset
from minrl.trainer.rewards.answers import Expects, Reference
from minrl.trainer.rewards.answers.forms import make_equivalent_forms, make_near_misses
from minrl.trainer.rewards.answers.pool import CheckerPool

JUDGEMENTS = Path(__file__).parents[1] / "tests" / "trainer" / "rewards" / "answers" / "judgements.csv"


@dataclass(frozen=True)
class LabelledAnswer:
    kind: str
    reference: Reference
    answer: str
    right: bool


def read_labelled_answers() -> list[LabelledAnswer]:
    with JUDGEMENTS.open() as file:
        return [
            LabelledAnswer(
                row["kind"],
                Reference(row["reference"], Expects(row["expects"])),
                row["answer"],
                row["verdict"] == "right",
            )
            for row in csv.DictReader(file)
        ]


def generate_labelled_answers(folders: Iterable[Path]) -> list[LabelledAnswer]:
    cases: list[LabelledAnswer] = []
    for folder in folders:
        expects = Expects(read_answer_type(folder))
        for row in read_prepared_dataset(folder):
            reference = Reference(row.answer, expects)
            cases += [LabelledAnswer(folder.name, reference, text, True) for text in make_equivalent_forms(reference)]
            cases += [LabelledAnswer(folder.name, reference, text, False) for text in make_near_misses(reference)]
    return cases


def grade_with_minrl(cases: Sequence[LabelledAnswer]) -> list[bool]:
    with CheckerPool(2, time_limit_s=10.0) as pool:
        verdicts = pool.check([(case.reference, case.answer) for case in cases])
    return [verdict is Verdict.correct for verdict in verdicts]


def grade_with_math_verify(case: LabelledAnswer) -> bool:
    from math_verify import parse, verify

    reference, answer = (parse(rf"\boxed{{{text}}}") for text in (case.reference.text, case.answer))
    return bool(verify(reference, answer))


def print_error_table(cases: Sequence[LabelledAnswer], ours: Sequence[bool], theirs: Sequence[bool]) -> None:
    head = ["", "right", "rejected", "rejected by Math-Verify", "wrong", "rewarded", "rewarded by Math-Verify"]
    lines: list[list[Cell]] = []
    for kind in [*dict.fromkeys(case.kind for case in cases), "all"]:
        rows = [index for index, case in enumerate(cases) if kind in (case.kind, "all")]
        right, wrong = ([index for index in rows if cases[index].right is truth] for truth in (True, False))
        rejected = [sum(not accepted[index] for index in right) for accepted in (ours, theirs)]
        rewarded = [sum(accepted[index] for index in wrong) for accepted in (ours, theirs)]
        lines.append([kind, len(right), *rejected, len(wrong), *rewarded])
    print(TextTable(head, lines, "lr").markdown())


def main() -> None:
    logging.disable(logging.CRITICAL)
    if sys.argv[1:2] not in (["table"], ["sets"]):
        sys.exit(__doc__)
    cases = (
        read_labelled_answers()
        if sys.argv[1] == "table"
        else generate_labelled_answers(Path(folder) for folder in sys.argv[2:])
    )
    print_error_table(cases, grade_with_minrl(cases), [grade_with_math_verify(case) for case in cases])
    print("\n" + ", ".join(f"{package} {version}" for package, version in read_checker_versions().items()))


if __name__ == "__main__":
    main()

"""How often each problem was solved."""

from pathlib import Path

import pyarrow.parquet as pq

from minrl.core.rollout import Group, Problem, Rollout, Verdict
from minrl.records.solve_counts import write_solve_counts


def test_file_has_one_row_per_problem(tmp_path: Path) -> None:
    groups = []
    for name, verdicts in (("1+2", (Verdict.correct, Verdict.wrong)), ("9+9", (Verdict.unparsable, Verdict.timed_out))):
        problem = Problem(name, f"{name}=", "3", "within_reach", "sum2")
        rollouts = tuple(Rollout(problem, i, (1,), (2,), "3", "stop") for i in range(2))
        groups.append(Group(problem, rollouts, verdicts))
    write_solve_counts(tmp_path / "eval" / "step_10.parquet", groups)
    both = {"split_set": "within_reach", "difficulty": "sum2"}
    assert pq.read_table(tmp_path / "eval" / "step_10.parquet").to_pylist() == [
        {"problem_id": "1+2", "correct": 1, "responses": 2, "outcomes": "10"} | both,
        {"problem_id": "9+9", "correct": 0, "responses": 2, "outcomes": "00"} | both,
    ]

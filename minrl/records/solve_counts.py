"""How often each held-out problem was solved in an evaluation, as Parquet: one row per problem, in their order."""

from collections.abc import Sequence
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq

from minrl.core.files import atomic_path
from minrl.core.rollout import Group, Verdict

SCHEMA = pa.schema(
    [
        ("problem_id", pa.string()),
        ("split_set", pa.string()),
        ("difficulty", pa.string()),
        ("correct", pa.int32()),  # number of correct responses
        ("responses", pa.int32()),
        ("outcomes", pa.string()),  # one character per response, in sample order: 1 if correct, else 0
    ]
)


def write_solve_counts(path: Path, groups: Sequence[Group]) -> None:
    """Writes the file atomically.

    It keeps single outcomes, not only their counts. Variants with the same seed sample with the same random numbers, so
    the noise of their difference depends on the single outcomes.
    """
    problems = [group.problem for group in groups]
    columns = {
        "problem_id": [problem.id for problem in problems],
        "split_set": [problem.split_set for problem in problems],
        "difficulty": [problem.difficulty for problem in problems],
        "correct": [group.num_correct for group in groups],
        "responses": [len(group.verdicts) for group in groups],
        "outcomes": ["".join(str(int(verdict is Verdict.correct)) for verdict in group.verdicts) for group in groups],
    }
    write_solve_count_table(path, pa.table(columns, schema=SCHEMA))


def write_solve_count_table(path: Path, table: pa.Table) -> None:
    """Writes rows with `SCHEMA` atomically."""
    with atomic_path(path) as temporary:
        pq.write_table(table, temporary, compression="zstd", write_page_checksum=True)

"""Responses as Parquet files: of the held-out curve with the numbers of every token, of training, and of benchmarks."""

import json
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pyarrow as pa
import pyarrow.parquet as pq

from minrl.core import keys
from minrl.core.errors import first_error_line, make_damaged_error
from minrl.core.files import atomic_path
from minrl.core.rollout import Problem

EARLIER_MESSAGES_COLUMN, TURNS_COLUMN = "earlier_messages", "turns"


@dataclass(frozen=True, slots=True)
class SampleRow:
    """One response of a group.

    - `token_ids`, `logprobs`, `entropies` (in nats), `pieces`, `ref_logprobs`: one entry per response token
    - `kept`, `advantage`: what the trial's algorithm would make of the group. The advantage is None for a response that
      the algorithm rejected. With a critic it is the reward, before the critic's values are subtracted. With DPO it is
      1 for the chosen response of a pair and -1 for the rejected one.
    - `score`: None if the task does not grade
    - `pieces`: the text that each token adds (`trainer.models.token_texts`)
    - `ref_logprobs`: log-probabilities under the base model. Files of earlier versions lack these and `pieces`.
    - `parts`: the named parts of the score. In the file, each is a column, like `score_judge`.
    - `earlier_messages`: the messages before `prompt`, as JSON. The file has this column only if a row has any.
    - `turns`: an episode's turns as JSON (`trainer.sampling.multi_turn.metrics`), in the same way. `response` is its
      last message.
    """

    step: int
    problem_id: str
    sample_index: int
    prompt: str
    response: str
    answer: str
    verdict: str
    reward: float
    advantage: float | None
    kept: bool
    token_ids: tuple[int, ...]
    logprobs: tuple[float, ...]
    entropies: tuple[float, ...]
    finish_reason: str
    score: float | None = None
    pieces: tuple[str, ...] = ()
    ref_logprobs: tuple[float, ...] = ()
    parts: Mapping[str, float] = field(default_factory=dict)
    earlier_messages: str | None = None
    turns: str | None = None


@dataclass(frozen=True, slots=True)
class GroupRow:
    """One response of a training step. Its fields are those of `SampleRow`, except:

    - `reward`: the newest that `Step.assign` or `Step.update` got. `verdict` and `score` stay the grader's.
    - `kept`: whether an update has trained on it. Otherwise it has no advantages.
    - `advantage`, `advantage_min`, `advantage_max`: the mean and the extremes over its tokens, in its last update
    - `tokens`: the number of its sampled tokens
    - `token_weights`: each token's weight in the step's updates (`trainer.engines.token_weights`). Files of earlier
      versions lack these and `pieces`.
    - `token_ratios`: each token's probability just before its last update, divided by that when it was sampled. Empty
      if the response needed no pass, or the loss no old log-probabilities. Files of earlier versions lack these.
    """

    step: int
    problem_id: str
    sample_index: int
    prompt: str
    response: str
    answer: str
    verdict: str
    reward: float
    advantage: float | None
    advantage_min: float | None
    advantage_max: float | None
    kept: bool
    tokens: int
    finish_reason: str
    score: float | None = None
    token_weights: tuple[float, ...] = ()
    token_ratios: tuple[float, ...] = ()
    pieces: tuple[str, ...] = ()
    parts: Mapping[str, float] = field(default_factory=dict)
    earlier_messages: str | None = None
    turns: str | None = None


@dataclass(frozen=True, slots=True)
class ResponseRow:
    """One response of an evaluation after training. Its fields are those of `GroupRow`, and:

    - `weights`: "averaged" or "last" for those that give the trial's result, and "base" for its base model
    - `greedy`: whether it was decoded greedily
    - `benchmark`: the one that has the problem
    """

    weights: str
    greedy: bool
    benchmark: str
    problem_id: str
    sample_index: int
    prompt: str
    response: str
    answer: str
    verdict: str
    tokens: int
    finish_reason: str
    score: float | None = None
    parts: Mapping[str, float] = field(default_factory=dict)
    earlier_messages: str | None = None
    turns: str | None = None


def earlier_messages_json(problem: Problem) -> str | None:
    """The system message and the earlier turns of a problem, as a JSON list of messages; None if it has neither."""
    before = problem.messages[:-1]
    return json.dumps(before, ensure_ascii=False) if before else None


SCHEMA = pa.schema(
    [
        ("step", pa.int32()),
        ("problem_id", pa.string()),
        ("sample_index", pa.int32()),
        ("prompt", pa.string()),
        ("response", pa.string()),
        ("answer", pa.string()),
        ("verdict", pa.string()),
        ("reward", pa.float32()),
        ("advantage", pa.float32()),
        ("kept", pa.bool_()),
        ("token_ids", pa.list_(pa.int32())),
        ("logprobs", pa.list_(pa.float32())),
        ("entropies", pa.list_(pa.float32())),
        ("finish_reason", pa.string()),
        ("score", pa.float32()),
        ("pieces", pa.list_(pa.string())),
        ("ref_logprobs", pa.list_(pa.float32())),
    ]
)


TOKEN_COLUMNS = ("token_ids", "logprobs", "entropies", "pieces", "ref_logprobs")
OPTIONAL_TOKEN_COLUMNS = TOKEN_COLUMNS[3:]  # a row may lack them
GROUP_SCHEMA = pa.schema(
    [
        *(column for column in SCHEMA if column.name not in TOKEN_COLUMNS),
        ("advantage_min", pa.float32()),
        ("advantage_max", pa.float32()),
        ("tokens", pa.int32()),
        ("token_weights", pa.list_(pa.float32())),
        ("token_ratios", pa.list_(pa.float32())),
        SCHEMA.field("pieces"),
    ]
)
RESPONSE_SCHEMA = pa.schema(
    [
        ("weights", pa.string()),
        ("greedy", pa.bool_()),
        ("benchmark", pa.string()),
        *(column for column in GROUP_SCHEMA if column.name in ResponseRow.__dataclass_fields__),
    ]
)
type AnyRow = SampleRow | GroupRow | ResponseRow


def write_samples(path: Path, rows: Iterable[SampleRow]) -> None:
    """Writes the rows atomically and in order. Raises ValueError if the token columns of a row differ in length."""
    rows = list(rows)
    for row in rows:
        lengths = {
            name: len(getattr(row, name))
            for name in TOKEN_COLUMNS
            if name not in OPTIONAL_TOKEN_COLUMNS or getattr(row, name)
        }
        if len(set(lengths.values())) > 1:
            details = ", ".join(f"{length} {name}" for name, length in lengths.items())
            raise ValueError(f"{row.problem_id}, sample {row.sample_index}: {details}")
    with atomic_path(path) as temporary:
        pq.write_table(_build_table(rows, SCHEMA), temporary, compression="zstd", write_page_checksum=True)


def write_groups(path: Path, rows: Sequence[GroupRow]) -> None:
    """Writes the rows atomically and in order. Each step has such a file, so it has no optional metadata."""
    with atomic_path(path) as temporary:
        pq.write_table(
            _build_table(rows, GROUP_SCHEMA),
            temporary,
            compression="zstd",
            write_page_checksum=True,
            use_dictionary=False,
            write_statistics=False,
            store_schema=False,
        )


def write_responses(path: Path, rows: Sequence[ResponseRow]) -> None:
    """Writes the rows atomically and in order."""
    with atomic_path(path) as temporary:
        pq.write_table(_build_table(rows, RESPONSE_SCHEMA), temporary, compression="zstd", write_page_checksum=True)


def _build_table(rows: Sequence[AnyRow], schema: pa.Schema) -> pa.Table:
    table = pa.table({name: _list_values(rows, name) for name in schema.names}, schema=schema)
    for name in (EARLIER_MESSAGES_COLUMN, TURNS_COLUMN):
        if any(texts := _list_values(rows, name)):
            table = table.append_column(name, pa.array(texts, pa.string()))
    for name in dict.fromkeys(name for row in rows for name in row.parts):
        table = table.append_column(keys.PART + name, pa.array([row.parts.get(name) for row in rows], pa.float32()))
    return table


def _list_values(rows: Sequence[AnyRow], name: str) -> list[object]:
    """A column. Custom code can produce half of a character, which Parquet cannot hold."""
    values = (getattr(row, name) for row in rows)
    return [value.encode(errors="replace").decode() if isinstance(value, str) else value for value in values]


def read_parquet_rows(path: Path, columns: Sequence[str] | None = None) -> list[dict[str, Any]]:
    """The rows of one file as dictionaries, with all columns or only `columns`. Raises `DamagedError`.

    Floating-point numbers have float32 precision.
    """
    try:
        # partitioning=None: a folder name like key=value must not become a column.
        table = pq.read_table(path, columns=columns, partitioning=None, page_checksum_verification=True)
        return list(table.to_pylist())
    except (pa.ArrowException, OSError) as error:
        if isinstance(error, FileNotFoundError) or getattr(error, "errno", None):  # a failed read is no corruption
            raise
        raise make_damaged_error(path, first_error_line(error)) from error

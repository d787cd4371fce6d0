"""Prepares a published data set: reads, filters and writes it. Nothing is written before everything has been read."""

from __future__ import annotations

import hashlib
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import Any

from minrl.core.errors import ConfigError
from minrl.core.files import local_path
from minrl.core.former import hint
from minrl.trainer.answers.pool import CheckerPool, require_math_verify
from minrl.trainer.config.hub import is_cached, is_hub_name, why_not_on_hub
from minrl.trainer.policy.prompts import encode_prompt
from minrl.trainer.prepare.rows import Reading, Unusable, choose_columns, problem_of
from minrl.trainer.prepare.sets import NOT_OWN, OWN, DataSet, OwnColumns, data_set
from minrl.trainer.prepare.sources import Source, open_source
from minrl.trainer.rollout import Problem
from minrl.trainer.tasks.cleaning.counts import MOST_LOST, Counts, Ledger
from minrl.trainer.tasks.cleaning.filters import cleaned, frequent_words, not_too_long, whole_text, without_overlap
from minrl.trainer.tasks.cleaning.judge import MOST_SLOW, Judge, OnProgress, versions
from minrl.trainer.tasks.data_files import is_raw, read_data_file
from minrl.trainer.tasks.layouts import mostly_decimal_commas, report_total
from minrl.trainer.tasks.math import INSTRUCTION
from minrl.trainer.tasks.prepared import (
    MANIFEST,
    NUMBER,
    PROBLEMS,
    PreparedProblem,
    read_manifest,
    read_prepared,
    sha256_of,
    write_prepared,
)

OnRow = Callable[[Counts], None]  # called after every row


@dataclass(frozen=True)
class Request:
    """What to prepare. `exclude` are prepared folders or data files. A limit on tokens needs a tokenizer.

    `allow_loss` is the share of rows that may be lost for reasons other than duplicates, length and `exclude`.
    `test_all` tests every reference, however slow. With `split_if_any`, files that name no split are taken as they are.
    `keep_all` keeps answers that cannot be read, as a benchmark always does.
    """

    name: str
    source: str
    out: Path
    split: str | None = None
    exclude: Sequence[Path] = ()
    tokenizer: str | None = None
    max_prompt_tokens: int | None = None
    processes: int = 2
    allow_loss: float = MOST_LOST
    own: OwnColumns = NOT_OWN
    test_all: bool = False
    split_if_any: bool = False
    keep_all: bool = False


def prepare(
    request: Request, on_row: OnRow = lambda counts: None, on_progress: OnProgress = lambda text: None
) -> dict[str, Any]:
    """Writes the prepared set to `request.out`, and returns its manifest. Raises `ConfigError` for unreadable input."""
    described = data_set(request.name, request.own)
    if (request.tokenizer is None) != (request.max_prompt_tokens is None):
        raise ConfigError("--tokenizer and --max-prompt-tokens go together: tokens are counted with a tokenizer")
    _refuse_other_folder(request.out)
    require_math_verify()
    evaluation = {folder.name: _held_out(folder) for folder in request.exclude}
    if len(evaluation) < len(request.exclude):
        raise ConfigError("two folders of --exclude have the same name, under which the manifest would count them")
    source = open_source(request.source, described, request.split, request.split_if_any)
    reading = choose_columns(request.name, described, source.columns, source.name, source.shown)
    ledger = Ledger()
    with CheckerPool(request.processes) as pool:
        judge = Judge(pool, described.expects, None if request.test_all else MOST_SLOW, on_progress)
        problems = without_overlap(_problems(request, described, source, reading, ledger, on_row), evaluation, ledger)
        if request.tokenizer is not None and request.max_prompt_tokens is not None:
            problems = not_too_long(problems, _token_counter(request.tokenizer), request.max_prompt_tokens, ledger)
        kept = _with_unique_ids(cleaned(problems, judge, ledger, described.keep_all or request.keep_all))
    if kept and described.is_own:
        report_total(Path(source.name), kept[-1].prompt)
        if described.expects != NUMBER and mostly_decimal_commas([each.answer for each in kept]):
            hint(f"answers in {source.name} such as 1,5 are read as lists: if these are decimal commas, write 1.5")
    if described.sizes and ledger.counts.read > max(described.sizes):
        raise ConfigError(
            f"{request.name} is published with {max(described.sizes):,} rows at most, {source.name} has "
            f"{ledger.counts.read:,}: is it another set? One that has no name here is prepared as {OWN}"
        )
    if note := frequent_words(kept):
        hint(f"in {source.name}, {note}")
    source = _with_known_split(source, described, request, ledger.counts.read)
    ledger.refuse_if_lost(request.allow_loss, source.name)
    manifest = {**_origin(request, described, source, reading), **ledger.told(), **_composition(kept)}
    try:
        write_prepared(request.out, kept, manifest)
    except OSError as error:
        raise ConfigError(f"--out {request.out} cannot be written: {error.strerror or error}") from error
    return read_manifest(request.out) or {}


def _held_out(path: Path) -> list[PreparedProblem]:
    return read_data_file(path).problems if is_raw(path) else read_prepared(path)


def _with_known_split(source: Source, described: DataSet, request: Request, rows: int) -> Source:
    """The source with the split that its size shows, if its files name none. Raises `ConfigError` for a wrong one."""
    split = source.split or described.split_with(rows)
    if source.split is None and split is not None and request.split not in (None, split):
        raise ConfigError(
            f"{source.name} has {rows:,} rows, like the {split} split of {request.name}: give its {request.split} split"
        )
    return replace(source, split=split)


def _problems(
    request: Request, described: DataSet, source: Source, reading: Reading, ledger: Ledger, on_row: OnRow
) -> Iterator[PreparedProblem]:
    for number, (place, row) in enumerate(source.placed_rows(reading.columns)):
        ledger.counts.read += 1
        on_row(ledger.counts)
        try:
            problem = problem_of(row, reading, described, request.name, number)
        except TypeError as error:
            columns = ", ".join(reading.columns)
            raise ConfigError(f"{source.name}, {place}: {error} in one of {columns}: is it another set?") from None
        if isinstance(problem, Unusable):
            ledger.name(problem.why, problem.id, problem.answer, place)
        else:
            yield problem


def _token_counter(name: str) -> Callable[[PreparedProblem], int]:
    """Counts a question's tokens as the task `math` asks it by default: with its instruction, in the chat template."""
    if not local_path(name, "--tokenizer").is_dir() and not is_cached(name, "tokenizer_config.json"):
        reason = why_not_on_hub("models", name) if is_hub_name(name) else "this cannot be the name of one"
        if reason is not None:
            raise ConfigError(f"--tokenizer {name} is neither a folder nor a model of the hub ({reason})")
    # Imported here because it brings torch, which a data set without a length limit does not need.
    from minrl.trainer.policy.model import load_tokenizer

    try:
        tokenizer = load_tokenizer(name)
    except (OSError, ValueError) as error:
        raise ConfigError(f"--tokenizer {name}: {str(error).strip().splitlines()[0]}") from error
    return lambda row: len(
        encode_prompt(tokenizer, Problem(row.id, row.prompt + INSTRUCTION, "", "", "", row.system, turns=row.turns))
    )


def _with_unique_ids(problems: Sequence[PreparedProblem]) -> list[PreparedProblem]:
    """Keeps the ids of a data set if they are unique, and otherwise replaces them by hashes of the questions."""
    if len({problem.id for problem in problems}) == len(problems):
        return list(problems)
    return [replace(problem, id=hashlib.sha256(whole_text(problem).encode()).hexdigest()[:16]) for problem in problems]


def _origin(request: Request, described: DataSet, source: Source, reading: Reading) -> dict[str, Any]:
    return {
        "set": request.name,
        "source": source.name,
        "split": source.split,
        "columns": asdict(reading),
        "answer_pattern": described.pattern,
        "expects": described.expects,
        "tokenizer": request.tokenizer,
        "max_prompt_tokens": request.max_prompt_tokens,
        "excluded": {folder.name: sha256_of(folder) for folder in request.exclude},
        "judge": versions(),
    }


def _composition(problems: Sequence[PreparedProblem]) -> dict[str, Mapping[str, int]]:
    return {
        "sources": dict(Counter(problem.source for problem in problems).most_common()),
        "difficulties": dict(Counter(problem.difficulty for problem in problems).most_common()),
    }


def _refuse_other_folder(out: Path) -> None:
    """Raises `ConfigError` if `out` holds anything but an earlier preparation, which is replaced."""
    if out.exists() and not out.is_dir():
        raise ConfigError(f"--out {out} is a file: give a folder")
    if out.is_dir() and {file.name for file in out.iterdir()} - {PROBLEMS, MANIFEST}:
        raise ConfigError(f"--out {out} holds other files: give a folder that is new, empty, or an earlier preparation")

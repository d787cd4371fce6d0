"""Cleans a data file that is given directly, as `minrl data prepare` would.

Testing the answers of a large file takes a while, and every trial needs the result. So it is kept in the user's cache.
"""

import hashlib
import json
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from minrl.core.files import cache_folder, write_json
from minrl.core.values import pluralize
from minrl.trainer.data.cleaning.counts import (
    DOUBTFUL_LABEL,
    LOSS_REASONS,
    OTHER_GRADING_ADVICE,
    UNTESTED_LABEL,
    CleaningLog,
    describe_example_row,
)
from minrl.trainer.data.cleaning.duplicates import join_messages
from minrl.trainer.data.cleaning.filters import (
    clean_problems,
    describe_frequent_words,
    describe_kept_duplicates,
    drop_duplicates,
)
from minrl.trainer.data.cleaning.reference_checker import ReferenceChecker, read_checker_versions
from minrl.trainer.data.files import DataFile, drop_exact_duplicates
from minrl.trainer.data.prepared import PreparedProblem
from minrl.trainer.rewards.answers.pool import CheckerPool

MAX_SLOW_REFERENCES = 100  # that are tested with the slow, general parser
CACHE_VERSION = 4  # part of the cache's key: raise it when the rows or the notes change


@dataclass(frozen=True)
class CleanedFile:
    """The problems that remain, and what happened to the others, in a line for each reason."""

    problems: list[PreparedProblem]
    notes: list[str]


def clean_file(file: DataFile, expects: str, is_benchmark: bool, processes: int) -> CleanedFile:
    """The usable problems of the file.

    A benchmark must stay complete. It keeps repeats and unreadable answers, and a bad row raises `ConfigError`.
    """
    if is_benchmark:
        file.require_valid_problems()
    cache = None if file.is_exact else _cache_path(file, expects, is_benchmark)
    if cache is not None:
        with suppress(OSError, ValueError, KeyError, TypeError):  # not there yet, or damaged
            stored = json.loads(cache.read_text())
            left_out = set(stored["left_out"])
            return CleanedFile(
                [problem for problem in file.problems if problem.id not in left_out], list(stored["notes"])
            )
    result = _clean_without_cache(file, expects, is_benchmark, processes)
    if cache is not None:
        left_out = {problem.id for problem in file.problems} - {problem.id for problem in result.problems}
        with suppress(OSError):  # without a cache, it only takes longer
            write_json(cache, {"left_out": sorted(left_out), "notes": result.notes})
    return result


def read_uncleaned(file: DataFile, is_benchmark: bool) -> CleanedFile:
    """The problems of a file whose answers are not tested. Raises `ConfigError` for a bad row.

    A training set keeps each answer to a question, because a reward function may read them as tests.
    """
    file.require_valid_problems()
    if is_benchmark:
        return CleanedFile(file.problems, describe_kept_duplicates(file.problems))
    distinct: dict[object, PreparedProblem] = {}
    for problem in file.problems:
        distinct.setdefault((join_messages(problem), problem.answer), problem)
    repeats = len(file.problems) - len(distinct)
    notes = [f"left out, repeated question: {pluralize(repeats, 'row')}. task=data keeps all rows"] if repeats else []
    return CleanedFile(list(distinct.values()), notes)


def _clean_without_cache(file: DataFile, expects: str, is_benchmark: bool, processes: int) -> CleanedFile:
    cleaning_log = CleaningLog()
    bad_rows = [] if is_benchmark else file.bad_rows
    for row in bad_rows:
        cleaning_log.record_row(row.why, row.id, row.answer)
    bad_ids = {row.id for row in bad_rows}
    usable = [problem for problem in file.problems if problem.id not in bad_ids]
    if file.is_exact:
        kept = usable if is_benchmark else drop_duplicates(usable, None, cleaning_log)
    else:
        with CheckerPool(processes) as pool:
            kept = clean_problems(
                usable, ReferenceChecker(pool, expects, MAX_SLOW_REFERENCES), cleaning_log, is_benchmark
            )
    notes = []
    for reason_key, rows in cleaning_log.to_manifest()["rows"].items():
        reason = {"doubtful": DOUBTFUL_LABEL, "untested": UNTESTED_LABEL}.get(
            reason_key
        ) or f"left out, {LOSS_REASONS[reason_key]}"
        example = describe_example_row({**rows[0], "place": rows[0]["id"].replace("-", " ")})
        notes.append(
            f"{reason}: {pluralize(getattr(cleaning_log.counts, reason_key), 'row')}, such as the answer {example}"
        )
    needs_other_grading = cleaning_log.has_many_unreadable(len(file.problems))
    if needs_other_grading:
        notes.append(OTHER_GRADING_ADVICE)
    elif cleaning_log.counts.untested:
        notes.append("to leave out all unreadable answers, prepare the file with `minrl data prepare own`")
    if any(row.why == "unparsable_gold" for row in bad_rows):
        notes.append("nearly all answers are numbers. To keep the others, add task.params.expects=expression")
    if cleaning_log.counts.duplicates:
        notes.append(f"left out, repeated question: {pluralize(cleaning_log.counts.duplicates, 'row')}")
    if note := describe_frequent_words(kept):
        notes.append(note)
    if is_benchmark:
        notes += describe_kept_duplicates(kept)
    num_distinct = len(drop_exact_duplicates(usable))
    if cleaning_log.counts.contradictory:
        notes.append(
            "if other columns tell the repeated questions apart, add them with task.params.question or "
            "task.params.choices"
        )
    if 0 < len(kept) < num_distinct and not needs_other_grading:
        notes.append("to keep these rows for a reward function, set task.clean=false or task=data")
    return CleanedFile(kept, notes)


def _cache_path(file: DataFile, expects: str, is_benchmark: bool) -> Path | None:
    """The path of the cached result. It hashes the parsed rows, because settings change how a file is read."""
    folder = cache_folder()
    if folder is None:
        return None
    bad_rows = [(row.why, row.id, row.answer) for row in file.bad_rows]
    key = hashlib.sha256(json.dumps([CACHE_VERSION, expects, is_benchmark, read_checker_versions(), bad_rows]).encode())
    for problem in file.problems:
        key.update(json.dumps([problem.id, join_messages(problem), problem.answer, problem.tolerance]).encode())
    return folder / "cleaned" / f"{key.hexdigest()[:32]}.json"

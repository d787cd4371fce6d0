"""Cleans a data file that is given directly, as `minrl data prepare` would.

Testing the answers of a large file takes a while, and every trial needs the result. So it is kept in the user's cache.
"""

from __future__ import annotations

import hashlib
import json
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from minrl.core.files import cache_folder, write_json
from minrl.core.values import plural
from minrl.trainer.answers.pool import CheckerPool
from minrl.trainer.tasks.cleaning.counts import DOUBTFUL, LOSSES, UNTESTED, Ledger, shown
from minrl.trainer.tasks.cleaning.filters import cleaned, frequent_words
from minrl.trainer.tasks.cleaning.judge import Judge, versions
from minrl.trainer.tasks.data_files import DataFile
from minrl.trainer.tasks.prepared import PreparedProblem

# References that are tested with the slow, general parser. Another number would change the ids of existing trials.
MOST_SLOW = 100
RULES = 1  # part of the cache's key: raise it when other rows would be left out


@dataclass(frozen=True)
class CleanedFile:
    """The problems that remain, and what happened to the others, in a line for each reason."""

    problems: list[PreparedProblem]
    notes: list[str]


def clean_file(file: DataFile, expects: str, is_benchmark: bool, processes: int) -> CleanedFile:
    """The usable problems of the file.

    A benchmark must stay complete. It keeps answers that cannot be read, and a bad row raises `ConfigError`.
    """
    if is_benchmark:
        file.uncleaned()
    cache = _cache_file(file.path, expects, is_benchmark)
    if cache is not None:
        with suppress(OSError, ValueError, KeyError, TypeError):  # not there yet, or damaged
            stored = json.loads(cache.read_text())
            left_out = set(stored["left_out"])
            return CleanedFile([each for each in file.problems if each.id not in left_out], list(stored["notes"]))
    result = _clean(file, expects, is_benchmark, processes)
    if cache is not None:
        left_out = {each.id for each in file.problems} - {each.id for each in result.problems}
        with suppress(OSError):  # without a cache, it only takes longer
            write_json(cache, {"left_out": sorted(left_out), "notes": result.notes})
    return result


def _clean(file: DataFile, expects: str, is_benchmark: bool, processes: int) -> CleanedFile:
    ledger = Ledger()
    for row in file.bad_rows:
        ledger.name(row.why, row.id, row.answer)
    bad = {row.id for row in file.bad_rows}
    with CheckerPool(processes) as pool:
        usable = [problem for problem in file.problems if problem.id not in bad]
        kept = cleaned(usable, Judge(pool, expects, MOST_SLOW), ledger, is_benchmark)
    notes = []
    for why, rows in ledger.told()["rows"].items():
        reason = {"doubtful": DOUBTFUL, "untested": UNTESTED}.get(why) or f"left out, {LOSSES[why]}"
        example = shown({**rows[0], "place": rows[0]["id"].replace("-", " ")})
        notes.append(f"{reason}: {plural(getattr(ledger.counts, why), 'row')}, such as {example}")
    if ledger.counts.untested:
        notes.append("to leave out all unreadable answers, prepare the file with `minrl data prepare own`")
    if any(row.why == "unparsable_gold" for row in file.bad_rows):
        notes.append("nearly all answers are numbers. To keep the others, add task.params.expects=expression")
    if ledger.counts.duplicates:
        notes.append(f"left out, repeated question: {plural(ledger.counts.duplicates, 'row')}")
    if note := frequent_words(kept):
        notes.append(note)
    return CleanedFile(kept, notes)


def _cache_file(path: Path, expects: str, is_benchmark: bool) -> Path | None:
    folder = cache_folder()
    if folder is None:
        return None
    with open(path, "rb") as content:
        key = hashlib.file_digest(content, "sha256")
    key.update(json.dumps([RULES, path.suffixes, expects, is_benchmark, versions()]).encode())
    return folder / "cleaned" / f"{key.hexdigest()[:32]}.json"

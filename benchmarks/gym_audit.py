"""Tests every dataset of reasoning-gym with minrl's adapter, and records which ones are reliable.

    python benchmarks/gym_audit.py tried FILE     tests all datasets, writes results to FILE (an hour on one core)
    python benchmarks/gym_audit.py judged FILE    writes trainer/tasks/environments/gym_audit.json and a table

Each dataset is tested with its default settings. Does every reference answer score 1? Does nonsense score 1? Are the
items the same in another process, on another day and in another time zone? How long does one item take? Other wrong
answers that score 1, by chance or for a good reason (another item's answer, or a changed one), are only counted and
shown.

`EXCEPTIONS` lists datasets that these numbers cannot decide about.
"""

import json
import os
import sys
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import asdict, dataclass, field
from itertools import pairwise
from pathlib import Path
from unittest.mock import patch

from minrl.core.errors import ConfigError
from minrl.core.text_table import Cell, StyledText, TextTable
from minrl.trainer.rewards.answers.processes import GraderProcessPool
from minrl.trainer.tasks.environments import DETERMINISTIC_ENV, gym_items
from minrl.trainer.tasks.environments.gym_audit import AUDIT_FILE
from minrl.trainer.tasks.environments.gym_items import GymItem, GymRequest, generate_gym_items
from minrl.trainer.tasks.environments.reasoning_gym import SCORER

VERSION = "0.1.25"
ITEMS, REGENERATED_ITEMS = 40, 10
LIMIT_S = 60.0  # processor time for creating them
START_S = 2.0  # processor time until the first item, because the library is imported
SLOW_S = 3.0  # per item; the few thousand of a trial would take hours
NONSENSE = ("I do not know", "xyzzy", "???", "[]", "{}", "((((", "-", "a b c")
MIN_REPORTED_S = 0.05
MAX_OTHERS_SHARE = 0.2  # share of other items' answers that may be right, by chance or because of the type of question
SHIFTED_CLOCK_CODE = """
import datetime, time
class date(datetime.date):
    @classmethod
    def today(cls): return cls.fromordinal(datetime.date.toordinal(_date.today()) + 77)
class Datetime(datetime.datetime):
    @classmethod
    def now(cls, tz=None): return _datetime.now(tz) + datetime.timedelta(days=77, seconds=12345)
_date, _datetime = datetime.date, datetime.datetime
datetime.date, datetime.datetime = date, Datetime
_time = time.time
time.time = lambda: _time() + 77 * 86400
"""

EXCEPTIONS = {"composite": "is a mix of others: write task.params.mix"}


@dataclass
class GymDatasetResult:
    """The results for one dataset. For wrong answers: how many of how many score 1, and the highest other score."""

    name: str
    items: int = 0
    fault: str = ""
    seconds: float = 0.0  # processor time per item, without the process's start
    own: list[float] = field(default_factory=list)
    lost: int = 0  # answers that made the scorer's process crash
    nonsense: float = 0.0
    others: tuple[int, int] = (0, 0)
    changed: tuple[int, int] = (0, 0)
    highest_wrong: float = 0.0
    paid: list[tuple[str, str]] = field(default_factory=list)
    questions: list[tuple[str, str]] = field(default_factory=list)  # question and answer of some items
    by_hash: bool = False
    by_day: bool = False  # or at random


def audit_datasets(names: Sequence[str], file: Path) -> None:
    """Tests all datasets. Results that are already in the file are kept, because some datasets take minutes."""
    results = [GymDatasetResult(**row) for row in json.loads(file.read_text())] if file.is_file() else []
    with GraderProcessPool(SCORER, 1, time_limit_s=20.0, memory_limit_gib=2.0) as pool:
        for name in sorted(set(names) - {result.name for result in results}):
            results.append(audit_dataset(name, pool))
            _write_results(results, file)
            print(name, results[-1].fault, results[-1].items, f"{results[-1].seconds:.2g}", flush=True)
    quick = [result for result in results if result.questions and result.seconds < 1]
    slow = [[result] for result in results if result.questions and result.seconds >= 1]
    for batch in [*(quick[i : i + 10] for i in range(0, len(quick), 10)), *slow]:
        with _uncached_environment({"TZ": "Asia/Tokyo", "PYTHONPATH": _write_shifted_clock_module()}):
            for result, differs in zip(batch, _check_items_differ(batch), strict=True):
                result.by_day = differs
        with _uncached_environment({}), patch.dict(DETERMINISTIC_ENV, {"PYTHONHASHSEED": "1"}):
            for result, differs in zip(batch, _check_items_differ(batch), strict=True):
                result.by_hash = differs
        _write_results(results, file)


def _write_results(results: Sequence[GymDatasetResult], file: Path) -> None:
    file.write_text(json.dumps([asdict(result) for result in results], indent=1))


def audit_dataset(name: str, pool: GraderProcessPool) -> GymDatasetResult:
    result, began = GymDatasetResult(name), os.times()
    try:
        items = generate_gym_items([GymRequest(name, {}, 1, ITEMS)], "audit", LIMIT_S)
    except ConfigError as error:
        result.fault = str(error)
        try:
            items = generate_gym_items([GymRequest(name, {}, 1, 3)], "audit", LIMIT_S)
        except ConfigError:
            return result
    ended = os.times()
    spent = ended.children_user + ended.children_system - began.children_user - began.children_system
    result.items, result.seconds = len(items), max(0.0, spent - START_S) / len(items)
    result.questions = [(item.question, item.answer) for item in items[:REGENERATED_ITEMS]]
    _record_answer_scores(result, items, pool)
    return result


def _check_items_differ(batch: Sequence[GymDatasetResult]) -> list[bool]:
    """For each dataset, whether it creates other items in the current environment."""
    try:
        items = generate_gym_items(
            [GymRequest(result.name, {}, 1, len(result.questions)) for result in batch], "audit", 5 * LIMIT_S
        )
    except ConfigError:
        return _check_items_differ(batch[:1]) + _check_items_differ(batch[1:]) if len(batch) > 1 else [True]
    return [
        [(item.question, item.answer) for item in items if item.name == result.name]
        != list(map(tuple, result.questions))
        for result in batch
    ]


def _record_answer_scores(result: GymDatasetResult, items: Sequence[GymItem], pool: GraderProcessPool) -> None:
    def score_answers(pairs: Sequence[tuple[GymItem, str]]) -> list[float]:
        replies = pool.run_requests([json.dumps([item.name, {}, item.literal, answer]) for item, answer in pairs])
        result.lost += replies.count(None)
        return [float(reply or 0) for reply in replies]

    result.own = score_answers([(item, item.answer.strip()) for item in items])
    result.nonsense = max(score_answers([(item, text) for item in items for text in NONSENSE if text != item.answer]))
    others = [(item, other.answer.strip()) for item, other in pairwise(items)]
    changed = [(item, text) for item in items for text in _perturb_answer(item.answer.strip())]
    for kind, pairs in (("others", others), ("changed", changed)):
        wrong = [(item, text) for item, text in pairs if text and text != item.answer.strip()]
        wrong_scores = score_answers(wrong)
        setattr(result, kind, (sum(score >= 1 for score in wrong_scores), len(wrong_scores)))
        result.paid += [
            (item.answer, text) for (item, text), score in zip(wrong, wrong_scores, strict=True) if score >= 1
        ][:4]
        result.highest_wrong = max([result.highest_wrong, *(score for score in wrong_scores if score < 1)])


def _perturb_answer(answer: str) -> Iterator[str]:
    """The answer with one character changed, added or removed."""
    yield answer[:-1] + ("7" if answer[-1:] != "7" else "3")
    yield answer + "x"
    yield answer[1:].strip()


@contextmanager
def _uncached_environment(environment: Mapping[str, str]) -> Iterator[None]:
    """Runs the block with another environment for the process that creates items, and without caches."""
    gym_items._load_or_generate.cache_clear()
    with patch.dict(os.environ, environment), patch.object(gym_items, "cache_folder", lambda: None):
        yield
    gym_items._load_or_generate.cache_clear()


def _write_shifted_clock_module() -> str:
    """A folder with a module that Python imports at its start, and that moves the clock forward by 77 days."""
    folder = Path(tempfile.gettempdir()) / "minrl_shifted_clock"
    folder.mkdir(exist_ok=True)
    (folder / "sitecustomize.py").write_text(SHIFTED_CLOCK_CODE)
    return str(folder)


def find_unusable_reason(result: GymDatasetResult) -> str | None:
    """Why a dataset is not usable; None if it is."""
    if result.name in EXCEPTIONS:
        return EXCEPTIONS[result.name]
    if not result.items:
        return "none of its items has a reference answer that it scores as right"
    if min(result.own) < 1:
        return "its scorer does not know its own answers again in another process"
    if result.nonsense >= 1:
        return "its scorer gives any text the full score"
    if result.others[0] > MAX_OTHERS_SHARE * result.others[1]:
        return f"its scorer gives answers of other items the full score, {result.others[0]} of {result.others[1]}"
    if result.by_day:
        return "makes other items each time"
    if result.seconds > SLOW_S:
        return f"an item takes {result.seconds:.0f} s"
    return None


def format_audit_tables(results: Sequence[GymDatasetResult], unusable: Mapping[str, str]) -> str:
    """Two tables in Markdown: datasets that are not usable, and remarks on the others."""
    reasons: list[list[Cell]] = [[StyledText(name, "code"), why] for name, why in unusable.items()]
    head = ["Dataset", "An item, ms", "Nonsense", "Another item's answer", "A changed answer", ""]
    rows: list[list[Cell]] = []
    for result in results:
        if result.name not in unusable and (remark := _describe_caveats(result)) is not None:
            others, changed = (
                f"{rewarded} of {total}" if rewarded else "" for rewarded, total in (result.others, result.changed)
            )
            slow = f"{1000 * result.seconds:.0f}" if result.seconds >= MIN_REPORTED_S else ""
            nonsense = f"{result.nonsense:.2f}" if result.nonsense else ""
            rows.append([StyledText(result.name, "code"), slow, nonsense, others, changed, remark])
    return f"{TextTable(['Dataset', 'Not usable, for'], reasons).markdown()}\n\n{TextTable(head, rows).markdown()}"


def _describe_caveats(result: GymDatasetResult) -> str | None:
    """What users should know about a dataset; None if there is nothing."""
    example = " for ".join(f"`{text}`" for text in reversed(result.paid[0])) if result.paid else ""
    short = example if "\n" not in example and len(example) < 70 else ""
    hashed = "other items under another hash seed, which is fixed" if result.by_hash else ""
    has_caveats = (
        result.seconds >= MIN_REPORTED_S
        or result.nonsense > 0
        or result.others[0]
        or result.changed[0]
        or result.by_hash
    )
    return ", ".join(filter(None, (short, hashed))) if has_caveats else None


def main() -> None:
    command, file = sys.argv[1], Path(sys.argv[2])
    if command == "tried":
        from reasoning_gym.factory import DATASETS  # only here, because `judged` does not need it

        audit_datasets(sys.argv[3:] or sorted(DATASETS), file)
        return
    results = [GymDatasetResult(**row) for row in json.loads(file.read_text())]
    unusable = {result.name: why for result in results if (why := find_unusable_reason(result)) is not None}
    usable = [result.name for result in results if result.name not in unusable]
    content = {"version": VERSION, "usable": usable, "unusable": unusable}
    AUDIT_FILE.write_text(json.dumps(content, indent=1) + "\n")
    print(format_audit_tables(results, unusable))


if __name__ == "__main__":
    main()

"""Tests every dataset of reasoning-gym with minrl's adapter, and records which ones are reliable.

    python benchmarks/gym_audit.py tried FILE     tests all datasets, writes results to FILE (an hour on one core)
    python benchmarks/gym_audit.py judged FILE    writes trainer/tasks/environments/gym_audit.json and a table

Each dataset is tested with its default settings. Does every reference answer score 1? Does nonsense score 1? Are the
items the same in another process, on another day and in another time zone? How long does one item take? Other wrong
answers that score 1, by chance or for a good reason (another item's answer, or a changed one), are only counted and
shown.

`EXCEPTIONS` lists datasets that these numbers cannot decide about.
"""

from __future__ import annotations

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
ITEMS, AGAIN = 40, 10
LIMIT_S = 60.0  # processor time for creating them
START_S = 2.0  # processor time until the first item, because the library is imported
SLOW_S = 3.0  # per item; the few thousand of a trial would take hours
NONSENSE = ("I do not know", "xyzzy", "???", "[]", "{}", "((((", "-", "a b c")
TOLD_S = 0.05
OTHERS_PAID = 0.2  # share of other items' answers that may be right, by chance or because of the type of question
SHIFTED = """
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
class Tried:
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


def try_all(names: Sequence[str], told: Path) -> None:
    """Tests all datasets. Results that are already in the file are kept, because some datasets take minutes."""
    tried = [Tried(**each) for each in json.loads(told.read_text())] if told.is_file() else []
    with GraderProcessPool(SCORER, 1, time_limit_s=20.0, memory_limit_gib=2.0) as pool:
        for name in sorted(set(names) - {each.name for each in tried}):
            tried.append(try_one(name, pool))
            _tell(tried, told)
            print(name, tried[-1].fault, tried[-1].items, f"{tried[-1].seconds:.2g}", flush=True)
    quick = [each for each in tried if each.questions and each.seconds < 1]
    slow = [[each] for each in tried if each.questions and each.seconds >= 1]
    for some in [*(quick[i : i + 10] for i in range(0, len(quick), 10)), *slow]:
        with _elsewhere({"TZ": "Asia/Tokyo", "PYTHONPATH": _shifted()}):
            for each, differs in zip(some, _differ(some), strict=True):
                each.by_day = differs
        with _elsewhere({}), patch.dict(DETERMINISTIC_ENV, {"PYTHONHASHSEED": "1"}):
            for each, differs in zip(some, _differ(some), strict=True):
                each.by_hash = differs
        _tell(tried, told)


def _tell(tried: Sequence[Tried], told: Path) -> None:
    told.write_text(json.dumps([asdict(each) for each in tried], indent=1))


def try_one(name: str, pool: GraderProcessPool) -> Tried:
    tried, began = Tried(name), os.times()
    try:
        items = generate_gym_items([GymRequest(name, {}, 1, ITEMS)], "audit", LIMIT_S)
    except ConfigError as error:
        tried.fault = str(error)
        try:
            items = generate_gym_items([GymRequest(name, {}, 1, 3)], "audit", LIMIT_S)
        except ConfigError:
            return tried
    ended = os.times()
    spent = ended.children_user + ended.children_system - began.children_user - began.children_system
    tried.items, tried.seconds = len(items), max(0.0, spent - START_S) / len(items)
    tried.questions = [(item.question, item.answer) for item in items[:AGAIN]]
    _score(tried, items, pool)
    return tried


def _differ(some: Sequence[Tried]) -> list[bool]:
    """For each dataset, whether it creates other items in the current environment."""
    try:
        items = generate_gym_items(
            [GymRequest(each.name, {}, 1, len(each.questions)) for each in some], "audit", 5 * LIMIT_S
        )
    except ConfigError:
        return _differ(some[:1]) + _differ(some[1:]) if len(some) > 1 else [True]
    return [
        [(item.question, item.answer) for item in items if item.name == each.name] != list(map(tuple, each.questions))
        for each in some
    ]


def _score(tried: Tried, items: Sequence[GymItem], pool: GraderProcessPool) -> None:
    def scores(pairs: Sequence[tuple[GymItem, str]]) -> list[float]:
        replies = pool.run_requests([json.dumps([item.name, {}, item.literal, answer]) for item, answer in pairs])
        tried.lost += replies.count(None)
        return [float(reply or 0) for reply in replies]

    tried.own = scores([(item, item.answer.strip()) for item in items])
    tried.nonsense = max(scores([(item, text) for item in items for text in NONSENSE if text != item.answer]))
    others = [(item, other.answer.strip()) for item, other in pairwise(items)]
    changed = [(item, text) for item in items for text in _changed(item.answer.strip())]
    for kind, pairs in (("others", others), ("changed", changed)):
        wrong = [(item, text) for item, text in pairs if text and text != item.answer.strip()]
        found = scores(wrong)
        setattr(tried, kind, (sum(score >= 1 for score in found), len(found)))
        tried.paid += [(item.answer, text) for (item, text), score in zip(wrong, found, strict=True) if score >= 1][:4]
        tried.highest_wrong = max([tried.highest_wrong, *(score for score in found if score < 1)])


def _changed(answer: str) -> Iterator[str]:
    """The answer with one character changed, added or removed."""
    yield answer[:-1] + ("7" if answer[-1:] != "7" else "3")
    yield answer + "x"
    yield answer[1:].strip()


@contextmanager
def _elsewhere(environment: Mapping[str, str]) -> Iterator[None]:
    """Runs the block with another environment for the process that creates items, and without caches."""
    gym_items._load_or_generate.cache_clear()
    with patch.dict(os.environ, environment), patch.object(gym_items, "cache_folder", lambda: None):
        yield
    gym_items._load_or_generate.cache_clear()


def _shifted() -> str:
    """A folder with a module that Python imports at its start, and that moves the clock forward by 77 days."""
    folder = Path(tempfile.gettempdir()) / "minrl_shifted_clock"
    folder.mkdir(exist_ok=True)
    (folder / "sitecustomize.py").write_text(SHIFTED)
    return str(folder)


def reason(tried: Tried) -> str | None:
    """Why a dataset is not usable; None if it is."""
    if tried.name in EXCEPTIONS:
        return EXCEPTIONS[tried.name]
    if not tried.items:
        return "none of its items has a reference answer that it scores as right"
    if min(tried.own) < 1:
        return "its scorer does not know its own answers again in another process"
    if tried.nonsense >= 1:
        return "its scorer gives any text the full score"
    if tried.others[0] > OTHERS_PAID * tried.others[1]:
        return f"its scorer gives answers of other items the full score, {tried.others[0]} of {tried.others[1]}"
    if tried.by_day:
        return "makes other items each time"
    if tried.seconds > SLOW_S:
        return f"an item takes {tried.seconds:.0f} s"
    return None


def table(found: Sequence[Tried], unusable: Mapping[str, str]) -> str:
    """Two tables in Markdown: datasets that are not usable, and remarks on the others."""
    reasons: list[list[Cell]] = [[StyledText(name, "code"), why] for name, why in unusable.items()]
    head = ["Dataset", "An item, ms", "Nonsense", "Another item's answer", "A changed answer", ""]
    rows: list[list[Cell]] = []
    for each in found:
        if each.name not in unusable and (remark := _remark(each)) is not None:
            others, changed = (f"{paid} of {asked}" if paid else "" for paid, asked in (each.others, each.changed))
            slow = f"{1000 * each.seconds:.0f}" if each.seconds >= TOLD_S else ""
            nonsense = f"{each.nonsense:.2f}" if each.nonsense else ""
            rows.append([StyledText(each.name, "code"), slow, nonsense, others, changed, remark])
    return f"{TextTable(['Dataset', 'Not usable, for'], reasons).markdown()}\n\n{TextTable(head, rows).markdown()}"


def _remark(tried: Tried) -> str | None:
    """What users should know about a dataset; None if there is nothing."""
    example = " for ".join(f"`{text}`" for text in reversed(tried.paid[0])) if tried.paid else ""
    short = example if "\n" not in example and len(example) < 70 else ""
    hashed = "other items under another hash seed, which is fixed" if tried.by_hash else ""
    known = tried.seconds >= TOLD_S or tried.nonsense > 0 or tried.others[0] or tried.changed[0] or tried.by_hash
    return ", ".join(filter(None, (short, hashed))) if known else None


def main() -> None:
    command, place = sys.argv[1], Path(sys.argv[2])
    if command == "tried":
        from reasoning_gym.factory import DATASETS  # only here, because `judged` does not need it

        try_all(sys.argv[3:] or sorted(DATASETS), place)
        return
    found = [Tried(**each) for each in json.loads(place.read_text())]
    unusable = {each.name: why for each in found if (why := reason(each)) is not None}
    usable = [each.name for each in found if each.name not in unusable]
    content = {"version": VERSION, "usable": usable, "unusable": unusable}
    AUDIT_FILE.write_text(json.dumps(content, indent=1) + "\n")
    print(table(found, unusable))


if __name__ == "__main__":
    main()

"""Loads the rows of a `verifiers` environment in a separate process, and splits them into training and held-out."""

from __future__ import annotations

import json
import os
import random
import subprocess
import sys
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cache
from pathlib import Path
from typing import Any

from minrl.core.errors import ConfigError
from minrl.core.seeds import derive
from minrl.trainer.tasks.environments import SAME_EVERYWHERE

LOAD = Path(__file__).with_name("verifiers_load.py")
Schemas = Sequence[Mapping[str, Any]]


@dataclass(frozen=True, slots=True)
class Row:
    """One of an environment's problems. Its task is rebuilt from `data`, with the arguments of set `number`."""

    id: str
    number: int
    prompt: str
    system: str | None
    answer: str
    difficulty: str
    data: Mapping[str, Any]
    turns: Sequence[Sequence[str]] = ()  # role and content
    hidden: str = ""  # as in `Problem`

    @property
    def asked(self) -> tuple[object, ...]:
        return self.system, *map(tuple, self.turns), self.prompt, self.hidden


@dataclass(frozen=True)
class RowRequest:
    """The requested rows; None for all. Without `eval_arguments`, some rows of `arguments` are held out."""

    environment: str
    arguments: Mapping[str, Any]
    eval_arguments: Mapping[str, Any] | None
    train_problems: int | None
    heldout_problems: int | None

    @property
    def told(self) -> str:
        return f"task.params.environment={self.environment}"

    @property
    def splits(self) -> bool:
        return self.eval_arguments is None

    def as_json(self) -> str:
        """The input of both scripts: the sets of arguments, and the largest number of rows for each."""
        most = self.train_problems
        if self.splits:
            sets = [(self.arguments, None if most is None else most + (self.heldout_problems or 0))]
        else:
            over = {**self.arguments, **(self.eval_arguments or {})}
            sets = [(self.arguments, most), (over, self.heldout_problems)]
        return json.dumps(
            {"environment": self.environment, "sets": [{"arguments": each, "most": limit} for each, limit in sets]}
        )


def load_rows(asked: RowRequest) -> tuple[list[Row], list[Row]]:
    """Training and held-out rows. Raises `ConfigError` if the environment is rejected or has too few rows."""
    sets, _ = _loaded(asked.as_json(), asked.told)
    if not asked.splits:
        train, heldout = sets
        _enough(asked, "train_problems", len(train), asked.train_problems)
        _enough(asked, "heldout_problems", len(heldout), asked.heldout_problems)
        return train, [replace(row, id=f"eval/{row.id}") for row in heldout]
    (rows,) = sets
    wanted = asked.heldout_problems or 0
    _enough(asked, "train_problems and heldout_problems", len(rows), wanted + (asked.train_problems or 1))
    return _parted(asked, rows, wanted)


def load_tools(asked: RowRequest) -> Schemas | None:
    """The JSON schemas of the environment's tools; None if its episodes have one turn."""
    return _loaded(asked.as_json(), asked.told)[1]


def _parted(asked: RowRequest, rows: Sequence[Row], wanted: int) -> tuple[list[Row], list[Row]]:
    """Splits the rows. Prompts that occur in several rows are never held out, because they would also be trained on."""
    times = Counter(row.asked for row in rows)
    candidates = [row for row in rows if times[row.asked] == 1]
    _enough(asked, "heldout_problems", len(candidates), wanted)
    random.Random(derive(0, "verifiers", "split")).shuffle(candidates)
    chosen = {row.id for row in candidates[:wanted]}
    return [row for row in rows if row.id not in chosen], [row for row in rows if row.id in chosen]


def _enough(asked: RowRequest, what: str, there: int, wanted: int | None) -> None:
    if wanted is not None and there < wanted:
        raise ConfigError(
            f"{asked.told} has {there} different problems there, too few for task.params.{what}: {wanted} are asked for"
        )


@cache  # a task is created several times during a trial
def _loaded(request: str, told: str) -> tuple[list[list[Row]], Schemas | None]:
    """The rows of each set, in the environment's order, and its tools.

    The process's standard error is shown, because it may have progress.
    """
    done = subprocess.run(
        [sys.executable, "-P", str(LOAD)],
        input=request,
        stdout=subprocess.PIPE,
        text=True,
        env={**os.environ, **SAME_EVERYWHERE},
    )
    if done.returncode != 0:
        raise ConfigError(f"{told}: the process that loads it ended with exit code {done.returncode}")
    said = json.loads(done.stdout)
    if "refused" in said:
        raise ConfigError(f"{told} {said['refused']}")
    sets = [
        [Row(id=str(position), number=number, **row) for position, row in enumerate(rows)]
        for number, rows in enumerate(said["sets"])
    ]
    return sets, said["tools"]

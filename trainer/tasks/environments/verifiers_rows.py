"""Loads the rows of a `verifiers` environment in a separate process, and splits them into training and held-out."""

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
from minrl.core.seeds import derive_seed
from minrl.trainer.tasks.environments import DETERMINISTIC_ENV

LOAD_SCRIPT = Path(__file__).with_name("verifiers_load.py")
ToolSchemas = Sequence[Mapping[str, Any]]


@dataclass(frozen=True, slots=True)
class EnvironmentRow:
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
    def label(self) -> str:
        return f"task.params.environment={self.environment}"

    @property
    def splits(self) -> bool:
        return self.eval_arguments is None

    def as_json(self) -> str:
        """The input of both scripts: the sets of arguments, and the largest number of rows for each."""
        max_train = self.train_problems
        if self.splits:
            sets = [(self.arguments, None if max_train is None else max_train + (self.heldout_problems or 0))]
        else:
            eval_arguments = {**self.arguments, **(self.eval_arguments or {})}
            sets = [(self.arguments, max_train), (eval_arguments, self.heldout_problems)]
        return json.dumps(
            {
                "environment": self.environment,
                "sets": [{"arguments": arguments, "most": limit} for arguments, limit in sets],
            }
        )


def load_environment_rows(request: RowRequest) -> tuple[list[EnvironmentRow], list[EnvironmentRow]]:
    """Training and held-out rows. Raises `ConfigError` if the environment is rejected or has too few rows."""
    sets, _ = _run_load_script(request.as_json(), request.label)
    if not request.splits:
        train, heldout = sets
        _require_enough_rows(request, "train_problems", len(train), request.train_problems)
        _require_enough_rows(request, "heldout_problems", len(heldout), request.heldout_problems)
        return train, [replace(row, id=f"eval/{row.id}") for row in heldout]
    (rows,) = sets
    wanted = request.heldout_problems or 0
    _require_enough_rows(
        request, "train_problems and heldout_problems", len(rows), wanted + (request.train_problems or 1)
    )
    return _split_train_heldout(request, rows, wanted)


def load_environment_tools(request: RowRequest) -> ToolSchemas | None:
    """The JSON schemas of the environment's tools; None if its episodes have one turn."""
    return _run_load_script(request.as_json(), request.label)[1]


def _split_train_heldout(
    request: RowRequest, rows: Sequence[EnvironmentRow], wanted: int
) -> tuple[list[EnvironmentRow], list[EnvironmentRow]]:
    """Splits the rows. Prompts that occur in several rows are never held out, because they would also be trained on."""
    prompt_counts = Counter(row.asked for row in rows)
    candidates = [row for row in rows if prompt_counts[row.asked] == 1]
    _require_enough_rows(request, "heldout_problems", len(candidates), wanted)
    random.Random(derive_seed(0, "verifiers", "split")).shuffle(candidates)
    heldout_ids = {row.id for row in candidates[:wanted]}
    return [row for row in rows if row.id not in heldout_ids], [row for row in rows if row.id in heldout_ids]


def _require_enough_rows(request: RowRequest, setting: str, available: int, wanted: int | None) -> None:
    if wanted is not None and available < wanted:
        raise ConfigError(
            f"{request.label} has {available} different problems there, too few for task.params.{setting}: "
            f"{wanted} are asked for"
        )


@cache  # a task is created several times during a trial
def _run_load_script(request: str, label: str) -> tuple[list[list[EnvironmentRow]], ToolSchemas | None]:
    """The rows of each set, in the environment's order, and its tools.

    The process's standard error is shown, because it may have progress.
    """
    process = subprocess.run(
        [sys.executable, "-P", str(LOAD_SCRIPT)],
        input=request,
        stdout=subprocess.PIPE,
        text=True,
        env={**os.environ, **DETERMINISTIC_ENV},
    )
    if process.returncode != 0:
        raise ConfigError(f"{label}: the process that loads it ended with exit code {process.returncode}")
    output = json.loads(process.stdout)
    if "refused" in output:
        raise ConfigError(f"{label} {output['refused']}")
    sets = [
        [EnvironmentRow(id=str(position), number=number, **row) for position, row in enumerate(rows)]
        for number, rows in enumerate(output["sets"])
    ]
    return sets, output["tools"]

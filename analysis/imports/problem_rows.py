"""Reads tables whose rows are problems or responses: the means over problems, and the result on each."""

from __future__ import annotations

import re
from collections.abc import Mapping
from itertools import pairwise

import numpy as np
import pandas as pd

from analysis.imports import Series
from analysis.imports.columns import Frame
from analysis.imports.dimensions import Roles, count
from analysis.imports.roles import NUMBERED
from analysis.imports.scores import ByStep, Ids, Scores
from analysis.imports.settings import LONGEST
from analysis.imports.words import is_result
from analysis.runs.problems import position_ids, text_id
from analysis.stores.points import Floats, Ints
from trainer.tables import name_key

_TEXTS = ("question", "prompt", "input")
_OTHER_TEXTS = re.compile(r"(\w+_)?(query|question|prompt|problem|instruction|puzzle)(_text|_statement)?")
_OTHER_IDS = re.compile(r"(challenge|item|case|puzzle|query|data|test|q)_?(id|idx|index)")
_FEWEST, _MOST_RESPONSES = 6, 256  # different values of such a column, and rows for each
_LONGEST_ID = 100  # characters


class ProblemRows:
    """Names a problem by the column `roles.problem`, by another one with texts or ids, or by its position."""

    def __init__(self, frame: Frame, roles: Roles) -> None:
        self._frame, self._roles = frame, roles
        others = (name for form in (_OTHER_TEXTS, _OTHER_IDS) for name in frame.names if _names(frame, name, form))
        column = roles.problem or next(others, None)
        self._codes: Ints = frame.codes(column)[0] if column else np.full(len(frame), -1)
        texts = frame.distinct(column) if column else []
        is_text = name_key(column or "") in _TEXTS or any(" " in text or len(text) > _LONGEST_ID for text in texts)
        self._ids = np.array([*map(text_id, texts)] if is_text else texts, object)
        self._other_ids = _other_ids(frame, self._codes) if is_text else None

    def means(
        self, series: Mapping[str, Series], rows: Mapping[str, Ints]
    ) -> tuple[dict[str, Series], dict[str, ByStep]]:
        """For each metric and step, the mean over problems of the mean over their responses, and the latter means.

        rows: for each metric, the rows that its values are from.
        """
        roles, given, rows = self._roles, dict(series), dict(rows)
        counts = {name_key(name): name for name in series}
        right = next((counts[key] for key in ("n_correct", "num_correct") if key in counts), None)
        total = next((counts[key] for key in ("n_samples", "num_samples", "n", "k") if key in counts), None)
        if right and total and "accuracy" not in counts:
            with np.errstate(invalid="ignore", divide="ignore"):
                given["accuracy"], rows["accuracy"] = (
                    (series[right][0], series[right][1] / series[total][1]),
                    rows[right],
                )
        is_long = roles.key is not None or roles.problem is None
        lacking = [name for name, (_, values) in series.items() if is_result(name) and 0 < np.isnan(values).mean() < 1]
        roles.notes.append(f"values are means over {'rows' if is_long else f'problems ({roles.problem})'}")
        roles.notes += [f"rows without a value of {name} do not count in its mean" for name in lacking[:3]]
        found = {
            name: _mean(steps, None if is_long else self._codes[rows[name]], values)
            for name, (steps, values) in given.items()
        }
        return found, {name: self._scores(rows[name], *each) for name, each in given.items()}

    def ids(self, rows: Ints, steps: Ints) -> frozenset[str]:
        """The problems of the last step, to check that runs have the same ones."""
        last = rows[steps == steps.max()]
        if self._roles.problem is None:
            return frozenset(map(str, range(len(last))))
        codes, texts = self._frame.codes(self._roles.problem)
        return frozenset(texts[code][-LONGEST:] for code in np.unique(codes[last]) if code >= 0)

    def _scores(self, rows: Ints, steps: Ints, values: Floats) -> ByStep:
        found: dict[int | None, Scores] = {}
        order = np.argsort(steps, kind="stable")
        for start, end in pairwise([0, *np.flatnonzero(np.diff(steps[order])) + 1, len(order)]):
            at = order[start:end]
            codes, own, known = self._codes[rows[at]], values[at], ~np.isnan(values[at])
            if not known.any():
                continue
            if (codes < 0).any():
                found[int(steps[at[0]])] = Scores(np.array(position_ids(len(at)), object)[known], own[known])
            else:
                places, problems = pd.factorize(codes[known])
                responses = np.bincount(places)
                means = np.bincount(places, own[known]) / responses
                others = None if self._other_ids is None else self._other_ids[problems]
                found[int(steps[at[0]])] = Scores(self._ids[problems], means, responses, others)
        return found


def _names(frame: Frame, name: str, form: re.Pattern[str]) -> bool:
    """Whether the column has such a name, and enough different values to name problems."""
    if not form.fullmatch(name_key(name.rpartition("/")[2])) or (form is _OTHER_TEXTS and frame.holds_numbers(name)):
        return False
    return len(frame.distinct(name)) >= max(_FEWEST, len(frame) / _MOST_RESPONSES)


def _other_ids(frame: Frame, problems: Ints) -> Ids | None:
    """The id of each problem, if a column has exactly one for each."""
    for name in filter(None, (frame.first((known,)) for known in NUMBERED)):
        codes, texts = frame.codes(name)
        if min(codes.min(), problems.min()) >= 0 and len(texts) == count(problems) == count(
            frame.groups([name], problems)
        ):
            found = np.empty(len(texts), object)
            found[problems] = np.array(texts, object)[codes]
            return found
    return None


def _mean(steps: Ints, problems: Ints | None, values: Floats) -> Series:
    found = pd.Series(values)
    if problems is not None:  # a row without an id is a separate problem
        ids = np.where(problems < 0, -1 - np.arange(len(problems)), problems)
        found = found.groupby([steps, ids]).mean().groupby(level=0).mean()
    else:
        found = found.groupby(steps).mean()
    return found.index.to_numpy(np.int64), np.asarray(found, np.float64)

"""Finds the steps of the dicts that the trainers of transformers print. Checked with transformers 5.23.

A dict rarely has its step. To print one, tqdm erases the progress bar, writes the dict, and draws the bar again with
the current step. If the output goes to a file, Python may buffer the dicts, so they appear after later bars.
"""

import re
from collections import Counter
from dataclasses import dataclass
from itertools import pairwise

from minrl.analysis.imports.formats.json_rows import JsonRow, parse_step_number, select_numeric_fields

STEP_KEYS = ("global_step/max_steps", "global_step", "step")
BOOKKEEPING_KEYS = (  # of transformers, ms-swift and LLaMA-Factory
    *STEP_KEYS,
    "iteration",
    "current_steps",
    "total_steps",
    "epoch",
    "percentage",
    "elapsed_time",
    "remaining_time",
    "total_flos",
)
_PAIR = re.compile(r"'([^']+)': (?:np\.\w+\(|tensor\()?'?([^,'(){}\[\]]*)")
_PARTS = re.compile(
    r"(?P<dict>\{'[^{}]*\})"
    r"|(?P<label>: {1,3})?(?<!\d)\d{1,3}%\|[^|]{0,400}\| *(?P<step>\d{1,18})/(?P<total>\d{1,18}) "
    r"\[[^\]]{0,400}\](?P<nested>\x1b\[A)?"
    r"|(?P<erased>(?:^|(?<=\r)) {10,}(?=[\r\n]))"
)
_BUFFER_CHARS = 2 * 8192  # characters that a killed Python process can lose


@dataclass(frozen=True)
class _TqdmBar:
    step: int
    total: int
    is_redrawn: bool


@dataclass(frozen=True)
class _PrintedDict:
    """A dict in a log. `bars` counts the bars before it; `has_erased` marks the first text after an erased bar."""

    row: JsonRow
    size: int
    bars: int
    has_erased: bool

    @property
    def is_training(self) -> bool:
        """Whether it reports a new step, unlike an evaluation or the summary at the end."""
        return not any(key.endswith("_runtime") or key == "eval_loss" for key in self.row)


def parse_printed_dict(text: str) -> JsonRow:
    """The entries of a printed dict. Numbers may be in quotes."""
    row: JsonRow = {}
    for key, value in _PAIR.findall(text):
        try:
            row[key] = float(value)
        except ValueError:
            row[key] = value
    return row


class PrintedDictParser:
    """Collects the dicts and progress bars of a log."""

    def __init__(self) -> None:
        self._dicts: list[_PrintedDict] = []
        self._bars: list[_TqdmBar] = []
        self._erased = self._is_fresh = False

    def parse_line(self, line: str) -> None:
        if "{'" not in line and "%|" not in line and line.strip(" \r\n\x1b[A"):
            return
        for part in _PARTS.finditer(line):
            if part["erased"]:
                self._erased = self._is_fresh = True
            elif part["step"] and not (part["label"] or part["nested"]):  # the bar of training has no label
                self._bars.append(_TqdmBar(int(part["step"]), int(part["total"]), self._erased))
                self._erased = self._is_fresh = False
            elif part["dict"] and _is_metrics_dict(row := parse_printed_dict(part["dict"])):
                if not self._is_fresh and self._dicts and self._dicts[-1].has_erased and self._dicts[-1].row == row:
                    continue  # a callback has printed it again
                self._dicts.append(_PrintedDict(row, len(part["dict"]), len(self._bars), self._is_fresh))
                self._is_fresh = False

    def assign_steps(self) -> tuple[list[tuple[int, dict[str, float]]], bool]:
        """The metrics with their steps, and whether the dicts had to be counted for lack of steps."""
        if not self._dicts:
            return [], False
        steps = self._steps_from_dicts() or self._steps_from_nearest_bars() or self._steps_from_redrawn_bars()
        rows = [select_numeric_fields(printed.row, without=BOOKKEEPING_KEYS) for printed in self._dicts]
        return list(zip(steps or self._steps_by_counting(), rows, strict=True)), not steps

    def _steps_from_dicts(self) -> list[int]:
        """The steps in the dicts; empty if a training step lacks one. An evaluation may use the step before it."""
        steps, latest = [], None
        for printed in self._dicts:
            step = next((parse_step_number(printed.row[key]) for key in STEP_KEYS if key in printed.row), None)
            if step is None and printed.is_training:
                return []
            latest = latest if step is None else step
            steps.append(latest or 0)
        return [] if latest is None else steps

    def _steps_from_nearest_bars(self) -> list[int]:
        """The steps of the bars next to the dicts. Empty if the output was buffered, or two steps share a bar."""
        bar_indices = [printed.bars if printed.has_erased else printed.bars - 1 for printed in self._dicts]
        totals = Counter(self._bars[bar_index].total for bar_index in bar_indices if 0 <= bar_index < len(self._bars))
        if not totals:
            return []
        total = totals.most_common(1)[0][0]
        steps = []
        for printed, bar_index in zip(self._dicts, bar_indices, strict=True):
            earlier = range(min(bar_index, len(self._bars) - 1), -1, -1)
            steps.append(next((self._bars[index].step for index in earlier if self._bars[index].total == total), 0))
            if printed.is_training and not steps[-1]:
                return []
        trained = [step for step, printed in zip(steps, self._dicts, strict=True) if printed.is_training]
        all_erased = all(printed.has_erased for printed in self._dicts)
        is_buffered = any(bar.is_redrawn for bar in self._bars) and not all_erased
        return [] if is_buffered or any(a == b for a, b in pairwise(trained)) else steps

    def _steps_from_redrawn_bars(self) -> list[int]:
        """The steps at which tqdm wrote text, if each text is one of the dicts. A killed run lacks the last dicts."""
        steps = [bar.step for bar in self._bars if bar.is_redrawn]
        lost = len(steps) - len(self._dicts)
        is_complete = any("train_runtime" in printed.row for printed in self._dicts)
        max_lost = 0 if is_complete else _BUFFER_CHARS // max(printed.size for printed in self._dicts)
        return steps[: len(self._dicts)] if 0 <= lost <= max_lost else []

    def _steps_by_counting(self) -> list[int]:
        steps = []
        step = 0
        for printed in self._dicts:
            if printed.is_training:
                step += 1
            steps.append(step)
        return steps


def _is_metrics_dict(row: JsonRow) -> bool:
    """Whether a dict has metrics. Scripts also print settings and samples, which have more text."""
    metrics = select_numeric_fields(row, without=BOOKKEEPING_KEYS)
    texts = [key for key in row if key not in metrics and key not in BOOKKEEPING_KEYS]
    return any(key in row for key in ("epoch", *STEP_KEYS)) and len(metrics) > len(texts)

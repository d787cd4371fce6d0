"""Reads the numbers that scripts print."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from minrl.analysis.measures.name_words import HELD_OUT_WORDS, WORD_START, has_word, is_metric_name, is_result_metric
from minrl.core.limits import iter_file_lines
from minrl.extras.imports.formats.markdown import NUMBER_REGEX
from minrl.extras.imports.formats.sheet import Sheet

_NOISE = re.compile(r"\x1b\[[0-9;]*[A-Za-z]|\d+%\|[^|]*\|[^\]]*\]|\d\d:\d\d:\d\d(?:[.,]\d+)?")
_STEP = re.compile(WORD_START + r"(?:(?:global[_ ])?step|iter(?:ation)?)[\s:=#]*(\d+)(?![.\d])(?:\s*/\s*\d+)?", re.I)
_COUNTER = re.compile(r"^(?:\[[^\]]*\]\s*)?\[?\s*(\d+)\s*/\s*\d+")
_VALUE = re.compile(r"[:=]\s*[-+.\dn]")
_LABEL = r"(?<![A-Za-z])([A-Za-z][\w@/.-]*(?: [A-Za-z(][\w@/.()-]*){0,4})"
_PAIR = re.compile(rf"{_LABEL}['\"]?\s*[:=]\s*({NUMBER_REGEX}|nan)(%|/[1-9]\d*|)(?![\w/.])")
_MAX_RESULT_LINE_CHARS = 160  # characters of a line with a result
_MAX_LINE_CHARS = 2_000  # characters; longer lines are responses of a model


def read_printed_metrics(file: Path, only_results: bool = False) -> list[Sheet]:
    """Reads lines such as ``step 3 | reward=0.5 | acc: 25%``, and results such as ``Final accuracy: 0.61``.

    An accuracy or a reward that is printed once is a final result. If it is printed more often and without steps, its
    lines are counted. only_results: reads only final results, because another reader has the steps.
    """
    rows, results = _parse_rows_and_results(file, only_results)
    final = {name: values[0] for name, values in results.items() if len(values) == 1}
    sheets = [Sheet([final], file, part="results")] if final else []
    if only_results:
        return sheets
    if len(rows) > 1:
        return [Sheet(rows, file, is_log=True), *sheets]
    counted = [
        Sheet([{"step": step, name: value} for step, value in enumerate(values, 1)], file, part=name, is_counted=True)
        for name, values in results.items()
        if len(values) > 1
    ]
    return counted + sheets


def _parse_rows_and_results(file: Path, only_results: bool) -> tuple[list[dict[str, Any]], dict[str, list[float]]]:
    """A row for each line with a step, and the values of each result in the other lines."""
    rows: list[dict[str, Any]] = []
    results: dict[str, list[float]] = defaultdict(list)
    for line in _iter_candidate_lines(file):
        step = _STEP.search(line) or _COUNTER.match(line)
        if (step is None and len(line) >= _MAX_RESULT_LINE_CHARS) or (step is not None and only_results):
            continue
        pairs = _parse_name_value_pairs(line if step is None else f"{line[: step.start()]} | {line[step.end() :]}")
        if step is not None and any(map(is_metric_name, pairs)):
            split = "eval" if has_word(line[: step.end() + 12], HELD_OUT_WORDS) else "train"
            rows.append({**pairs, "split": split, "step": int(step[1])})
        elif len(pairs) <= 4 and len(line) < _MAX_RESULT_LINE_CHARS:
            for name in filter(is_result_metric, pairs):
                results[name].append(pairs[name])
    return rows, results


def _iter_candidate_lines(file: Path) -> Iterator[str]:
    for line in iter_file_lines(file):
        for part in line.decode(errors="replace").split("\r"):
            if len(part) < _MAX_LINE_CHARS and (":" in part or "=" in part) and _VALUE.search(part):
                yield _NOISE.sub("", part).strip()


def _parse_name_value_pairs(line: str) -> dict[str, float]:
    """Parses the values of a line by name. ``acc: 25%`` and ``correct=1/4`` both give 0.25."""
    matches = _PAIR.findall(line)
    return {name: float(text) / (100 if unit == "%" else int(unit[1:] or 1)) for name, text, unit in matches}

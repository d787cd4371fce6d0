"""Reads what trainers print: verl, OpenRLHF, and the trainers of transformers, which include TRL and ms-swift.

Checked in the sources of verl 0.2 and 0.9.1, OpenRLHF 0.11.2, transformers 5.23 and ms-swift 4.6.0.
"""

import re
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path

from minrl.analysis.imports.formats.json_rows import UnusedFiles, merge_rows_by_step, select_numeric_fields
from minrl.analysis.imports.formats.printed_dicts import PrintedDictParser, parse_printed_dict
from minrl.analysis.imports.formats.sheet import Sheet, SkipReason, ToolFormat
from minrl.core.limits import iter_file_lines

SUFFIXES = (".log", ".txt", ".out", ".err", ".stdout", "")
_TRAINER_MARKERS = (  # each begins with fixed text, which makes the search fast
    re.compile(r"step:\d+ - \S+:"),
    re.compile(r"Global step \d+: \{'"),
    re.compile(r"\{'[^{}\n]{0,20000}'(?:epoch|step|global_step|global_step/max_steps)': '?\d"),
)
_COLOUR = re.compile(r"\x1b\[[0-9;]*m")
_VERL = re.compile(r"(?<![\w/])step:(\d{1,18}) - ([^\r\n]+)")  # Ray adds the name of the process before it
_VALUE = re.compile(r"(.+?):(?:np\.\w+\()?([-+]?(?:[\d.]+(?:e[-+]?\d+)?|nan|inf))\)?(?:\s.*)?")
_CUT_VALUE = re.compile(rb"[:=] *(?:np\.\w+\()?-?(?:0|\d+\.)\Z")
_OPENRLHF = re.compile(r"(?:(?:Global|Eval at) step (\d{1,18}):|global_step (\d{1,18}), eval_metrics:) (\{.*)")
_AGGREGATION = re.compile(r"'loss_agg_mode': '([\w-]+)'")  # verl prints its configuration, the actor's first
_BLOCK_CHARS, _OVERLAP_CHARS = 2**22, 2**15


def _is_trainer_console_log(file: Path, start: bytes) -> bool:
    """Searches the whole file, because messages of the start-up can fill megabytes."""
    if file.suffix.lower() not in SUFFIXES or (not file.suffix and b"\0" in start):
        return False
    if len(start) < _OVERLAP_CHARS:  # the whole file
        text = start.decode("utf-8-sig", "replace")
        return any(mark.search(text) for mark in _TRAINER_MARKERS)
    with file.open(encoding="utf-8-sig", errors="replace") as opened:
        text = ""
        for block in iter(partial(opened.read, _BLOCK_CHARS), ""):
            text = text[-_OVERLAP_CHARS:] + block
            if any(mark.search(text) for mark in _TRAINER_MARKERS):
                return True
    return False


def _read_console_logs(files: Sequence[Path]) -> tuple[list[Sheet], UnusedFiles]:
    sheets = [_parse_console_log(file) for file in files]
    unused: UnusedFiles = {sheet.file: SkipReason.NO_METRICS for sheet in sheets if not len(sheet.rows)}
    return [sheet for sheet in sheets if len(sheet.rows)], unused


def iter_printed_lines(file: Path) -> Iterator[bytes]:
    """The lines, without a last value such as ``0`` or ``0.`` that has no line end, as after a killed run."""
    return (line if line.endswith(b"\n") else _CUT_VALUE.sub(b"", line) for line in iter_file_lines(file))


def _parse_console_log(file: Path) -> Sheet:
    logged: list[tuple[int, dict[str, float]]] = []
    settings: dict[str, str] = {}
    printed = PrintedDictParser()
    for content in iter_printed_lines(file):
        line = _COLOUR.sub("", content.decode("utf-8-sig", "replace"))  # other programs print to it, too
        if "step:" in line and (match := _VERL.search(line)):
            logged.append((int(match[1]), _parse_verl_metrics(match[2])))
        elif ("Global step" in line or "eval_metrics" in line or "Eval at" in line) and (
            match := _OPENRLHF.search(line)
        ):
            logged.append((int(match[1] or match[2]), select_numeric_fields(parse_printed_dict(match[3]))))
        elif "loss_agg_mode" in line and (match := _AGGREGATION.search(line)):
            settings.setdefault("loss_agg_mode", match[1])
        elif not logged:
            printed.parse_line(line)
    logged, is_counted = (logged, False) if logged else printed.assign_steps()
    return Sheet(merge_rows_by_step(logged), file, settings=settings, is_log=True, is_counted=is_counted)


def _parse_verl_metrics(text: str) -> dict[str, float]:
    """The values in ``actor/entropy:0.6 - actor/lr:np.float64(1e-06)``."""
    values = {}
    for part in text.split(" - "):
        if match := _VALUE.fullmatch(part.strip()):
            try:
                values[match[1]] = float(match[2])
            except ValueError:  # such as a version number
                continue
    return values


FORMAT = ToolFormat("console", _is_trainer_console_log, _read_console_logs)

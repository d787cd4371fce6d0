"""Writes the table of docs/studies/benchmarks.md from stored measurements. Text outside its marks is kept."""

from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from statistics import median

from benchmarks.machine import read_machine
from benchmarks.results import (
    CPU_TIME,
    PEAK_MEMORY,
    WALL_TIME,
    MeasurementRow,
    median_and_range,
    ratios_per_round,
    read_measurements,
)
from minrl.core.text_table import Cell, TextTable

BEGIN, END = "<!-- make bench writes from here -->", "<!-- to here -->"
MINRL, TRL = "minrl", "TRL"
LOSS_DIFFERENCE, NORM_DIFFERENCE = "loss difference", "gradient norm difference"
AVX2_SUFFIX = "_avx2"
TITLES = {
    "toy_step": "Long step, toy",
    "smollm2_step": "Long step, SmolLM2",
    "whole_study": "Whole study",
    "fair_study": "Fair study",
    "match": "Equal updates",
}
HEAD = ("Work", "Measure", TRL, MINRL, "TRL / minrl")
MODEL_LABELS = {"toy": "the toy", "smollm2": "SmolLM2"}
METHOD_LABELS = {"grpo": "GRPO", "dr_grpo": "Dr. GRPO"}


def write_page(folder: Path, page: Path) -> None:
    """Writes the results in `folder` between the marks of the page. Raises `ValueError` if it lacks the first one."""
    before, mark, rest = page.read_text().partition(BEGIN)
    if not mark:
        raise ValueError(f"{page} lacks the line {BEGIN}")
    _, _, after = rest.partition(END)
    page.write_text(f"{before}{BEGIN}\n\n{format_measured_results(folder)}\n\n{END}{after}")


def format_measured_results(folder: Path) -> str:
    lines: list[list[str]] = []
    notes: list[str] = []
    titles_by_machine: dict[str, list[str]] = {}
    for part, title in TITLES.items():
        for name, label in ((part, title), (part + AVX2_SUFFIX, f"{title}, AVX2")):
            rows, machine = read_measurements(folder / f"{name}.csv"), read_machine(folder / f"{name}.json")
            if machine is None:
                continue
            titles_by_machine.setdefault(machine.told(), []).append(label)
            if part == "match":
                notes.append(f"{label}: {_describe_match(rows)}")
                continue
            first, *others = _list_study_lines(rows) if part.endswith("study") else _list_step_lines(rows)
            lines += [[label, *first], *(["", *line] for line in others)]
    table = TextTable(HEAD, lines, align="llr").markdown() if lines else "Nothing has been measured yet."
    return "\n\n".join([table, *notes, *_describe_machines(titles_by_machine)])


def format_study_results(rows: Sequence[MeasurementRow]) -> str:
    return format_markdown_table(HEAD[1:], list(_list_study_lines(rows)))


def format_median_range(numbers: Sequence[float]) -> str:
    """``1.25 (1.10 to 1.40)``, or a single number alone."""
    stats = median_and_range(numbers)
    return f"{stats.middle:.2f}" + (f" ({stats.low:.2f} to {stats.high:.2f})" if stats.count > 1 else "")


def format_markdown_table(head: Sequence[str], lines: Sequence[Sequence[Cell]]) -> str:
    return TextTable(head, lines).markdown()


def _select_both_sides(rows: Sequence[MeasurementRow], quantity: str) -> list[dict[int, float]]:
    """TRL's and minrl's values, by round."""
    return [
        {row.round: row.value for row in rows if (row.side, row.quantity) == (side, quantity)} for side in (TRL, MINRL)
    ]


def _format_time_line(rows: Sequence[MeasurementRow], label: str, quantity: str, digits: int) -> list[str]:
    theirs, ours = _select_both_sides(rows, quantity)
    seconds = [f"{median(by_round.values()):,.{digits}f}" for by_round in (theirs, ours)]
    return [label, *seconds, format_median_range(ratios_per_round(theirs, ours))]


def _list_step_lines(rows: Sequence[MeasurementRow]) -> Iterator[list[str]]:
    yield _format_time_line(rows, "processor seconds", CPU_TIME, digits=1)
    peaks = [f"{max(by_round.values()):,.0f}" for by_round in _select_both_sides(rows, PEAK_MEMORY)]
    yield ["peak memory, MiB", *peaks, ""]


def _list_study_lines(rows: Sequence[MeasurementRow]) -> Iterator[list[str]]:
    sides = [{row.quantity: row.value for row in rows if row.side == side} for side in (TRL, MINRL)]

    def format_line(label: str, template: str, *quantities: str) -> list[str]:
        return [label, *(template.format(*(side[name] for name in quantities)) for side in sides), ""]

    yield _format_time_line(rows, "wall seconds", WALL_TIME, digits=0)
    yield format_line("trials", "{:.0f}", "trials")
    yield format_line("accuracy before", "{:.1%}", "before")
    for method, label in METHOD_LABELS.items():
        yield format_line(f"after {label} (learning rate)", "{:.1%} ({:.1e})", f"after {method}", f"lr {method}")
    yield format_line("mixed groups", "{:.0%}", "mixed")
    yield format_line("tokens of a response (last step)", "{:.0f} ({:.0f})", "length", "last_length")


def _describe_match(rows: Sequence[MeasurementRow]) -> str:
    values = {(row.case, row.quantity): row.value for row in rows}
    return " ".join(
        f"On {label}, the losses differ from TRL's by at most {values[model, LOSS_DIFFERENCE]:.0e}, and the first "
        f"gradient's norm by a fraction of {values[model, NORM_DIFFERENCE]:.0e}."
        for model, label in MODEL_LABELS.items()
    )


def _describe_machines(titles_by_machine: Mapping[str, Sequence[str]]) -> list[str]:
    if len(titles_by_machine) == 1:
        return [f"Measured on {machine}" for machine in titles_by_machine]
    return [f"{'; '.join(titles)}: measured on {machine}" for machine, titles in titles_by_machine.items()]

"""Writes the measured part of docs/studies/benchmarks.md from `make bench`. Text outside its marks is kept."""

import json
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from statistics import median

from benchmarks.results import (
    CPU_TIME,
    PEAK_MEMORY,
    WALL_TIME,
    MeasurementRow,
    MedianRange,
    median_and_range,
    ratios_per_round,
    read_measurements,
    select_values_by_round,
)
from minrl.core.text_table import Cell, TextTable

BEGIN, END = "<!-- make bench writes from here -->", "<!-- to here -->"
FIGURE = "../figures/benchmarks/benchmarks.png"
TRL_CASES = {  # a part: its case in the results, and its work
    "trl_small": ("small", "0.2 M parameters, 64 x 4 responses of exactly 48 tokens, 4 updates"),
    "trl_middle": ("middle", "4.2 M parameters, 16 x 4 responses of exactly 48 tokens, 4 updates"),
    "trl_long": ("long", "4.2 M parameters, 8 x 4 responses of exactly 256 tokens, 4 updates"),
    "trl_defaults": ("defaults", "the same with one update and no KL loss"),
    "trl_real": ("real", "0.2 M parameters, trained as at scale tiny, so that responses end early"),
    "trl_smollm2": ("smollm2", "SmolLM2-135M, word problems, 4 x 4 responses of up to 24 tokens, 2 updates"),
    "trl_essays": ("essays", "SmolLM2-135M, 2 x 4 stories of up to 192 tokens, one update, no KL loss"),
}
CASE_LABELS = {  # of the cases, on the page and in its figure
    "small": "toy 0.2 M",
    "middle": "toy 4.2 M",
    "long": "toy 4.2 M, long",
    "defaults": "toy 4.2 M, long, no KL",
    "real": "trained toy",
    "smollm2": "SmolLM2 4 x 4",
    "essays": "SmolLM2, long, no KL",
}


@dataclass(frozen=True)
class MeasuredResults:
    """All results, and the outcome of each part."""

    rows: list[MeasurementRow]
    outcomes: dict[str, dict[str, str]]

    def of(self, part: str, case: str, side: str, quantity: str) -> dict[int, float]:
        return select_values_by_round(self.rows, part, case, side, quantity)

    def pairs(self, part: str) -> list[tuple[str, str]]:
        """All combinations of case and program, in the order of the file."""
        return list(dict.fromkeys((row.case, row.side) for row in self.rows if row.part == part))

    def told(self, part: str) -> str:
        """A note if a part's results are incomplete; "" if they are complete."""
        outcome = self.outcomes.get(part)
        if outcome is None:
            return "Not run yet."
        if outcome["state"] == "ended":
            return ""
        if outcome["state"] == "stopped at its limit":
            return "Stopped at its limit: these are the rounds until then."
        detail = f": {outcome['said']}" if outcome["said"] else ""
        return f"{outcome['state'].capitalize()}{detail}."


def write_page(folder: Path, page: Path) -> None:
    if not page.is_file():
        page.parent.mkdir(parents=True, exist_ok=True)
        page.write_text(f"# Benchmarks\n\n{BEGIN}\n{END}\n")
    replace_between_markers(page, BEGIN, END, format_measured_results(folder, page.parent))


def replace_between_markers(page: Path, begin: str, end: str, text: str) -> None:
    """Writes `text` between these two lines of the page. Raises `ValueError` if the page lacks the first one."""
    before, mark, rest = page.read_text().partition(begin)
    if not mark:
        raise ValueError(f"{page} lacks the line {begin}")
    _, _, after = rest.partition(end)
    page.write_text(f"{before}{begin}\n\n{text}\n\n{end}{after}")


def read_measured_results(folder: Path) -> MeasuredResults:
    outcomes = folder / "outcomes.json"
    rows = [row for file in sorted(folder.glob("*.csv")) for row in read_measurements(file)]
    return MeasuredResults(rows, json.loads(outcomes.read_text()) if outcomes.is_file() else {})


def format_measured_results(folder: Path, page_folder: Path) -> str:
    results = read_measured_results(folder)
    head = [
        "`make bench` measures this (40 minutes on an idle machine). Values are medians, with the lowest and highest "
        "round in brackets. Programs alternate, and each ratio compares runs from the same round. Each process uses "
        "one thread.",
        _describe_machines(results.outcomes),
    ]
    if (page_folder / FIGURE).is_file():
        head.append(f"![time of a training step compared with TRL's, by phase]({FIGURE})")
    if not results.rows and not results.outcomes:
        return "\n\n".join(head)
    sections: dict[str, Callable[[MeasuredResults], list[str]]] = {
        "A training step compared with TRL": _format_trl_section,
        "Samplers": _format_sampler_section,
        "Memory and the vocabulary": _format_memory_section,
    }
    section_texts = [f"## {title}\n\n" + "\n\n".join(section(results)) for title, section in sections.items()]
    return "\n\n".join([*head, *section_texts])


def _describe_machines(outcomes: Mapping[str, Mapping[str, str]]) -> str:
    """Where each part was last measured. A single line if it was the same for all."""
    machines = dict.fromkeys(outcome["measured_on"] for outcome in outcomes.values())
    if not machines:
        return "Nothing has been measured yet."
    if len(machines) == 1:
        return f"Measured on {next(iter(machines))}"
    parts = {
        machine: [part for part, outcome in outcomes.items() if outcome["measured_on"] == machine]
        for machine in machines
    }
    labels = {part: CASE_LABELS[case] for part, (case, _) in TRL_CASES.items()}
    lines = [f"- {', '.join(labels.get(name, name) for name in names)}: {machine}" for machine, names in parts.items()]
    return "Measured on\n\n" + "\n".join(lines)


def format_median_range(numbers: Sequence[float], digits: int = 2) -> str:
    """``1.25 (1.10 to 1.40)``, or a dash without values."""
    if not numbers:
        return "-"
    stats: MedianRange = median_and_range(numbers)
    if stats.count == 1:
        return f"{stats.middle:,.{digits}f}"
    return f"{stats.middle:,.{digits}f} ({stats.low:,.{digits}f} to {stats.high:,.{digits}f})"


def format_markdown_table(head: Sequence[str], lines: Sequence[Sequence[Cell]]) -> str:
    return TextTable(head, lines).markdown()


def _format_trl_section(results: MeasuredResults) -> list[str]:
    ratio_lines, notes = [], []
    for part, (case, _) in TRL_CASES.items():
        note = results.told(part)
        sides = [side for row_case, side in results.pairs("against_trl") if row_case == case]
        if note:
            notes.append(f"{CASE_LABELS[case]}: {note[0].lower()}{note[1:]}")
        for side in [side for side in sides if side != "TRL"]:
            ratio_lines.append([CASE_LABELS[case], side, *_format_trl_comparison(results, case, side)])
        if loss := results.of("against_trl", case, "grpo", "loss against TRL's"):
            norm = results.of("against_trl", case, "grpo", "first gradient's norm against TRL's")
            notes.append(
                f"{CASE_LABELS[case]}: on identical responses in float32, losses match TRL's to "
                f"{max(loss.values()):.0e} over three updates, and the first gradient norm to {max(norm.values()):.0e}."
            )
    if not ratio_lines:
        return notes
    ratio_head = ["Work", "minrl's method", "TRL, s", "minrl, s", "TRL / minrl", "the same in wall time"]
    ratio_head += ["TRL, tokens", "minrl, tokens", "TRL, peak MiB", "minrl, peak MiB"]
    note = "Processor time of a step (`benchmarks/against_trl.py`). TRL always trains GRPO."
    works = format_markdown_table(
        ["Work", "Model and step"], [[CASE_LABELS[case], work] for case, work in TRL_CASES.values()]
    )
    return [note, works, format_markdown_table(ratio_head, ratio_lines), *notes]


def _format_trl_comparison(results: MeasuredResults, case: str, side: str) -> list[str]:
    def select_both_sides(quantity: str) -> tuple[dict[int, float], dict[int, float]]:
        return results.of("against_trl", case, "TRL", quantity), results.of("against_trl", case, side, quantity)

    processor, wall = select_both_sides(CPU_TIME), select_both_sides(WALL_TIME)
    tokens = [
        f"{median(by_round.values()):,.0f}" if by_round else "-" for by_round in select_both_sides("response_tokens")
    ]
    peaks = [f"{max(by_round.values()):,.0f}" if by_round else "-" for by_round in select_both_sides(PEAK_MEMORY)]
    return [
        *(format_median_range(list(by_round.values())) for by_round in processor),
        format_median_range(ratios_per_round(*processor)),
        format_median_range(ratios_per_round(*wall)),
        *tokens,
        *peaks,
    ]


def _format_sampler_section(results: MeasuredResults) -> list[str]:
    lines = []
    for case, side in results.pairs("generation"):
        rate = results.of("generation", case, side, "tokens a second")
        baseline_seconds = results.of("generation", case, "transformers", WALL_TIME)
        speedups = ratios_per_round(baseline_seconds, results.of("generation", case, side, WALL_TIME))
        lines.append([case, side, format_median_range(list(rate.values()), 0), format_median_range(speedups)])
    head = ["Parameters", "Sampler", "Tokens per second", "Speed compared with transformers"]
    return _format_section(
        results,
        "sampling",
        "48 prompts x 4 responses of exactly 48 tokens, float32 (`benchmarks/generation.py`).",
        head,
        lines,
    )


def _format_memory_section(results: MeasuredResults) -> list[str]:
    lines = []
    for case, side in results.pairs("memory"):
        peak, above = (results.of("memory", case, side, name) for name in (PEAK_MEMORY, "chunks above 1,000"))
        lines.append(
            [case, side, format_median_range(list(peak.values()), 0), format_median_range(list(above.values()))]
        )
    caption = (
        "Extra peak memory of one forward and backward pass on 4,096 response tokens (`benchmarks/memory.py`). A chunk "
        "is the logits of `engine.logit_chunk_tokens`."
    )
    return _format_section(
        results,
        "memory",
        caption,
        ["Vocabulary", "Head", "Peak MiB", "More than the small vocabulary, in chunks"],
        lines,
    )


def _format_section(
    results: MeasuredResults, part: str, caption: str, head: Sequence[str], lines: Sequence[Sequence[str]]
) -> list[str]:
    note = results.told(part)
    return [
        paragraph for paragraph in (caption, format_markdown_table(head, lines) if lines else "", note) if paragraph
    ]

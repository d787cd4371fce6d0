"""A summary of the results: the main result first, then warnings, claims and more numbers."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import asdict, replace
from functools import lru_cache
from typing import Any

from minrl.analysis.claims.decision import ClaimStatus
from minrl.analysis.compare.ablation import measure_ablation
from minrl.analysis.compare.beside import MARKS, Column, beside, marks, not_shown, note, run_notes_of
from minrl.analysis.compare.dependence import caveat
from minrl.analysis.compare.difference import PairedDifference
from minrl.analysis.compare.ranking import SINGLE, Ranked, are_single, sentences
from minrl.analysis.figures.findings import variant_names
from minrl.analysis.figures.result_data import Result, result_of
from minrl.analysis.measures.benchmarks import MEAN
from minrl.analysis.measures.outcomes import end_keys
from minrl.analysis.publication.results import sentence
from minrl.analysis.publication.tables.benchmarks import Differences, TableText, as_text, benchmark_differences
from minrl.analysis.publication.tables.levels import final_table
from minrl.analysis.runs import drafts, is_imported
from minrl.analysis.runs.comparability import differences, has_mixed_code, studied
from minrl.analysis.runs.completeness import incomplete
from minrl.analysis.runs.tuning import is_tuning
from minrl.core import keys
from minrl.core.errors import ConfigError
from minrl.core.values import few
from minrl.dashboards.documents.claims import judged
from minrl.dashboards.documents.overview import seen_against
from minrl.dashboards.documents.points import Notation, collapses_in_points, panel_in_points
from minrl.dashboards.documents.result import next_step, stated_statuses, states
from minrl.dashboards.documents.result import rows as answer_rows
from minrl.dashboards.documents.session import Session, Snapshot
from minrl.sweeps.progress.logged_warnings import logged_warnings
from minrl.sweeps.progress.table import with_trials

TESTED = ("supported", "contradicted", "no relevant difference", "does not fully hold", "undecided")


def summary(shown: Session) -> dict[str, Any]:
    """result: the data of the picture, as in `result_of`. Accuracies are in percent, and differences in points.

    answer: the table of `result.rows` with the state of each variant, and next (command, what; None if nothing is left
    to do).
    findings: sentences, of which the first one belongs to the answer. mind: warnings.
    verdicts: statement, verdict and sentence of each tested claim.
    parts: the ablation table, or None. It comes `first` if the study was designed as an ablation.
    beside: every variant minus the baseline, at the endpoints that have no picture. results: held-out accuracy at the
    end, by set. Both have head, rows (text) and note, or are None. not_shown: a line on the other metrics, or None.
    """
    seen = shown.seen()
    found = _of(seen)
    ranked = _ranked(seen)
    state = states(seen)
    answer = found["answer"]
    marked = marks(_columns(seen)[:1], stated_statuses(seen)) if ranked else {}
    rows = zip(answer["variants"], answer["rows"], strict=True)
    lines = [[*row, ", ".join(filter(None, (state.get(variant), marked.get(variant))))] for variant, row in rows]
    table = {**answer, "head": [*answer["head"], "state"], "rows": lines}
    return {**found, "answer": {**table, "next": next_step(seen, shown, ranked)}}


@lru_cache(maxsize=1)  # the first view of finished sweeps, and the slowest document
def _of(seen: Snapshot) -> dict[str, Any]:
    mind = list(_warnings(seen))
    try:
        tested = [claim for claim in judged(seen) if claim["verdict"] in TESTED]
    except ConfigError as error:
        tested = []
        is_draft = bool(drafts.questions(seen.sources))  # its first warning says so
        if not is_draft:
            mind.append(f"Claims could not be tested: {_first_line(error)}")
    columns = _columns(seen)
    names = variant_names(seen.comparisons.variants)
    result = _in_points(seen, result_of(seen.comparisons, seen_against(seen)))
    mind += dict.fromkeys(_run_notes(columns, result))
    if not columns and len(seen.comparisons.variants) > 1:
        mind.append(f"Variants could not be compared: {_compared(seen)[1]}.")
    if columns and (at_tokens := caveat(seen.comparisons, seen_against(seen), names)):
        mind.insert(0, at_tokens)
    answer = answer_rows(seen, columns[0] if columns else None, seen_against(seen), names)
    pictured = {panel.endpoint for panel in result.panels if any(row.is_baseline for row in panel.rows)}
    hint = "choose with `minrl compare --metric`" if seen.runs.has_one_step else "see the curves"
    return {
        "result": asdict(result),
        "answer": answer,
        "findings": list(_findings(columns, names, tested)),
        "mind": mind,
        "parts": _parts(seen, columns),
        "beside": _beside(seen, names, pictured, answer["method"]),
        "not_shown": not_shown(seen.comparisons, [column.endpoint for column in columns], hint) if columns else None,
        "verdicts": sorted(tested, key=lambda claim: TESTED.index(claim["verdict"])),
        "results": _results(seen, columns, pictured),
    }


def _parts(seen: Snapshot, columns: Sequence[Column]) -> dict[str, Any] | None:
    ablation = measure_ablation(seen.comparisons, columns[0]) if columns else None
    if ablation is None:
        return None
    table = ablation.table
    legend = " ".join(ablation.legend)
    return {
        "title": table.title,
        "head": table.head,
        "rows": table.rows,
        "note": legend,
        "first": ablation.is_systematic,
    }


def _in_points(seen: Snapshot, result: Result) -> Result:
    """Panels without a baseline have no differences, and keep their unit."""
    panels = []
    for panel in result.panels:
        others = [row.label for row in panel.rows if not row.is_baseline]
        if len(others) < len(panel.rows):
            notation = Notation.of(seen.comparisons.attempt(of, result.against, panel.endpoint) for of in others)
            panels.append(panel_in_points(panel, notation))
        else:
            panels.append(panel)
    return replace(result, panels=tuple(panels))


def _run_notes(columns: Sequence[Column], result: Result) -> list[str]:
    sentences = [f"{note.capitalized}." for note in run_notes_of(_differences(*columns))]
    if columns:
        sentences += map(sentence, collapses_in_points(_differences(columns[0])))
    return sentences + [f"{note.capitalized}." for note in result.notes]


def _differences(*columns: Column) -> list[PairedDifference]:
    return [each.difference for column in columns for each in column.ranked]


@lru_cache(maxsize=1)
def _compared(seen: Snapshot) -> tuple[Sequence[Column], str]:
    """The columns, or the reason why there is nothing to compare."""
    try:
        return beside(seen.comparisons, seen_against(seen)), ""
    except ConfigError as error:
        return [], _first_line(error)


def _columns(seen: Snapshot) -> Sequence[Column]:
    return _compared(seen)[0]


def _ranked(seen: Snapshot) -> Sequence[Ranked]:
    """The differences at the headline endpoint."""
    columns = _columns(seen)
    return columns[0].ranked if columns else []


def _findings(
    columns: Sequence[Column], names: Mapping[str, str], tested: Sequence[Mapping[str, Any]]
) -> Iterator[str]:
    if columns and not columns[0].is_headline:
        yield "No metric is known to be an accuracy or a reward, so there is no main result."
    is_single = bool(columns) and are_single(columns[0].ranked)
    others = () if is_single else ("entropy_late", "kl_late")
    main = [column for column in columns if column.is_headline]
    lines = sentences([column.ranked for column in main], names, sizes=False)
    if is_single:
        yield " ".join(lines) or f"{SINGLE}."
    else:
        yield from lines
    for column in columns:
        if column.endpoint in others and not column.is_headline:
            yield sentences([column.ranked], names, sizes=False)[0]
    if tested:
        ordered = sorted(tested, key=lambda each: TESTED.index(each["verdict"]))
        counts = Counter(
            each["verdict"] if each["verdict"] == ClaimStatus.undecided else each["shown"] for each in ordered
        )
        kinds = ", ".join(f"{count} {label}" for label, count in counts.items())
        yield f"Claims of papers, on these runs: {kinds}."


def _beside(seen: Snapshot, names: Mapping[str, str], pictured: Collection[str], method: str) -> dict[str, Any] | None:
    """The columns that neither a picture nor the answer shows. Its note leaves out the lines that `method` has."""
    columns = _columns(seen)
    others = [column for column in columns[1:] if column.endpoint not in pictured]
    if not others:
        return None
    against = seen_against(seen)
    marked = marks(columns)
    variants = [against, *(difference.of for difference in _differences(columns[0]))]
    headings, cells = zip(*(_column(column, against) for column in others), strict=True)
    head = ["variant", *headings]
    if marked:
        head.append(MARKS)
    rows = []
    for variant in variants:
        row = [names[variant], *(by_variant[variant] for by_variant in cells)]
        if marked:
            row.append(marked.get(variant, ""))
        rows.append(row)
    return {
        "title": f"Other metrics: every variant minus {names[against]}",
        "head": head,
        "rows": rows,
        "note": " ".join(line for line in note(others).splitlines() if line not in method),
        "marked": bool(marked),
    }


def _column(column: Column, against: str) -> tuple[str, dict[str, str]]:
    """The heading, and the cells by variant: the baseline's mean, and the differences of the others."""
    notation = Notation.of(_differences(column))
    cells = {it.difference.of: notation.size(it.difference) + (" *" if it.is_clear else "  ") for it in column.ranked}
    heading = ", ".join(filter(None, (column.words, notation.unit)))
    return heading, {against: f"{notation.level(column.level)}  ", **cells}


def _warnings(seen: Snapshot) -> Iterator[str]:
    yield from drafts.heading(seen.sources)
    warned = logged_warnings(seen.runs)
    trials = seen.runs.runs[["run_id", "point", "seed"]].itertuples(index=False)
    named = with_trials((f"{point}, seed {seed}", warned.get(run_id, ())) for run_id, point, seed in trials)
    yield from (f"{names}: {warning}." for warning, names in named.items())
    yield from (f"{line}." for runs in seen.sources if (line := incomplete(runs)))
    if has_mixed_code(seen.runs):
        yield "The runs were made by different versions of the trainer: a difference may come from the code."
    if found := differences(seen.runs, studied(seen.sources)):
        first, second, differing = found
        settings = few([f"{each.key} ({each.first} and {each.second})" for each in differing], 3)
        yield f"{first} and {second} differ in settings that no sweep file varies: {settings}."


def _results(seen: Snapshot, columns: Sequence[Column], pictured: Collection[str]) -> dict[str, Any] | None:
    """Every variant on each held-out set or benchmark. first: whether this is the main result.

    None for a single set, because the answer already shows it. Levels of difficulty are shown as curves instead.
    """
    comparisons = seen.comparisons
    runs = comparisons.runs
    if not comparisons.benchmarks and len([name for name in end_keys(runs) if not name.startswith(keys.LEVEL)]) < 2:
        return None
    table = final_table(runs, comparisons.histories)
    table = table[table["set"].isin(comparisons.benchmarks) | ~table["set"].str.startswith(keys.LEVEL)]
    found = benchmark_differences(comparisons, seen_against(seen)) if columns and not is_tuning(runs) else {}
    with_difference = MEAN not in pictured or bool(runs.axes)
    text = as_text(table, runs, found, with_difference=with_difference)
    if found and with_difference:
        points = list(table.drop_duplicates(["method", "point"])["point"].astype(str))
        text = _with_points(text, points, found)
    return {
        "title": "Every variant on each benchmark" if is_imported(runs) else "Held-out accuracy at the end, by set",
        "head": ["variant", *text.head[1:]],
        "rows": text.rows,
        "note": text.note,
        "first": bool(columns) and columns[0].endpoint == MEAN,
    }


def _difference_column(table: TableText) -> int:
    """The last column, except for that of the runs."""
    last = len(table.head) - 1
    return last - 1 if table.head[last] == "runs" else last


def _with_points(table: TableText, points: Sequence[str], differences: Differences) -> TableText:
    """Writes the difference of the benchmarks' mean in points. points: the point of each row."""
    place = _difference_column(table)
    mean = next(name for _, name in differences)
    of_mean = {point: ranked.difference for (point, name), ranked in differences.items() if name == mean}
    notation = Notation.of(of_mean.values())
    unit = ", points" if notation.is_points else ""
    column = [table.head[place] + unit]
    column += [notation.size(of_mean[point]) if point in of_mean else "" for point in points]
    cells = zip((table.head, *table.rows), column, strict=True)
    head, *rows = ([*row[:place], cell, *row[place + 1 :]] for row, cell in cells)
    return replace(table, head=head, rows=rows)


def _first_line(error: ConfigError) -> str:
    return str(error).splitlines()[0]

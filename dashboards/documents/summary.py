"""A summary of the results: the main result first, then warnings, claims and more numbers."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import asdict
from functools import lru_cache
from typing import Any

from minrl.analysis.compare.beside import Column, beside, beside_rows, marks, not_shown, note, run_notes
from minrl.analysis.compare.dependence import caveat
from minrl.analysis.compare.ranking import SINGLE, Ranked, are_single, sentences
from minrl.analysis.figures.findings import variant_names
from minrl.analysis.figures.result_data import result_of
from minrl.analysis.measures.benchmarks import MEAN
from minrl.analysis.measures.outcomes import end_keys
from minrl.analysis.publication.tables.benchmarks import as_text, benchmark_differences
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
from minrl.dashboards.documents.result import next_step, states, with_mark
from minrl.dashboards.documents.result import rows as answer_rows
from minrl.dashboards.documents.session import Session, Snapshot
from minrl.sweeps.progress.logged_warnings import logged_warnings
from minrl.sweeps.progress.table import with_trials

TESTED = ("supported", "contradicted", "no relevant difference", "does not fully hold", "undecided")


def summary(shown: Session) -> dict[str, Any]:
    """result: the data of the picture, as in `result_of`.

    answer: the table of `result.rows` with the state of each variant, and next (command, what; None if nothing is left
    to do).
    findings: sentences, of which the first one belongs to the answer. mind: warnings.
    verdicts: statement, verdict and sentence of each tested claim.
    beside: every variant minus the baseline. results: held-out accuracy at the end, by set. Both have head, rows (text)
    and note, or are None.
    """
    seen = shown.seen()
    found = _of(seen)
    ranked = _ranked(seen)
    state = states(seen)
    answer = found["answer"]
    marked = marks(_columns(seen)[:1]) if ranked else {}
    rows = zip(answer["variants"], answer["rows"], strict=True)
    lines = [[*row, with_mark(state.get(variant, ""), marked.get(variant, ""))] for variant, row in rows]
    table = {**answer, "head": [*answer["head"], "state"], "rows": lines}
    return {**found, "answer": {**table, "next": next_step(seen, shown, ranked)}}


@lru_cache(maxsize=1)  # the first view of finished sweeps, and the slowest document
def _of(seen: Snapshot) -> dict[str, Any]:
    mind = [*_warnings(seen)]
    try:
        tested = [each for each in judged(seen) if each["verdict"] in TESTED]
    except ConfigError as error:
        is_draft = bool(drafts.questions(seen.sources))  # its first warning says so
        mind, tested = [*mind, *[f"Claims could not be tested: {_first_line(error)}"] * (not is_draft)], []
    columns = _columns(seen)
    names = variant_names(seen.comparisons.variants)
    result = result_of(seen.comparisons, seen_against(seen))
    mind += dict.fromkeys(f"{line[:1].upper()}{line[1:].rstrip('.')}." for line in (*run_notes(columns), *result.notes))
    if not columns and len(seen.comparisons.variants) > 1:
        mind.append(f"Variants could not be compared: {_compared(seen)[1]}.")
    if columns and (at_tokens := caveat(seen.comparisons, seen_against(seen), names)):
        mind.insert(0, at_tokens)
    return {
        "result": asdict(result),
        "answer": answer_rows(seen, columns[0] if columns else None, seen_against(seen), names),
        "findings": [*_findings(columns, names, tested)],
        "mind": mind,
        "beside": _beside(seen, names),
        "verdicts": sorted(tested, key=lambda each: TESTED.index(each["verdict"])),
        "results": _results(seen, columns),
    }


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
    found = sentences([column.ranked for column in columns if column.is_headline], names)
    yield from [" ".join(found) or f"{SINGLE}."] if is_single else found
    yield from (
        sentences([each.ranked], names)[0] for each in columns if each.endpoint in others and not each.is_headline
    )
    if tested:
        ordered = sorted(tested, key=lambda each: TESTED.index(each["verdict"]))
        counts = Counter(each["shown"].partition(",")[0] for each in ordered)
        kinds = ", ".join(f"{count} {label}" for label, count in counts.items())
        yield f"Claims of papers, on these runs: {kinds}."


def _beside(seen: Snapshot, names: Mapping[str, str]) -> dict[str, Any] | None:
    columns = _columns(seen)
    if not columns:
        return None
    head, rows = beside_rows(columns, names)
    hint = "choose with `minrl compare --metric`" if seen.runs.has_one_step else "see the curves"
    others = not_shown(seen.comparisons, [column.endpoint for column in columns], hint)
    title = f"Every variant {head[0]}" + ("" if seen.runs.has_one_step else ", late in training")
    text = " ".join(filter(None, (note(columns), others)))
    table = {"title": title, "head": head, "rows": rows, "note": text, "marked": bool(marks(columns))}
    return {**table, "endpoints": [column.endpoint for column in columns], "others": others}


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


def _results(seen: Snapshot, columns: Sequence[Column]) -> dict[str, Any] | None:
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
    text = as_text(table, runs, found)
    return {
        "title": "Every variant on each benchmark" if is_imported(runs) else "Held-out accuracy at the end, by set",
        **{"head": ["variant", *text.head[1:]], "rows": text.rows, "note": text.note},
        "first": bool(columns) and columns[0].endpoint == MEAN,
    }


def _first_line(error: ConfigError) -> str:
    return str(error).splitlines()[0]

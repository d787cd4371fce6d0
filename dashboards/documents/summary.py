"""A summary of the results: the main result first, then warnings, claims and more numbers."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from functools import lru_cache
from typing import Any

from analysis.claims.beside import NOTE, Column, beside, beside_rows
from analysis.claims.budgets import caveat
from analysis.claims.ranking import Ranked, told
from analysis.figures.differences import reference
from analysis.figures.style import looks
from analysis.measures.outcomes import end_keys
from analysis.runs import Runs
from analysis.runs.comparability import differences, studied
from analysis.runs.completeness import incomplete
from analysis.tables.final import final_table, what_is_shown, with_interval
from dashboards.documents.claims import judged
from dashboards.documents.result import next_step, states
from dashboards.documents.result import rows as answer_rows
from dashboards.documents.shown import Seen, Shown
from trainer import keys
from trainer.errors import ConfigError
from trainer.values import few

TESTED = ("supported", "contradicted", "no relevant difference", "does not fully hold", "undecided")


def summary(shown: Shown) -> dict[str, Any]:
    """answer: title, head, rows (text, one per variant), note, and next (command, what; None if nothing is left to do).

    findings: sentences, of which the first one belongs to the answer. mind: warnings.
    verdicts: statement, verdict and sentence of each tested claim.
    beside: every variant minus the baseline. results: held-out accuracy at the end, by set. Both have head, rows (text)
    and note, or are None.
    """
    seen = shown.seen()
    found = _of(seen)
    ranked = _ranked(seen)
    state = states(seen, shown)
    answer = found["answer"]
    lines = [[*row, state.get(variant, "")] for variant, row in zip(answer["variants"], answer["rows"], strict=True)]
    told = {"title": answer["title"], "head": [*answer["head"], "state"], "rows": lines, "note": answer["note"]}
    return {**found, "answer": {**told, "next": next_step(seen, shown, ranked)}}


@lru_cache(maxsize=1)  # the first view of finished sweeps, and the slowest document
def _of(seen: Seen) -> dict[str, Any]:
    mind = [*_warnings(seen)]
    try:
        tested = [each for each in judged(seen) if each["verdict"] in TESTED]
    except ConfigError as error:
        mind, tested = [*mind, f"Claims could not be tested: {_first_line(error)}"], []
    columns, names = _columns(seen), _names(seen.runs)
    if columns and (at_tokens := caveat(seen.comparisons, reference(seen.runs), names)):
        mind.insert(0, at_tokens)
    return {
        "answer": answer_rows(seen, _ranked(seen), reference(seen.runs), names),
        "findings": [*_findings(columns, names, tested)],
        "mind": mind,
        "beside": _beside(columns, names),
        "verdicts": sorted(tested, key=lambda each: TESTED.index(each["verdict"])),
        "results": _results(seen.runs),
    }


@lru_cache(maxsize=1)
def _columns(seen: Seen) -> Sequence[Column]:
    """Empty if there is nothing to compare: only one variant, or no two runs with the same seed."""
    try:
        return beside(seen.comparisons, reference(seen.runs))
    except ConfigError:
        return []


def _ranked(seen: Seen) -> Sequence[Ranked]:
    """The differences in held-out accuracy at the end, or in the first other endpoint that was measured."""
    columns = _columns(seen)
    return columns[0].ranked if columns else []


def _findings(
    columns: Sequence[Column], names: Mapping[str, str], tested: Sequence[Mapping[str, Any]]
) -> Iterator[str]:
    for column in columns:
        if column is columns[0] or column.endpoint in ("entropy_late", "kl_late"):
            yield told(column.ranked, names)
    if tested:
        counts = Counter(each["verdict"] for each in tested)
        shown = {each["verdict"]: each["shown"] for each in tested}
        kinds = ", ".join(f"{counts[verdict]} {shown[verdict]}" for verdict in TESTED if counts[verdict])
        yield f"Claims of papers, on these runs: {kinds}."


def _beside(columns: Sequence[Column], names: Mapping[str, str]) -> dict[str, Any] | None:
    if not columns:
        return None
    head, rows = beside_rows(columns, names)
    return {"head": head, "rows": rows, "note": NOTE}


def _names(runs: Runs) -> dict[str, str]:
    """The name of each variant in legends. A variant with several points on an axis keeps its label."""
    points = runs.runs.groupby("variant")["point"].agg(["first", "nunique"])
    drawn = looks(runs.points)
    return {str(label): drawn[first].name if n == 1 else str(label) for label, first, n in points.itertuples()}


def _warnings(seen: Seen) -> Iterator[str]:
    yield from (f"{line}." for runs in seen.sources if (line := incomplete(runs)))
    if seen.runs.runs["code_hash"].nunique() > 1:
        yield "The runs were made by different versions of the trainer: a difference may come from the code."
    if found := differences(seen.runs, studied(seen.sources)):
        first, second, differing = found
        settings = few([f"{each.key} ({each.first} and {each.second})" for each in differing], 3)
        yield f"{first} and {second} differ in settings that no sweep file varies: {settings}."


def _results(runs: Runs) -> dict[str, Any] | None:
    """Held-out accuracy at the end for each set, one row per variant, with intervals.

    None for a single set, because the answer already shows it. Levels of difficulty are shown as curves instead.
    """
    if len([name for name in end_keys(runs) if not name.startswith(keys.LEVEL)]) < 2:
        return None
    table = final_table(runs)
    table = table[~table["set"].str.startswith(keys.LEVEL)]
    # The last row of a set belongs to a variant, not to the base model.
    sets = dict(zip(table["set"], table["k"], strict=True))
    head = ["variant", *(f"{name.replace('_', ' ')}, average@{k}" for name, k in sets.items()), "runs"]
    rows = [
        [str(method), *(with_interval(row) for row in part.to_dict("records")), str(part["runs"].max())]
        for (method, _), part in table.groupby(["method", "point"], sort=False)
    ]
    return {"head": head, "rows": rows, "note": f"Share correct: {what_is_shown(table)}."}


def _first_line(error: ConfigError) -> str:
    return str(error).splitlines()[0]

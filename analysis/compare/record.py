"""The result of `minrl compare --json`. docs/reference/gate.md describes every field.

Within one `VERSION`, fields and values may be added, but none is removed or changes its meaning.
"""

from __future__ import annotations

from collections.abc import Sequence
from math import isfinite
from typing import Any

from minrl.analysis.compare import require
from minrl.analysis.compare.ablation import PartEffect, measure_ablation
from minrl.analysis.compare.accounts import Account
from minrl.analysis.compare.advice import NextStep, most_useful, next_step
from minrl.analysis.compare.beside import Column
from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.compare.difference import PairedDifference
from minrl.analysis.compare.ranking import Ranked
from minrl.analysis.compare.require import Answer, RequirementResult, overall
from minrl.analysis.measures.collapses import Collapses, Fall
from minrl.analysis.runs import drafts, find_seedless_run_ids, get_import_metadata
from minrl.analysis.statistics.falls import highest_rate

FORMAT, VERSION = "minrl-compare", 1
Record = dict[str, Any]


def of_table(comparisons: Comparisons, columns: Sequence[Column], warnings: Sequence[str]) -> Record:
    """Every variant minus the baseline, from `beside`. In "comparisons", the main result comes first."""
    against = columns[0].ranked[0].difference.against
    main = [result for column in columns if column.is_headline for result in column.ranked] or columns[0].ranked
    entries = []
    for column in columns:
        for result in column.ranked:
            step = next_step(
                result, comparisons.seconds_per_seed(*result.difference.sides[0], *result.difference.sides[1])
            )
            heading = {"verdict": _verdict(result), "metric": result.difference.metric, "is_main": column.is_headline}
            corrected = {"p_corrected": result.p if result.difference.is_tested else None}
            corrected["is_better"] = {"better": True, "worse": False}.get(result.verdict)
            entries.append(
                heading | _difference(comparisons, result.difference) | corrected | {"next_step": _step(step)}
            )
    verdict = _verdict(main[0]) if len(main) == 1 else None
    document = _document(verdict, 0, comparisons, against, entries, most_useful(comparisons, main), warnings)
    ablation = measure_ablation(comparisons, columns[0])
    return document | {"parts": list(map(_part, ablation.effects)) if ablation else []}


def _part(effect: PartEffect) -> Record:
    difference, at_tokens = effect.ranked.difference, effect.at_equal_tokens
    return {
        "of": difference.of,
        "against": difference.against,
        "settings": dict(effect.changes),
        "verdict": _verdict(effect.ranked),
        **_estimate(difference),
        "cost": difference.cost and difference.cost._asdict(),
        "at_equal_tokens": at_tokens and {"verdict": _verdict(at_tokens), **_estimate(at_tokens.difference)},
    }


def of_requirements(
    comparisons: Comparisons, against: str, results: Sequence[RequirementResult], warnings: Sequence[str]
) -> Record:
    """The record of the gate, with one entry in "comparisons" for each requirement."""
    answer = overall(results)
    deciding = next(result for result in results if result.answer is answer)
    warnings = [*warnings, *(line for result in results for line in require.warnings(result))]
    entries = [_requirement(comparisons, result) for result in results]
    step = require.next_step(deciding)
    return _document(_answer(deciding), int(answer), comparisons, against, entries, step, warnings)


def _document(
    verdict: str | None,
    exit_code: int,
    comparisons: Comparisons,
    against: str,
    entries: Sequence[Record],
    step: NextStep | None,
    warnings: Sequence[str],
) -> Record:
    return {
        "format": FORMAT,
        "version": VERSION,
        "verdict": verdict,
        "exit_code": exit_code,
        "against": against,
        "budget": str(comparisons.budget),
        "next_step": _step(step),
        "warnings": list(dict.fromkeys(warnings)),
        "comparisons": list(entries),
        "draft": drafts.list_open_questions([comparisons.runs]),
        "choices": drafts.list_import_choices(comparisons.sources),
        "study_files": list(get_import_metadata(comparisons.runs).get("study_files", ())),
    }


def _verdict(ranked: Ranked) -> str:
    difference = ranked.difference
    if ranked.is_clear:
        return "above" if difference.effect > 0 else "below"
    if difference.is_tested:
        return "undecided"
    return "untested" if difference.n else "not_compared"


def _answer(result: RequirementResult) -> str:
    if result.answer is not Answer.opposite:
        return result.answer.name
    if result.flaws:
        return "incomplete"
    if result.collapses:
        return "collapsed"
    if result.difference.failure:
        return "not_comparable"
    return "opposite" if result.difference.is_tested else "alarm"


def _requirement(comparisons: Comparisons, result: RequirementResult) -> Record:
    requirement = result.requirement
    return {
        "verdict": _answer(result),
        "metric": result.difference.metric,
        "requirement": str(requirement),
        **_difference(comparisons, result.difference),
        "alarm_at": result.alarm,
        "incomplete": list(result.flaws),
        "unchanged_passes": result.fit.passing if result.fit and result.difference.is_tested else None,
        "next_step": _step(require.next_step(result)),
    }


def _difference(comparisons: Comparisons, difference: PairedDifference) -> Record:
    problems = difference.over_problems
    without_collapsed = difference.without_collapsed
    seedless_ids = find_seedless_run_ids(comparisons.runs)
    ids = [run.run_id for run in difference.accounts if run.run_id]
    falls = Collapses(comparisons.histories.select_runs(ids)).falls if ids else {}
    runs = [_run(run, falls.get(str(run.run_id)), run.run_id in seedless_ids) for run in difference.accounts]
    variant_runs = [run for run in difference.accounts if run.variant in difference.sides[0] and run.run_id]
    collapsed = sum(run.collapse is not None for run in variant_runs)
    ratio = difference.ratio
    return {
        "of": difference.of,
        "against": difference.against,
        "endpoint": difference.endpoint,
        "unit": difference.unit,
        "method": str(difference.method) if difference.n else None,
        **_estimate(difference),
        "p": difference.p if difference.is_tested else None,
        "n_of": difference.counts[0],
        "n_against": difference.counts[1],
        "repeat_range": _number(difference.repeat_range),
        "over_problems": problems and {"interval": [problems.low, problems.high], "problems": problems.problems},
        "collapsed": collapsed,
        "collapse_rate_at_most": highest_rate(collapsed, len(variant_runs)) if difference.is_checked else None,
        "without_collapsed": without_collapsed and _estimate(without_collapsed),
        "left_out": [run for run in runs if not run["used"]],
        "runs": [run for run in runs if run["used"]],
        "notes": [str(note) for note in difference.notes],
        "note_kinds": [{"kind": str(note.kind), "variants": list(note.variants)} for note in difference.notes],
        "conditions": [
            {"name": condition.name, "state": str(condition.state), "reason": str(condition) or None}
            for condition in difference.conditions
        ],
        "cost": difference.cost and difference.cost._asdict(),
        "direction": {1: "higher is better", -1: "lower is better"}.get(difference.direction),
        "ratio": ratio and {"value": ratio.value, "interval": list(ratio[1:]) if difference.is_tested else None},
    }


def _estimate(difference: PairedDifference) -> Record:
    interval = [difference.low, difference.high] if difference.is_tested else None
    return {"difference": _number(difference.effect), "interval": interval}


def _run(run: Account, fall: Fall | None, lacks_seed: bool) -> Record:
    return {
        "variant": run.variant,
        "point": run.point,
        "seed": None if lacks_seed else run.seed,
        "base": run.base,
        "condition": str(run.condition),
        "used": run.used,
        "reason": str(run.unused) or None,
        "collapsed": run.collapse is not None,
        "peak_to_end": fall and fall.peak - fall.end,
    }


def _step(step: NextStep | None) -> Record | None:
    if step is None:
        return None
    return {"action": str(step.action), "text": step.text, "chances": [vars(forecast) for forecast in step.chances]}


def _number(value: float) -> float | None:
    return value if isfinite(value) else None

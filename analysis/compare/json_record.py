"""The result of `minrl compare --json`. docs/reference/gate.md describes every field.

Within one `VERSION`, fields and values may be added, but none is removed or changes its meaning.
"""

from collections.abc import Sequence
from math import isfinite
from typing import Any

from minrl.analysis.compare.ablation import PartEffect, measure_ablation
from minrl.analysis.compare.advice import NextStep, choose_most_urgent_step, find_seed_supply, suggest_next_step
from minrl.analysis.compare.baseline_table import EndpointColumn
from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.compare.difference import PairedDifference
from minrl.analysis.compare.ranking import AdjustedDifference
from minrl.analysis.compare.run_usage import RunUsage
from minrl.analysis.measures.collapses import CollapseDetector, PeakToEndDrop
from minrl.analysis.runs import drafts
from minrl.analysis.statistics.score_drops import collapse_rate_upper_bound
from minrl.core import keys

FORMAT, VERSION = "minrl-compare", 1
JsonRecord = dict[str, Any]


def build_table_record(
    comparisons: Comparisons, columns: Sequence[EndpointColumn], warnings: Sequence[str]
) -> JsonRecord:
    """Every variant minus the baseline, from `beside`. In "comparisons", the main result comes first."""
    against = columns[0].ranked[0].difference.against
    main = [result for column in columns if column.is_headline for result in column.ranked] or columns[0].ranked
    entries = []
    for column in columns:
        for result in column.ranked:
            step = suggest_next_step(result, find_seed_supply(comparisons, result.difference))
            heading = {
                "verdict": _name_difference_verdict(result),
                "metric": result.difference.metric,
                "is_main": column.is_headline,
                "evaluation": keys.split_evaluation_key(result.difference.definition.key)[0],
            }
            corrected = {"p_corrected": result.p if result.difference.is_tested else None}
            corrected["is_better"] = {"better": True, "worse": False}.get(result.verdict)
            entries.append(
                heading
                | difference_to_json(comparisons, result.difference)
                | corrected
                | {"next_step": next_step_to_json(step)}
            )
    verdict = _name_difference_verdict(main[0]) if len(main) == 1 else None
    document = build_comparison_document(
        verdict, 0, comparisons, against, entries, choose_most_urgent_step(comparisons, main), warnings
    )
    ablation = measure_ablation(comparisons, columns[0])
    return document | {"parts": list(map(_part_effect_to_json, ablation.effects)) if ablation else []}


def _part_effect_to_json(effect: PartEffect) -> JsonRecord:
    difference, at_tokens = effect.ranked.difference, effect.at_equal_tokens
    return {
        "of": difference.of,
        "against": difference.against,
        "settings": dict(effect.changes),
        "verdict": _name_difference_verdict(effect.ranked),
        **_estimate_to_json(difference),
        "cost": difference.cost and difference.cost._asdict(),
        "at_equal_tokens": at_tokens
        and {"verdict": _name_difference_verdict(at_tokens), **_estimate_to_json(at_tokens.difference)},
    }


def build_comparison_document(
    verdict: str | None,
    exit_code: int,
    comparisons: Comparisons,
    against: str,
    entries: Sequence[JsonRecord],
    step: NextStep | None,
    warnings: Sequence[str],
) -> JsonRecord:
    return {
        "format": FORMAT,
        "version": VERSION,
        "verdict": verdict,
        "exit_code": exit_code,
        "against": against,
        "budget": str(comparisons.budget),
        "next_step": next_step_to_json(step),
        "warnings": list(dict.fromkeys(warnings)),
        "comparisons": list(entries),
        "draft": drafts.list_open_questions([comparisons.runs]),
        "choices": drafts.list_import_choices(comparisons.sources),
        "study_files": list(comparisons.runs.declared.study_files),
    }


def _name_difference_verdict(ranked: AdjustedDifference) -> str:
    difference = ranked.difference
    if ranked.is_clear:
        return "above" if difference.effect > 0 else "below"
    if difference.is_tested:
        return "undecided"
    return "untested" if difference.n else "not_compared"


def difference_to_json(comparisons: Comparisons, difference: PairedDifference) -> JsonRecord:
    problems = difference.over_problems
    without_collapsed = difference.without_collapsed
    seedless_ids = comparisons.runs.seedless_ids
    ids = [run.run_id for run in difference.accounts if run.run_id]
    falls = CollapseDetector(comparisons.histories.select_runs(ids)).falls if ids else {}
    runs = [_run_to_json(run, falls.get(str(run.run_id)), run.run_id in seedless_ids) for run in difference.accounts]
    variant_runs = [run for run in difference.accounts if run.variant in difference.sides[0] and run.run_id]
    collapsed = sum(run.collapse is not None for run in variant_runs)
    ratio = difference.ratio
    return {
        "of": difference.of,
        "against": difference.against,
        "endpoint": difference.endpoint,
        "unit": difference.unit,
        "method": str(difference.method) if difference.n else None,
        **_estimate_to_json(difference),
        "luck": difference.luck,
        "p": difference.p if difference.is_tested else None,
        "n_of": difference.counts[0],
        "n_against": difference.counts[1],
        "repeat_range": _finite_or_none(difference.repeat_range),
        "over_problems": problems and {"interval": [problems.low, problems.high], "problems": problems.problems},
        "collapsed": collapsed,
        "collapse_rate_at_most": collapse_rate_upper_bound(collapsed, len(variant_runs))
        if difference.is_checked
        else None,
        "without_collapsed": without_collapsed and _estimate_to_json(without_collapsed),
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
        "ratio": ratio and {"value": ratio.value, "interval": list(ratio[1:]) if difference.has_interval else None},
    }


def _estimate_to_json(difference: PairedDifference) -> JsonRecord:
    interval = [difference.low, difference.high] if difference.has_interval else None
    return {"difference": _finite_or_none(difference.effect), "interval": interval}


def _run_to_json(run: RunUsage, fall: PeakToEndDrop | None, lacks_seed: bool) -> JsonRecord:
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


def next_step_to_json(step: NextStep | None) -> JsonRecord | None:
    if step is None:
        return None
    return {"action": str(step.action), "text": step.text, "chances": [vars(forecast) for forecast in step.chances]}


def _finite_or_none(value: float) -> float | None:
    return value if isfinite(value) else None

"""The result of `minrl compare --json`. docs/gate.md describes every field.

Within one `VERSION`, fields and values may be added, but none is removed or changes its meaning.
"""

from __future__ import annotations

from collections.abc import Sequence
from math import isfinite
from typing import Any

from minrl.analysis.compare import require
from minrl.analysis.compare.accounts import Account
from minrl.analysis.compare.advice import NextStep, most_useful, next_step
from minrl.analysis.compare.beside import Column
from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.compare.difference import PairedDifference
from minrl.analysis.compare.ranking import Ranked
from minrl.analysis.compare.require import Answer, TestedRequirement, overall
from minrl.analysis.measures.collapses import Collapses, Fall
from minrl.analysis.runs import drafts, imported_plan, without_seed
from minrl.analysis.statistics.falls import highest_rate

FORMAT, VERSION = "minrl-compare", 1
Record = dict[str, Any]


def of_table(comparisons: Comparisons, columns: Sequence[Column], warnings: Sequence[str]) -> Record:
    """Every variant minus the baseline, from `beside`. The first of the comparisons are those of the main result."""
    against = columns[0].ranked[0].difference.against
    main = [each for column in columns if column.is_headline for each in column.ranked] or columns[0].ranked
    found = []
    for column in columns:
        for each in column.ranked:
            step = next_step(each, comparisons.seconds(*each.difference.sides[0], *each.difference.sides[1]))
            told = {"verdict": _verdict(each), "metric": each.difference.metric, "is_main": column.is_headline}
            corrected = {"p_corrected": each.p if each.difference.is_tested else None}
            corrected["is_better"] = {"better": True, "worse": False}.get(each.verdict)
            found.append(told | _difference(comparisons, each.difference) | corrected | {"next_step": _step(step)})
    verdict = _verdict(main[0]) if len(main) == 1 else None
    return _document(verdict, 0, comparisons, against, found, most_useful(comparisons, main), warnings)


def of_requirements(
    comparisons: Comparisons, against: str, judged: Sequence[TestedRequirement], warnings: Sequence[str]
) -> Record:
    """One comparison for each requirement."""
    answer = overall(judged)
    deciding = next(each for each in judged if each.answer is answer)
    warnings = [*warnings, *(line for each in judged for line in require.warnings(each))]
    found = [_requirement(comparisons, each) for each in judged]
    return _document(_answer(deciding), int(answer), comparisons, against, found, require.next_step(deciding), warnings)


def _document(
    verdict: str | None,
    exit_code: int,
    comparisons: Comparisons,
    against: str,
    found: Sequence[Record],
    step: NextStep | None,
    warnings: Sequence[str],
) -> Record:
    return {
        **{"format": FORMAT, "version": VERSION, "verdict": verdict, "exit_code": exit_code, "against": against},
        **{"budget": str(comparisons.budget), "next_step": _step(step), "warnings": [*dict.fromkeys(warnings)]},
        "comparisons": list(found),
        "draft": drafts.questions(comparisons.sources),
        "choices": drafts.choices(comparisons.sources),
        "study_files": [*imported_plan(comparisons.runs).get("study_files", ())],
    }


def _verdict(ranked: Ranked) -> str:
    found = ranked.difference
    if ranked.is_clear:
        return "above" if found.effect > 0 else "below"
    return "undecided" if found.is_tested else "untested" if found.n else "not_compared"


def _answer(found: TestedRequirement) -> str:
    if found.answer is not Answer.opposite:
        return found.answer.name
    if found.flaws or found.collapses:
        return "incomplete" if found.flaws else "collapsed"
    return "not_comparable" if found.difference.failure else "opposite" if found.difference.is_tested else "alarm"


def _requirement(comparisons: Comparisons, found: TestedRequirement) -> Record:
    asked = found.requirement
    return {
        **{"verdict": _answer(found), "metric": found.difference.metric, "requirement": str(asked)},
        **_difference(comparisons, found.difference),
        **{"alarm_at": found.alarm, "incomplete": list(found.flaws)},
        "unchanged_passes": found.fit.passing if found.fit and found.difference.is_tested else None,
        "next_step": _step(require.next_step(found)),
    }


def _difference(comparisons: Comparisons, found: PairedDifference) -> Record:
    problems, without, made_up = found.over_problems, found.without_collapsed, without_seed(comparisons.runs)
    ids = [each.run_id for each in found.accounts if each.run_id]
    falls = Collapses(comparisons.histories.among(ids)).falls if ids else {}
    runs = [_run(each, falls.get(str(each.run_id)), each.run_id in made_up) for each in found.accounts]
    own = [each for each in found.accounts if each.variant in found.sides[0] and each.run_id]
    collapsed = sum(each.collapse is not None for each in own)
    return {
        **{"of": found.of, "against": found.against, "endpoint": found.endpoint, "unit": found.unit},
        **{"method": str(found.method) if found.n else None, **_estimate(found)},
        **{"p": found.p if found.is_tested else None, "n_of": found.counts[0], "n_against": found.counts[1]},
        "repeat_range": _number(found.repeat_range),
        "over_problems": problems and {"interval": [problems.low, problems.high], "problems": problems.problems},
        **{
            "collapsed": collapsed,
            "collapse_rate_at_most": highest_rate(collapsed, len(own)) if found.is_checked else None,
        },
        "without_collapsed": without and _estimate(without),
        "left_out": [run for run in runs if not run["used"]],
        "runs": [run for run in runs if run["used"]],
        "notes": list(found.notes),
        "conditions": [{"name": it.name, "state": str(it.state), "reason": str(it) or None} for it in found.conditions],
        "direction": {1: "higher is better", -1: "lower is better"}.get(found.direction),
        "ratio": found.ratio
        and {"value": found.ratio.value, "interval": [*found.ratio[1:]] if found.is_tested else None},
    }


def _estimate(found: PairedDifference) -> Record:
    return {"difference": _number(found.effect), "interval": [found.low, found.high] if found.is_tested else None}


def _run(run: Account, fall: Fall | None, is_made_up: bool) -> Record:
    return {
        **{"variant": run.variant, "point": run.point, "seed": None if is_made_up else run.seed, "base": run.base},
        **{"condition": str(run.condition), "used": run.used, "reason": str(run.unused) or None},
        **{"collapsed": run.collapse is not None, "peak_to_end": fall and fall.peak - fall.end},
    }


def _step(step: NextStep | None) -> Record | None:
    if step is None:
        return None
    return {"action": str(step.action), "text": step.text, "chances": [vars(each) for each in step.chances]}


def _number(value: float) -> float | None:
    return value if isfinite(value) else None

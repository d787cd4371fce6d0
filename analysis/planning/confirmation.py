"""Adds to each undecided claim what more seeds would decide, how long they take, and the commands for them."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

import numpy as np

from minrl.analysis.claims.outlook import Undecided, at_last_look, outlooks
from minrl.analysis.claims.verdicts import ClaimVerdict, Finding
from minrl.analysis.planning.advice import Advice
from minrl.analysis.statistics.forecast import correlation_of
from minrl.analysis.statistics.means import About


def with_outlooks(verdicts: Sequence[ClaimVerdict], advice: Advice) -> list[ClaimVerdict]:
    """Adds `outlook`, and `more_seeds` where new seeds are worth it. Claims of one sweep share these seeds."""
    found = {verdict.claim.id: verdict for verdict in verdicts}
    groups: dict[tuple[int, bool], list[ClaimVerdict]] = {}
    for verdict in filter(_has_outlook, verdicts):
        if verdict.is_interim:
            found[verdict.claim.id] = _with_last_look(verdict, advice)
        else:
            groups.setdefault((id(advice.source(verdict)), verdict.is_about_recipe), []).append(verdict)
    for group in groups.values():
        for number, outlook in outlooks([undecided(each) for each in group]).items():
            together = [found[each] for each in outlook.claims]
            variants, seconds = advice.variants(together), advice.seconds(together)
            commands = None if outlook.seeds is None else advice.confirmation(together, outlook.seeds)
            planned = replace(outlook, variants=variants, seconds=seconds)
            found[number] = replace(found[number], outlook=planned, more_seeds=commands)
    return list(found.values())


def undecided(verdict: ClaimVerdict) -> Undecided:
    """The estimates of a tested claim, with the correlation that its runs show."""
    measured = [each.measured for each in verdict.findings if each.measured]
    bases = 1 if verdict.is_about_recipe else max(1, min(len(each.pairs.by_base) for each in verdict.findings))
    residuals = [_residuals(each) for each in verdict.findings]
    common = [unit for unit in residuals[0] if all(unit in each for each in residuals)]
    values = np.array([[each[unit] for unit in common] for each in residuals])
    return Undecided(verdict.claim, [each.found for each in measured], correlation_of(values), bases)


def _residuals(finding: Finding) -> dict[tuple[str, int | None], float]:
    """The differences of the independent units, without the mean of their base model if the bases are fixed."""
    pairs, means = finding.pairs, finding.pairs.by_base
    if finding.measured is not None and finding.measured.about is About.recipe:
        return {(base, None): mean for base, mean in means.items()}
    units = zip(pairs.bases, pairs.seeds, pairs.values, strict=True)
    return {(base, seed): value - means[base] for base, seed, value in units}


def _has_outlook(verdict: ClaimVerdict) -> bool:
    return verdict.is_open and not verdict.has_few_units and not verdict.unfinished


def _with_last_look(verdict: ClaimVerdict, advice: Advice) -> ClaimVerdict:
    estimates = undecided(verdict)
    if estimates.bases > 1:  # looks count seeds, and a pooled estimate counts seeds times base models
        return verdict
    more = max(estimates.found[0].looks.sizes) - verdict.deciding.n
    outlook = at_last_look(estimates, more, verdict.family)
    return replace(verdict, outlook=replace(outlook, seconds=advice.seconds([verdict], whole=True)))

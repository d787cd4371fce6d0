"""Says in words what the tokens' weights reveal if no formula explains them, and what a run could not see."""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Iterator, Sequence

import numpy as np

from minrl.sweeps.studies.audit.evidence import EXACT, Evidence, Numbers
from minrl.sweeps.studies.audit.fit import Fit, Search
from minrl.sweeps.studies.audit.formula import Selection, differences

WIDE = 0.02  # a clip that is known less exactly gets a note
CLEAR = 0.05  # a weight below this share of the usual one may be the rest of a KL term
NEVER_SEEN = "the sampler apart from its temperature, GPU kernels, the optimizer, and rewards of more than two values"


def clues(evidence: Evidence, search: Search, fit: Fit | None, expected: str | None) -> list[str]:
    """fit: the parts that are shown, if any."""
    if evidence.remainder > EXACT:
        return [_of_remainder(evidence.remainder)]
    if not evidence.weight.any():
        return ["The gradient is zero in all updates."]
    unknown = ("tokens", "advantage") if fit is None else fit.unknown
    found: list[str] = []
    if "tokens" in unknown:
        found += _of_tokens(evidence)
    if fit is None and expected is not None and search.fits_first_update():
        found.append(
            f"The first update is that of {expected}. The later ones differ, once the policy has left its reference: "
            "look at the KL term and the ratio."
        )
    if "ratio" in unknown:
        found.append("Updates on new samples fit. Those on older samples fit no known ratio and clip.")
    if "advantage" in unknown and fit is not None and fit.weight is not None:
        found += _of_advantages(evidence, search, fit, fit.weight)
    if fit is not None and fit.length_power is not None:
        found.append(_of_lengths(fit.length_power))
    if "filter" in unknown:
        count = search.candidates.is_left_out.sum()
        found.append(f"{count} sampled responses are in no backward pass, and no known filter selects them.")
    if "KL loss" in unknown:
        found.append("The loss has a KL term of a known form, but its weight for each response fits no known average.")
    if "entropy bonus" in unknown:
        found.append("The loss has an entropy term, whose weights fit no known average.")
    return found


def _of_remainder(share: float) -> str:
    said = f"{100 * share:.2g}% of the gradient is not that of the responses' log-probabilities or entropies."
    said += " A second softmax, a value head, or a KL term over the whole vocabulary can cause that."
    return f"{said} So can a step that is not in float32." if share < 0.02 else said


def _of_tokens(evidence: Evidence) -> Iterator[str]:
    """How the weights vary within the responses of the first update, where no ratio or KL term can cause it."""
    has_weight = abs(evidence.weight) > evidence.floor
    is_first = (evidence.version == 0) & (evidence.sums(has_weight) > 0)
    tokens = is_first[evidence.use]
    live, dead = tokens & has_weight, tokens & ~has_weight
    if dead.any():
        said = f"In the first update, {dead.sum()} of {tokens.sum()} tokens of trained responses have no weight"
        if evidence.place[dead].min() > evidence.place[live].max():
            yield f"{said}: all after the first {evidence.place[live].max() + 1} of a response."
        elif evidence.place[dead].max() < evidence.place[live].min():
            yield f"{said}: the first {evidence.place[live].min()} of each response."
        elif (kind := _kind_of(evidence, live, dead)) is not None:
            yield f"{said}: {kind}."
        else:
            yield f"{said}."
    follows = np.flatnonzero(live[1:] & live[:-1] & (evidence.place[1:] > 0))
    factors = evidence.weight[follows + 1] / evidence.weight[follows]
    if not len(factors) or np.allclose(factors, 1, atol=1e-4):
        return
    if np.allclose(factors, factors[0], rtol=1e-4):
        yield f"Each token has {factors[0]:.4g} times the weight of the one before it, as with a discount."
        return
    for name, values in (("probability", evidence.logprobs["current"]), ("entropy", evidence.entropy)):
        changes = values[follows + 1] - values[follows]
        if abs(np.corrcoef(np.log(abs(factors)), changes)[0, 1]) > 0.9:
            yield f"The tokens of one response have different weights, which follow their {name}."
            return
    yield "The tokens of one response have different weights, even in the first update."


def _kind_of(evidence: Evidence, live: Numbers, dead: Numbers) -> str | None:
    """What sets the tokens without a weight apart within each response."""
    for name, values in (("entropy", evidence.entropy), ("probability", evidence.logprobs["current"])):
        is_lower = values[dead][:, None] < values[live]
        is_same = evidence.use[dead][:, None] == evidence.use[live]
        if is_lower[is_same].all() or not is_lower[is_same].any():
            return f"those with the {'lowest' if is_lower[is_same].all() else 'highest'} {name}"
    return None


def _of_advantages(evidence: Evidence, search: Search, fit: Fit, weight: Numbers) -> Iterator[str]:
    is_correct = evidence.of_sampled("is_correct")[evidence.source]
    is_clear = abs(weight) > CLEAR * np.median(abs(weight[weight != 0]))
    wrong_way = is_clear & ((weight > 0) != is_correct)
    is_odd = wrong_way | (is_clear & search.candidates.has_zero_variance[evidence.source])
    is_first_batch = evidence.of_sampled("version")[evidence.source] == 0
    if is_odd.any() and not is_odd[is_first_batch].any() and is_odd[~is_first_batch].sum() >= 10:
        yield "After the first batch, advantages depend on more than the rewards, as with a KL penalty in them."
        return
    if wrong_way.any():
        yield (
            f"{wrong_way.sum()} of {(weight != 0).sum()} trained responses are pushed against their reward. Do "
            "advantages reach the right responses?"
        )
    elif is_odd.any():
        yield (
            "Zero-variance groups get a gradient, so their baseline is not their own mean. Does your code group the "
            "responses to one prompt?"
        )
    if fit.formula.average is not None and fit.formula.mask is not None:
        averages = search.candidates.averages(Selection(), fit.formula.mask)[fit.formula.average]
        yield from _table(evidence, weight / np.where(averages > 0, averages, np.nan), is_correct)
    else:
        yield "Each response has one weight, its advantage times its average. The run cannot tell which is unusual."


def _table(evidence: Evidence, advantages: Numbers, is_correct: Numbers) -> Iterator[str]:
    """The advantages in each kind of group, as the new samples of the first batch that has it show them."""
    groups = evidence.of_sampled("group")
    counts = np.bincount(groups, evidence.of_sampled("is_correct"))[groups][evidence.source].astype(int)
    sizes = np.bincount(groups)[groups][evidence.source]
    values = defaultdict[tuple[int, int], dict[str, list[float]]](dict)
    for use in np.flatnonzero(~evidence.is_off_policy & np.isfinite(advantages)):
        kind = "correct" if is_correct[use] else "wrong"
        values[counts[use], sizes[use]].setdefault(kind, []).append(advantages[use])
    for (count, size), found in sorted(values.items()):
        words = [f"{_range(found[kind])} if {kind}" for kind in sorted(found)]
        yield f"In groups with {count} of {size} correct, the advantage is {', and '.join(words)}."


def _range(values: Sequence[float]) -> str:
    low, high = (f"{value + 0.0:.3g}" for value in (min(values), max(values)))
    return low if low == high else f"{low} to {high}"


def _of_lengths(power: float) -> str:
    if power == 0:
        return "All tokens of a micro-batch count alike, but its divisor is not a known one."
    if power == 1:
        return "Each response is divided by its length, but the divisor of its micro-batch is not a known one."
    return f"Each response is divided by its length to the power of {power:g}."


# --- what the run could not see ---------------------------------------------------------------------------------------


def unseen(evidence: Evidence, search: Search, fits: Sequence[Fit]) -> list[str]:
    found = []
    if not evidence.is_off_policy.any():
        found.append("the ratio and its clip, because each update used new samples")
    if not evidence.version.any():
        found.append("the KL term, because there was only one update")
    if evidence.recording.limit is None and evidence.remainder <= EXACT:
        found.append("cut-off responses, because none was cut off; allow about 10 new tokens to see them")
    if not search.candidates.has_zero_variance.any():
        found.append("zero-variance groups, because none was sampled")
    if evidence.sampling_temperature is None:
        found.append("the sampler's temperature")
    if not fits or fits[0].unknown:
        found.append("the parts that are not named above")
    if fits:
        found += _of_clip(fits[0])
    if fits and not fits[0].unknown:
        found += _alternatives(fits)
    return [*found, NEVER_SEEN]


def _of_clip(fit: Fit) -> Iterator[str]:
    for side, name in (("lower", "negative low"), ("upper", "positive high")):
        if name not in fit.edges:
            continue
        low, high = fit.edges[name]
        if (low, high) in ((0, 1), (1, math.inf)):  # no advantage has the sign that this bound acts on
            continue
        if low == 0 or math.isinf(high):
            yield f"any {side} clip beyond a ratio of {high if low == 0 else low:.3g}, because none acted"
        elif high - low > min(WIDE, abs(1 - (low + high) / 2) / 5):
            yield f"where between {low:.4g} and {high:.4g} the {side} clip is"


def _alternatives(fits: Sequence[Fit]) -> Iterator[str]:
    """Formulas that differ from the best one in a single part, and give the same gradient in this run."""
    best = fits[0].formula
    parts = best.parts()
    others = defaultdict[str, dict[str, None]](dict)
    for fit in fits[1:]:
        if fit.formula.has_several_averages and not best.has_several_averages:
            continue
        own = fit.formula.parts()
        changed = differences(own, parts)
        is_by_tokens = best.average is not None and best.average.mode == "token_mean"  # other scopes are always equal
        if len(changed) == 1 and (changed != ["average"] or is_by_tokens):
            others[changed[0]][f'"{own[changed[0]]}"'] = None
    for part, words in others.items():
        yield f'which of these it has as its {part}: "{parts[part]}" or {" or ".join(words)}'

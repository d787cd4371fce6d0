"""Says in words what the tokens' weights reveal if no formula explains them, and what a run could not see."""

from collections import defaultdict
from collections.abc import Iterator, Sequence

import numpy as np

from minrl.extras.audit.arrays import (
    TokenMask,
    UseFloats,
    UseMask,
)
from minrl.extras.audit.assumptions import has_adapters
from minrl.extras.audit.evidence import RELATIVE_TOLERANCE, GradientEvidence
from minrl.extras.audit.expectation import ExpectedFormula
from minrl.extras.audit.fit import FormulaFit, FormulaSearch, is_bounded
from minrl.extras.audit.formula import PartFields, ResponseSelection, find_differing_parts, get_part_label

MIN_CLEAR_WEIGHT = 0.05  # a weight below this share of the usual one may be the rest of a KL term
PERMANENT_BLIND_SPOTS = (
    "your tokenizer and generation config: the probe pads on the left, not with the EOS token, and sets do_sample",
    "dropout, gradient clipping, the optimizer, GPU kernels, and the sampler apart from its weights and temperature",
    "rewards of more than two values, and small changes of a fitted number",
)


def describe_unexplained_parts(
    evidence: GradientEvidence, search: FormulaSearch, fit: FormulaFit | None, expected: ExpectedFormula | None
) -> list[str]:
    """Describes what the weights show about the parts without a known form. `fit` has the known parts, if any."""
    if evidence.remainder > RELATIVE_TOLERANCE:
        return [_describe_residual(evidence.remainder)]
    if not evidence.weight.any():
        return ["The gradient is zero in all updates."]
    unknown = ("tokens", "advantage") if fit is None else fit.unknown
    lines: list[str] = []
    if "tokens" in unknown:
        lines += _describe_token_weights(evidence)
    if fit is None and expected is not None and _matches_first_update(search, expected):
        lines.append(
            f"The first update is that of {expected.name}. The later ones differ, once the policy has left its "
            "reference: look at the KL term and the ratio."
        )
    if "ratio" in unknown:
        lines.append("Updates on new samples fit. Those on older samples fit no known ratio and clip.")
    if "advantage" in unknown and fit is not None and fit.weight is not None:
        lines += _describe_odd_advantages(evidence, search, fit, fit.weight, expected)
    if fit is not None and fit.length_power is not None:
        lines.append(_describe_length_power(fit.length_power))
    if "filter" in unknown:
        count = search.candidates.is_left_out.sum()
        lines.append(f"{count} sampled responses are in no backward pass, and no known filter selects them.")
    if "KL loss" in unknown:
        lines.append("The loss has a KL term of a known form, but its weights fit no known loss aggregation.")
    if "entropy bonus" in unknown:
        lines.append("The loss has an entropy term, whose weights fit no known loss aggregation.")
    return lines


def _matches_first_update(search: FormulaSearch, expected: ExpectedFormula) -> bool:
    return any(
        set(expected.list_differing_parts(fit.formula, fit.edges)) <= {"KL loss"} for fit in search.fit_first_update()
    )


def _describe_residual(share: float) -> str:
    text = f"{100 * share:.2g}% of the gradient is not that of the responses' log-probabilities or entropies."
    text += " A second softmax, a value head, or a KL term over the whole vocabulary can cause that."
    return f"{text} So can a step that is not in float32." if share < 0.02 else text


def _describe_token_weights(evidence: GradientEvidence) -> Iterator[str]:
    """How the weights vary within the responses of the first update, where no ratio or KL term can cause it."""
    has_weight = abs(evidence.weight) > evidence.floor
    is_first = (evidence.version == 0) & (evidence.sum_per_use(has_weight) > 0)
    tokens = is_first[evidence.use]
    weighted = tokens & has_weight
    unweighted = tokens & ~has_weight
    if unweighted.any():
        text = f"In the first update, {unweighted.sum()} of {tokens.sum()} tokens of trained responses have no weight"
        if evidence.place[unweighted].min() > evidence.place[weighted].max():
            yield f"{text}: all after the first {evidence.place[weighted].max() + 1} of a response."
        elif evidence.place[unweighted].max() < evidence.place[weighted].min():
            yield f"{text}: the first {evidence.place[weighted].min()} of each response."
        elif (kind := _describe_unweighted_tokens(evidence, weighted, unweighted)) is not None:
            yield f"{text}: {kind}."
        else:
            yield f"{text}."
    pair_starts = np.flatnonzero(weighted[1:] & weighted[:-1] & (evidence.place[1:] > 0))
    factors = evidence.weight[pair_starts + 1] / evidence.weight[pair_starts]
    if not len(factors) or np.allclose(factors, 1, atol=1e-4):
        return
    if np.allclose(factors, factors[0], rtol=1e-4):
        yield f"Each token has {factors[0]:.4g} times the weight of the one before it, as with a discount."
        return
    for name, values in (("probability", evidence.logprobs["current"]), ("entropy", evidence.entropy)):
        changes = values[pair_starts + 1] - values[pair_starts]
        if abs(np.corrcoef(np.log(abs(factors)), changes)[0, 1]) > 0.9:
            yield f"The tokens of one response have different weights, which follow their {name}."
            return
    yield "The tokens of one response have different weights, even in the first update."


def _describe_unweighted_tokens(evidence: GradientEvidence, weighted: TokenMask, unweighted: TokenMask) -> str | None:
    """What sets the tokens without a weight apart within each response."""
    for name, values in (("entropy", evidence.entropy), ("probability", evidence.logprobs["current"])):
        is_lower = values[unweighted][:, None] < values[weighted]
        is_same = evidence.use[unweighted][:, None] == evidence.use[weighted]
        if is_lower[is_same].all() or not is_lower[is_same].any():
            return f"those with the {'lowest' if is_lower[is_same].all() else 'highest'} {name}"
    return None


def _describe_odd_advantages(
    evidence: GradientEvidence,
    search: FormulaSearch,
    fit: FormulaFit,
    weight: UseFloats,
    expected: ExpectedFormula | None,
) -> Iterator[str]:
    is_correct = evidence.get_response_column("is_correct")[evidence.source]
    is_clear = abs(weight) > MIN_CLEAR_WEIGHT * np.median(abs(weight[weight != 0]))
    has_wrong_sign = is_clear & ((weight > 0) != is_correct)
    is_odd = has_wrong_sign
    expected_advantage = None if expected is None else expected.formula.advantage
    if expected_advantage is not None and expected_advantage.baseline in ("group_mean", "leave_one_out"):
        is_odd = has_wrong_sign | (is_clear & search.candidates.has_zero_variance[evidence.source])
    is_first_batch = evidence.get_response_column("version")[evidence.source] == 0
    if is_odd.any() and not is_odd[is_first_batch].any() and is_odd[~is_first_batch].sum() >= 10:
        yield "After the first batch, advantages depend on more than the rewards, as with a KL penalty in them."
        return
    if is_odd.any():
        yield "Does your script add a reward or a penalty, such as one for length? The audit needs probe.reward alone."
    if has_wrong_sign.any():
        yield (
            f"{has_wrong_sign.sum()} of {(weight != 0).sum()} trained responses are pushed against their reward. "
            "If there is no other reward, check that the advantages reach the right responses."
        )
    elif is_odd.any():
        yield (
            "Zero-variance groups get a gradient, so their baseline is not their own mean. Does your code group the "
            "responses to one prompt?"
        )
    if fit.formula.average is not None and fit.formula.mask is not None:
        averages = search.candidates.get_aggregations(ResponseSelection(), fit.formula.mask)[fit.formula.average]
        yield from _describe_group_advantages(evidence, weight / np.where(averages > 0, averages, np.nan), is_correct)
    else:
        yield "Each response has one weight. The run cannot tell whether advantage or loss aggregation is unusual."


def _describe_group_advantages(evidence: GradientEvidence, advantages: UseFloats, is_correct: UseMask) -> Iterator[str]:
    """The advantages in each kind of group, as the new samples of the first batch that has it show them."""
    groups = evidence.get_response_column("group")
    counts = evidence.correct_in_group[evidence.source]
    sizes = np.bincount(groups)[groups][evidence.source]
    values = defaultdict[tuple[int, int], dict[str, list[float]]](dict)
    for use in np.flatnonzero(~evidence.is_off_policy & np.isfinite(advantages)):
        kind = "correct" if is_correct[use] else "wrong"
        values[counts[use], sizes[use]].setdefault(kind, []).append(advantages[use])
    for (count, size), by_kind in sorted(values.items()):
        words = [f"{_format_range(by_kind[kind])} if {kind}" for kind in sorted(by_kind)]
        yield f"In groups with {count} of {size} correct, the advantage is {', and '.join(words)}."


def _format_range(values: Sequence[float]) -> str:
    low, high = (f"{value + 0.0:.3g}" for value in (min(values), max(values)))
    return low if low == high else f"{low} to {high}"


def _describe_length_power(power: float) -> str:
    if power == 0:
        return "All tokens of a micro-batch count alike, but its divisor is not a known one."
    if power == 1:
        return "Each response is divided by its length, but the divisor of its micro-batch is not a known one."
    return f"Each response is divided by its length to the power of {power:g}."


# --- what the run could not see ---------------------------------------------------------------------------------------


def list_blind_spots(evidence: GradientEvidence, search: FormulaSearch, checks: PartFields) -> Iterator[str]:
    """What this run has no data on."""
    if evidence.version.any() and not evidence.has_policy_changed:
        yield "the ratio, its clip and the KL term, because no matrix of the attention or the MLP is trained"
    elif not evidence.is_off_policy.any():
        yield "the ratio and its clip, because each update used new samples"
    if not evidence.version.any():
        yield "the KL term, because there was only one update"
    if evidence.recording.limit is None and evidence.remainder <= RELATIVE_TOLERANCE:
        yield "cut-off responses, because none was cut off; allow about 10 new tokens to see them"
    if not search.candidates.has_zero_variance.any():
        yield "zero-variance groups, because none was sampled"
    if not evidence.has_policy_changed or not evidence.get_response_column("version").any():
        yield "a stale sampler and KL in the reward, because nothing was sampled after the policy changed"
    elif checks["sampler"] is None:
        yield "a stale sampler: it runs in another process, or reads other input than training does, such as padding"
    if evidence.sampling_temperature is None:
        yield "the sampler's temperature"
    if not can_recompute_gradients(evidence):
        yield "whether each layer's gradient is complete; the audit checked only that it is not zero"


def can_recompute_gradients(evidence: GradientEvidence) -> bool:
    """Whether the audit's own model can repeat the backward passes. It reads each response after its prompt alone."""
    return not has_adapters(evidence.recording) and not {"context", "tokens"} & set(evidence.faults)


def list_ambiguities(fits: Sequence[FormulaFit], simplest: FormulaFit) -> Iterator[str]:
    """What the data leave open about the first fit. simplest: the fit that is reported without an expectation."""
    if not fits or fits[0].unknown:
        yield "the parts that are not named above"
    if fits:
        yield from _describe_clip_ranges(fits[0])
    if fits and not fits[0].unknown:
        if len(fits[0].formula.fields()["rewards"] or ()) < 2:
            yield "changes of the two rewards that leave the trained advantages the same"
        yield from _describe_alternatives(fits, simplest)


def _describe_clip_ranges(fit: FormulaFit) -> Iterator[str]:
    ratio = fit.formula.ratio
    is_truncated = ratio is not None and ratio.kind == "truncated"
    labels = {
        "negative low": "lower clip",
        "positive high": "upper clip",
        "negative high": "upper clip for negative advantages" if is_truncated else "dual clip",
        "positive low": "lower clip for positive advantages",
    }
    ranges = []
    unreached = []
    for name, label in labels.items():
        if name in fit.edges:
            low, high = fit.edges[name]
            if is_bounded((low, high)):
                ranges.append(f"{label} ({low:.4g} to {high:.4g})")
            else:
                unreached.append(f"{label} below {high:.3g}" if low == 0 else f"{label} above {low:.3g}")
    if ranges:
        yield f"the exact {' and '.join(ranges)}"
    if unreached:
        yield f"any {' or '.join(unreached)}, because no ratio went that far"


def _describe_alternatives(fits: Sequence[FormulaFit], simplest: FormulaFit) -> Iterator[str]:
    """Formulas with the same gradient in this run: those that change one part of the first fit, and `simplest`."""
    best = fits[0].formula
    best_fields = best.fields()
    others = defaultdict[str, dict[str, None]](dict)
    for fit in fits[1:]:
        parts = fit.formula.parts()
        changed = find_differing_parts(fit.formula.fields(), best_fields)
        if len(changed) == 1 and (fit is simplest or fit.formula.has_several_averages <= best.has_several_averages):
            others[changed[0]][f'"{parts[changed[0]]}"'] = None
        elif changed and fit is simplest:
            instead = " and ".join(f'{get_part_label(part)} "{parts[part]}"' for part in changed)
            yield f"whether it has {instead} instead; the gradient is the same"
    for part, descriptions in others.items():
        label = get_part_label(part)
        yield f'which of these it has as its {label}: "{best.parts()[part]}" or {" or ".join(descriptions)}'

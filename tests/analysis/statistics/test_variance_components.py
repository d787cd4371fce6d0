"""The parts of an interval's variance, against values that simulated studies were made with."""

import numpy as np
import pytest

from minrl.analysis.statistics.means import InferenceScope, as_float, estimate_mean
from minrl.analysis.statistics.variance_components import decompose_variance

PROBLEMS, RESPONSES = 60, 8
TRAINING, BASES, INTERACTION = 0.03, 0.04, 0.15  # standard deviations


def study(rng: np.random.Generator, bases: int, seeds: int, shared: float = 0.0) -> tuple[np.ndarray, ...]:
    """Responses [2, units, problems, responses] of pairs of runs, of which a share have the same random numbers; then
    the base of each unit, and the true variance of a unit's noise.
    """
    units = bases * seeds
    base = np.repeat(np.arange(bases), seeds)
    level = rng.uniform(0.25, 0.75, PROBLEMS)
    common = rng.normal(0, 0.1, PROBLEMS)
    unit = rng.normal(0, TRAINING, units) + rng.normal(0, BASES, bases)[base]
    half = (common + unit[:, None] + rng.normal(0, INTERACTION, (units, PROBLEMS))) / 2
    p = np.clip(np.array([level + half, level - half]), 0, 1)
    drawn = rng.uniform(size=(2, units, PROBLEMS, RESPONSES))
    drawn[1] = np.where(rng.uniform(size=drawn[1].shape) < shared, drawn[0], drawn[1])
    low, high = p.min(axis=0), p.max(axis=0)
    both = shared * low + (1 - shared) * low * high
    noise = (p * (1 - p)).sum(axis=0) - 2 * (both - low * high)
    return drawn < p[..., None], base, noise.mean() / RESPONSES / PROBLEMS


def variance_parts(responses: np.ndarray, base: np.ndarray, about: InferenceScope) -> np.ndarray:
    single = responses[0].astype(float) - responses[1]
    d = single.mean(axis=-1)
    noise = single.var(axis=-1, ddof=1).mean(axis=-1) / RESPONSES / PROBLEMS
    parts = decompose_variance(d.mean(axis=1), d, noise, list(map(str, base)), about)
    assert parts is not None
    assert parts.total == pytest.approx(as_float(estimate_mean(d.mean(axis=1), list(map(str, base)), about).se) ** 2)
    return np.array([parts.responses, parts.problems, parts.training, parts.bases])


@pytest.mark.parametrize("shared", [0.0, 0.7])
def test_planted_parts_are_recovered(shared: float) -> None:
    rng = np.random.default_rng(1)
    studies = [study(rng, 1, 40, shared) for _ in range(20)]
    measured = np.mean(
        [variance_parts(responses, base, InferenceScope.bases) for responses, base, _ in studies], axis=0
    )
    noise = np.mean([each[2] for each in studies])
    assert measured * 40 == pytest.approx([noise, INTERACTION**2 / PROBLEMS, TRAINING**2, 0], rel=0.2)


def test_several_seeds_per_base_separate_seed_and_base_variance() -> None:
    rng = np.random.default_rng(2)
    studies = [study(rng, 40, 3) for _ in range(20)]
    measured = np.mean(
        [variance_parts(responses, base, InferenceScope.recipe) for responses, base, _ in studies], axis=0
    )
    noise = np.mean([each[2] for each in studies])
    planted = [noise / 3, INTERACTION**2 / PROBLEMS / 3, TRAINING**2 / 3, BASES**2]
    assert measured * 40 == pytest.approx(planted, rel=0.2)


def test_with_one_seed_per_base_its_variance_counts_as_training() -> None:
    rng = np.random.default_rng(3)
    measured = np.mean([variance_parts(*study(rng, 40, 1)[:2], InferenceScope.recipe) for _ in range(20)], axis=0)
    assert measured[2:] * 40 == pytest.approx([TRAINING**2 + BASES**2, 0], rel=0.2)


def test_components_match_a_worked_example() -> None:
    # Unit means 0.2 and 0; what is left without the means of units and problems is +-0.1 four times: a mean square of
    # 0.04, so 0.02 for a mean over two problems, which is all of the variance.
    d = [[0.3, 0.1], [-0.1, 0.1]]
    parts = decompose_variance([0.2, 0.0], d, [0.004, 0.008], ["0", "0"], InferenceScope.bases)
    assert parts is not None
    assert vars(parts) == pytest.approx({"responses": 0.003, "problems": 0.007, "training": 0.0, "bases": 0.0})
    again = decompose_variance([0.2, 0.0], d, [0.004, 0.008], ["0", "0"], InferenceScope.bases, repeats=2)
    assert again is not None
    assert vars(again) == pytest.approx({"responses": 0.0015, "problems": 0.0035, "training": 0.005, "bases": 0.0})
    assert again.shares == pytest.approx({"responses": 0.15, "problems": 0.35, "training": 0.5, "bases": 0.0})


def test_one_unit_or_one_problem_has_no_components() -> None:
    assert decompose_variance([0.1], [[0.1, 0.1]], [0.0], ["0"], InferenceScope.bases) is None
    assert decompose_variance([0.1, 0.2], [[0.1], [0.2]], [0.0, 0.0], ["0", "0"], InferenceScope.bases) is None
    assert decompose_variance([0.1, 0.2], [[0.1, 0.1]] * 2, [0.0, 0.0], ["0", "0"], InferenceScope.recipe) is None

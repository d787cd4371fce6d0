"""Simulates users who add seeds until a verdict appears, with and without the correction for earlier looks.

python -m benchmarks.added_seeds
"""

from collections.abc import Sequence

import numpy as np

from minrl.analysis.statistics.looks import PlannedLooks
from minrl.analysis.statistics.means import ALPHA, estimate_mean

SCHEDULES = {"10": (10,), "5, 10": (5, 10), "3 to 10": tuple(range(3, 11))}
NUM_STUDIES = 200_000


def simulate_verdicts(
    sizes: Sequence[int], effect: float, is_corrected: bool, num_studies: int = NUM_STUDIES
) -> tuple[float, float]:
    """The share of studies with a verdict at any look, and at the last one. effect: in standard deviations."""
    differences = effect + np.random.default_rng(0).standard_normal((num_studies, max(sizes)))
    verdicts = []
    for count, size in enumerate(sizes, start=1):
        estimate = estimate_mean(differences[:, :size], looks=PlannedLooks(taken=tuple(sizes[:count]) * is_corrected))
        verdicts.append(2 * np.minimum(estimate.p_value_above(), estimate.p_value_below()) < ALPHA)
    return float(np.any(verdicts, axis=0).mean()), float(verdicts[-1].mean())


def main() -> None:
    print("looks    corrected  wrong verdicts  power at any look  power at the last look")
    for name, sizes in SCHEDULES.items():
        for is_corrected in (False, True):
            wrong, _ = simulate_verdicts(sizes, 0.0, is_corrected)
            at_any, at_last = simulate_verdicts(sizes, 1.0, is_corrected)
            print(f"{name:8} {is_corrected!s:9} {wrong:15.1%} {at_any:18.1%} {at_last:23.1%}")


if __name__ == "__main__":
    main()

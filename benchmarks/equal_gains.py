"""Error rates on few problems, where seeds often have the same difference: `python -m benchmarks.equal_gains`.

Each cell has the percentage of studies with the sign test for equal differences, then with minrl's rule.
"""

from itertools import product

import numpy as np

from minrl.analysis.statistics.means import ALPHA, Array, estimate_mean
from minrl.analysis.statistics.rounding import find_tie_resolution

STUDIES, PROBLEMS = 20_000, 30


def simulate_p_values(seeds: int, spread: float, gain: float, null: float) -> tuple[Array, Array]:
    """The p-values [studies] for a mean above `null`, with both rules. All sizes are in solved problems."""
    rng = np.random.default_rng(0)
    level = rng.uniform(10, 11, (STUDIES, 1))
    new, old = (rng.normal(level + shift, spread, (STUDIES, seeds)).round() / PROBLEMS for shift in (gain, 0))
    estimated = estimate_mean(new - old)
    by_sign = estimated.p_value_above(null / PROBLEMS)
    by_rule = by_sign.copy()
    for study in np.flatnonzero(estimated.se == 0):
        resolution = find_tie_resolution(new[study], old[study])
        by_rule[study] = (
            estimate_mean(new[study] - old[study]).with_resolution(resolution).p_value_above(null / PROBLEMS)
        )
    return by_sign, by_rule


def main() -> None:
    print("seeds | spread | wrong star | wrong pass, margin 0 | margin 0.6 | margin 1.5 | star for a gain of 8")
    for seeds, spread in product((3, 5), (0.4, 0.7, 1, 2)):
        rates = [[2 * np.mean(p < ALPHA / 2) for p in simulate_p_values(seeds, spread, 0, 0)]]
        for margin in (0, 0.6, 1.5):
            rates.append([np.mean(p <= ALPHA) for p in simulate_p_values(seeds, spread, -margin, -margin)])
        rates.append([np.mean(p < ALPHA / 2) for p in simulate_p_values(seeds, spread, 8, 0)])
        print(seeds, spread, *(f"{100 * before:.1f}, {100 * after:.1f}" for before, after in rates), sep=" | ")


if __name__ == "__main__":
    main()

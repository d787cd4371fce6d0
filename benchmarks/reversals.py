"""How often minrl reports a sign change along an axis, in simulated studies: `python -m benchmarks.reversals`."""

from collections.abc import Sequence

import numpy as np

from minrl.analysis.compare.reversals import find_sign_change
from minrl.analysis.compare.selection import PairKey
from minrl.analysis.compare.unit_differences import average_pairs_by_unit
from minrl.core.text_table import TextTable

STUDIES = 2000
# True differences at each value of the axis, in standard deviations of one seed's difference.
EFFECTS = ([0, 0], [0, 0, 0], [0] * 6, [0.5] * 3, [2, 2, 2], [0, 0, 8], [-3, -4, 15])


def simulate_rates(effects: Sequence[float], seeds: int, studies: int) -> tuple[float, float]:
    """The share of studies with a reversal, and the share with a reversal or an uneven effect."""
    generator = np.random.default_rng(0)
    reversals = notes = 0
    for study in generator.normal(effects, 1, (studies, seeds, len(effects))):
        differences = {PairKey(0, seed, (value,), 0): float(size) for (seed, value), size in np.ndenumerate(study)}
        change = find_sign_change(["optim.lr"], [differences], average_pairs_by_unit)
        if change is not None:
            notes += 1
            reversals += change.is_reversal
    return reversals / studies, notes / studies


def main() -> None:
    rows = []
    for effects in EFFECTS:
        rates = [simulate_rates(effects, seeds, STUDIES) for seeds in (3, 5, 10)]
        rows.append([", ".join(map(str, effects)), *(f"{reversal:.1%} ({noted:.1%})" for reversal, noted in rates)])
    print(TextTable(["True effects", "3 seeds", "5 seeds", "10 seeds"], rows, "lr").markdown())


if __name__ == "__main__":
    main()

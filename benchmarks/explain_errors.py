"""Checks `minrl explain` on a checkpoint: how often a variant differs from itself, and what sampling weights costs.

python -m benchmarks.explain_errors SWEEP --runs-dir runs        # needs a trial of the baseline on a toy model
"""

import argparse
import random
from dataclasses import replace
from pathlib import Path

import numpy as np

from minrl.core.text_table import align_columns
from minrl.extras.explain import estimates
from minrl.extras.explain.run import GradientLab, build_explanation
from minrl.extras.explain.source import choose_baseline_variant, find_source_checkpoint, load_spec_to_explain

POOL, BATCHES, TRIES = 64, 8, 200
EVERY_WEIGHT, FEW_WEIGHTS = 10**9, 2**14


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("sweep")
    parser.add_argument("--runs-dir", type=Path, default=Path("runs"))
    options = parser.parse_args()
    spec = load_spec_to_explain(options.sweep, options.runs_dir, ())
    baseline = choose_baseline_variant(spec, None)
    source = find_source_checkpoint(spec, baseline, None, None, options.runs_dir)
    lab = GradientLab(source, options.runs_dir, EVERY_WEIGHT)
    pool = [lab.measure_gradients(lab.make_batch(number)) for number in range(POOL)]
    rng = random.Random(0)
    lines = [["variant", f"different from itself in {TRIES} tries"]]
    for name in pool[0].variants:
        tries = (rng.sample(pool, 2 * BATCHES) for _ in range(TRIES))
        sides = (
            [estimates.AdamUpdates(half, name, 1) for half in (batches[:BATCHES], batches[BATCHES:])]
            for batches in tries
        )
        lines.append(
            [name, f"{np.mean([estimates.compute_sign_flip_p_value(*pair) <= estimates.ALPHA for pair in sides]):.1%}"]
        )
    print("\n".join(align_columns(lines, "lr")))

    small_lab = replace(lab, weights=FEW_WEIGHTS)
    exact = build_explanation(spec.name, baseline, lab, pool[:BATCHES]).table
    sampled = build_explanation(
        spec.name,
        baseline,
        small_lab,
        [small_lab.measure_gradients(small_lab.make_batch(number)) for number in range(BATCHES)],
    ).table
    errors = ((sampled["value"] - exact["value"]).abs() / exact["half_width"])[exact["half_width"] > 1e-6]
    print(f"With {FEW_WEIGHTS:,} of {lab.sketch.size:,} weights, estimates move by these shares of their half widths:")
    print(f"median {errors.median():.2f}, largest {errors.max():.2f}")


if __name__ == "__main__":
    main()

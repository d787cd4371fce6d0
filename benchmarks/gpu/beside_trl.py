"""Compares the trainer's step with TRL's, for SmolLM2's shape with random weights on one GPU, by phase.

32 prompts x 4 responses of exactly 128 tokens, 2 updates. minrl's sampler is compared with TRL's `generate`. Both use
bfloat16 with float32 weights. TRL comes from MINRL_TRL_PYTHON or this environment.
"""

import importlib.util
import os
import sys
import tempfile
from pathlib import Path
from statistics import median
from typing import Any

from benchmarks.gpu.card import JsonResultWriter, parse_part_arguments
from benchmarks.gpu.rig import SMOLLM2, TINY, build_random_model
from benchmarks.page import MINRL, TRL
from benchmarks.parts import SKIPPED_PREFIX
from benchmarks.results import (
    PEAK_MEMORY,
    WALL_TIME,
    CsvResultWriter,
    median_and_range,
    ratios_per_round,
    read_measurements,
    select_values_by_round,
)
from minrl.trainer.models.build import build_character_tokenizer

PHASES = ("sampling", "scoring", "updating")
REQUIRED_PACKAGES = ("hydra", "omegaconf")  # for minrl's trainer
ROUNDS_TIME_SHARE = 0.5  # share of the part's time for rounds; models and imports need the rest


def main() -> None:
    args = parse_part_arguments(__doc__)
    results = JsonResultWriter(args.json)
    trl_interpreter = os.environ.get("MINRL_TRL_PYTHON") or (
        sys.executable if importlib.util.find_spec("trl") else None
    )
    missing = [name for name in REQUIRED_PACKAGES if importlib.util.find_spec(name) is None] + (
        [] if trl_interpreter else ["trl"]
    )
    if trl_interpreter is None or missing:
        print(f"{SKIPPED_PREFIX}not installed: {', '.join(missing)}")
        return
    # Imported here, because this needs the packages that were just checked.
    from benchmarks.against_trl import PART, SpeedCase, measure_case
    from benchmarks.peer.work import StepWorkload

    with tempfile.TemporaryDirectory() as scratch:
        folder = Path(scratch)
        build_random_model(TINY if args.tiny else SMOLLM2).save_pretrained(folder / "model")
        build_character_tokenizer().save_pretrained(folder / "model")
        prompts, length = (2, 4) if args.tiny else (32, 128)
        dtype = "bfloat16" if args.device == "cuda" else "float32"
        sizes: dict[str, Any] = {"prompts": prompts, "n": 4, "length": length, "updates": 2}
        work = StepWorkload(
            str(folder / "model"), "benchmarks.peer.work:Coin", **sizes, lr=1e-6, dtype=dtype, device=args.device
        )
        csv = folder / "rounds.csv"
        try:
            seconds = 1.0 if args.tiny else ROUNDS_TIME_SHARE * args.seconds
            measure_case(
                SpeedCase("smollm2", work, fixed=True),
                Path(trl_interpreter),
                seconds,
                folder,
                CsvResultWriter(csv, PART),
            )
        finally:
            rows = read_measurements(csv)
            ours, theirs = (
                {
                    quantity: select_values_by_round(rows, PART, "smollm2", side, quantity)
                    for quantity in (WALL_TIME, PEAK_MEMORY, *PHASES)
                }
                for side in (MINRL, TRL)
            )
            if ours[WALL_TIME] and theirs[WALL_TIME]:
                write_comparison(results, ours, theirs)


def write_comparison(
    results: JsonResultWriter, ours: dict[str, dict[int, float]], theirs: dict[str, dict[int, float]]
) -> None:
    """Stores the results. Both arguments contain the values by quantity and round."""
    for quantity in (WALL_TIME, *PHASES):
        name = "a step" if quantity == WALL_TIME else quantity
        results.add(f"{name}, ours", median(ours[quantity].values()), "s")
        results.add(f"{name}, TRL's", median(theirs[quantity].values()), "s")
    ratio = median_and_range(ratios_per_round(theirs[WALL_TIME], ours[WALL_TIME]))
    results.add("TRL / ours", ratio.middle, f"{ratio.low:.2f} to {ratio.high:.2f}, {ratio.count} rounds")
    results.add("peak memory, ours", max(ours[PEAK_MEMORY].values()) / 1024, "GiB")
    results.add("peak memory, TRL's", max(theirs[PEAK_MEMORY].values()) / 1024, "GiB")


if __name__ == "__main__":
    main()

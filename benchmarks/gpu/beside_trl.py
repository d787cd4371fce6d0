"""Compares the trainer's step with TRL's, for SmolLM2's shape with random weights on one GPU, by phase.

32 prompts x 4 responses of exactly 128 tokens, 2 updates. minrl's sampler is compared with TRL's `generate`. Both use
bfloat16 with float32 weights. TRL comes from MINRL_TRL_PYTHON or this environment.
"""

from __future__ import annotations

import importlib.util
import os
import sys
import tempfile
from pathlib import Path
from statistics import median
from typing import Any

from benchmarks.gpu.card import Kept, arguments
from benchmarks.gpu.rig import SMOLLM2, TINY, random_model
from benchmarks.parts import LEFT_OUT
from benchmarks.results import PEAK, WALL, Writer, ratios, read, summary, values
from minrl.trainer.models.build import build_character_tokenizer

PHASES = ("sampling", "scoring", "updating")
NEEDS = ("hydra", "omegaconf")  # for minrl's trainer
SHARE = 0.5  # share of the part's time for rounds; models and imports need the rest


def main() -> None:
    args = arguments(__doc__)
    results = Kept(args.json)
    trl_interpreter = os.environ.get("MINRL_TRL_PYTHON") or (
        sys.executable if importlib.util.find_spec("trl") else None
    )
    missing = [name for name in NEEDS if importlib.util.find_spec(name) is None] + ([] if trl_interpreter else ["trl"])
    if trl_interpreter is None or missing:
        print(f"{LEFT_OUT}not installed: {', '.join(missing)}")
        return
    # Imported here, because this needs the packages that were just checked.
    from benchmarks.against_trl import PART, TRL, Case, measure
    from benchmarks.peer.work import Work

    with tempfile.TemporaryDirectory() as scratch:
        folder = Path(scratch)
        random_model(TINY if args.tiny else SMOLLM2).save_pretrained(folder / "model")
        build_character_tokenizer().save_pretrained(folder / "model")
        prompts, length = (2, 4) if args.tiny else (32, 128)
        dtype = "bfloat16" if args.device == "cuda" else "float32"
        sizes: dict[str, Any] = {"prompts": prompts, "n": 4, "length": length, "updates": 2}
        work = Work(
            str(folder / "model"), "benchmarks.peer.work:Coin", **sizes, lr=1e-6, dtype=dtype, device=args.device
        )
        csv = folder / "rounds.csv"
        try:
            seconds = 1.0 if args.tiny else SHARE * args.seconds
            measure(Case("smollm2", work, fixed=True), Path(trl_interpreter), seconds, folder, Writer(csv, PART))
        finally:
            rows = read(csv)
            ours, theirs = (
                {quantity: values(rows, PART, "smollm2", side, quantity) for quantity in (WALL, PEAK, *PHASES)}
                for side in ("grpo", TRL)
            )
            if ours[WALL] and theirs[WALL]:
                keep(results, ours, theirs)


def keep(results: Kept, ours: dict[str, dict[int, float]], theirs: dict[str, dict[int, float]]) -> None:
    """Stores the results. Both arguments contain the values by quantity and round."""
    for quantity in (WALL, *PHASES):
        name = "a step" if quantity == WALL else quantity
        results.add(f"{name}, ours", median(ours[quantity].values()), "s")
        results.add(f"{name}, TRL's", median(theirs[quantity].values()), "s")
    ratio = summary(ratios(theirs[WALL], ours[WALL]))
    results.add("TRL / ours", ratio.middle, f"{ratio.low:.2f} to {ratio.high:.2f}, {ratio.count} rounds")
    results.add("peak memory, ours", max(ours[PEAK].values()) / 1024, "GiB")
    results.add("peak memory, TRL's", max(theirs[PEAK].values()) / 1024, "GiB")


if __name__ == "__main__":
    main()

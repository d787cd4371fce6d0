"""Measures determinism: whether repeated steps from the same weights give identical results, and what this costs.

A step consists of sampling, scoring and an update with SmolLM2's shape. It runs with default settings, and with torch's
deterministic algorithms (including the cuBLAS workspace that they need). The model is created from the same seed each
time.
"""

import os
from statistics import median

import torch

from benchmarks.gpu.card import JsonResultWriter, parse_part_arguments, time_call
from benchmarks.gpu.rig import SMOLLM2, TINY, build_benchmark_trainer, clone_weights

REPEATS = 3


def run_seeded_step(device: str, tiny: bool) -> tuple[float, list[tuple[int, ...]], list[torch.Tensor]]:
    """The time in seconds, the tokens of each response, and the weights after the update."""
    shape, prompts, length = (TINY, 2, 4) if tiny else (SMOLLM2, 16, 64)
    rig = build_benchmark_trainer(shape, device, length)

    def sample_and_update() -> list[tuple[int, ...]]:
        groups = rig.sample(prompts, 0)
        rig.update(groups, rig.score(groups))
        return [rollout.response_ids for group in groups for rollout in group.rollouts]

    seconds, tokens = time_call(sample_and_update, device)
    return seconds, tokens, clone_weights(rig.engine.policy)


def main() -> None:
    os.environ.setdefault("CUBLAS_WORKSPACE_CONFIG", ":4096:8")  # must be set before cuBLAS starts
    args = parse_part_arguments(__doc__)
    results = JsonResultWriter(args.json)
    seconds = {}
    run_seeded_step(args.device, args.tiny)  # warm-up
    for name, deterministic in (("as it is", False), ("deterministic algorithms", True)):
        torch.use_deterministic_algorithms(deterministic, warn_only=True)  # as in a trial; the engine itself is strict
        runs = [run_seeded_step(args.device, args.tiny) for _ in range(REPEATS)]
        seconds[name] = median(run[0] for run in runs)
        first = runs[0]
        same_tokens = all(run[1] == first[1] for run in runs[1:])
        same_weights = all(torch.equal(a, b) for run in runs[1:] for a, b in zip(run[2], first[2], strict=True))
        results.add(f"{name}: a step", seconds[name], "s")
        results.add(f"{name}: the same tokens {REPEATS} times", "yes" if same_tokens else "no")
        results.add(f"{name}: the same weights to the bit", "yes" if same_weights else "no")
    results.add("cost", seconds["deterministic algorithms"] / seconds["as it is"], "times the step as it is")


if __name__ == "__main__":
    main()

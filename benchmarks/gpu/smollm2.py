"""Measures the phases of a GRPO step with SmolLM2-135M's shape and random weights: time, memory and utilisation.

32 prompts x 4 responses of exactly 128 tokens, one update. Uses minrl's own sampler, and bfloat16 with float32 weights
on a GPU.
"""

from collections.abc import Callable
from functools import partial
from statistics import median

from benchmarks.gpu.card import (
    JsonResultWriter,
    find_published_flops,
    measure_matmul_flops,
    parse_part_arguments,
    peak_memory_gib,
    reset_peak_memory,
    time_call,
)
from benchmarks.gpu.rig import SMOLLM2, TINY, BenchmarkTrainer, build_benchmark_trainer, count_update_flops
from minrl.core.rollout import Group

PROMPTS, LENGTH, ROUNDS = 32, 128, 5


def measure_phases(
    rig: BenchmarkTrainer, prompts: int, device: str, rounds: int, results: JsonResultWriter
) -> tuple[list[Group], dict[str, float]]:
    """The groups of the last round, and the median seconds of each phase after a warm-up. Stores peak memory."""
    seconds_by_phase: dict[str, list[float]] = {"sampling": [], "scoring": [], "update": []}
    peaks: dict[str, float] = {}
    groups: list[Group] = []

    def time_phase[T](phase: str, work: Callable[[], T]) -> T:
        reset_peak_memory(device)
        seconds, result = time_call(work, device)
        seconds_by_phase[phase].append(seconds)
        peaks[phase] = max(peaks.get(phase, 0.0), peak_memory_gib(device) or 0.0)
        return result

    for number in range(rounds + 1):
        groups = time_phase("sampling", partial(rig.sample, prompts, number))
        scores = time_phase("scoring", partial(rig.score, groups))
        time_phase("update", partial(rig.update, groups, scores))
    for phase, peak in peaks.items():
        if device == "cuda":
            results.add(f"{phase}, peak memory", peak, "GiB")
    return groups, {phase: median(seconds[1:]) for phase, seconds in seconds_by_phase.items()}


def main() -> None:
    args = parse_part_arguments(__doc__)
    results, device = JsonResultWriter(args.json), args.device
    shape, prompts, length, rounds = (TINY, 2, 4, 2) if args.tiny else (SMOLLM2, PROMPTS, LENGTH, ROUNDS)
    rig = build_benchmark_trainer(shape, device, length)
    groups, phases = measure_phases(rig, prompts, device, rounds, results)
    tokens = sum(len(rollout.response_ids) for group in groups for rollout in group.rollouts)
    for phase, seconds in phases.items():
        results.add(phase, seconds, "s")
    results.add("a step", sum(phases.values()), "s")
    results.add("response tokens a step", tokens)
    results.add("sampling", tokens / phases["sampling"], "tokens/s")
    achieved_flops = count_update_flops(rig.shape, groups) / phases["update"]
    matmul_flops, published = measure_matmul_flops(device), find_published_flops(device)
    results.add("update", achieved_flops / 1e12, "TFLOP/s")
    results.add("large matrix product", matmul_flops / 1e12, "TFLOP/s")
    results.add("update, of the matrix product", achieved_flops / matmul_flops)
    if published is not None:
        results.add("update, of the published peak", achieved_flops / published)


if __name__ == "__main__":
    main()

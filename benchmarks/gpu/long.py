"""Compares three ways to process long responses: packed with torch's varlen, minrl's shared prompts, and padded.

The model has Qwen2.5-1.5B's shape and random weights. An update uses 16 responses of up to 2,048 tokens, with lengths
as in competition mathematics, and gradient checkpointing. The three ways are: sequences end to end with
`torch.nn.attention.varlen`, torch's own flash attention with boundaries; sequences end to end after shared prompts,
with attention in rows, as in a trial without flash-attn; and rows padded on the right with fused attention. For
comparison there are responses of exactly 2,048 tokens, where nothing is padded, and the share of the GPU's peak
performance. Finally, minrl's sampler is measured with these lengths.
"""

import random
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
from benchmarks.gpu.rig import (
    QWEN_1_5B,
    TINY,
    BenchmarkTrainer,
    build_benchmark_trainer,
    count_update_flops,
    make_random_groups,
)
from minrl.core.rollout import Group
from minrl.trainer.models.tree_attention import TREE_ATTENTION
from minrl.trainer.models.varlen_attention import VARLEN_ATTENTION

PADDED = "sdpa"
ATTENTION_LABELS = {VARLEN_ATTENTION: "packed, varlen", TREE_ATTENTION: "shared, in rows", PADDED: "padded"}
RESPONSES, MAX_LENGTH, PROMPT_LENGTH, ROUNDS = 16, 2048, 128, 2


def draw_response_lengths(count: int, max_length: int) -> list[int]:
    """Response lengths as in competition mathematics: log-normal around 600 of 3,072 tokens, scaled to `max_length`."""
    rng = random.Random(0)
    return [max(1, min(max_length, int(rng.lognormvariate(6.4, 0.7) * max_length / 2048))) for _ in range(count)]


def measure_update(rig: BenchmarkTrainer, groups: list[Group], device: str, rounds: int) -> tuple[float, float | None]:
    """The time of an update in seconds and the peak memory in GiB, after a warm-up."""
    scores = rig.score(groups)
    rig.update(groups, scores)
    reset_peak_memory(device)
    seconds = [time_call(lambda: rig.update(groups, scores), device)[0] for _ in range(rounds)]
    return median(seconds), peak_memory_gib(device)


def main() -> None:
    args = parse_part_arguments(__doc__)
    results = JsonResultWriter(args.json)
    device, vocabulary = args.device, 500 if args.tiny else 150_000
    shape, count, max_length, prompt = (
        (TINY, 4, 12, 3) if args.tiny else (QWEN_1_5B, RESPONSES, MAX_LENGTH, PROMPT_LENGTH)
    )
    rig = build_benchmark_trainer(shape, device, max_length, recompute=True, attention=PADDED)
    attentions = list(ATTENTION_LABELS) if device == "cuda" else [TREE_ATTENTION, PADDED]  # varlen has no CPU kernel
    matmul_flops, published = measure_matmul_flops(device), find_published_flops(device)
    results.add("large matrix product", matmul_flops / 1e12, "TFLOP/s")
    workloads = {
        "mixed lengths": draw_response_lengths(count, max_length),
        f"all of {max_length} tokens": [max_length] * count,
    }
    for name, response_lengths in workloads.items():
        groups, seconds = make_random_groups(response_lengths, prompt, vocabulary, 4), {}
        for attention in attentions:
            for model in filter(None, (rig.engine.policy, rig.engine.reference)):
                model.set_attn_implementation(attention)
            seconds[attention], peak = measure_update(rig, groups, device, 1 if args.tiny else ROUNDS)
            label = f"update, {name}, {ATTENTION_LABELS[attention]}"
            results.add(label, seconds[attention], "s")
            achieved_flops = count_update_flops(rig.shape, groups) / seconds[attention]
            results.add(f"{label}, of the matrix product", achieved_flops / matmul_flops)
            if published is not None:
                results.add(f"{label}, of the published peak", achieved_flops / published)
            if peak is not None:
                results.add(f"{label}, peak memory", peak, "GiB")
        if VARLEN_ATTENTION in seconds:
            results.add(f"{name}: padded / packed", seconds[PADDED] / seconds[VARLEN_ATTENTION])
            results.add(f"{name}: shared / packed", seconds[TREE_ATTENTION] / seconds[VARLEN_ATTENTION])
    sampling_s, sampled = time_call(lambda: rig.sample(count // 4, 0), device)
    tokens = sum(len(rollout.response_ids) for group in sampled for rollout in group.rollouts)
    results.add(f"sampling {count} responses of {max_length} tokens", tokens / sampling_s, "tokens/s")


if __name__ == "__main__":
    main()

"""Times one update with and without `engine.fused`, as a prefix tree and packed, on models with random weights.

Prints a table. The gradient's distance is that from float32 on one group, as a share of its norm. A faster path may
become a default if it is at most twice that of the first row.
"""

import argparse
import random
import time
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from itertools import product
from typing import Any, NamedTuple

import torch
from transformers import AutoConfig, AutoModelForCausalLM

from minrl.config import AlgorithmConfig, EngineConfig, OptimConfig
from minrl.config.choices import Dtype
from minrl.core.rollout import Problem, Rollout, Scoring
from minrl.core.text_table import TextTable
from minrl.trainer.algorithm.mini_batches import MiniBatch, TrainingSample
from minrl.trainer.engines.torch_engine import TorchEngine
from minrl.trainer.models.decoder_shape import parse_decoder_shape
from minrl.trainer.models.fused_kernels import enable_fused_kernels
from minrl.trainer.models.tree_attention import TREE_ATTENTION
from minrl.trainer.models.varlen_attention import VARLEN_ATTENTION

GROUP_SIZE = 8
ALGORITHM = AlgorithmConfig(kl_loss_coef=0.0)
SIZE_KEYS = ("hidden_size", "intermediate_size", "num_hidden_layers", "num_attention_heads", "num_key_value_heads")


class Workload(NamedTuple):
    """sizes: by `SIZE_KEYS`. The lengths of responses are exponential with the mean `response`, up to `limit`."""

    model_type: str
    sizes: tuple[int, ...]
    head_dim: int
    groups: int
    prompt: int
    response: int
    limit: int
    vocab_size: int = 151_936


WORKLOADS = {
    "0.5b": Workload("qwen2", (896, 4864, 24, 14, 2), 64, 32, 100, 300, 1024),
    "1.5b": Workload("qwen2", (1536, 8960, 28, 12, 2), 128, 16, 100, 500, 2048),
    "long_responses": Workload("qwen3", (1024, 3072, 28, 16, 8), 128, 2, 100, 16_000, 8000),
    "long_prompts": Workload("qwen3", (1024, 3072, 28, 16, 8), 128, 8, 4000, 20, 64),
    "cpu": Workload("qwen2", (256, 1024, 2, 4, 2), 64, 2, 30, 60, 200, vocab_size=32_000),
}


def draw_mini_batch(work: Workload, groups: int) -> MiniBatch:
    rng, samples = random.Random(0), list[TrainingSample]()
    for _ in range(groups):
        prompt = tuple(rng.choices(range(work.vocab_size), k=work.prompt))
        for index in range(GROUP_SIZE):
            length = min(work.limit, 1 + int(rng.expovariate(1 / work.response)))
            tokens = tuple(rng.choices(range(work.vocab_size), k=length))
            rollout = Rollout(Problem("", "", "", "", ""), index, prompt, tokens, "", "stop")
            samples.append(TrainingSample(len(samples), rollout, (-1.0) ** index))
    return MiniBatch(tuple(samples), tuple(len(sample.rollout.response_ids) for sample in samples))


def build_hf_config(work: Workload) -> Any:
    sizes = dict(zip(SIZE_KEYS, work.sizes, strict=True))
    shared = {"head_dim": work.head_dim, "vocab_size": work.vocab_size, "tie_word_embeddings": True}
    return AutoConfig.for_model(work.model_type, **sizes, **shared)


def build_engine(work: Workload, config: EngineConfig, attention: str, device: torch.device) -> TorchEngine:
    torch.manual_seed(0)
    with device:
        policy = AutoModelForCausalLM.from_config(build_hf_config(work), dtype=torch.float32)
    policy.set_attn_implementation(attention)
    if config.fused:
        enable_fused_kernels(policy)
    return TorchEngine(policy, None, config, OptimConfig(), work.limit, device)


def compute_gradient(engine: TorchEngine, mini: MiniBatch) -> torch.Tensor:
    gradients = engine.gradient(mini, engine.score(mini.rollouts, Scoring.policy), ALGORITHM)
    return torch.cat([gradient.flatten() for gradient in gradients.values()])


def count_flops(work: Workload, mini: MiniBatch) -> float:
    """Of the forward and backward pass, with each prompt once."""
    shape = parse_decoder_shape(build_hf_config(work).to_dict())
    prompts = work.groups * shape.forward_flops(work.prompt, 0, work.prompt / 2)
    return 3 * (prompts + sum(shape.forward_flops(size, size, work.prompt + size / 2) for size in mini.kept_lengths))


def measure_seconds(call: Callable[[], object], device: torch.device) -> float:
    """The fastest of three calls. The first one may compile."""
    seconds = []
    for _ in range(3):
        started_at = time.perf_counter()
        call()
        if device.type == "cuda":
            torch.cuda.synchronize()
        seconds.append(time.perf_counter() - started_at)
    return min(seconds)


def measure_product_speed(device: torch.device, dtype: torch.dtype) -> float:
    """Operations per second in a large matrix product."""
    matrix = torch.randn(2 * [16_384 if device.type == "cuda" else 1024], device=device, dtype=dtype)
    return float(2 * len(matrix) ** 3 / measure_seconds(lambda: matrix @ matrix, device))


def measure_workload(name: str, tokens: int, device: torch.device) -> list[list[str]]:
    work, on_gpu = WORKLOADS[name], device.type == "cuda"
    mini, one_group = draw_mini_batch(work, work.groups), draw_mini_batch(work, 1)
    config = EngineConfig(micro_batch_tokens=tokens, logit_chunk_tokens=tokens)
    in_float32 = replace(config, dtype=Dtype.float32, micro_batch_tokens=1)
    exact = compute_gradient(build_engine(work, in_float32, "sdpa", device), one_group)
    product_speed = measure_product_speed(device, torch.bfloat16 if on_gpu else torch.float32)
    layouts = {"tree": TREE_ATTENTION} | ({"packed": VARLEN_ATTENTION} if on_gpu else {})
    rows = []
    for is_fused, layout in product((False, True), layouts):
        engine = build_engine(work, replace(config, fused=is_fused), layouts[layout], device)
        distance = float((compute_gradient(engine, one_group) - exact).norm() / exact.norm())
        scores = engine.score(mini.rollouts, Scoring.policy)
        seconds = measure_seconds(partial(engine.update, mini, scores, ALGORITHM, 0.0), device)
        share = count_flops(work, mini) / seconds / product_speed
        rows.append([name, layout, "yes" if is_fused else "no", f"{seconds:.3f}", f"{share:.0%}", f"{distance:.2g}"])
        del engine
    return rows


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("workloads", nargs="+", choices=WORKLOADS)
    parser.add_argument("--tokens", type=int, default=8192, help="of a micro-batch")
    args = parser.parse_args()
    device = torch.device("cuda" if torch.cuda.is_available() else "cpu")
    header = ["Workload", "Layout", "Fused", "Seconds", "Of a large product's speed", "Gradient's distance"]
    for name in args.workloads:
        print(TextTable(header, measure_workload(name, args.tokens, device)).markdown(), flush=True)


if __name__ == "__main__":
    main()

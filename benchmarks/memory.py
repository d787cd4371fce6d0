"""Measures the peak memory of a policy update with a large vocabulary.

    python -m benchmarks.memory [response tokens] [vocabulary] [--csv FILE] [--seconds S] [--tiny]

It compares all logits at once, logits in chunks, and Liger-Kernel if it is installed. The model is narrow (hidden size
128, one layer), so that the head needs nearly all memory. A pass calculates log-probabilities with gradients and
entropies without, then the gradients, on one CPU thread in float32. Each row is a separate process. The peak is its
resident memory minus the memory before the pass. "bound" is the estimate of `trainer.trial.forecast.memory` for the
logits of a chunk, plus the head's gradient and the one that is added to it. With --csv, as in `make bench`, it compares
a vocabulary of 1,000 with the large one, using chunks of one size.
"""

import argparse
import multiprocessing
import time
from multiprocessing.connection import Connection
from pathlib import Path

import torch
from rich.console import Console
from transformers import PreTrainedModel

from benchmarks.results import PEAK_MEMORY, CsvResultWriter
from minrl.config import ModelConfig
from minrl.core.rollout import Problem, Rollout
from minrl.core.text_table import TextTable
from minrl.trainer.models.build import build_character_tokenizer, build_model
from minrl.trainer.models.collate import TokenBatch, collate_rollouts
from minrl.trainer.models.logprobs import logprobs_and_entropies, response_hidden_states
from minrl.trainer.trial.forecast.memory import LOGITS_BYTES

SHAPE = ModelConfig(hidden_size=128, intermediate_size=128, num_layers=1, num_heads=2)
RESPONSE_LENGTH = 256
CHUNKS = (4096, 1024, 256)
LIGER = "Liger-Kernel"
UNCHUNKED = "whole"
SMALL_VOCAB = 1000


def peak_rss() -> int:
    """The peak of resident memory in bytes, since the last `reset_peak_rss`."""
    lines = Path("/proc/self/status").read_text().splitlines()
    return int(next(line for line in lines if line.startswith("VmHWM")).split()[1]) * 1024


def reset_peak_rss() -> None:
    Path("/proc/self/clear_refs").write_text("5")


def compute_liger_logprobs(model: PreTrainedModel, batch: TokenBatch) -> torch.Tensor:
    from liger_kernel.ops import LigerFusedLinearScaledCrossEntropyFunction

    hidden, weight = response_hidden_states(model, batch), model.get_output_embeddings().weight
    nll, _ = LigerFusedLinearScaledCrossEntropyFunction.apply(hidden, weight, batch.targets, return_entropy=True)
    logprobs: torch.Tensor = -nll
    return logprobs


def measure_forward_backward(tokens: int, vocabulary: int, head: str, connection: Connection) -> None:
    """Sends the peak in bytes, the time in seconds, and a sum over the gradients, which must agree between methods."""
    torch.set_num_threads(1)
    model = build_model(SHAPE, build_character_tokenizer(), 0)
    torch.manual_seed(0)
    model.resize_token_embeddings(vocabulary, mean_resizing=False)
    problem = Problem("benchmark", "", "", "benchmark", "benchmark")
    responses = [
        tuple((i * 7919 + t * 104729) % vocabulary for t in range(RESPONSE_LENGTH))
        for i in range(tokens // RESPONSE_LENGTH)
    ]
    batch = collate_rollouts(
        [Rollout(problem, i, (1,), ids, "", "stop") for i, ids in enumerate(responses)], torch.device("cpu")
    )

    def forward() -> torch.Tensor:
        if head == LIGER:
            return compute_liger_logprobs(model, batch)
        chunk = tokens if head == UNCHUNKED else int(head)
        return logprobs_and_entropies(model, batch, chunk)[0]

    if head == LIGER:
        import liger_kernel.ops  # noqa: F401  # not part of what is measured
    reset_peak_rss()
    before = peak_rss()
    start = time.perf_counter()
    forward().sum().backward()
    seconds = time.perf_counter() - start
    checksum = sum(p.grad.double().abs().sum().item() for p in model.parameters() if p.grad is not None)
    connection.send((peak_rss() - before, seconds, checksum))


def measure_in_subprocess(tokens: int, vocabulary: int, head: str) -> tuple[int, float, float] | None:
    """Runs `measure_forward_backward` in a separate process. None if it ended without a result."""
    receiver, sender = multiprocessing.Pipe(duplex=False)
    process = multiprocessing.get_context("spawn").Process(
        target=measure_forward_backward, args=(tokens, vocabulary, head, sender)
    )
    process.start()
    sender.close()
    try:
        peak, seconds, checksum = receiver.recv()
    except EOFError:
        return None
    finally:
        process.join()
    return peak, seconds, checksum


def measure_memory_table(tokens: int, vocabulary: int) -> TextTable:
    """The results of all methods for one vocabulary."""
    table_rows = []
    for head in (UNCHUNKED, *map(str, (chunk for chunk in CHUNKS if chunk < tokens)), LIGER):
        measured = measure_in_subprocess(tokens, vocabulary, head)
        if measured is None:
            table_rows.append([head, "not installed" if head == LIGER else "failed"])
            continue
        peak, seconds, checksum = measured
        if head == UNCHUNKED:
            rows = tokens
        elif head == LIGER:
            rows = 512
        else:
            rows = int(head)
        bound = rows * vocabulary * LOGITS_BYTES + 2 * 4 * vocabulary * SHAPE.hidden_size
        name = {UNCHUNKED: "logits whole", LIGER: "Liger-Kernel (its CPU path)"}.get(head, f"chunks of {head} tokens")
        table_rows.append([name, f"{peak / 2**20:,.0f}", f"{bound / 2**20:,.0f}", f"{seconds:.1f}", f"{checksum:.4f}"])
    title = f"{tokens} response tokens, vocabulary {vocabulary:,}, hidden size {SHAPE.hidden_size}"
    return TextTable(
        ["head", "peak MiB", "bound MiB", "seconds", "sum of |gradients|"], table_rows, "lr", title, framed=True
    )


def compare_vocabulary_sizes(tokens: int, vocabulary: int, chunk: int, seconds: float, writer: CsvResultWriter) -> None:
    """Measures how much higher the peak is with the large vocabulary, in chunks of logits. Up to three rounds."""
    deadline = time.monotonic() + seconds
    for number in range(1, 4):
        results = {size: measure_in_subprocess(tokens, size, str(chunk)) for size in (SMALL_VOCAB, vocabulary)}
        peaks = {size: result[0] for size, result in results.items() if result is not None}
        for size, peak in peaks.items():
            writer.add(f"vocabulary {size:,}", f"chunks of {chunk}", PEAK_MEMORY, "MiB", peak / 2**20, number)
        if len(peaks) == 2:
            above = (peaks[vocabulary] - peaks[SMALL_VOCAB]) / (4 * chunk * vocabulary)
            writer.add(f"vocabulary {vocabulary:,}", f"chunks of {chunk}", "chunks above 1,000", "", above, number)
            print(f"{above:.2f} chunks of logits above a vocabulary of {SMALL_VOCAB:,}")
        if time.monotonic() > deadline:
            return


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("tokens", type=int, nargs="?", default=4096)
    parser.add_argument("vocabulary", type=int, nargs="?", default=151_936)
    parser.add_argument("--csv", type=Path)
    parser.add_argument("--seconds", type=float, default=60)
    parser.add_argument("--tiny", action="store_true")
    args = parser.parse_args()
    if args.csv is None:
        Console().print(measure_memory_table(args.tokens, args.vocabulary))
    elif args.tiny:
        compare_vocabulary_sizes(
            2 * RESPONSE_LENGTH, 2 * SMALL_VOCAB, RESPONSE_LENGTH, 0, CsvResultWriter(args.csv, "memory")
        )
    else:
        compare_vocabulary_sizes(
            args.tokens, args.vocabulary, CHUNKS[1], args.seconds, CsvResultWriter(args.csv, "memory")
        )


if __name__ == "__main__":
    main()

"""Measures the errors of sound bfloat16 gradients, and how much of the rehearsal's limits they use.

python -m benchmarks.gradient_errors                                  # the toy model
python -m benchmarks.gradient_errors model.lora_rank=8 --batches 20
python -m benchmarks.gradient_errors model.path=HuggingFaceTB/SmolLM2-135M-Instruct task=word_problems

It exits with 1 if the rehearsal would reject a batch.
"""

import argparse
import sys
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import cast

from minrl.config import TrialConfig
from minrl.config.compose import compose
from minrl.core.allocator import keep_freed_memory
from minrl.core.text_table import align_columns
from minrl.trainer.engines.distributed.launch import LocalLauncher
from minrl.trainer.sampling.episodes import EpisodeSampler
from minrl.trainer.trial.base_models.ensure import ensure_base_model
from minrl.trainer.trial.build import build_components, close_components
from minrl.trainer.trial.rehearsal.float32_check import Float32Comparison, compare_with_float32
from minrl.trainer.trial.rehearsal.probe import ProbedEngine, probe_engine
from minrl.trainer.trial.rehearsal.probe_batch import build_probe_batch

HEADING = ["batch", "nats (limit)", "direction (limit)", "size (limit)", "most of a limit", "where", "not checked"]


def compare_batches(config: TrialConfig, base: Path, batches: int) -> Iterator[Float32Comparison]:
    """Yields the comparison with float32 for each batch.

    Each batch is cut from two responses to each of two problems, as in a rehearsal.
    """
    components = build_components(config, base, LocalLauncher())
    try:
        assert isinstance(components.sampler, EpisodeSampler)
        problems = [problem for number in range(batches) for problem in components.order.batch(number + 1)[:2]]
        groups = components.sampler.sample(problems, 2, config.seed)
        with tempfile.TemporaryDirectory() as policy:
            components.engine.save_policy(Path(policy), merged=False)
            for number in range(batches):
                sampled = [*groups[2 * number], *groups[2 * number + 1]]
                batch = build_probe_batch(sampled, components.sampler.rules.eos_ids[0], config, config.seed + number)
                probe = probe_engine(cast("ProbedEngine", components.engine), config, batch)
                yield compare_with_float32(probe, Path(policy), base, config)
    finally:
        close_components(components)


def format_row(number: int, comparison: Float32Comparison) -> list[str]:
    deviations = map(comparison.overall_deviation, ("direction", "size"))
    return [
        str(number),
        f"{comparison.logprob_difference:.3f} ({comparison.logprob_limit:.3f})",
        *(f"{deviation.error:.1%} ({deviation.limit:.1%})" for deviation in deviations),
        f"{comparison.worst.share_of_limit:.0%}",
        f"{comparison.worst.aspect} of {comparison.worst.parameters}",
        str(len(comparison.list_unchecked())),
    ]


def main(arguments: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("settings", nargs="*")
    parser.add_argument("--batches", type=int, default=10)
    parser.add_argument("--runs-dir", type=Path, default=Path("runs"), help="where the toy base model is kept")
    options = parser.parse_args(arguments)
    config = compose(["algorithm=grpo", "engine.dtype=bfloat16", *options.settings])
    keep_freed_memory()
    comparisons = list(compare_batches(config, ensure_base_model(config, options.runs_dir / ".bases"), options.batches))
    rows = [format_row(number, comparison) for number, comparison in enumerate(comparisons, 1)]
    print("\n".join(align_columns([HEADING, *rows], "rrrrrlr")))
    passed = sum(
        comparison.worst.share_of_limit <= 1 and comparison.logprob_difference <= comparison.logprob_limit
        for comparison in comparisons
    )
    print(f"{passed} of {len(comparisons)} batches pass")
    return int(passed < len(comparisons))


if __name__ == "__main__":
    sys.exit(main())

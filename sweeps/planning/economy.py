"""The settings that `minrl init` adds to a sweep on GPUs, because they save hours (docs/reference/gpu.md).

They change a trial's numbers. So they are no defaults of the scales, whose trials keep their ids.
"""

from __future__ import annotations

from dataclasses import replace

from minrl.sweeps.file.spec import SweepSpec
from minrl.trainer.config.choices import Rejected
from minrl.trainer.config.compose import compose, key_of

# Curves get cheap evaluations. At the paper's sizes, the end gets at least its 16 responses to each problem.
_ON_BENCHMARKS = ("rollout.score_problems=64", "evaluation.every=10", "evaluation.k=4", "evaluation.final_k=32")
_ON_ONE_GPU = ("rollout.score_problems=16", "evaluation.every=20")
BY_SCALE = {
    "paper_qwen_7b": _ON_BENCHMARKS,
    "paper_llama_3b": _ON_BENCHMARKS,
    "paper_qwen_1_5b": (
        "rollout.score_problems=64",
        "evaluation.every=10",
        "evaluation.problems=2000",
        "evaluation.final_k=16",
    ),
    "paper_24gb": _ON_ONE_GPU,
    "one_gpu": _ON_ONE_GPU,
}
RESAMPLE_AHEAD = "rollout.resample_ahead=true"


def economical(spec: SweepSpec) -> SweepSpec:
    """The sweep with the savings of its scale. A setting that it has anywhere already stays as it is."""
    if spec.program is not None or spec.scale not in BY_SCALE:
        return spec
    savings = list(BY_SCALE[spec.scale])
    configs = [compose([f"scale={spec.scale}", *spec.overrides, *own]) for own in spec.variants.values()]
    if any(config.algorithm.rejected is Rejected.resample for config in configs):
        savings.append(RESAMPLE_AHEAD)
    of_variants = [setting for own in spec.variants.values() for setting in own]
    taken = {key_of(setting) for setting in (*spec.overrides, *of_variants)} | set(spec.axes)
    added = [setting for setting in savings if key_of(setting) not in taken]
    return replace(spec, overrides=(*added, *spec.overrides))

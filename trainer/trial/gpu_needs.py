"""Estimates what a trial needs of the GPUs that it can get. These may differ from the one that it was planned for."""

from functools import cache

from minrl.config import TrialConfig
from minrl.core.nonfatal import warn_on_error
from minrl.trainer.trial.forecast.estimate import estimate_gpu_memory_share
from minrl.trainer.trial.forecast.scenarios import PROMPT_TOKENS
from minrl.trainer.trial.forecast.shapes import has_exact_shape, list_unknown_sizes
from minrl.trainer.trial.gpus import ShareEstimate


def make_share_estimate(config: TrialConfig, may_start_cuda: bool = False) -> ShareEstimate:
    """It reads no data. It has no answer for a model of unknown size.

    may_start_cuda: also for families whose size is known only once transformers has built them, which may start CUDA.
    After that, a process can no longer choose its own GPUs.
    """
    # The longest allowed prompts would leave room for fewer trials than a sweep has planned with its real ones.
    prompt_tokens = PROMPT_TOKENS if config.resources.gpus < 1 else None

    @cache
    def estimate_share(memory_gib: float) -> float | None:
        with warn_on_error("the estimate of GPU memory"):
            if list_unknown_sizes([config.model]):
                return None
            if may_start_cuda or config.model.path is None or has_exact_shape(config.model):
                return estimate_gpu_memory_share(config, memory_gib, prompt_tokens)
        return None

    return estimate_share

"""Chooses vLLM's share of a GPU next to the trainer, and whether it sleeps. Settings that are not null stay.

vLLM gets what a step and the evaluations need, as far as the trainer leaves room. It sleeps during updates only if a
whole step would not fit next to the trainer.
"""

import json
from typing import NamedTuple

from minrl.config import TrialConfig
from minrl.config.choices import Dtype
from minrl.config.schema import shares_gpu, uses_vllm_sleep
from minrl.trainer.models.config_files import has_recurrent_layers
from minrl.trainer.sampling.vllm_sizes import (
    RECURRENT_SHARE,
    ModelBytes,
    SamplingLoad,
    VllmNeeds,
    compute_vllm_needs,
)
from minrl.trainer.trial.forecast.shapes import find_model_config_file, has_exact_shape

MAX_MEMORY_SHARE = 0.8  # of a GPU, for the peak of an update. The rest is a margin for errors of the forecast
MAX_ROUGH_MEMORY_SHARE = 0.5  # the same if the forecast is only approximate
MAX_SAMPLING_SHARE = 0.95  # for the peak of sampling, if vLLM sleeps. Nearly all of that has a fixed size


class TrainerBytes(NamedTuple):
    """What the trainer needs of the GPU, with the reserve for the driver: while vLLM samples, and at its own peak."""

    resting: float
    peak: float


class VllmShare(NamedTuple):
    bytes: float
    sleeps: bool


def estimate_vllm_needs(config: TrialConfig, model: ModelBytes, load: SamplingLoad, gpu_bytes: float) -> VllmNeeds:
    """All are equal if the share is given, or if the model's cache cannot be calculated."""
    needs = compute_vllm_needs(model, load)
    if config.rollout.gpu_memory_utilization is not None:
        return VllmNeeds(*[config.rollout.gpu_memory_utilization * gpu_bytes] * 4)
    if _is_recurrent(config):
        return VllmNeeds(*[max(needs.least, RECURRENT_SHARE * _count_reserved_bytes(config, gpu_bytes))] * 4)
    return needs


def choose_vllm_share(config: TrialConfig, needs: VllmNeeds, trainer: TrainerBytes, gpu_bytes: float) -> VllmShare:
    reserved = _count_reserved_bytes(config, gpu_bytes)
    sleeps = uses_vllm_sleep(config)
    margin = MAX_MEMORY_SHARE
    if config.rollout.sleep is None and not shares_gpu(config):
        is_exact = has_exact_shape(config.model) and config.engine.dtype is not Dtype.float32
        margin = MAX_MEMORY_SHARE if is_exact else MAX_ROUGH_MEMORY_SHARE
        sleeps = trainer.peak + needs.step > margin * reserved
    if sleeps:  # it uses the margin only if it would be slow otherwise
        room = max(
            margin * reserved - trainer.resting, min(needs.usual, MAX_SAMPLING_SHARE * reserved - trainer.resting)
        )
    else:  # with less, a trial that does not fit would run many times more slowly, instead of getting advice
        room = max(margin * reserved - trainer.peak, needs.usual)
    return VllmShare(needs.fit_into(room), sleeps)


def _count_reserved_bytes(config: TrialConfig, gpu_bytes: float) -> float:
    return config.resources.gpus * gpu_bytes if shares_gpu(config) else gpu_bytes


def _is_recurrent(config: TrialConfig) -> bool:
    file = None if config.model.path is None else find_model_config_file(config.model.path)
    return file is not None and has_recurrent_layers(json.loads(file.read_text()))

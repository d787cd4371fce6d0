"""Fills in the settings that a trial chooses for the GPU on which it runs. Its recorded settings stay as they are."""

import logging
from dataclasses import replace

import torch

from minrl.config import TrialConfig
from minrl.config.device import runs_on_gpu
from minrl.config.schema import shares_gpu
from minrl.core.nonfatal import warn_on_error
from minrl.trainer.sampling.vllm_settings import measure_gpu_memory
from minrl.trainer.trial.forecast.memory import GIB
from minrl.trainer.trial.forecast.memory_fit import AvailableGpus, ModelSizes
from minrl.trainer.trial.forecast.recomputation import fit_to_gpu, format_fitted_settings
from minrl.trainer.trial.forecast.shapes import read_decoder_shape

log = logging.getLogger(__name__)

SHARE_WITHOUT_FORECAST = 0.5


def choose_micro_batches(config: TrialConfig) -> TrialConfig:
    if config.engine.fit_to_gpu and runs_on_gpu(config):
        with warn_on_error("the choice of micro-batches"):
            config = fit_to_gpu(config, torch.cuda.mem_get_info()[1] / GIB)
            log.info("chosen for this GPU: %s", format_fitted_settings(config))
    return config


def choose_vllm_memory(config: TrialConfig, prompt_tokens: int, later_limit: int) -> TrialConfig:
    """`config` with values for `rollout.gpu_memory_utilization` and `rollout.sleep`, if it samples with vLLM."""
    rollout = config.rollout
    if not rollout.traits.reserves_memory:
        return config
    gpu = measure_gpu_memory(config)
    share, sleeps = SHARE_WITHOUT_FORECAST * gpu.available / gpu.total, rollout.sleep is not False
    with warn_on_error("the choice of vLLM's memory"):
        sizes = ModelSizes(read_decoder_shape(config.model), prompt_tokens, later_limit)
        usable = gpu.total if shares_gpu(config) else gpu.available  # another program may use a part of a whole GPU
        memory = sizes.estimate_memory(config, AvailableGpus("", usable / GIB).device)
        share, sleeps = min(1.0, memory.sampler / gpu.total), memory.lent
    share = rollout.gpu_memory_utilization or share
    return replace(config, rollout=replace(rollout, gpu_memory_utilization=share, sleep=sleeps))

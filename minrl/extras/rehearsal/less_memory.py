"""Settings to try after a rehearsal has run out of memory. None of them changes what a trial computes."""

from operator import attrgetter

from minrl.config import EngineConfig, RolloutConfig, TrialConfig
from minrl.config.accelerators import ACCELERATORS
from minrl.config.choices import EngineBackend, Offload
from minrl.config.schema import uses_vllm_sleep
from minrl.core.gpus import read_gpu_memory_gib
from minrl.trainer.trial.forecast.fitting import Settings, with_settings
from minrl.trainer.trial.forecast.memory import GIB
from minrl.trainer.trial.forecast.memory_fit import AvailableGpus, ModelSizes
from minrl.trainer.trial.forecast.recomputation import fit_to_gpu
from minrl.trainer.trial.forecast.scenarios import PROMPT_TOKENS
from minrl.trainer.trial.forecast.shapes import read_decoder_shape
from minrl.trainer.trial.rehearsal.job import ExhaustedMemory

MAX_TOKENS = 16384  # of a micro-batch. A far larger limit may never be reached, so halving it would change nothing
RETRY_DIVISORS = (2, 4)  # of each further attempt: the first costs little time, and the last saves as much as possible
VLLM_SHRINK_FACTOR = 0.8  # of its previous share


def suggest_memory_savings(config: TrialConfig, full_memory: ExhaustedMemory, divisor: int) -> Settings:
    """Changes that save the memory which has run out with `config`. Empty if there are none."""
    settings: dict[str, object]
    if config.resources.gpus == 0:
        settings = _shrink_micro_batches(config, divisor) | _reduce_tokens_in_flight(config, divisor)
    elif full_memory is ExhaustedMemory.host:  # passes and sampling use the GPU's memory
        settings = {"engine.offload": Offload.none}
    elif full_memory is ExhaustedMemory.vllm:
        settings = _reduce_vllm_memory_share(config)
    else:
        settings = _suggest_gpu_memory_savings(config, divisor)
    return {key: value for key, value in settings.items() if value != attrgetter(key)(config)}


def _suggest_gpu_memory_savings(config: TrialConfig, divisor: int) -> dict[str, object]:
    settings = _shrink_micro_batches(config, divisor)
    if not config.rollout.traits.reserves_memory:
        settings |= _reduce_tokens_in_flight(config, divisor)
    elif uses_vllm_sleep(with_settings(config, {"rollout.sleep": True})):  # then its share does not matter in an update
        settings["rollout.sleep"] = True
    else:
        settings |= _reduce_vllm_memory_share(config)
    engine = config.engine
    if divisor == RETRY_DIVISORS[-1] and engine.backend is EngineBackend.deepspeed and engine.offload is Offload.none:
        settings |= {"engine.zero_stage": 3, "engine.offload": Offload.optimizer}
    return settings


def _shrink_micro_batches(config: TrialConfig, divisor: int) -> dict[str, object]:
    engine = config.engine
    return {
        "engine.micro_batch_tokens": max(1, min(engine.micro_batch_tokens, MAX_TOKENS) // divisor),
        "engine.logit_chunk_tokens": max(1, min(engine.logit_chunk_tokens, EngineConfig.logit_chunk_tokens) // divisor),
        "engine.gradient_checkpointing": True,
        "engine.stored_layers": 0,
    }


def _reduce_tokens_in_flight(config: TrialConfig, divisor: int) -> dict[str, object]:
    in_flight = min(config.rollout.max_tokens_in_flight, RolloutConfig.max_tokens_in_flight)
    return {"rollout.max_tokens_in_flight": max(1, in_flight // divisor)}


def _reduce_vllm_memory_share(config: TrialConfig) -> dict[str, object]:
    share = config.rollout.gpu_memory_utilization
    if share is None:  # the trial has chosen one for its GPU, in the same way as the forecast
        name = config.resources.accelerator
        memory_gib = read_gpu_memory_gib() or (ACCELERATORS[name].memory_gib if name else None)
        if memory_gib is None:
            return {}
        sizes, gpus = ModelSizes(read_decoder_shape(config.model), PROMPT_TOKENS), AvailableGpus("", memory_gib)
        share = sizes.estimate_memory(fit_to_gpu(config, memory_gib), gpus.device).sampler / GIB / memory_gib
    return {"rollout.gpu_memory_utilization": max(0.01, round(share * VLLM_SHRINK_FACTOR, 2))}

"""Estimates what a trial writes to the disk, and how long training waits for it. Imports without torch.

Not included are base models, which all trials of a seed share, and MLflow's copies of policies.
"""

from __future__ import annotations

import math
from dataclasses import dataclass

from trainer.config import TrialConfig
from trainer.config.choices import EngineBackend
from trainer.forecast.memory import STATE_BYTES, average_bytes, in_bfloat16, trained_parameters
from trainer.forecast.shapes import Shape
from trainer.forecast.work import Lengths, evaluations, final_policies

METRICS_BYTES = 25e3  # of a step: its line, and MLflow's rows with their index
SAMPLES_BYTES = 15e3  # of an evaluation's files, with MLflow's copies
SAMPLED_BYTES = 12  # of a saved response, per token
COPIED, WRITTEN = 5e9, 1e9  # bytes per second: from the GPU to the host, and to a local disk or a fast shared one


@dataclass(frozen=True, slots=True)
class Disk:
    """Bytes on the disk.

    - checkpoints: during training, when a new one is written next to the last
    - state: what stays of them afterwards
    """

    checkpoints: float
    state: float
    policies: float
    samples: float
    metrics: float

    @property
    def peak(self) -> float:
        return self.after - self.state + self.checkpoints

    @property
    def after(self) -> float:
        """The bytes of the finished trial."""
        return self.state + self.policies + self.samples + self.metrics


def disk_of(config: TrialConfig, shape: Shape, parameters: int, lengths: Lengths) -> Disk:
    """What a trial with so many parameters writes."""
    trainer, asked = config.trainer, config.evaluation
    state = STATE_BYTES * trained_parameters(config, shape, parameters) + average_bytes(config, shape, parameters)
    checkpoints = (trainer.steps - 1) // trainer.checkpoint_every + trainer.keep_state
    saved = min(asked.record_problems, asked.problems) * asked.k * lengths.response
    return Disk(
        checkpoints=min(2, checkpoints) * state,
        state=state * trainer.keep_state,
        policies=(final_policies(config) + kept_policies(config)) * policy_bytes(config, shape, parameters),
        samples=2 * evaluations(config) * (SAMPLES_BYTES + SAMPLED_BYTES * saved),
        metrics=(trainer.steps + 1) * METRICS_BYTES,
    )


def kept_policies(config: TrialConfig) -> int:
    """The number of policies that a trial keeps of earlier steps."""
    every = config.trainer.keep_policy_every
    return (config.trainer.steps - 1) // every if every else 0


def policy_bytes(config: TrialConfig, shape: Shape, parameters: int) -> float:
    """The size of one saved policy, in the type that the engine keeps its weights in."""
    bf16, lora = in_bfloat16(config), config.model.lora_rank
    width = 2 if bf16 and (lora or config.engine.backend is EngineBackend.deepspeed) else 4
    adapter = 4 * shape.adapter_parameters(lora)
    return adapter + (parameters * width if config.model.lora_merge or not lora else 0)


def seconds_waited(config: TrialConfig, shape: Shape, parameters: int, step: float) -> float:
    """How long training waits for checkpoints, policies and the average of the weights, if a step takes `step` seconds.

    Training waits for the copy of a checkpoint, and for its file only if the next one is due earlier.
    """
    trainer = config.trainer
    state = STATE_BYTES * trained_parameters(config, shape, parameters)
    copied = state / config.engine.ranks / COPIED  # each rank copies its part
    average = average_bytes(config, shape, parameters)
    state += average
    late = max(0.0, state / WRITTEN - trainer.checkpoint_every * step)
    checkpoints = (trainer.steps - 1) // trainer.checkpoint_every
    last = copied + state / WRITTEN if trainer.keep_state else 0.0
    policies = (final_policies(config) + kept_policies(config)) * policy_bytes(config, shape, parameters) / WRITTEN
    averaging = trainer.steps * 2 * average / COPIED  # each step copies the weights, and adding them takes as long
    return math.fsum((checkpoints * (copied + late), last, policies, averaging))

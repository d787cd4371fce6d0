"""Describes the work that both programs do: model, task and sizes."""

import json
import random
import zlib
from collections.abc import Sequence
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Any

import torch
from transformers import PreTrainedModel

from benchmarks.peer.paragraphs import NAMES, THINGS
from minrl.config import ModelConfig, TaskConfig
from minrl.core.rollout import Problem, Verdict
from minrl.trainer.custom_code.task_loading import load_task
from minrl.trainer.custom_code.task_protocols import Task
from minrl.trainer.data.order import ProblemOrder

# For `suppress_eos_token`. A token with a logit of -40 is sampled once in e^40 tokens.
CONSTANT = 1.0
EOS_WEIGHT = -1000.0
# 4.2 M parameters
LONG_MODEL = ModelConfig(hidden_size=256, intermediate_size=1024, num_layers=4, num_heads=8, max_positions=512)


@dataclass(frozen=True)
class StepWorkload:
    """One step: `prompts` x `n` responses of at most `length` tokens, split into `updates` updates.

    `model` is a folder, and `task` a ``module:Class``. `clip` is that of minrl's presets, and is set in TRL.
    """

    model: str
    task: str
    prompts: int
    n: int
    length: int
    updates: int
    params: dict[str, Any] = field(default_factory=dict)
    lr: float = 1e-4
    kl: float = 0.001
    clip: float = 0.2
    weight_decay: float = 0.01
    dtype: str = "float32"
    device: str = "cpu"
    threads: int = 1
    seed: int = 0

    def write(self, file: Path) -> Path:
        file.write_text(json.dumps(asdict(self)))
        return file

    def problems(self, steps: int) -> list[Problem]:
        """The problems of steps 1 to `steps`, in the trainer's order."""
        order = ProblemOrder(self.load().train(), self.prompts, self.seed)
        return [problem for step in range(1, steps + 1) for problem in order.batch(step)]

    def load(self) -> Task:
        return load_task(TaskConfig(self.task, self.params))


def read_workload(file: Path | str) -> StepWorkload:
    return StepWorkload(**json.loads(Path(file).read_text()))


def suppress_eos_token(model: PreTrainedModel) -> PreTrainedModel:
    """Changes the weights of `model` so that it never samples its end of sequence, with any sampler.

    The first coordinate of the residual stream becomes a constant that no layer changes. All embeddings contain it, and
    the head maps it to a large negative logit for the end of sequence. The other logits change by one constant, which
    the softmax ignores. This only makes sense for random weights, because it would ruin a trained model.
    """
    eos_id = int(model.config.eos_token_id)
    head = model.get_output_embeddings().weight
    embedding = model.get_input_embeddings().weight
    with torch.no_grad():
        embedding[:, 0] = CONSTANT
        for layer in model.model.layers:
            layer.self_attn.o_proj.weight[0] = 0.0
            layer.mlp.down_proj.weight[0] = 0.0
        if head is not embedding:
            head[:, 0] = 0.0
        head[eos_id, 0] = EOS_WEIGHT  # is multiplied by the constant after the last norm, which must be at least 1/25
    return model


class Coin:
    """Prompts like those of the built-in task (5 to 12 characters), with verdicts from the parity of a checksum.

    A model with random weights solves no problems, and groups that are all wrong would mean no work for one program.
    """

    def __init__(self, problems: int = 512, chat: bool | None = None) -> None:
        self._problems, self._chat = problems, chat

    def train(self) -> Sequence[Problem]:
        rng = random.Random(0)
        made: dict[str, None] = {}
        while len(made) < self._problems:
            made["+".join(str(rng.randint(1, 99)) for _ in range(rng.randint(2, 4))) + "="] = None
        return [Problem(str(number), prompt, "", "coin", "coin", chat=self._chat) for number, prompt in enumerate(made)]

    def heldout(self) -> Sequence[Problem]:
        return [Problem("heldout", "0+0=", "", "coin", "coin", chat=self._chat)]

    def verify(self, problem: Problem, response: str) -> Verdict:
        return Verdict.correct if zlib.crc32(response.encode()) % 2 else Verdict.wrong


class Essays(Coin):
    """Requests for long texts, for a model that has learned to write."""

    def train(self) -> Sequence[Problem]:
        prompts = [f"Write a long story about {who} and the lost {what}." for who in NAMES for what in THINGS]
        return [Problem(str(number), prompt, "", "essays", "essays") for number, prompt in enumerate(prompts * 8)]

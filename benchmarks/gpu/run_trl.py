"""Trains with TRL's GRPO and its colocated vLLM, on the prompts and with the sizes of minrl's trial.

The variant is "default" or "fastest". The latter keeps the weights in bfloat16, recomputes nothing, has micro-batches
that suit the GPU, and does not correct for the difference between sampler and trainer.
"""

import os
import tempfile
import time
from typing import Any

import torch
from datasets import Dataset
from peft import LoraConfig
from transformers import TrainerCallback
from trl import GRPOConfig, GRPOTrainer

from benchmarks.gpu.cases import flip_coin
from benchmarks.gpu.measurement import Measurement, measure_process_age, parse_side_arguments
from benchmarks.gpu.prompts import list_problems_by_step
from minrl.config import TrialConfig
from minrl.trainer.sampling.vllm_isolation import VLLM_ENVIRONMENT
from minrl.trainer.sampling.vllm_sizes import round_up_to_power_of_two

DEFAULT_ROWS = 8  # transformers' default for a micro-batch
RESPONSE_TOKENS_PER_GIB = 100  # of a micro-batch without recomputation, with padding, next to vLLM


class StepClock(TrainerCallback):  # type: ignore[misc]
    """Times each step, which has several updates. All until its rewards are asked for counts as sampling."""

    def __init__(self, updates_per_step: int) -> None:
        self.measurement = Measurement(0.0, 0.0, [], [])
        self._updates_per_step = updates_per_step
        self._started_at = self._sampled_at = 0.0

    def on_train_begin(self, *args: Any, **kwargs: Any) -> None:
        self.measurement.start = self.measurement.first_step = measure_process_age()
        self._started_at = time.perf_counter()

    def reward(self, completions: list[Any], completion_ids: list[list[int]], **kwargs: Any) -> list[float]:
        self._sampled_at = time.perf_counter()
        self.measurement.tokens.append(sum(map(len, completion_ids)))
        return [flip_coin(message["content"]) for [message] in completions]

    def on_step_end(self, args: Any, state: Any, control: Any, **kwargs: Any) -> None:
        if state.global_step % self._updates_per_step == 0:
            if torch.cuda.is_available():
                torch.cuda.synchronize()
            started_at, self._started_at = self._started_at, time.perf_counter()
            seconds = {"step": self._started_at - started_at, "sample": self._sampled_at - started_at}
            self.measurement.phases.append(seconds)


def build_trl_settings(config: TrialConfig, is_fastest: bool, gpu_gib: float) -> dict[str, Any]:
    rollout, updates = config.rollout, config.trainer.updates_per_step
    responses, rows = rollout.prompts_per_step * rollout.n, DEFAULT_ROWS
    if is_fastest:
        rows = round_up_to_power_of_two(max(1, int(gpu_gib * RESPONSE_TOKENS_PER_GIB / rollout.max_response_length)))
    rows = min(rows, responses // updates)
    settings = {
        "learning_rate": config.optim.lr,
        "max_steps": config.trainer.steps * updates,
        "num_generations": rollout.n,
        "max_completion_length": rollout.max_response_length,
        "per_device_train_batch_size": rows,
        "gradient_accumulation_steps": responses // updates // rows,
        "steps_per_generation": responses // rows,
        "shuffle_dataset": False,
        "use_vllm": True,
        "vllm_max_model_length": rollout.max_prompt_length + rollout.max_response_length,
        "report_to": "none",
        "save_strategy": "no",
    }
    fastest = {
        "model_init_kwargs": {"dtype": "bfloat16"},
        "gradient_checkpointing": False,
        "vllm_importance_sampling_correction": False,
    }
    return settings | (fastest if is_fastest else {})


def main() -> None:
    args = parse_side_arguments(__doc__)
    config = args.case.compose(args.folder)
    os.environ.update(VLLM_ENVIRONMENT | dict(os.environ))
    problems = [problem for batch in list_problems_by_step(config).values() for problem in batch]
    dataset = Dataset.from_list([{"prompt": [{"role": "user", "content": problem.prompt}]} for problem in problems])
    gpu_gib = torch.cuda.mem_get_info()[1] / 2**30
    clock, rank = StepClock(config.trainer.updates_per_step), config.model.lora_rank
    lora = LoraConfig(r=rank, lora_alpha=config.model.lora_alpha, target_modules="all-linear") if rank else None
    with tempfile.TemporaryDirectory() as output:
        settings = GRPOConfig(output, **build_trl_settings(config, args.variant == "fastest", gpu_gib))
        GRPOTrainer(config.model.path, clock.reward, settings, dataset, callbacks=[clock], peft_config=lora).train()
    clock.measurement.write(args.result)


if __name__ == "__main__":
    main()

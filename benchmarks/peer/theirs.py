"""Runs TRL's side of the comparison: one round is one sampling phase of `GRPOTrainer` with all of its updates.

    python -m benchmarks.peer.theirs WORK STEPS

The settings make TRL's step equal to minrl's: ratios per token, a KL term with the coefficient `kl`, advantages divided
by the group's standard deviation, old and reference log-probabilities from before the first update, and AdamW with a
constant learning rate. Gradient checkpointing, logging and saving are off.
"""

import contextlib
import sys
import tempfile
from collections.abc import Callable
from typing import Any

import torch
import trl
from datasets import Dataset
from transformers import AutoModelForCausalLM, AutoTokenizer, TrainerCallback
from trl import GRPOConfig, GRPOTrainer

from benchmarks.peer.meter import PhaseMeter, reset_peak_mib
from benchmarks.peer.turns import WorkerMessage, open_parent_channel
from benchmarks.peer.work import StepWorkload, read_workload
from minrl.core.rollout import Graded, Verdict
from minrl.trainer.models.prompts import render_prompts


class MeteredGRPOTrainer(GRPOTrainer):  # type: ignore[misc]
    """Measures the phases of a step. TRL samples within its scoring phase: the rest of that phase counts as scoring."""

    meter: PhaseMeter
    counted: dict[str, float]
    as_ours: torch.autocast  # TRL samples in the type of the weights. If minrl uses bfloat16, TRL must too.

    def _generate_single_turn(self, prompt_ids: Any, *args: Any, **kwargs: Any) -> Any:
        self.meter.enter("sampling")
        with self.as_ours:
            output = super()._generate_single_turn(prompt_ids, *args, **kwargs)
        self.meter.enter("scoring")
        self.counted["prompt_tokens"] = sum(map(len, prompt_ids))
        self.counted["response_tokens"] = sum(map(len, output[0]))
        self.counted["responses"] = len(output[0])
        return output

    def _calculate_rewards(self, *args: Any, **kwargs: Any) -> Any:
        self.meter.enter("verifying")
        rewards = super()._calculate_rewards(*args, **kwargs)
        self.counted["accuracy"] = float((rewards > 0).float().mean())
        self.meter.enter("scoring")
        return rewards

    def _generate_and_score_completions(self, inputs: Any) -> Any:
        output = super()._generate_and_score_completions(inputs)
        self.meter.enter("updating")
        return output


class RoundCallback(TrainerCallback):  # type: ignore[misc]
    """Waits for its turn before each sampling phase, and reports the previous round. Stops when the input ends."""

    def __init__(
        self,
        trainer: MeteredGRPOTrainer,
        updates: int,
        send: Callable[[WorkerMessage], None],
        wait_for_round: Callable[[], bool],
    ):
        self._trainer = trainer
        self._updates = updates
        self._send = send
        self._wait_for_round = wait_for_round
        self._has_started = False

    def on_step_begin(self, args: Any, state: Any, control: Any, **named: Any) -> None:
        if state.global_step % self._updates:
            return
        if self._has_started:
            counted = {**self._trainer.counted, "trained_tokens": self._trainer.counted["response_tokens"]}
            self._send({**self._trainer.meter.totals(), **counted, "updates": self._updates})
        self._has_started = True
        if not self._wait_for_round():
            raise SystemExit(0)
        self._trainer.meter.begin("updating")


def build_grpo_config(work: StepWorkload, folder: str, steps: int, **overrides: Any) -> GRPOConfig:
    """The settings of minrl's GRPO preset for TRL. `overrides` overrides them."""
    defaults = dict(
        output_dir=folder,
        max_steps=steps * work.updates,
        per_device_train_batch_size=work.prompts * work.n // work.updates,
        steps_per_generation=work.updates,
        gradient_accumulation_steps=1,
        num_generations=work.n,
        max_completion_length=work.length,
        shuffle_dataset=False,
        learning_rate=work.lr,
        lr_scheduler_type="constant",
        weight_decay=work.weight_decay,
        max_grad_norm=1.0,
        beta=work.kl,
        epsilon=work.clip,
        loss_type="grpo",
        scale_rewards="group",
        temperature=1.0,
        top_p=1.0,
        top_k=0,
        bf16=work.dtype == "bfloat16",
        use_cpu=work.device == "cpu",
        gradient_checkpointing=False,
        logging_strategy="no",
        save_strategy="no",
        report_to="none",
        disable_tqdm=True,
        dataloader_pin_memory=False,
        seed=work.seed,
    )
    return GRPOConfig(**{**defaults, **overrides})


def build_trl_trainer(
    work: StepWorkload,
    steps: int,
    folder: str,
    trainer: type[MeteredGRPOTrainer] = MeteredGRPOTrainer,
    **trainer_kwargs: Any,
) -> MeteredGRPOTrainer:
    """A trainer with the problems of `steps` steps, in the same order as in minrl."""
    tokenizer = AutoTokenizer.from_pretrained(work.model, padding_side="left")
    if tokenizer.pad_token_id is None:
        tokenizer.pad_token = tokenizer.eos_token
    model = AutoModelForCausalLM.from_pretrained(work.model, dtype=torch.float32, attn_implementation="sdpa")
    problems, task = work.problems(steps), work.load()
    rows: dict[str, list[Any]] = {
        "prompt": [text.text for text in render_prompts(tokenizer, problems)],
        "number": list(range(len(problems))),
    }

    def reward(completions: list[str], number: list[int], **named: Any) -> list[float]:
        verdicts = [task.verify(problems[i], text) for i, text in zip(number, completions, strict=True)]
        plain = [verdict.verdict if isinstance(verdict, Graded) else verdict for verdict in verdicts]
        return [1.0 if verdict is Verdict.correct else -1.0 for verdict in plain]

    instance = trainer(
        model,
        reward_funcs=trainer_kwargs.pop("reward", reward),
        args=trainer_kwargs.pop("args", None) or build_grpo_config(work, folder, steps),
        train_dataset=Dataset.from_dict(rows),
        processing_class=tokenizer,
        **trainer_kwargs,
    )
    instance.meter, instance.counted = PhaseMeter(work.device), {}
    instance.as_ours = torch.autocast(work.device, torch.bfloat16, enabled=work.dtype == "bfloat16")
    return instance


def main() -> None:
    work, steps = read_workload(sys.argv[1]), int(sys.argv[2])
    torch.set_num_threads(work.threads)
    send, wait_for_round = open_parent_channel()
    with tempfile.TemporaryDirectory() as folder, contextlib.suppress(SystemExit):
        trainer = build_trl_trainer(work, steps, folder)
        trainer.add_callback(RoundCallback(trainer, work.updates, send, wait_for_round))
        reset_peak_mib(work.device == "cuda")
        send({"torch": torch.__version__, "trl": trl.__version__})
        trainer.train()


if __name__ == "__main__":
    main()

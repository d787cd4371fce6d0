"""Adds numbers with SmolLM2-135M-Instruct and TRL's GRPOTrainer. Copy it with `trl_normalization.yaml`, which runs it.

The log has a JSON object a line, which minrl reads while the trainer runs. A second start resumes from the last
checkpoint. The trained model is saved in `final/`. It also runs under torchrun.
"""

from __future__ import annotations

import argparse
import json
import random
import shutil
import sys
from itertools import product
from pathlib import Path
from typing import Any

try:
    import torch
    from datasets import Dataset
    from transformers import AutoModelForCausalLM, AutoTokenizer, TrainerCallback, TrainerState
    from trl import GRPOConfig, GRPOTrainer
except ModuleNotFoundError as error:
    sys.exit(f"{error.name} not found by {sys.executable}: run `pip install trl`")

HELD_OUT = 64


def sums() -> tuple[Dataset, Dataset]:
    """Training and held-out problems. They are the same for all seeds, and no problem is in both."""
    problems = [{"prompt": f"Sum: {a} + {b} =", "answer": a + b} for a, b in product(range(1, 21), repeat=2)]
    random.Random(0).shuffle(problems)
    return Dataset.from_list(problems[HELD_OUT:]), Dataset.from_list(problems[:HELD_OUT])


def accuracy_reward(completions: list[str], answer: list[int], **_: object) -> list[float]:
    """1 for each response that is the answer. minrl knows this name: the metric becomes the accuracy."""
    return [float(text.strip(" .\n") == str(right)) for text, right in zip(completions, answer, strict=True)]


class Log(TrainerCallback):  # type: ignore[misc]  # transformers ships no types for it
    def on_log(self, args: GRPOConfig, state: TrainerState, control: object, logs: dict[str, Any], **_: object) -> None:
        if state.is_world_process_zero:
            with Path(args.output_dir, "log.jsonl").open("a") as file:
                file.write(json.dumps({**logs, "step": state.global_step}) + "\n")


def last_checkpoint(folder: Path) -> str | None:
    """The newest complete checkpoint. `get_last_checkpoint` also returns one whose saving was interrupted."""
    complete = [state.parent for state in folder.glob("checkpoint-*/trainer_state.json") if state.stat().st_size]
    return max(map(str, complete), key=lambda name: int(name.rpartition("-")[2]), default=None)


def options(steps: int, learning_rate: float) -> argparse.Namespace:
    parser = argparse.ArgumentParser()
    parser.add_argument("--model", default="HuggingFaceTB/SmolLM2-135M-Instruct")
    parser.add_argument("--loss_type", default="grpo")
    parser.add_argument("--scale_rewards", default="group")
    parser.add_argument("--learning_rate", type=float, default=learning_rate)
    parser.add_argument("--steps", type=int, default=steps)
    parser.add_argument("--seed", type=int, required=True)
    parser.add_argument("--output_dir", type=Path, required=True)
    return parser.parse_args()


def settings(given: argparse.Namespace, **more: Any) -> GRPOConfig:
    return GRPOConfig(
        output_dir=str(given.output_dir),
        loss_type=given.loss_type,
        scale_rewards=given.scale_rewards,
        seed=given.seed,
        max_steps=given.steps,
        learning_rate=given.learning_rate,
        lr_scheduler_type="constant_with_warmup",
        warmup_steps=3,
        logging_steps=1,
        eval_strategy="steps",
        eval_steps=10,
        eval_on_start=last_checkpoint(given.output_dir) is None,
        save_steps=5,
        save_total_limit=1,
        report_to="none",
        use_cpu=not torch.cuda.is_available(),  # without it, processes of torchrun do not share gradients on a CPU
        bf16=False,
        gradient_checkpointing=False,
        disable_tqdm=True,
        **more,
    )


def train(trainer: GRPOTrainer) -> None:
    """Trains or resumes, and replaces the checkpoints by the final model."""
    folder = Path(trainer.args.output_dir)
    trainer.add_callback(Log())
    trainer.train(resume_from_checkpoint=last_checkpoint(folder))
    trainer.save_model(str(folder / "final"))
    if trainer.is_world_process_zero():
        for checkpoint in folder.glob("checkpoint-*"):
            (checkpoint / "trainer_state.json").unlink(missing_ok=True)
            shutil.rmtree(checkpoint)


def main() -> None:
    given = options(steps=20, learning_rate=5e-6)
    tokenizer = AutoTokenizer.from_pretrained(given.model, padding_side="left")
    model = AutoModelForCausalLM.from_pretrained(given.model, dtype="float32")
    # Without a chat template, the model never ends its turn. So a full stop or a new line ends the response.
    model.generation_config.eos_token_id = [tokenizer.encode(end)[-1] for end in ".\n"]
    config = settings(
        given,
        per_device_train_batch_size=32,  # 8 problems a step
        num_generations=4,
        per_device_eval_batch_size=64,
        num_generations_eval=2,
        max_completion_length=5,
    )
    problems, held_out = sums()
    train(GRPOTrainer(model, accuracy_reward, config, problems, held_out, processing_class=tokenizer))


if __name__ == "__main__":
    main()

"""Runs TRL's updates on given responses, to compare one update with minrl's.

    python -m benchmarks.peer.given WORK RESPONSES

RESPONSES comes from `benchmarks.peer.check`. Prints one line of JSON with the loss and gradient norm of each update.
"""

import dataclasses
import json
import sys
import tempfile
from pathlib import Path
from typing import Any

from transformers import TrainerCallback

from benchmarks.peer.theirs import MeteredGRPOTrainer, build_grpo_config, build_trl_trainer
from benchmarks.peer.turns import open_parent_channel
from benchmarks.peer.work import read_workload

REWARD_SCALE = (
    1000.0  # of the rewards: TRL adds 1e-4 to the standard deviation and minrl 1e-6, which then makes no difference
)


class LossRecordingTrainer(MeteredGRPOTrainer):
    losses: list[float]

    def _compute_loss(self, model: Any, inputs: Any) -> Any:
        loss = super()._compute_loss(model, inputs)
        self.losses.append(float(loss))
        return loss


class GradNormCallback(TrainerCallback):  # type: ignore[misc]
    def __init__(self) -> None:
        self.norms: list[float] = []

    def on_log(self, args: Any, state: Any, control: Any, logs: dict[str, float] | None = None, **named: Any) -> None:
        if logs and "grad_norm" in logs:
            self.norms.append(float(logs["grad_norm"]))


def main() -> None:
    work, batch = read_workload(sys.argv[1]), json.loads(Path(sys.argv[2]).read_text())
    send, _ = open_parent_channel()
    norms = GradNormCallback()
    with tempfile.TemporaryDirectory() as folder:
        overrides = {"num_iterations": batch["updates"], "logging_strategy": "steps", "logging_steps": 1}
        args = build_grpo_config(dataclasses.replace(work, updates=1), folder, batch["updates"], **overrides)

        def rollouts(prompts: list[str], trainer: Any) -> dict[str, Any]:
            return {"prompt_ids": batch["prompts"], "completion_ids": batch["responses"], "logprobs": None}

        def reward(completions: list[str], **named: Any) -> list[float]:
            return [REWARD_SCALE * (1.0 if correct else -1.0) for correct in batch["correct"]]

        trainer = build_trl_trainer(
            work, 1, folder, LossRecordingTrainer, args=args, rollout_func=rollouts, reward=reward, callbacks=[norms]
        )
        assert isinstance(trainer, LossRecordingTrainer)
        trainer.losses = []
        trainer.meter.begin("")
        trainer.train()
    send({"losses": trainer.losses, "norms": norms.norms})


if __name__ == "__main__":
    main()

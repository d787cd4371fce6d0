"""One run of a study with TRL: evaluate, train, evaluate, and save the weights.

    python -m benchmarks.peer.their_run FOLDER SCALE_REWARDS STEPS CURVE_PROBLEMS FINAL_PROBLEMS

FOLDER has the `StepWorkload` as work.json, and gets scores.json. Evaluations use transformers' `generate`.
"""

import json
import sys
from collections.abc import Sequence
from pathlib import Path
from statistics import fmean
from typing import Any

import torch

from benchmarks.peer.theirs import build_grpo_config, build_trl_trainer
from benchmarks.peer.work import CURVE_K, FINAL_K, read_workload
from minrl.core.rollout import Problem, Verdict
from minrl.trainer.data.heldout_sample import select_fixed_sample, select_validation_problems
from minrl.trainer.models.prompts import render_prompts

EVALUATION_BATCH = 64  # responses


def main() -> None:
    folder, scale_rewards = Path(sys.argv[1]), sys.argv[2]
    steps, curve_problems, final_problems = map(int, sys.argv[3:])
    work = read_workload(folder / "work.json")
    torch.set_num_threads(work.threads)
    task, problems, accuracies = work.load(), work.problems(steps), []

    def reward(completions: list[str], number: list[int], **_: Any) -> list[float]:
        pairs = zip(number, completions, strict=True)
        correct = [task.verify(problems[index], text) is Verdict.correct for index, text in pairs]
        accuracies.append(fmean(correct))
        return [1.0 if is_correct else -1.0 for is_correct in correct]

    settings = build_grpo_config(work, str(folder), steps, scale_rewards=scale_rewards)
    trainer = build_trl_trainer(work, steps, str(folder), reward=reward, args=settings)
    tokenizer = trainer.processing_class

    def evaluate(chosen: Sequence[Problem], k: int) -> float:
        trainer.model.eval()
        repeated, correct = [problem for problem in chosen for _ in range(k)], []
        for start in range(0, len(repeated), EVALUATION_BATCH):
            batch = repeated[start : start + EVALUATION_BATCH]
            texts = [prompt.text for prompt in render_prompts(tokenizer, batch)]
            inputs = tokenizer(texts, return_tensors="pt", padding=True, add_special_tokens=False)
            tokens = trainer.model.generate(**inputs, generation_config=trainer.generation_config, use_cache=True)
            responses = tokenizer.batch_decode(tokens[:, inputs.input_ids.shape[1] :], skip_special_tokens=True)
            correct += [task.verify(*pair) is Verdict.correct for pair in zip(batch, responses, strict=True)]
        return fmean(correct)

    curve = select_validation_problems(task, curve_problems)
    print("before training:", evaluate(curve, CURVE_K))
    trainer.meter.begin("updating")
    trainer.train()
    print("after training:", evaluate(curve, CURVE_K))
    final = evaluate(select_fixed_sample(task.heldout(), final_problems), FINAL_K)
    trainer.save_model()
    (folder / "scores.json").write_text(json.dumps({"training": fmean(accuracies), "final": final}))


if __name__ == "__main__":
    main()

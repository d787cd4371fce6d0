"""TRL's side of a study: a plain script that trains every method, learning rate and seed.

    python -m benchmarks.peer.their_study FOLDER

FOLDER has the `StudyPlan` as plan.json, and gets the checkpoints and runs.json. The script avoids needless work. It
imports its libraries and loads the task once, keeps one process on each core for all runs, and evaluates the base model
once. Evaluations use transformers' `generate`, in large batches of prompts with similar lengths.
"""

import json
import multiprocessing
import sys
from collections.abc import Sequence
from concurrent.futures import ProcessPoolExecutor
from dataclasses import asdict, replace
from functools import cache
from itertools import batched, product
from pathlib import Path
from statistics import fmean
from typing import Any

import torch
from datasets import Dataset
from transformers import AutoModelForCausalLM, AutoTokenizer, PreTrainedModel, set_seed
from trl import GRPOTrainer

from benchmarks.peer.study import METHODS, RunResult, StudyPlan, read_study_plan
from benchmarks.peer.theirs import build_grpo_config
from minrl.core.host import available_cores
from minrl.core.rollout import Problem, Verdict
from minrl.trainer.data.heldout_sample import select_fixed_sample, select_validation_problems
from minrl.trainer.data.order import ProblemOrder
from minrl.trainer.models.prompts import render_prompts

EVALUATION_BATCH = 256  # responses


class GridStudy:
    def __init__(self, plan: StudyPlan, folder: Path) -> None:
        self.plan, self.folder = plan, folder
        self.task = plan.work.load()
        self.tokenizer = AutoTokenizer.from_pretrained(plan.work.model, padding_side="left")
        self.curve = select_validation_problems(self.task, plan.curve_problems) * plan.curve_k
        self.greedy = select_fixed_sample(self.task.heldout(), plan.final_problems)
        self.final = self.greedy * plan.final_k

    def load_model(self) -> PreTrainedModel:
        return AutoModelForCausalLM.from_pretrained(self.plan.work.model, dtype=torch.float32)

    def grade(self, problems: Sequence[Problem], responses: Sequence[str]) -> list[bool]:
        return [self.task.verify(*pair) is Verdict.correct for pair in zip(problems, responses, strict=True)]

    def solve(self, model: PreTrainedModel, problems: Sequence[Problem], **sampling: Any) -> list[bool]:
        """Whether one response to each problem is correct."""
        prompts = [prompt.text for prompt in render_prompts(self.tokenizer, problems)]
        by_length = sorted(range(len(prompts)), key=lambda index: len(prompts[index]))
        responses: dict[int, str] = {}
        for batch in batched(by_length, EVALUATION_BATCH, strict=False):
            texts = [prompts[index] for index in batch]
            inputs = self.tokenizer(texts, return_tensors="pt", padding=True, add_special_tokens=False)
            tokens = model.generate(**inputs, max_new_tokens=self.plan.work.length, use_cache=True, **sampling)
            decoded = self.tokenizer.batch_decode(tokens[:, inputs.input_ids.shape[1] :], skip_special_tokens=True)
            responses |= dict(zip(batch, decoded, strict=True))
        return self.grade(problems, [responses[index] for index in range(len(problems))])

    def evaluate(self, model: PreTrainedModel) -> float:
        """Measures a point of the curve and the greedy accuracy, and returns the final evaluation's accuracy."""
        model.eval()
        sampled = self.solve(model, self.curve + self.final, do_sample=True, temperature=1.0, top_k=0, top_p=1.0)
        greedy = self.solve(model, self.greedy, do_sample=False)
        print(f"curve: {fmean(sampled[: len(self.curve)]):.3f}, greedy: {fmean(greedy):.3f}")
        return fmean(sampled[len(self.curve) :])

    def train(self, method: str, lr_scale: float, seed: int) -> dict[str, Any]:
        """Trains, saves a checkpoint and evaluates. Returns the fields of `RunResult`, except `before`."""
        work = replace(self.plan.work, lr=self.plan.work.lr * lr_scale, seed=seed)
        order = ProblemOrder(self.task.train(), work.prompts, seed)
        problems = [problem for step in range(self.plan.steps) for problem in order.batch(step + 1)]
        prompts = [prompt.text for prompt in render_prompts(self.tokenizer, problems)]
        mixed, lengths = [], []

        def reward(completions: list[str], completion_ids: list[list[int]], number: list[int], **_: Any) -> list[float]:
            correct = self.grade([problems[index] for index in number], completions)
            mixed.append(fmean(len(set(group)) > 1 for group in batched(correct, work.n, strict=True)))
            lengths.append(fmean(map(len, completion_ids)))
            return [1.0 if is_correct else -1.0 for is_correct in correct]

        output = str(self.folder / f"{method}-{lr_scale}-{seed}")
        trainer = GRPOTrainer(
            self.load_model(),
            reward_funcs=reward,
            # This strategy is TRL's default. It saves one checkpoint here, after the last step.
            args=build_grpo_config(work, output, self.plan.steps, save_strategy="steps", **METHODS[method]),
            train_dataset=Dataset.from_dict({"prompt": prompts, "number": list(range(len(problems)))}),
            processing_class=self.tokenizer,
        )
        trainer.train()
        scores = {"after": self.evaluate(trainer.model), "mixed": fmean(mixed)}
        scores |= {"length": fmean(lengths), "last_length": lengths[-1]}
        return {"method": method, "lr_scale": lr_scale, "seed": seed, **scores}


@cache
def open_grid_study(folder: Path) -> GridStudy:
    plan = read_study_plan(folder / "plan.json")
    torch.set_num_threads(plan.work.threads)
    return GridStudy(plan, folder)


def evaluate_base_model(folder: Path) -> float:
    study = open_grid_study(folder)
    set_seed(0)
    return study.evaluate(study.load_model())


def train_run(folder: Path, method: str, lr_scale: float, seed: int) -> dict[str, Any]:
    return open_grid_study(folder).train(method, lr_scale, seed)


def main() -> None:
    folder = Path(sys.argv[1])
    plan = open_grid_study(folder).plan
    with ProcessPoolExecutor(available_cores(), multiprocessing.get_context("fork")) as pool:
        trained = [pool.submit(train_run, folder, *run) for run in product(METHODS, plan.lr_scales, plan.seeds)]
        before = pool.submit(evaluate_base_model, folder).result()
    runs = [RunResult(before=before, **run.result()) for run in trained]
    (folder / "runs.json").write_text(json.dumps([asdict(run) for run in runs]))


if __name__ == "__main__":
    main()

"""Trains SmolLM2-135M-Instruct to use a calculator over several turns, with TRL's GRPOTrainer.

Copy it with `trl_calculator.yaml`, which runs it, and `trl_train.py`, which has the settings and resumes.
Each turn of the model is one line. The calculator replies to `Calc: 53*81`, and any other line ends the episode.
"""

from __future__ import annotations

import random
import re
import sys
from copy import copy
from itertools import product
from typing import Any

try:
    from datasets import Dataset
    from transformers import AutoModelForCausalLM, AutoTokenizer
    from trl import GRPOTrainer
except ModuleNotFoundError as error:
    sys.exit(f"{error.name} not found by {sys.executable}: run `pip install trl`")

from trl_train import options, settings, train  # type: ignore[import-not-found]  # next to this file

EXAMPLE = "Q: 7 times 12\nCalc: 7*12\nResult: 84\nA: 84\n"
TURNS, TOKENS_PER_TURN, HELD_OUT = 3, 12, 32


def products() -> tuple[Dataset, Dataset]:
    """Training and held-out problems, which the model rarely solves without the calculator."""
    pairs = product(range(13, 100), repeat=2)
    problems = [{"prompt": f"{EXAMPLE}Q: {a} times {b}\n", "answer": a * b} for a, b in pairs]
    random.Random(0).shuffle(problems)
    return Dataset.from_list(problems[HELD_OUT:]), Dataset.from_list(problems[:HELD_OUT])


def calculator(turn: str) -> str | None:
    """The environment's reply to a turn of the model; None ends the episode. Replace this with your environment."""
    call = re.fullmatch(r"Calc: *(\d+) *\* *(\d+) *\n", turn)
    return None if call is None else f"Result: {int(call[1]) * int(call[2])}\n"


def next_turns(trainer: GRPOTrainer, contexts: list[list[int]]) -> list[list[int]]:
    """Samples one line after each context."""
    batch = trainer.processing_class.pad({"input_ids": contexts}, return_tensors="pt").to(trainer.model.device)
    sampling = copy(trainer.generation_config)
    sampling.max_new_tokens = TOKENS_PER_TURN
    sampled = trainer.model.generate(**batch, generation_config=sampling)
    turns = []
    for tokens in sampled[:, batch["input_ids"].shape[1] :].tolist():
        ends = [at for at, token in enumerate(tokens) if token in trainer.eos_token_ids]
        turns.append(tokens[: ends[0] + 1] if ends else tokens)
    return turns


def episodes(prompts: list[str], trainer: GRPOTrainer) -> dict[str, Any]:
    """Plays one episode for each prompt. `env_mask` is 0 for the calculator's tokens, so they are not in the loss.

    An episode grows by token ids. If its text were tokenized again, TRL might train on tokens that were not sampled.
    """
    tokenizer = trainer.processing_class
    starts = tokenizer(prompts)["input_ids"]
    tokens: list[list[int]] = [[] for _ in prompts]
    masks: list[list[int]] = [[] for _ in prompts]
    turns: list[list[str]] = [[] for _ in prompts]
    playing = list(range(len(prompts)))
    while playing:
        sampled = next_turns(trainer, [starts[i] + tokens[i] for i in playing])
        for i, turn in zip(list(playing), sampled, strict=True):
            turns[i].append(tokenizer.decode(turn, skip_special_tokens=True))
            reply = calculator(turns[i][-1]) if len(turns[i]) < TURNS else None
            replied = [] if reply is None else tokenizer.encode(reply, add_special_tokens=False)
            tokens[i] += turn + replied
            masks[i] += [1] * len(turn) + [0] * len(replied)
            if reply is None:
                playing.remove(i)
    return {"prompt_ids": starts, "completion_ids": tokens, "logprobs": None, "env_mask": masks, "turns": turns}


def accuracy_reward(turns: list[list[str]], answer: list[int], log_metric: Any, **_: object) -> list[float]:
    """1 if the model's last turn is the answer. Also logs the mean number of turns."""
    log_metric("turns", sum(map(len, turns)) / len(turns))
    return [float(own[-1].strip() == f"A: {right}") for own, right in zip(turns, answer, strict=True)]


def main() -> None:
    given = options(steps=10, learning_rate=1e-5)
    tokenizer = AutoTokenizer.from_pretrained(given.model, padding_side="left")
    model = AutoModelForCausalLM.from_pretrained(given.model, dtype="float32")
    model.generation_config.eos_token_id = tokenizer.encode("\n")[-1]
    config = settings(
        given,
        per_device_train_batch_size=16,  # 4 problems a step
        num_generations=4,
        per_device_eval_batch_size=HELD_OUT,
        num_generations_eval=1,
        max_completion_length=TURNS * TOKENS_PER_TURN,
    )
    train(GRPOTrainer(model, accuracy_reward, config, *products(), processing_class=tokenizer, rollout_func=episodes))


if __name__ == "__main__":
    main()

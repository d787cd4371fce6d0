"""The workloads of the GPU report: a scale as users get it, with a model of its real shape and random weights."""

import inspect
import json
import random
import zlib
from dataclasses import dataclass
from pathlib import Path

from minrl.config import TrialConfig
from minrl.config.compose import compose

NUM_STEPS = 3  # the first one warms up
NUM_TRAINING_PROBLEMS, NUM_HELDOUT_PROBLEMS = 512, 64
PROMPT_WORDS = (4, 24)  # the fewest and the most. The tokenizer has a token for each character of a prompt


@dataclass(frozen=True)
class GpuCase:
    """settings: those of `minrl train`. mean_length: of a response, in tokens, before the limit cuts it off."""

    title: str
    settings: tuple[str, ...]
    mean_length: int

    def list_settings(self, folder: Path) -> list[str]:
        """All settings, with the model and the data that `write_inputs` has put into `folder`."""
        return [
            *self.settings,
            "task=math",
            "algorithm=grpo",
            f"trainer.steps={NUM_STEPS}",
            f"model.path={folder / 'model'}",
            f"task.params.train={folder / 'train.jsonl'}",
            f"task.params.eval.test={folder / 'test.jsonl'}",
            f"task.reward={folder / 'coin.py'}:flip_coin",
        ]

    def compose(self, folder: Path) -> TrialConfig:
        return compose(self.list_settings(folder))


CASES = {
    "one_gpu": GpuCase("`scale=one_gpu`: all weights of Qwen2.5-0.5B", ("scale=one_gpu",), 300),
    "paper_small": GpuCase("`scale=paper_small`: Qwen2.5-Math-1.5B with LoRA", ("scale=paper_small",), 500),
}


def flip_coin(response: str) -> float:
    """Half of the responses are right, so nearly all groups have a gradient."""
    return float(zlib.crc32(response.encode()) % 2)


def write_inputs(case: GpuCase, folder: Path) -> None:
    """Writes the model, the problems and the reward function."""
    from benchmarks.gpu.random_model import write_random_model  # it brings PyTorch

    write_random_model(compose(list(case.settings)).model, case.mean_length, folder / "model")
    (folder / "coin.py").write_text(f"import zlib\n\n\n{inspect.getsource(flip_coin)}")
    rng = random.Random(0)
    for name, count in (("train", NUM_TRAINING_PROBLEMS), ("test", NUM_HELDOUT_PROBLEMS)):
        rows = ({"question": _make_up_question(rng), "answer": str(rng.randrange(1000))} for _ in range(count))
        (folder / f"{name}.jsonl").write_text("".join(f"{json.dumps(row)}\n" for row in rows))


def _make_up_question(rng: random.Random) -> str:
    return " ".join("".join(rng.choices("aeioubdklmnrst", k=4)) for _ in range(rng.randint(*PROMPT_WORDS))) + "?"

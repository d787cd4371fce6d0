"""A very small model with a chat template and one token for each character, and data files for it."""

import json
from dataclasses import replace

from minrl.config import ModelConfig

SHAPE = ModelConfig(hidden_size=32, intermediate_size=32, num_layers=1, num_heads=1)
TEMPLATE = "{% for m in messages %}[{{ m.role }}]{{ m.content }}{% endfor %}[assistant]"


def write_model(folder, positions=256, shape=SHAPE):
    from minrl.trainer.models.build import build_character_tokenizer, build_model

    tokenizer = build_character_tokenizer()
    build_model(replace(shape, max_positions=positions), tokenizer, seed=0).save_pretrained(folder)
    tokenizer.chat_template = TEMPLATE
    tokenizer.save_pretrained(folder)
    return folder


def write_rows(file, rows):
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text("".join(json.dumps(row) + "\n" for row in rows))
    return file


def sums(numbers):
    return [{"question": f"What is {number} + 1?", "answer": str(number + 1)} for number in numbers]


def small_settings(model, train):
    """For a trial of two steps on the task `math`."""
    settings = """task=math task.params.instruction='' task.params.processes=1 trainer.steps=2
    trainer.updates_per_step=1 rollout.prompts_per_step=4 rollout.max_response_length=16 optim.lr=1e-5
    evaluation.problems=2 evaluation.final_k=2"""
    return [*settings.split(), f"model.path={model}", f"task.params.train={train}"]


def write_copies(folder, longest=0):
    """Small sets in the layouts of the paper's. NuminaMath has one question of MATH-500 and one of MATH."""
    import pyarrow as pa
    import pyarrow.parquet as pq

    def solved(numbers, **more):
        return [{"problem": f"Double {n}.", "solution": f"\\boxed{{{2 * n}}}", **more} for n in numbers]

    write_rows(folder / "MATH-500" / "test.jsonl", [{"problem": f"Double  {n}.", "answer": 2 * n} for n in (0, -1)])
    write_rows(folder / "minerva_math.jsonl", solved([-2, -3, -4]))
    long = {"question": "Add 1 and 1." + "." * longest, "final_answer": ["2"]}
    write_rows(folder / "olympiadbench" / "test.jsonl", [long])
    write_rows(folder / "hendrycks_math" / "train.jsonl", solved(range(-30, -19), level="Level 1"))
    write_rows(folder / "hendrycks_math" / "test.jsonl", solved([1, -5, -6], level="Level 1"))
    rows = solved(range(1100), source="made")
    rows[-1]["problem"] += "." * min(longest, 820)  # with the system message, just below 1,024 tokens
    (folder / "NuminaMath-CoT").mkdir()
    pq.write_table(pa.Table.from_pylist(rows), folder / "NuminaMath-CoT" / "train-00000.parquet")
    authors = [{"problem": row["problem"], "answer": str(2 * n)} for n, row in enumerate(rows)]
    write_rows(folder / "numina_authors.jsonl", authors)
    return folder

"""Separates GRPO's gain in format from its gain in answers. Run it after the sweep, in the same folder."""

from pathlib import Path

import pandas as pd

import minrl


def measure(responses: pd.DataFrame) -> dict[str, float]:
    is_equation = responses["verdict"] != "unparsable"
    is_correct = responses["verdict"] == "correct"
    last_numbers = responses["response"].str.findall(r"\d+").str[-1]
    return {
        "correct": is_correct.mean(),
        "equations": is_equation.mean(),
        "correct among equations": is_correct[is_equation].mean(),
        "right last number": (last_numbers == responses["reference"]).mean(),
        "cut off": (responses["finish_reason"] == "length").mean(),
    }


[base] = (file.parent for file in Path("runs/.bases").glob("*/config.json"))
results = {}
for temperature, k in ((1, 2), (0, 1)):
    for number, trial in enumerate(sorted(Path("runs/asdiv").glob("grpo-seed*"))):
        against = base if number == 0 else None
        evaluation = minrl.evaluate(trial, "rollout=native", temperature=temperature, k=k, against=against)
        for model, responses in evaluation.responses.groupby("model"):
            results[temperature, "base" if base.name in model else trial.name] = measure(responses)
print((100 * pd.DataFrame(results).T).round(1).rename_axis(["temperature", "model"]).to_string())

"""Published numbers of arXiv 2504.11343.

They are from version 2, for comparison with the user's runs: table 1, and the curves of figures 3 and 4. A language
model read these curves off the paper's pictures.
"""

from pathlib import Path

import pandas as pd

QWEN, LLAMA = "Qwen2.5-Math-7B-base", "LLaMA-3.2-3B-instruct"
ARXIV = "arXiv 2504.11343 v2"

# The preset for each method of the paper. The base model has none.
PRESET_BY_METHOD = {
    "RAFT": "raft",
    "RAFT++": "raftpp",
    "Iterative DPO": "dpo",
    "Reinforce": "reinforce",
    "GRPO": "grpo",
    "PPO": "ppo",
    "Reinforce-Rej": "reinforce_rej",
    "Reinforce + Mean Zero": "reinforce_mean_zero",
    "Reinforce + Remove all correct": "reinforce_remove_all_correct",
    "Reinforce + Remove all wrong": "reinforce_remove_all_wrong",
    "Reinforce + Remove both": "reinforce_rej",
    "Reinforce + Remove both + Normalize Std": "reinforce_rej_std",
}
TABLE_1_SETS = {
    "math500": "Math500",
    "minerva_math": "Minerva Math",
    "olympiad_bench": "OlympiadBench",
    "average": "Average",
}

_FOLDER = Path(__file__).parent


def read_digitised_curves(figure: int) -> pd.DataFrame:
    """The curves of figure 3 or 4: columns model, method, variant, metric (str), step (int64), value (float64).

    Metrics of figure 3 are `accuracy` (average@16 over three held-out sets, converted from percent to a share),
    `entropy` and `kl_loss`. Those of figure 4 are `train_accuracy` (share correct), `entropy` and `kl_loss`.
    """
    table = pd.read_csv(_FOLDER / f"figure{figure}.csv").astype({"step": "int64", "value": "float64"})
    table.loc[table["metric"] == "accuracy", "value"] /= 100
    table.insert(2, "variant", table["method"].map(PRESET_BY_METHOD))
    return table


def read_paper_table_1() -> pd.DataFrame:
    """Table 1: columns model, method, variant (missing for the base) and `TABLE_1_SETS`, average@16 as shares."""
    table = pd.read_csv(_FOLDER / "table1.csv")
    table.insert(2, "variant", table["method"].map(PRESET_BY_METHOD))
    sets = list(TABLE_1_SETS)
    table[sets] = (table[sets] / 100).round(4)
    return table

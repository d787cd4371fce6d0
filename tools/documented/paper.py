"""The manual's table on the paper's statements, from the included runs."""

import numpy as np

from benchmarks.ablations_asdiv import ENTROPY, format_ratio, last_quarter_means
from minrl import Study, open_study
from minrl.analysis.figures.paper import LLAMA, QWEN, read_digitised_curves, read_paper_table_1
from tools.documented.texts import format_table

# The paper's statement, what is measured, the two variants, and the metric of a ratio (None for accuracy).
ROWS = (
    ("**1. Correct responses are nearly enough.**", "RAFT++ minus GRPO", "raftpp", "grpo", None),
    ("**2. Without wrong responses, entropy falls.**", "entropy of RAFT++ over GRPO", "raftpp", "grpo", ENTROPY),
    ("**3. GRPO gains over Reinforce**", "GRPO minus Reinforce", "grpo", "reinforce", None),
    (
        "**by dropping all-wrong groups,**",
        "Reinforce without these groups minus Reinforce",
        "reinforce_remove_all_wrong",
        "reinforce",
        None,
    ),
    ("**not by normalizing.**", "what the division adds to Reinforce-Rej", "reinforce_rej_std", "reinforce_rej", None),
    ("**4. Reinforce-Rej matches GRPO,**", "Reinforce-Rej minus GRPO", "reinforce_rej", "grpo", None),
    ("**and needs less KL.**", "KL of Reinforce-Rej over GRPO", "reinforce_rej", "grpo", "kl"),
)
PUBLISHED_CURVES = {None: (4, "train_accuracy"), ENTROPY: (3, "entropy"), "kl": (4, "kl_loss")}


def format_asdiv_table() -> str:
    """The study `paper_asdiv` next to the paper's two models."""
    study = open_study("paper_asdiv.zip")
    rows = [
        (
            statement,
            measured,
            *(_format_published(model, variant, baseline, metric) for model in (QWEN, LLAMA)),
            _format_comparison(study, variant, baseline, metric),
        )
        for statement, measured, variant, baseline, metric in ROWS
    ]
    head = ("Statement", "Measured", "Paper: Qwen 7B", "Paper: Llama 3B", "SmolLM2")
    return format_table(head, rows)


def _format_published(model: str, variant: str, baseline: str, metric: str | None) -> str:
    """From the paper's table 1, or else from its curves, at the last step that both reach."""
    table = read_paper_table_1()
    accuracy = 100 * table[table["model"] == model].set_index("variant")["average"]
    if metric is None and variant in accuracy:
        return f"{accuracy[variant] - accuracy[baseline]:+.1f}".replace("-", "\N{MINUS SIGN}")
    figure, name = PUBLISHED_CURVES[metric]
    curves = read_digitised_curves(figure)
    curves = curves[(curves["model"] == model) & (curves["metric"] == name)]
    if curves.empty:
        return "not reported"
    pair = [curves[curves["variant"] == method] for method in (variant, baseline)]
    step = min(curve["step"].max() for curve in pair)
    value, baseline_value = (np.interp(step, curve["step"], curve["value"]) for curve in pair)
    if metric is None:
        return f"about {100 * (value - baseline_value):+.0f}, in training".replace("+0,", "0,")
    return f"about \N{MULTIPLICATION SIGN}{value / baseline_value:.1g}"


def _format_comparison(study: Study, variant: str, baseline: str, metric: str | None) -> str:
    if not {variant, baseline} <= set(study.runs["variant"]):
        return "not run"
    if metric is None:
        return _format_difference(study, variant, baseline)
    if metric == "kl":
        ratio = study.compare(variant, baseline, "kl").ratio
        return f"\N{MULTIPLICATION SIGN}{ratio.value:.2f} ({ratio.low:.2f} to {ratio.high:.2f})"
    logs = last_quarter_means(study.metrics, metric).apply(np.log)
    return format_ratio(logs[variant] - logs[baseline])


def _format_difference(study: Study, variant: str, baseline: str) -> str:
    difference = study.compare(variant, baseline)
    return f"{100 * difference.effect:+.1f} ± {100 * difference.half_width:.1f}".replace("-", "\N{MINUS SIGN}")

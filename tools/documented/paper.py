"""The manual's tables on the paper's statements and on all-wrong groups, from the included runs."""

from __future__ import annotations

import numpy as np

from benchmarks import ablations_asdiv, all_wrong, paper_asdiv
from minrl import Study, open_study
from minrl.analysis.figures.paper import LLAMA, QWEN, read_digitised_curves, read_paper_table_1
from tools.documented.texts import format_table

STUDIES = {"Toy task": "recipe.zip", "SmolLM2, easy": "word_problems.zip", "SmolLM2, hard": "hard_word_problems.zip"}
# The paper's statement, what is measured, the two variants, and the metric of a ratio (None for accuracy).
ROWS = (
    ("**1. Correct responses are nearly enough.**", "RAFT++ minus GRPO", "raftpp", "grpo", None),
    (
        "**2. Without wrong responses, entropy falls.**",
        "entropy of RAFT++ over GRPO",
        "raftpp",
        "grpo",
        all_wrong.ENTROPY,
    ),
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
PUBLISHED_CURVES = {None: (4, "train_accuracy"), all_wrong.ENTROPY: (3, "entropy"), "kl": (4, "kl_loss")}
OUT_OF_REACH = "task.params.out_of_reach"


def format_asdiv_table() -> str:
    """The two studies on ASDiv next to the paper's two models."""
    studies = [open_study(archive) for archive in (paper_asdiv.ARCHIVE, ablations_asdiv.ARCHIVE)]
    rows = [
        (
            statement,
            measured,
            *(_format_published(model, variant, baseline, metric) for model in (QWEN, LLAMA)),
            *(_format_comparison(study, variant, baseline, metric) for study in studies),
        )
        for statement, measured, variant, baseline, metric in ROWS
    ]
    head = ("Statement", "Measured", "Paper: Qwen 7B", "Paper: Llama 3B", "First study", "Main study")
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


def format_statements_table() -> str:
    studies = [open_study(archive) for archive in STUDIES.values()]
    rows = [
        (statement, measured, *(_format_comparison(study, variant, baseline, metric) for study in studies))
        for statement, measured, variant, baseline, metric in ROWS
    ]
    return format_table(("The paper", "Measured", *STUDIES), rows)


def _format_comparison(study: Study, variant: str, baseline: str, metric: str | None) -> str:
    if not {variant, baseline} <= set(study.runs["variant"]):
        return "not run"
    if metric is None:
        return _format_difference(study, variant, baseline)
    if metric == "kl":
        ratio = study.compare(variant, baseline, "kl").ratio
        return f"\N{MULTIPLICATION SIGN}{ratio.value:.2f} ({ratio.low:.2f} to {ratio.high:.2f})"
    logs = all_wrong.last_quarter_means(study.metrics, metric).apply(np.log)
    return all_wrong.format_ratio(logs[variant] - logs[baseline])


def _format_difference(study: Study, variant: str, baseline: str, **options: object) -> str:
    difference = study.compare(variant, baseline, **options)
    return f"{100 * difference.effect:+.1f} ± {100 * difference.half_width:.1f}".replace("-", "\N{MINUS SIGN}")


def format_all_wrong_cost_table() -> str:
    """What all-wrong groups cost Reinforce at each share of them."""
    study = open_study(all_wrong.MEASURED / "out_of_reach.zip")
    shares = study.metrics.query("key == 'group/all_wrong_frac' and variant == 'grpo'").groupby(OUT_OF_REACH)["value"]
    means = shares.mean()
    costs = [
        _format_difference(study, "reinforce", "reinforce_remove_all_wrong", at={OUT_OF_REACH: axis_value})
        for axis_value in means.index
    ]
    return format_table(("Groups all wrong", *(f"{share:.0%}" for share in means)), [("Their effect, points", *costs)])


def format_length_division_table() -> str:
    """What the division by length adds to the effect of all-wrong groups, at each evaluation."""
    _, metrics = all_wrong.read_runs_and_metrics(all_wrong.ARCHIVE)
    scores = metrics[(metrics["key"] == all_wrong.HELD_OUT) & (metrics["step"] > 0)]
    by_step = dict(iter(scores.pivot_table("value", ["step", "seed"], "variant").groupby("step")))
    effects = [all_wrong.format_points(all_wrong.aggregation_interaction(values)) for values in by_step.values()]
    return format_table(("Step", *map(str, by_step)), [("Effect of the division, points", *effects)])

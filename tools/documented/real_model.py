"""The table that compares whole runs with TRL's, in benchmarks/studies/generated_problems.md."""

from __future__ import annotations

from benchmarks.bench import MEASURED_DIR
from minrl.analysis.runs.archive import BUILT_IN_ARCHIVES_DIR
from minrl.api.opening import open_study
from tools.documented.texts import format_table

ARCHIVE = BUILT_IN_ARCHIVES_DIR / "word_problems.zip"


def format_trl_parity() -> str:
    study = open_study(
        [str(ARCHIVE), *(str(MEASURED_DIR / f"word_problems_{name}.zip") for name in ("trl", "shuffled"))]
    )
    pairs = {
        "minrl minus TRL": ("grpo", "trl"),
        "minrl with shuffling minus TRL": ("grpo_shuffled", "trl"),
        "minrl with shuffling minus without": ("grpo_shuffled", "grpo"),
    }
    rows = []
    for label, (variant, baseline) in pairs.items():
        results = [
            study.compare(variant, baseline, endpoint, accept_differences=True)
            for endpoint in ("score_auc", "accuracy_auc", "end_score")
        ]
        cells = [f"{100 * result.effect:+.1f} ± {100 * (result.high - result.effect):.1f}" for result in results]
        rows.append((label, *(cell.replace("-", "\N{MINUS SIGN}") for cell in cells), str(results[0].n)))
    head = ("Difference, points", "held-out accuracy AUC", "training accuracy AUC", "held-out accuracy", "seeds")
    return format_table(head, rows)

"""The tables of docs/studies/smollm2.md and trl.md that no `minrl compare` prints."""

from __future__ import annotations

from benchmarks import seeds_needed
from benchmarks.bench import MEASURED
from minrl.analysis.publication.tables.spread import spread_markdown
from minrl.analysis.runs.archive import BUILT_IN, read_archive
from minrl.api.opening import open_study
from tools.documented.texts import table

ARCHIVE = BUILT_IN / "word_problems.zip"


def spread() -> str:
    [runs] = read_archive(ARCHIVE)
    return "\n".join(line for line in str(spread_markdown(runs)).splitlines() if line.startswith("|"))


def needed() -> str:
    return seeds_needed.tables(seeds_needed.final_evaluations(str(ARCHIVE)))


def averaged() -> str:
    [runs] = read_archive(BUILT_IN / "hard_word_problems.zip")
    return seeds_needed.ends_table(seeds_needed.both_ends(runs))


def parity() -> str:
    study = open_study([str(ARCHIVE), *(str(MEASURED / f"word_problems_{name}.zip") for name in ("trl", "shuffled"))])
    pairs = {
        "minrl minus TRL": ("grpo", "trl"),
        "minrl with shuffling minus TRL": ("grpo_shuffled", "trl"),
        "minrl with shuffling minus without": ("grpo_shuffled", "grpo"),
    }
    rows = []
    for label, (of, against) in pairs.items():
        found = [
            study.compare(of, against, endpoint, accept_differences=True)
            for endpoint in ("score_auc", "accuracy_auc", "end_score")
        ]
        cells = [f"{each.effect:+.3f} ± {each.high - each.effect:.3f}".replace("-", "\N{MINUS SIGN}") for each in found]
        rows.append((label, *cells, str(found[0].n)))
    head = ("Difference", "held-out accuracy AUC", "training accuracy AUC", "final held-out accuracy", "seeds")
    return table(head, rows)

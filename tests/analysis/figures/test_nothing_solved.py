"""A sweep in which nothing ever worked is drawn as far as it can be, and the rest is said."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

import pytest

from minrl.analysis.figures import draw_all_figures
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.publication.tables.final import compute_final_scores, render_final_scores_markdown
from minrl.analysis.publication.tables.late import build_late_means_report
from minrl.analysis.runs.load import load_sweep_runs
from minrl.core import keys

if TYPE_CHECKING:
    from tests.analysis.conftest import Store

History = Callable[[float], dict[str, dict[int, float]]]


@pytest.mark.long
@pytest.mark.parametrize("seeds", [1, 3])
def test_where_no_problem_was_ever_solved_all_but_pass_at_k_is_drawn(
    seeds: int, shared_store: Store, history: History
) -> None:
    of_all = {
        keys.val_key(keys.VAL_ALL, name): dict.fromkeys((0, 4), 0.0) for name in (keys.average_at(4), keys.pass_at(4))
    }
    right = {keys.REWARD_ACCURACY: dict.fromkeys(range(1, 5), 0.0), **of_all}
    for seed in range(seeds):
        for variant in ("grpo", "raftpp"):
            shared_store.trial(f"none_{seeds}", variant, seed, history(0.1) | right)
    runs = load_sweep_runs(shared_store.uri, f"none_{seeds}")
    drawn, missing = draw_all_figures(runs, XAxis.step)
    assert {"differences", "learning_curves", "divergence", "frontier"} <= {drawing.name for drawing in drawn}
    assert missing["pass_at_k"] == "no run has ever solved a held-out problem"
    assert render_final_scores_markdown(runs)
    assert len(compute_final_scores(runs))
    assert build_late_means_report(runs)[0]

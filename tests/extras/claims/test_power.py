"""The dry run names the seeds that would decide the claims of a sweep, if similar runs show how much results vary."""

from collections.abc import Callable
from pathlib import Path

import pytest

from minrl.analysis.claims.study_size import SeedPlan
from minrl.extras.claims.power import _describe_seed_plans

Minrl = Callable[..., tuple[int, str]]


def test_the_range_covers_all_claims() -> None:
    plans = [SeedPlan(7200, 27, 32), SeedPlan(3600, 17, 32)]
    assert _describe_seed_plans(plans) == (
        "80% power for the smallest relevant difference in final accuracy needs 17 to 27 seeds (depending on the "
        "claim) with evaluation.final_k=32: about 1 h 00 min to 2 h 00 min at the speed of earlier runs"
    )
    assert "needs 27 seeds with evaluation.final_k=32: about 2 h 00 min at" in _describe_seed_plans(plans[:1])


@pytest.mark.long
def test_the_dry_run_of_a_built_in_sweep_knows_runs_of_it(minrl: Minrl, write_spec: Callable[..., Path]) -> None:
    assert "finished runs of group_size" in minrl("sweep", "group_size", "--dry-run", "--details")[1]
    assert "finished runs of" not in minrl("sweep", str(write_spec()), "--dry-run", "--details")[1]

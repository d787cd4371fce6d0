"""The objects that public calls return keep the members that they had in 0.5.0."""

import minrl
from minrl.analysis.claims.claims_file import load_claims
from minrl.analysis.statistics.looks import ONE_LOOK


def test_former_members_give_todays_results():
    study = minrl.open_study("word_problems.zip")
    comparisons, _ = study.comparisons(None, None, False, "step")
    endpoint = comparisons.endpoint("end_score", "raftpp")
    estimate = comparisons.attempt("raftpp", "grpo", endpoint).estimate
    assert estimate.is_shown
    assert estimate.above(0) < 0.05 < estimate.below(0)
    assert estimate.within(0.5) < 0.05
    assert round(comparisons.level("grpo", endpoint), 3) == 0.805

    former_members = [
        (comparisons, "scale spread seconds noise"),
        (comparisons.measured(endpoint), "named each_part"),
        (comparisons.histories, "among has_finals horizon_of thin"),
        (comparisons.histories.runs, "check values_of drawn"),
        (load_claims(), "allowing"),
        (ONE_LOOK, "corrected level nominal"),
    ]
    assert [name for owner, names in former_members for name in names.split() if not hasattr(owner, name)] == []

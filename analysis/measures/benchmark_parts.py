"""Tells the parts of one benchmark from several benchmarks. Tables and figures for papers leave out the parts."""

from collections.abc import Collection

from minrl.analysis.measures.benchmarks import BENCHMARK_MEAN, is_mean_of_sets
from minrl.analysis.measures.headlines import choose_primary_endpoints
from minrl.analysis.runs import Runs

HELD_OUT_DATA = "task.params.eval."
_TOY_PARTS = {"within_reach", "out_of_reach"}  # the held-out sets of the task arithmetic
_GROUP_BY = "task.params.group_by"


def are_parts_of_one_benchmark(runs: Runs, sets: Collection[str]) -> bool:
    """Whether the held-out sets only divide one benchmark, whose score over all problems is the main result."""
    if not sets or is_mean_of_sets(runs) or BENCHMARK_MEAN in choose_primary_endpoints(runs):
        return False
    settings = [str(key) for key in runs.runs if runs.runs[key].notna().any()]
    num_files = sum(key.startswith(HELD_OUT_DATA) for key in settings)
    return set(sets) <= _TOY_PARTS or (_GROUP_BY in settings and num_files < 2)

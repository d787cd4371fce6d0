"""The table of `minrl compare --details` as lists of texts."""

from minrl.analysis.compare.baseline_table import compare_with_baseline
from minrl.analysis.compare.brief import build_brief
from minrl.analysis.publication.details import tabulate_brief


def tabulate_details(comparisons, against, num_columns=None):
    columns = compare_with_baseline(comparisons, against)[:num_columns]
    return tabulate_brief(build_brief(comparisons, columns), columns)

"""Points to results that look like a mistake in the user's code: a grader that accepts nothing, or a wrong sign."""

from collections.abc import Iterator, Sequence

from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.compare.result_columns import read_mean_before_training
from minrl.analysis.compare.result_table import ResultColumn
from minrl.analysis.measures.benchmark_parts import are_parts_of_one_benchmark
from minrl.core import keys

NEGLIGIBLE_WEIGHT = 0.01  # of the variant's largest sum of token weights. A KL loss gives all tokens a tiny weight


def list_score_remarks(comparisons: Comparisons, columns: Sequence[ResultColumn]) -> Iterator[str]:
    """columns: those of the result."""
    benchmarks = {column.endpoint: column.heading for column in columns if column.role in ("main", "evaluation")}
    sets = comparisons.endpoints.benchmarks
    if sets and not are_parts_of_one_benchmark(comparisons.runs, sets):
        name_benchmark = comparisons.runs.display_names.name_benchmark
        benchmarks |= {key: name_benchmark(name) for name, key in sets.items()}
    for endpoint, heading in benchmarks.items():
        if remark := _describe_zero_scores(comparisons, endpoint, heading):
            yield remark
    for variant in comparisons.variants:
        if _only_lowers_right_responses(comparisons, variant):
            name = comparisons.runs.display_names.name_variant(variant)
            yield f"The loss of {name} only makes right responses less likely: check its sign."


def _is_all_zero(comparisons: Comparisons, endpoint: str) -> bool:
    definition = comparisons.endpoints.define(endpoint)
    values = comparisons.histories.measure(definition).dropna()
    return definition.is_share and len(values) > 0 and not values.any()


def _describe_zero_scores(comparisons: Comparisons, endpoint: str, heading: str) -> str | None:
    """None if any model has a correct response. A base model that has one shows that the grader works."""
    if not _is_all_zero(comparisons, endpoint):
        return None
    by_variant = {variant: comparisons.values(variant, endpoint).dropna() for variant in comparisons.variants}
    before = [
        read_mean_before_training(comparisons, endpoint, variant, values)[0]
        for variant, values in by_variant.items()
        if len(values)
    ]
    if any(mean > 0 for mean in before):
        return None
    base = ", and so has the base model" if 0 in before else ""
    return f"Every run has 0% in {heading}{base}: check the grader, the format of answers and the length limit."


def _only_lowers_right_responses(comparisons: Comparisons, variant: str) -> bool:
    if not set(keys.WEIGHT_SUMS) <= set(comparisons.runs.logged):
        return False
    run_ids = comparisons.endpoints.list_ended_run_ids(variant)
    sums = {key: comparisons.histories.curve(key).loc[run_ids].sum().sum() for key in keys.WEIGHT_SUMS}
    negligible = NEGLIGIBLE_WEIGHT * max(sums.values())
    return bool(sums[keys.WEIGHT_FOR_RIGHT] <= negligible < sums[keys.WEIGHT_AGAINST_RIGHT] / 10)

"""Finds the runs of a new variant that fail the gate without a test: missing, incomplete or collapsed ones."""

import re
from collections.abc import Iterable, Iterator

from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.compare.difference import (
    PairedDifference,
)
from minrl.analysis.compare.run_usage import (
    RunUsage,
    count_collapses,
    describe_collapsed_runs,
)
from minrl.analysis.measures.collapses import CollapseDetector
from minrl.analysis.measures.end_scores import FINAL_EVAL_ENDPOINTS
from minrl.analysis.measures.endpoints import METRIC_PREFIX, get_endpoint
from minrl.analysis.measures.histories import complete_metric_key, is_shorter
from minrl.analysis.measures.statuses import CompletionStatus, find_endpoint_statuses
from minrl.core.errors import ConfigError
from minrl.core.values import pluralize

_TRAINING_METRIC = re.compile(r"(\w+/)?(loss|grad_norm|reward)(/mean)?")  # logged until training breaks down


def list_new_runs(difference: PairedDifference) -> list[RunUsage]:
    return [run for run in difference.accounts if run.variant == difference.of]


def describe_excess_collapses(comparisons: Comparisons, difference: PairedDifference) -> tuple[str, ...]:
    """The collapsed runs of the new variant, unless as large a share of the baseline's has collapsed."""
    new_collapses, new_runs = count_collapses(difference.accounts, difference.of)
    new_collapses -= sum(_collapsed_but_ahead(comparisons, difference, run) for run in list_new_runs(difference))
    old_collapses, old_runs = count_collapses(difference.accounts, difference.against)
    if not new_collapses or (old_collapses and new_collapses * old_runs <= old_collapses * new_runs):
        return ()
    return describe_collapsed_runs(list_new_runs(difference))


def _collapsed_but_ahead(comparisons: Comparisons, difference: PairedDifference, run: RunUsage) -> bool:
    """Whether a run has collapsed, and still ends ahead of every run of the baseline."""
    if run.collapse is None:
        return False
    run_ids = [account.run_id for account in difference.accounts if account.run_id]
    baseline = [old.run_id for old in difference.accounts if old.variant == difference.against and old.run_id]
    collapses = CollapseDetector(comparisons.histories.select_runs(run_ids))
    return collapses.ends_ahead(run.collapse, baseline, difference.definition)


def has_failed_new_run(difference: PairedDifference) -> bool:
    return any(
        run.condition not in (CompletionStatus.complete, CompletionStatus.not_run) for run in list_new_runs(difference)
    )


def check_run_count(difference: PairedDifference, expected: int | None) -> list[str]:
    of = difference.of
    count = sum(run.run_id is not None for run in list_new_runs(difference))
    if expected is not None and count > expected:  # old runs could hide a missing one
        raise ConfigError(f"--expect-runs {expected}, but {of} has {count} runs: remove the runs of earlier jobs")
    return [] if expected in (None, count) else [f"{of} has {pluralize(count, 'run')} instead of {expected}"]


def find_incomplete_new_runs(
    comparisons: Comparisons, difference: PairedDifference, metric: str
) -> Iterator[tuple[RunUsage, str]]:
    """The runs of the new variant that have failed, are not used or lack values, each with the reason."""
    baseline = [run for run in difference.accounts if run.variant == difference.against]
    length = min((run.length for run in baseline if run.used), default=0)
    baseline_status = min((run.reported for run in baseline if run.run_id), default="")
    unevaluated = _find_runs_without_final_eval(comparisons, difference, metric)
    lacking = _find_runs_lacking_metrics(comparisons, difference)
    for run in list_new_runs(difference):
        if run.condition is CompletionStatus.not_run:
            continue
        if run.flaw not in ("", CompletionStatus.on_target) and not run.reported == baseline_status == "unfinished":
            yield run, run.flaw
        elif run.unused:
            yield run, run.unused
        elif run.gaps or run.thin:
            yield run, "lacks values"
        elif is_shorter(run.length, length) and not run.is_planned:
            yield run, f"{run.length} steps, and {difference.against} has {length}"
        elif run.run_id in lacking:
            yield run, lacking[run.run_id]
        elif run.run_id in unevaluated:
            yield run, "no final evaluation; the metric `score` needs none"


def _find_runs_lacking_metrics(comparisons: Comparisons, difference: PairedDifference) -> dict[str | None, str]:
    """New runs of another trainer that lack a benchmark of the baseline, or whose loss or reward ends early."""
    old, new = (
        [str(run.run_id) for run in difference.accounts if run.variant == name and run.run_id]
        for name in (difference.against, difference.of)
    )
    if not new or any(run.is_planned for run in list_new_runs(difference)):
        return {}
    histories = comparisons.histories.select_runs([*old, *new])
    endpoint = comparisons.endpoints.define(difference.metric)
    reasons: dict[str | None, str] = {}
    parts = {complete_metric_key(part.key, comparisons.runs.logged) for part in endpoint.part_endpoints}
    logged_as = {original for original, minrl_name in comparisons.runs.declared.names.items() if minrl_name in parts}
    benchmarks = find_other_benchmarks(parts | logged_as, comparisons.runs.logged)
    for key in comparisons.runs.logged:
        is_benchmark = key in benchmarks and difference.metric not in comparisons.endpoints.benchmarks.values()
        if is_benchmark or _TRAINING_METRIC.fullmatch(key):
            status = find_endpoint_statuses(histories, get_endpoint(METRIC_PREFIX + key))
            failing_statuses = [CompletionStatus.ended_early, CompletionStatus.diverged]
            if is_benchmark and all(status[run] is CompletionStatus.complete for run in old):
                failing_statuses.append(CompletionStatus.no_value)
            reasons |= {run: f"{key} is missing or ends early" for run in new if status[run] in failing_statuses}
    return reasons


def find_other_benchmarks(metrics: Iterable[str], logged: Iterable[str]) -> list[str]:
    """The logged metrics whose names end like one of these: ``aime/acc`` for ``math/acc``."""
    kinds = {key.rpartition("/")[2] for key in metrics}
    return [key for key in logged if "/" in key and key.rpartition("/")[2] in kinds]


def _find_runs_without_final_eval(
    comparisons: Comparisons, difference: PairedDifference, metric: str
) -> set[str | None]:
    """New runs that lack a final evaluation which they should have. Without it, another measure would be tested."""
    of, against = difference.of, difference.against
    if (
        comparisons.endpoints.resolve(metric) != "score"
        or comparisons.endpoints.resolve(metric, against) not in FINAL_EVAL_ENDPOINTS
    ):
        return set()
    final = [run for run in comparisons.try_compare(of, against, "final_score").accounts if run.run_id]
    has_final_by_run = {run.run_id: run.condition is CompletionStatus.complete for run in final if run.variant == of}
    table = comparisons.runs.runs
    planned = table[table["variant"] == of].get("evaluation.final_k")
    is_due = any(has_final_by_run.values()) or (planned is not None and planned.notna().any())
    return {run for run, has_final in has_final_by_run.items() if is_due and not has_final}

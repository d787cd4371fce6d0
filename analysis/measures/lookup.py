"""Finds the endpoint or metric that the user means by a name in `--metric` or `--require`."""

import re

from minrl.analysis.measures.benchmarks import BENCHMARK_MEAN, MEAN_NAME, find_benchmark_metrics
from minrl.analysis.measures.end_scores import STEADY_SCORE, EndScoreResolver
from minrl.analysis.measures.endpoints import (
    AVERAGED_PASS_PREFIX,
    ENDPOINTS,
    FINAL_PASS_PREFIX,
    METRIC_PREFIX,
    choose_runs_measure,
)
from minrl.analysis.measures.headlines import choose_primary_endpoints, find_metrics_for_word
from minrl.analysis.measures.histories import RunHistories
from minrl.analysis.measures.metric_aliases import METRIC_ALIASES, is_logged, resolve_endpoint_alias
from minrl.analysis.measures.named_evaluations import find_evaluation_metric
from minrl.analysis.measures.outcomes import find_command_evaluation_keys
from minrl.analysis.runs import Runs
from minrl.core import keys, run_score
from minrl.core.errors import ConfigError
from minrl.core.values import join_truncated

_MAX_LISTED = 12  # metrics in a message
GREEDY = "greedy"
_PASS_AT_K = re.compile(r"pass@(?P<k>k|\d+)")
_EVALUATIONS = {"averaged_score": run_score.AVERAGED, "final_score": run_score.FINAL, "score": run_score.CURVE}


def resolve_metric_name(name: str, runs: Runs) -> str:
    """The endpoint or metric for `name`, or `name` itself if there is none.

    Besides endpoints and metrics, it finds benchmarks, their mean, and the common `METRIC_ALIASES`, in any letter case.
    It also finds named evaluations (`find_evaluation_metric`).
    ``greedy``, ``pass@4`` and ``pass@k`` (the largest k) read the same weights and problems as the main result.
    Raises `ConfigError` if such a word fits no metric, or several.
    """
    word, names = name.lower(), runs.declared.names
    if name not in {*runs.logged, *names} and (key := _find_in_result_evaluation(word, runs)):
        return key
    exact = resolve_endpoint_alias(name, runs.logged, names)
    if exact not in {*ENDPOINTS, *runs.logged} and (key := find_evaluation_metric(name, runs)):
        return key
    is_common_word = word in METRIC_ALIASES and name not in {*runs.logged, *names} and not runs.has_standard_metrics
    if not is_common_word and (exact in ENDPOINTS or is_logged(exact, runs.logged)):
        return exact
    benchmark_metrics = find_benchmark_metrics(runs)
    by_name = {
        **({MEAN_NAME: BENCHMARK_MEAN} if benchmark_metrics else {}),
        **benchmark_metrics,
        **{key: key for key in runs.logged},
        **names,
    }
    case_matches = {key for alias, key in by_name.items() if alias.lower() == word and key in runs.logged}
    if len(case_matches) == 1:
        return resolve_endpoint_alias(case_matches.pop(), runs.logged, {})
    if word not in METRIC_ALIASES:
        return _find_custom_benchmark_key(word, runs) or exact
    matches = find_metrics_for_word(word, runs)
    if len(matches) == 1:
        return matches[0]
    original_names = {key: original for original, key in names.items()}
    listing = join_truncated(
        [original_names.get(key, key).removeprefix(METRIC_PREFIX) for key in matches or runs.logged], _MAX_LISTED
    )
    raise ConfigError(
        f"{name!r} fits {'several metrics' if matches else 'no metric'} of these runs: name one of {listing}"
    )


def _find_custom_benchmark_key(word: str, runs: Runs) -> str | None:
    """Another trainer's result on the benchmark `word`, such as ``val/gsm8k/accuracy``; None unless it is clear."""
    if runs.has_standard_metrics:
        return None
    evaluated = [key for name, key in find_command_evaluation_keys(runs).items() if name.lower() == word]
    main = [key for key in choose_primary_endpoints(runs) if word in key.lower().split("/")[1:-1]]
    matches = evaluated or main
    return matches[0] if len(matches) == 1 else None


def _find_in_result_evaluation(word: str, runs: Runs) -> str | None:
    """The metric for `word` in the evaluation that gives the main result; None if `word` is not about that."""
    if not runs.are_trials:  # their files may have such names
        return None
    if word == GREEDY:
        return _find_greedy_key(runs)
    if match := _PASS_AT_K.fullmatch(word):
        return _find_pass_key(runs, match["k"])
    if word == "accuracy" and not choose_runs_measure(runs).is_share:  # the main endpoint would be the mean score
        return run_score.ACCURACY.find_key(runs.logged, [_choose_result_evaluation(runs)])
    if (
        word == "final_pass_at_k"
        and run_score.find_largest_k_key(runs.logged, FINAL_PASS_PREFIX) == f"{FINAL_PASS_PREFIX}1"
    ):
        return run_score.find_largest_k_key(runs.logged, AVERAGED_PASS_PREFIX)  # only they got several responses
    return None


def _choose_result_evaluation(runs: Runs) -> str:
    ended = runs.runs.loc[runs.runs["state"].isin(keys.ENDED), "run_id"]
    return _EVALUATIONS[EndScoreResolver(RunHistories(runs)).resolve(STEADY_SCORE, list(ended))]


def _find_greedy_key(runs: Runs) -> str:
    key = _choose_result_evaluation(runs) + choose_runs_measure(runs).greedy_metric
    if key in runs.logged:
        return key
    if added := find_evaluation_metric(f"{GREEDY}:{GREEDY}", runs):
        return added
    raise ConfigError("the result of these runs has no greedy evaluation: add it with `minrl reevaluate --greedy`")


def _find_pass_key(runs: Runs, k: str) -> str:
    evaluation = _choose_result_evaluation(runs)
    prefix = evaluation + run_score.PASS_AT
    sizes = sorted(int(key.removeprefix(prefix)) for key in runs.logged if key.startswith(prefix))
    if k == "k" and sizes:
        return f"{prefix}{sizes[-1]}"
    if prefix + k in runs.logged:
        return prefix + k
    if k == "1" and (accuracy := run_score.ACCURACY.find_key(runs.logged, [evaluation])):
        return accuracy
    available = ", ".join(f"pass@{size}" for size in sizes) or "no pass@k"
    raise ConfigError(
        f"'pass@{k}' not found: the evaluation that gives the result has {available}. "
        f"For a larger k, run `minrl reevaluate --k {k}`, and use --metric k-{k}:pass@{k}"
    )

"""Chooses the metrics that a comparison shows, and its headline, by what their names mean."""

import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from enum import IntEnum
from functools import lru_cache
from typing import Any

from minrl.analysis.measures.benchmarks import (
    BENCHMARK_MEAN,
    find_benchmark_metrics,
)
from minrl.analysis.measures.end_scores import END_SCORE, END_SCORE_ALIASES, STEADY_SCORE, choose_main_endpoint
from minrl.analysis.measures.endpoints import ENDPOINTS, METRIC_PREFIX, Endpoint
from minrl.analysis.measures.evaluation_settings import is_numeric_eval_setting, is_problem_count, is_training_length
from minrl.analysis.measures.metric_aliases import (
    METRIC_ALIASES,
    find_metrics_named_like,
    is_logged,
    is_time_metric,
    resolve_endpoint_alias,
    split_into_word_set,
)
from minrl.analysis.runs import Runs
from minrl.core import keys

# The columns for minrl's trainer. final_score is shown only if the first column does not contain it.
DEFAULT_COLUMNS = (END_SCORE, "accuracy_late", "entropy_late", "kl_late", "final_score")
MAX_COLUMNS = 8  # a study with more metrics shows those with a known meaning
MAX_HEADLINES = 3

_ACCURACY = {
    "acc",
    "accuracy",
    "pass",
    "passed",
    "em",
    "exact",
    "match",
    "matched",
    "success",
    "solved",
    "solve",
    "correct",
    "correctness",
}
_AT_K = re.compile(r"(pass|avg|average|mean)(@|_at_)\d+")
_REWARD = {"reward", "rewards", "score", "scores", "return", "returns"}
_SCORE = re.compile(r"(?<![a-z\d])(f1|ex|chrf|bleu|rouge\w?|win_?rate|(recall|ndcg|mrr|hit)(@|_at_)\d+)(?![a-z\d])")
_HELD_OUT = {"val", "valid", "validation", "eval", "test", "heldout", "held", "dev"}
_TRAINING = {"train", "training", "rollout", "critic", "rewards", "group", "batch"}
# Words that make it a statistic of an accuracy or a reward, or something else altogether.
_NON_SCORE_WORDS = {
    "std",
    "stdev",
    "stddev",
    "sd",
    "se",
    "sem",
    "stderr",
    "var",
    "variance",
    "ci",
    "min",
    "max",
    "worst",
    "count",
    "len",
    "length",
    "token",
    "tokens",
    "loss",
    "error",
    "false",
    "format",
    "penalty",
    "kl",
    "entropy",
    "steps",
    "parse",
    "timing",
    "nonzero",
    "agreement",
    "filtering",
}
_LOWER_IS_BETTER = {
    "loss",
    "error",
    "errors",
    "err",
    "wer",
    "cer",
    "perplexity",
    "ppl",
    "nll",
    "bpb",
    "mse",
    "mae",
    "rmse",
    "ece",
    "brier",
    "regret",
    "latency",
    "cost",
    "fail",
    "failure",
    "failures",
    "wrong",
    "incorrect",
    "invalid",
    "toxicity",
    "toxic",
    "harm",
    "harmful",
    "unsafe",
    "hallucination",
    "violation",
    "violations",
    "attack",
    "hack",
}
_LOWER_IS_BETTER_STEMS = (
    "hack",
    "cheat",
    "exploit",
    "tamper",
    "jailbr",
    "decept",
    "sycophan",
    "hallucinat",
    "violat",
    "misalign",
)
_DECREASE = {"drop", "degradation", "decrease", "decline", "forgetting", "gap"}  # people write these with either sign
_REVERSING = {"no", "non", "without", "free", "neg", "negative", "reduction", "avoided", "detection", "recovery"}
_COUNTABLE = {"correct", "solved", "success", "pass", "passed", "matched"}  # these may be numbers of problems
_COUNT = {"n", "nb", "num", "number", "total", "sum", "cnt"}
_SHARE = {"rate", "ratio", "frac", "fraction", "share", "pct", "percent", "percentage", "at"}
# Words of values that are selected or calculated from the result, or that belong to another model.
_SELECTED = {"best", "peak"}
_DERIVED = {
    "baseline",
    "base",
    "initial",
    "init",
    "before",
    "pre",
    "start",
    "ref",
    "reference",
    "delta",
    "diff",
    "change",
    "gain",
    "gap",
    "drop",
    "improvement",
    "only",
    "not",
    "first",
}
_ALL_PROBLEMS_WORDS = {"overall", "all", "macro"}
_OVERALL = {*_ALL_PROBLEMS_WORDS, "total", "avg", "average"}
_GENERIC_WORDS = {  # words that name no part of the problems
    *_ACCURACY,
    *_REWARD,
    *_HELD_OUT,
    *_TRAINING,
    *_OVERALL,
    *_SHARE,
    "mean",
    "combined",
    "final",
    "after",
    "post",
    "out",
    "metric",
    "metrics",
    "result",
    "results",
    "summary",
}
_K_PATTERN = re.compile(r"(pass|avg|average|mean|maj|best)_?(?:@|at)?_?(\d+)")
_ID_OR_SETTING = re.compile(
    r"(.*[/._])?(id|idx|seed|step|lr|learning_rate|beta|epsilon|temperature|top_[pk]|coeff?|weight_decay|batch_size)|index",
    re.IGNORECASE,
)


class MetricCategory(IntEnum):
    """What a metric measures. The first one that a study has is its headline."""

    all_held_out = 0
    held_out_accuracy = 1
    held_out_reward = 2
    training_accuracy = 3
    mean_reward = 4
    other_accuracy = 5
    other_reward = 6
    unknown = 7


_BUILT_IN_CATEGORIES = {
    END_SCORE: MetricCategory.all_held_out,
    STEADY_SCORE: MetricCategory.all_held_out,
    BENCHMARK_MEAN: MetricCategory.held_out_accuracy,
    "final_score": MetricCategory.held_out_accuracy,
    "averaged_score": MetricCategory.held_out_accuracy,
    "accuracy_late": MetricCategory.training_accuracy,
    keys.REWARD_ACCURACY: MetricCategory.training_accuracy,
    keys.REWARD_MEAN: MetricCategory.mean_reward,
}


@lru_cache(10_000)
def classify_metric(name: str) -> MetricCategory:
    """The meaning of a metric by the words in its name.

    An accuracy, or a score of a task such as F1, counts as held-out unless its name refers to training. A reward
    counts as held-out only if its name says so.
    """
    if name in _BUILT_IN_CATEGORIES:
        return _BUILT_IN_CATEGORIES[name]
    words = split_into_word_set(name)
    if words & _NON_SCORE_WORDS or is_time_metric(name) or keys.is_machine_metric(name):
        return MetricCategory.unknown
    if (words & _COUNT and _may_be_count(name)) or (words & _REWARD and re.search(r"(^|[./])(n|num)_", name)):
        return MetricCategory.unknown
    is_held_out = bool(words & _HELD_OUT)
    is_training = not is_held_out and (bool(words & _TRAINING) or name.startswith("env/all/"))  # tinker-cookbook
    if words & _ACCURACY or (_AT_K.search(name.lower()) and not (is_held_out and words & _REWARD)):
        return MetricCategory.other_accuracy if is_training else MetricCategory.held_out_accuracy
    if _SCORE.search(name.lower()) and "reward" not in words:
        return MetricCategory.other_reward if is_training else MetricCategory.held_out_reward
    if words & _REWARD:
        return MetricCategory.held_out_reward if is_held_out else MetricCategory.other_reward
    return MetricCategory.unknown


def is_higher_better(endpoint: Endpoint) -> bool:
    """Whether it is an accuracy or a reward. For other measures, such as KL, either direction may be wanted."""
    return infer_better_direction(endpoint) > 0


def infer_better_direction(endpoint: Endpoint) -> int:
    """1 if higher values are better, -1 if lower ones are, and 0 if the name does not show it."""
    if endpoint.better:
        return endpoint.better
    if endpoint.is_share or endpoint.unit:
        return int(endpoint.is_share)
    if endpoint.parts:
        return min(map(infer_better_direction, endpoint.part_endpoints))
    words = split_into_word_set(endpoint.key)
    if words & _LOWER_IS_BETTER or any(word.startswith(_LOWER_IS_BETTER_STEMS) for word in words):
        # In `loss_reduction` or `no_error_rate`, another word may reverse the meaning.
        return 0 if words & (_REVERSING | _DERIVED | {"std", "stderr", "reward", "rewards"}) else -1
    if words & _DECREASE:
        return 0
    if words & _REWARD and words & _SHARE - {"at"} and _extract_subset_words(endpoint.key) and not words & _ACCURACY:
        return 0  # how often something happens to a reward, as in `zero_reward_rate`
    return int(classify_metric(endpoint.key) is not MetricCategory.unknown)


def choose_headline_endpoints(runs: Runs) -> list[str]:
    """The endpoints that get a summary sentence: the mean of the benchmarks, or the first primary endpoints.

    Empty if there are several metrics, and none of them is known to be an accuracy or a reward.
    """
    primary = choose_primary_endpoints(runs)
    return [BENCHMARK_MEAN] if BENCHMARK_MEAN in primary else primary[:MAX_HEADLINES]


def choose_primary_endpoints(runs: Runs) -> list[str]:
    """The endpoints of the main result, which are tested together.

    This is one endpoint if possible. Otherwise it is the mean with its benchmarks, or metrics of equal meaning, such
    as the accuracies on two sets.
    """
    if runs.main_metrics:
        return [runs.main_metrics[0]]
    if (main := runs.declared.main) in runs.logged:
        if is_logged(END_SCORE, [main]):
            return [choose_main_endpoint(runs.logged)]
        return [METRIC_PREFIX + main if main in ENDPOINTS else main]
    if (not runs.are_trials or not set(END_SCORE_ALIASES) & set(_built_in_columns(runs))) and (
        benchmark_metrics := find_benchmark_metrics(runs)
    ):
        return [BENCHMARK_MEAN, *benchmark_metrics.values()]
    minor = runs.declared.minor
    result_metrics = [
        name for name in _list_result_metrics(runs) if not any(is_logged(name, [key]) for key in minor)
    ] or _list_result_metrics(runs)
    if (end := choose_main_endpoint(runs.logged)) in result_metrics:
        return [end]
    # Columns that sum up the others, such as ``Average``.
    overall = [
        name for name in result_metrics if split_into_word_set(name) & _OVERALL and not _extract_subset_words(name)
    ]
    single = [names for names in (result_metrics, overall) if len(names) == 1 and not runs.declared.filtered]
    return _select_most_informative(_classify_metrics(runs, result_metrics)) or next(iter(single), [])


def find_metrics_for_word(word: str, runs: Runs) -> list[str]:
    """The endpoints and metrics that a word of `METRIC_ALIASES` may stand for. A held-out accuracy is preferred."""
    if word == "accuracy":
        if choose_headline_endpoints(runs) == [BENCHMARK_MEAN]:
            return [BENCHMARK_MEAN]
        return _select_most_informative(
            {
                name: category
                for name, category in _classify_metrics(runs, _list_result_metrics(runs)).items()
                if is_accuracy(category)
            }
        )
    if (endpoint := resolve_endpoint_alias(word, runs.logged, {})) != word:
        return [endpoint]
    if word == "reward":
        categories = _classify_metrics(runs, _list_result_metrics(runs))
        rewards = {
            name: category
            for name, category in categories.items()
            if split_into_word_set(name) & _REWARD and not is_accuracy(category)
        }
        return _select_most_informative(
            {name: category for name, category in rewards.items() if split_into_word_set(name) & {"reward", "rewards"}}
            or rewards
        )
    return find_metrics_named_like(word, runs.logged)


def is_accuracy(category: MetricCategory) -> bool:
    return category not in (
        MetricCategory.held_out_reward,
        MetricCategory.mean_reward,
        MetricCategory.other_reward,
        MetricCategory.unknown,
    )


def choose_table_endpoints(runs: Runs) -> list[str]:
    """The endpoints of a table of all variants, with those of `choose_primary_endpoints` first."""
    if runs.main_metrics:
        return list(dict.fromkeys([*runs.main_metrics, *choose_table_endpoints(replace(runs, main_metrics=()))]))
    built_in = _built_in_columns(runs)
    if built_in and runs.has_standard_metrics:
        return built_in
    result_metrics, primary = _list_result_metrics(runs), choose_primary_endpoints(runs)
    categories = _classify_metrics(runs, result_metrics)
    common = [
        matches[0]
        for word in METRIC_ALIASES
        if len(matches := find_metrics_for_word(word, runs)) == 1 and matches[0] in result_metrics
    ]
    training_scores = [
        name for name in result_metrics if MetricCategory.training_accuracy <= categories[name] < MetricCategory.unknown
    ]
    others = sorted(
        [*built_in, *common, *sorted(training_scores, key=categories.__getitem__)[:1]], key=categories.__getitem__
    )
    selected = dict.fromkeys([*primary, *others])
    if len(result_metrics) <= MAX_COLUMNS or not selected:
        selected |= dict.fromkeys(sorted(result_metrics, key=categories.__getitem__)[:MAX_COLUMNS])
    if selected and not primary:  # a draft shows only the first column
        selected = {prefer_held_out(next(iter(selected)), result_metrics): None} | selected
    return [name for name in selected if name in primary or not _is_duplicate_metric(runs, name, primary)]


def _is_duplicate_metric(runs: Runs, name: str, primary: Sequence[str]) -> bool:
    """Whether a metric repeats one of `primary`. The import of an evaluation copies its main one to ``accuracy``."""
    if not any(str(setting).startswith("accuracy.") for setting in runs.runs.columns):
        return False

    def read_values(endpoint: str) -> set[tuple[object, ...]]:
        rows = runs.metrics[runs.metrics["key"].isin([key for key in runs.logged if is_logged(endpoint, [key])])]
        return set(zip(rows["run_id"], rows["step"], rows["value"], strict=True))

    metric_values = read_values(name)
    return bool(metric_values) and any(metric_values <= read_values(endpoint) for endpoint in primary)


def _classify_metrics(runs: Runs, names: Sequence[str]) -> dict[str, MetricCategory]:
    """Classifies each metric. One such as ``correct`` is a count if there is an accuracy, or if it exceeds 100."""
    categories = {name: classify_metric(name) for name in names}
    doubtful = [name for name in names if is_accuracy(categories[name]) and _may_be_count(name)]
    has_other = any(is_accuracy(categories[name]) for name in names if name not in doubtful)
    for name in doubtful:
        if has_other or runs.metrics["value"][runs.metrics["key"] == name].max() > 100:
            categories[name] = MetricCategory.unknown
    return categories


def _may_be_count(name: str) -> bool:
    words = split_into_word_set(name)
    is_share = words & (_SHARE | _REWARD) or _K_PATTERN.search(name.lower()) or "@" in name
    return bool(words & _COUNTABLE) and words & _ACCURACY <= _COUNTABLE and not is_share


def _select_most_informative(categories: Mapping[str, MetricCategory]) -> list[str]:
    """The metrics that say most about the result. Several remain only if they are about different problems."""
    names = [name for name, category in categories.items() if category is not MetricCategory.unknown]
    names = _select_minima(names, lambda name: bool(split_into_word_set(name) & _DERIVED))
    if any(is_accuracy(categories[name]) and not split_into_word_set(name) & _SELECTED for name in names):
        names = [name for name in names if not split_into_word_set(name) & _SELECTED]
    names = _select_minima(
        names, lambda name: (categories[name], bool(split_into_word_set(name) & _SELECTED), _parse_pass_k(name))
    )
    subsets = {name: _extract_subset_words(name) for name in names}
    names = [name for name in names if not any(other < subsets[name] for other in subsets.values())]
    if len({subsets[name] for name in names}) > 1:
        return _select_minima(
            names, lambda name: [not split_into_word_set(name) & words for words in (_ALL_PROBLEMS_WORDS, _HELD_OUT)]
        )
    preferred = ({"test"}, _HELD_OUT, {"final"}, _OVERALL, {"acc", "accuracy"}, {"reward", "rewards"})
    return _select_minima(names, lambda name: [not split_into_word_set(name) & words for words in preferred])


def prefer_held_out(name: str, others: Iterable[str]) -> str:
    """``val_loss`` for ``train_loss`` or ``loss``, if `others` have it. Otherwise `name`."""
    if split_into_word_set(name) & _HELD_OUT:
        return name
    measure = split_into_word_set(name) - {"train", "training"}
    held_out = [
        other
        for other in others
        if split_into_word_set(other) & _HELD_OUT and split_into_word_set(other) - _HELD_OUT == measure
    ]
    return min(held_out, default=name)


def may_be_same_result(first: str, second: str) -> bool:
    """Whether both metrics could be one held-out result: ``accuracy`` and ``val_accuracy``."""
    if (
        classify_metric(first) != classify_metric(second)
        or classify_metric(first) > MetricCategory.held_out_reward
        or _may_be_count(second)
    ):
        return False
    return (_extract_subset_words(first), _parse_pass_k(first)) == (
        _extract_subset_words(second),
        _parse_pass_k(second),
    )


def _select_minima(names: Sequence[str], key: Callable[[str], Any]) -> list[str]:
    minimum = min(map(key, names), default=None)
    return [name for name in names if key(name) == minimum]


def _parse_pass_k(name: str) -> int:
    """The k of pass@k. A mean over k responses measures one try."""
    match = _K_PATTERN.search(name.lower())
    return int(match[2]) if match and match[1] in ("pass", "maj", "best") else 1


def _extract_subset_words(name: str) -> frozenset[str]:
    """The words and numbers that name a set or a category of problems: ``level`` and ``3`` in ``acc_level_3``."""
    plain = _K_PATTERN.sub(" ", re.sub(r"(?<=[a-z])(?=[A-Z])", " ", name).lower())
    return frozenset(re.findall(r"[a-z]+|\d+", plain)) - _GENERIC_WORDS


def _built_in_columns(runs: Runs) -> list[str]:
    """The `DEFAULT_COLUMNS` that any run has logged, with the runs' main endpoint instead of end_score."""
    logged = [name for name in DEFAULT_COLUMNS if is_logged(name, runs.logged)]
    names = dict.fromkeys([END_SCORE, *logged]) if "final_score" in logged else logged
    return [choose_main_endpoint(runs.logged) if name == END_SCORE else name for name in names]


def _list_result_metrics(runs: Runs) -> list[str]:
    """Every metric once, as its endpoint if it has one, without times, counts, settings and ids."""
    built_in = _built_in_columns(runs)
    logged = [key for key in runs.logged if key != BENCHMARK_MEAN and not is_measured_by(key, built_in)]
    others = [METRIC_PREFIX + key if key in ENDPOINTS else key for key in logged]
    without_timings = [key for key in others if not keys.is_machine_metric(key) and not is_time_metric(key)]
    categories = _classify_metrics(runs, [*built_in, *without_timings])
    filtered = runs.declared.filtered
    has_accuracy = any(map(is_accuracy, categories.values()))
    bookkeeping = {
        key
        for key in without_timings
        if categories[key] is MetricCategory.unknown and _is_bookkeeping_metric(key, has_accuracy)
    }
    results = [key for key in without_timings if key not in bookkeeping and key not in filtered]
    return [*built_in, *results] or without_timings or others


def _is_bookkeeping_metric(name: str, has_accuracy: bool) -> bool:
    """Whether it is a count, a setting or an id. The number of correct answers is a result if there is no accuracy."""
    words = split_into_word_set(name)
    if _may_be_count(name) and not words & _NON_SCORE_WORDS - {"count"}:
        return has_accuracy
    is_count = words & {"n", "nb", "num", "number", "cnt", "count"} and not words & {*_SHARE, "mean", "avg", "per"}
    checks = (is_problem_count, is_training_length, is_numeric_eval_setting, _ID_OR_SETTING.fullmatch)
    return bool(is_count) or ("per" not in words and any(check(name) for check in checks))


def is_measured_by(key: str, endpoints: Sequence[str]) -> bool:
    """Whether one of these endpoints or metrics measures the metric `key`."""
    return any(is_logged(name, [key]) for name in endpoints)

"""The words by which people name things in files and folders."""

import re
from collections.abc import Iterable
from functools import lru_cache

from minrl.analysis.measures.headlines import MetricCategory, classify_metric
from minrl.analysis.measures.metric_aliases import split_into_word_set

WORD_START, WORD_END = r"(?<![^\W_])", r"(?![^\W_])"  # of a word in a name, in which _ is a separator
VARIANT_COLUMNS = ("variant", "algorithm", "algo", "method", "loss_type", "adv_estimator", "advantage_estimator")
TRAINING_SEED_COLUMNS = ("train_seed", "training_seed")  # next to these, another seed is that of an evaluation
SEED_COLUMNS = ("seed", "random_seed", *TRAINING_SEED_COLUMNS)
# In order of preference. W&B's own `_step` counts calls of `log`, and a training step may have several.
STEP_COLUMNS = ("step", "global_step", "train/global_step", "training/global_step", "_step", "steps", "iteration")

TRAINING_WORDS = frozenset(("train", "training"))
HELD_OUT_WORDS = frozenset(("eval", "evals", "evaluation", "val", "valid", "validation", "test", "dev", "heldout"))
SPLIT_WORDS = TRAINING_WORDS | HELD_OUT_WORDS
FINAL_WORDS = frozenset(("final", "last", "latest", "end"))
# Words that describe the content of a file, and do not name its run.
GENERIC_WORDS = frozenset((
    *SPLIT_WORDS, "evaluations", "metrics", "metric", "log", "logs", "logging", "result", "results", "summary",
    "history", "stats", "scores", "data", "output", "outputs", "records", "completions", "generations", "predictions",
    "preds", "responses", "rollouts", "samples", "details", "per", "problem", "trainer", "state", "progress", "curve",
    "curves", "trajectory", "summaries", "rollout", "runs", "report", "checkpoints",
))  # fmt: skip
UNTRAINED_WORDS = frozenset(("base", "untrained", "pretrained", "zeroshot", "initial", "init", "before", "original"))
BASELINE_WORDS = UNTRAINED_WORDS | {"baseline"}
METHOD_WORDS = frozenset((
    *BASELINE_WORDS, "vanilla", "control", "ours", "sft", "rl", "rlvr", "rlhf", "dpo", "ppo", "rloo", "raft",
    "raftpp", "reinforce", "remax", "kto", "orpo", "simpo", "trained", "finetuned", "tuned", "after",
))  # fmt: skip
_POLICY_OPTIMIZATION = re.compile(r"\w*(grpo|dapo|gspo|cispo|vapo|gmpo|sapo)\w*")

BENCHMARK_NAME = re.compile(
    WORD_START + r"(gsm[-_]?8k|gsm[-_]?(?:plus|hard)|(?:hendrycks|minerva)[-_ ]?math|math(?:[-_ ]?500)?|minerva"
    r"|olympiad(?:[-_ ]?bench)?|(?:aime|amc|hmmt)(?:[-_ ']{0,2}(?:20)?2\d)?|gpqa(?:[-_ ]?diamond)?|mmlu(?:[-_ ]?pro)?"
    r"|human[-_]?eval(?:\+|[-_]?plus)?|mbpp(?:\+|[-_]?plus)?|livecodebench|lcb|svamp|asdiv|mawps|multiarith|aqua|bbh"
    r"|arc[-_ ]?(?:challenge|easy|c|e)|hellaswag|winogrande|truthfulqa|ifeval|countdown|sudoku|hotpotqa|triviaqa"
    r"|musique|bamboogle|2wiki|popqa|nq|strategyqa|commonsenseqa|csqa|spider|bird|mathvista|mathverse|mgsm)" + WORD_END,
    re.IGNORECASE,
)
SETTING_NAME = re.compile(
    r"(^|[./])(lr|learning_rate|beta|epsilon|temperature|top_p|num_generations|weight_decay|\w*batch_size|\w*_coef\w*"
    r"|(?<!/)max_\w+|num_\w*epochs|\w*seed|lambda|alpha|group_size|lora_\w+)$"
    r"|^(\w*config\w*|cfg|args|params|parameters|hparams|hyperparam\w*|settings|meta|metadata)[./]",
    re.IGNORECASE,
)
# What may stand next to a benchmark's name, if the column is the accuracy of one response: ``5-shot``, ``avg@32``.
_ONE_TRY_WORDS = re.compile(
    WORD_START + r"((\d+|zero|one|few)[-_ ]?shots?|(avg|average|mean)[-_ ]?(@|at)[-_ ]?\d+|pass[-_ ]?(@|at)?[-_ ]?1"
    r"|acc|accuracy|em|exact[-_ ]?match|cot|greedy|eval|test|val|pct|percent)" + WORD_END,
    re.IGNORECASE,
)
# A hash or a UUID, whose letters may spell ``acc`` by chance.
_HASH = re.compile(r"(?=.*\d[a-f])[\da-f]{7,}|[\da-f]{16,}|[\da-f]{8}(-[\da-f]{4,12}){4}", re.IGNORECASE)
_METRIC_WORDS = frozenset((
    "acc", "accuracy", "reward", "rewards", "score", "scores", "loss", "losses", "kl", "entropy", "length", "len",
    "tokens", "pass", "rate", "correct", "em", "f1", "norm", "mean", "avg", "std", "value", "time", "pct", "count",
))  # fmt: skip
METRIC_WORD = re.compile(f"{WORD_START}(?:{'|'.join(sorted(_METRIC_WORDS | SPLIT_WORDS))}){WORD_END}", re.IGNORECASE)


def split_words(name: str) -> list[str]:
    """The words and numbers of a name in lower case. ``1e-5``, ``0.1`` and ``raft++`` stay whole."""
    text = re.sub(r"zero[-_ ]shot", "zeroshot", name.lower())
    return re.findall(r"(?:\de-(?=\d)|(?<=\d)\.(?=\d)|-(?=0\.\d)|[^\W_]|[+<>])+", text)


def has_word(name: str, words: frozenset[str]) -> bool:
    return not words.isdisjoint(split_words(name))


def join_with_slashes(*parts: str | None) -> str:
    """Joins the parts that are not empty with ``/``."""
    return "/".join(filter(None, parts))


@lru_cache(10_000)
def is_method_name(name: str) -> bool:
    """Whether a name has a word for a training method or for the untrained model."""
    return any(word in METHOD_WORDS or _POLICY_OPTIMIZATION.fullmatch(word) for word in split_words(name))


def is_status_column(name: str) -> bool:
    """Whether a column or parameter records how a run has ended."""
    return split_words(name)[-1:] in (["state"], ["status"], ["outcome"]) or name.lower() in (
        "stop_reason",
        "exit_reason",
    )


def is_metric_word(word: str) -> bool:
    """Whether a single word belongs to the name of a metric."""
    return word.lower().partition("@")[0] in _METRIC_WORDS


@lru_cache(10_000)
def is_metric_name(name: str) -> bool:
    """Whether a name is that of a metric."""
    return not _HASH.fullmatch(name) and (any(map(is_metric_word, split_words(name))) or is_result_metric(name))


def is_result_metric(name: str) -> bool:
    """Whether a metric is an accuracy or a reward, or is named after a benchmark."""
    return get_metric_priority(name) < MetricCategory.unknown


def is_accuracy_metric(name: str) -> bool:
    return get_metric_priority(name) <= MetricCategory.held_out_accuracy


def is_named_in_percent(name: str) -> bool:
    return "%" in name or bool(split_into_word_set(name) & {"pct", "percent"})


def split_benchmark_name(name: str) -> tuple[str, str] | None:
    """The well-known benchmark in a name such as ``eval/aime24/pass@1``, and the rest; None if it has none."""
    if (match := BENCHMARK_NAME.search(name)) is None:
        return None
    return match[0], re.sub(r"^[\W_]+|[\W_]+$", "", name[: match.start()] + name[match.end() :])


def is_one_try_accuracy(metric: str) -> bool:
    """Whether a benchmark's metric is the accuracy of one response: ``acc``, ``avg@32``, ``5-shot``, or no name."""
    return not re.search(r"[^\W_]", _ONE_TRY_WORDS.sub("", metric))


def is_benchmark_accuracy(name: str) -> bool:
    """Whether it is a benchmark's name, perhaps with how it was evaluated: ``GSM8K (5-shot)``."""
    return (parts := split_benchmark_name(name)) is not None and is_one_try_accuracy(parts[1])


@lru_cache(10_000)
def get_metric_priority(name: str) -> MetricCategory:
    """The `classify_metric` of a metric; lower is a better main result.

    A benchmark's name alone counts as its accuracy.
    """
    if name.lower() in ("overall", "average"):
        return MetricCategory.held_out_reward
    return MetricCategory.held_out_accuracy if BENCHMARK_NAME.fullmatch(name) else classify_metric(name)


def are_split_names(values: Iterable[str]) -> bool:
    """Whether these values of a column name training and evaluation."""
    word_sets = [set(split_words(value)) for value in values]
    return any(words & HELD_OUT_WORDS for words in word_sets) and any(
        not words & HELD_OUT_WORDS or len(words) == 1 for words in word_sets
    )

"""Recognises other tools' settings that describe an evaluation, by their names. They can only prevent a test."""

from __future__ import annotations

import re
from functools import lru_cache

from minrl.analysis.measures.metric_words import words_of

# Such a setting has a word of the first two sets, and none of the third.
OF_PROBLEMS = {
    "dataset",
    "benchmark",
    "split",
    "subset",
    "limit",
    "problems",
    "questions",
    "difficulty",
    "testset",
    "source",
}
_OF_MEASURE = {
    "eval",
    "evaluation",
    "val",
    "validation",
    "test",
    "heldout",
    "judge",
    "grader",
    "scorer",
    "accuracy",
    "shot",
    "shots",
    "fewshot",
    "metric",
    "unit",
    "units",
    "checkpoint",
    "ckpt",
    "decoding",
}
_WITHOUT_EFFECT = {
    "sft",
    "base",
    "ref",
    "output",
    "out",
    "dir",
    "results",
    "run",
    "date",
    "timestamp",
    "train",
    "training",
    "step",
    "steps",
    "every",
    "freq",
    "frequency",
    "interval",
    "strategy",
    "delay",
    "batch",
    "workers",
    "save",
    "log",
    "logging",
    "resume",
    "init",
    "best",
    "do",
    "before",
    "on",
    "gpu",
    "gpus",
    "time",
    "seed",
}
_NUMBER = re.compile(
    r"(.*[/.])?((eval_)?((n|num|k)_?)?(few_?)?shots?|(eval|val|test)_(temp|temperature|top_p|k|max_\w+)"
    r"|(pass_|maj_)?k|best_of(_n)?|(n|num)_votes|limit)",
    re.IGNORECASE,
)
_LENGTH = re.compile(
    r"((total|num|n|train|training|trained)_)*(steps|epochs?|updates|iterations)(_(completed|done|trained))?|(last|final)_step",
    re.IGNORECASE,
)
_COUNT = re.compile(
    r"(.*[/.])?((eval|val|test)_)?(n|total|size|problems|questions|examples|answered|evaluated"
    r"|(n|num|nb|number_of|total)_?(problems|questions|examples|items|tasks|instances|answered|evaluated|eval\w*|test\w*|val)"
    r"|(?<=eval_|test_)(n_|num_)?samples)",
    re.IGNORECASE,
)
_SAMPLING = re.compile(r"(.*[/.])?((gen|generation|sampling)_)?(temp|temperature|top_[pk]|do_sample)", re.IGNORECASE)
_LIMIT = re.compile(
    r"(.*[/.])?(max_(new_|gen_|output_)?tok(en)?s|max_(response|completion|gen)_len(gth)?|generate_max_len)",
    re.IGNORECASE,
)
_MODEL = re.compile(
    r"(.*[/.])?(model|pretrained|peft|(model|lora)[._](path|dir|name_or_path)|(checkpoint|ckpt|adapter)(_?(path|dir))?)",
    re.IGNORECASE,
)


@lru_cache(10_000)
def sets_sampling(name: str) -> bool:
    """Whether a setting is one of sampling. The name does not show whether it is for training or for evaluations."""
    return _SAMPLING.fullmatch(name) is not None


@lru_cache(10_000)
def limits_length(name: str) -> bool:
    """Whether a setting limits the length of responses. Trainers use one limit for training and evaluations."""
    return _LIMIT.fullmatch(name) is not None


@lru_cache(10_000)
def names_model(name: str) -> bool:
    """Whether a setting names a model: the base model in a training log, the trained one in an evaluation."""
    return _MODEL.fullmatch(name) is not None


@lru_cache(10_000)
def is_part_of_score(name: str) -> bool:
    """Whether a study keeps this setting for each run, to show what its scores have measured."""
    return describes_evaluation(name) or sets_sampling(name) or limits_length(name) or names_model(name)


@lru_cache(10_000)
def describes_evaluation(name: str) -> bool:
    """Whether a setting may change what a score means."""
    words = words_of(name)
    words -= {"source"} if "data" not in words else set()  # ``source_file`` names the run's own outputs
    return bool(words & (OF_PROBLEMS | _OF_MEASURE)) and not words & _WITHOUT_EFFECT


@lru_cache(10_000)
def counts_problems(name: str) -> bool:
    """Whether a column of numbers is the number of evaluated problems."""
    return _COUNT.fullmatch(name) is not None


@lru_cache(10_000)
def sets_evaluation(name: str) -> bool:
    """Whether a column of numbers is a setting of the evaluation, such as the number of examples in its prompt."""
    return _NUMBER.fullmatch(name) is not None


@lru_cache(10_000)
def counts_training(name: str) -> bool:
    """Whether a setting or a column of numbers is the length of training."""
    return _LENGTH.fullmatch(name) is not None

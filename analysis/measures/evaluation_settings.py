"""Recognises other tools' settings that describe an evaluation, by their names. They can only prevent a test."""

import re
from functools import lru_cache

from minrl.analysis.measures.metric_aliases import split_into_word_set

# The readers of evaluation tools record the training run whose model was evaluated: its path without the step.
EVALUATED_MODEL = "evaluated_model_path"
# Such a setting has a word of the first two sets, and none of the third.
PROBLEM_SET_WORDS = frozenset(
    {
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
)
_EVALUATION_WORDS = {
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
_IRRELEVANT_WORDS = {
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
_NUMERIC_EVAL_SETTING = re.compile(
    r"(.*[/.])?((eval_)?((n|num|k)_?)?(few_?)?shots?|(eval|val|test)_(temp|temperature|top_p|k|max_\w+)"
    r"|(temp|temperature|top_p)_(eval|val|test)|(pass_|maj_)?k|best_of(_n)?|((n|num)_)?votes|limit)",
    re.IGNORECASE,
)
_STATED_EVALUATION = re.compile(r".*val_kwargs[./].+|(eval|evaluated|test|tested)_on")  # the first is verl's
_TRAINING_LENGTH = re.compile(
    r"((total|num|n|train|training|trained|rl)_)*(steps|epochs?|updates|iterations)(_(completed|done|trained))?"
    r"|(last|final|train|training)_step|(checkpoint|ckpt)_(step|epoch|iter|iteration)s?",
    re.IGNORECASE,
)
_PROBLEM_COUNT = re.compile(
    r"(.*[/.])?(?!.*_(passed|correct|solved|acc|accuracy)$)((eval|val|test)_)?(n|total|size|problems|questions|examples|answered|evaluated"
    r"|(n|num|nb|total)_?(problems|questions|examples|items|tasks|instances|answered|evaluated|eval\w*|test\w*|val)"
    r"|(?<=eval_|test_)(n_|num_)?samples|(n|num)_samples)",
    re.IGNORECASE,
)
_SAMPLING_SETTING = re.compile(
    r"(.*[/.])?((gen|generation|sampling)_)?(temp|temperature|top_[pk]|do_sample|(enable_)?thinking)", re.IGNORECASE
)
_LENGTH_LIMIT = re.compile(
    r"(.*[/.])?(max_(new_|gen_|output_)?tok(en)?s|max_(response|completion|gen)_len(gth)?|generate_max_len)"
    r"|max_len(gth)?",
    re.IGNORECASE,
)
_DATA_FILE = re.compile(r"(.*[/.])?data(_?(paths?|files?|names?))?", re.IGNORECASE)
_MODEL_SETTING = re.compile(
    r"(.*[/.])?(model|pretrained|peft|(model|lora)[._](path|dir|name_or_path)|(checkpoint|ckpt|adapter)(_?(path|dir))?)",
    re.IGNORECASE,
)


def _matches_words(pattern: re.Pattern[str], name: str) -> bool:
    """Whether the name fits, however its words are written: ``n-shot``, ``nShot`` and ``# shot`` are ``n_shot``."""
    text = "temperature" if name == "T" else re.sub(r"(?<=[a-z])(?=[A-Z])", " ", name).lower()
    text = re.sub(r"#( ?of )?|(?<![a-z])(number|num|no)\.?[ _]of[ _]", "n ", text)
    words = re.split(r"(?:[\s_()-]|\.(?!\w))+", text)  # a dot between words separates the sections of a configuration
    return pattern.fullmatch("_".join(filter(None, words))) is not None


@lru_cache(10_000)
def is_sampling_setting(name: str) -> bool:
    """Whether a setting is one of sampling. The name does not show whether it is for training or for evaluations."""
    return _matches_words(_SAMPLING_SETTING, name)


@lru_cache(10_000)
def is_length_limit(name: str) -> bool:
    """Whether a setting limits the length of responses. Trainers use one limit for training and evaluations."""
    return _matches_words(_LENGTH_LIMIT, name)


@lru_cache(10_000)
def is_model_setting(name: str) -> bool:
    """Whether a setting names a model: the base model in a training log, the trained one in an evaluation."""
    return _matches_words(_MODEL_SETTING, name)


@lru_cache(10_000)
def is_data_file(name: str) -> bool:
    """Whether a setting names data: that of training in a training log, the problems in an evaluation."""
    return _matches_words(_DATA_FILE, name) and not split_into_word_set(name) & {"train", "training"}


@lru_cache(10_000)
def may_affect_score(name: str) -> bool:
    """Whether a study keeps this setting for each run, to show what its scores have measured."""
    checks = (is_evaluation_setting, is_sampling_setting, is_length_limit, is_model_setting, is_data_file)
    return name == EVALUATED_MODEL or any(check(name) for check in checks)


@lru_cache(10_000)
def is_evaluation_setting(name: str) -> bool:
    """Whether a setting may change what a score means."""
    if _matches_words(_STATED_EVALUATION, name):
        return True
    words = split_into_word_set(name)
    words -= {"source"} if "data" not in words else set()  # ``source_file`` names the run's own outputs
    return bool(words & (PROBLEM_SET_WORDS | _EVALUATION_WORDS)) and not words & _IRRELEVANT_WORDS


@lru_cache(10_000)
def is_problem_count(name: str) -> bool:
    """Whether a column of numbers is the number of evaluated problems."""
    return _matches_words(_PROBLEM_COUNT, name)


@lru_cache(10_000)
def is_numeric_eval_setting(name: str) -> bool:
    """Whether a column of numbers is a setting of the evaluation, such as the number of examples in its prompt."""
    return _matches_words(_NUMERIC_EVAL_SETTING, name)


@lru_cache(10_000)
def is_training_length(name: str) -> bool:
    """Whether a setting or a column of numbers is the length of training."""
    return _matches_words(_TRAINING_LENGTH, name)

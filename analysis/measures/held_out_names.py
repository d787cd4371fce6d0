"""The names under which other trainers log held-out results."""

import re

TEST_SCORE = re.compile(r"val/test_score/(?P<set>.+)")  # verl until 0.3: the mean reward
CORE_REWARD = re.compile(r"val-core/(?P<set>.+)/reward/mean(?:@|_at_)(?P<k>\d+)")  # verl, if there is no `acc`
VERL_ACC = re.compile(r"val-(?:core|aux)/(?P<set>.+)/acc/mean(?:@|_at_)(?P<k>\d+)")
PASS1 = re.compile(r"(?:eval/)?eval_(?P<set>.+)_pass1")  # OpenRLHF: the mean reward
HELD_OUT_PATTERNS = (  # the held-out set, and the number of responses per problem
    VERL_ACC,
    CORE_REWARD,
    TEST_SCORE,
    re.compile(r"eval[/_](?:(?P<set>.+)_)?rewards/(?:accuracy_reward|MathAccuracy)(?:/mean)?"),  # TRL, ms-swift
    re.compile(r"test/env/all/correct"),  # tinker-cookbook
    PASS1,
    re.compile(r"eval/(?P<set>[^/]+)/(?:effective/[^/]+/)?avg(?:@|_at_)(?P<k>\d+)"),  # prime-rl
    re.compile(r"(?:(?:eval|val|test|held_?out)[/_])?acc(?:uracy)?", re.IGNORECASE),  # a table or a script
)


def find_held_out_set(metric: str) -> str:
    """The held-out set in another tool's name of a metric, such as ``gsm8k``; "" if it names none."""
    match = next(filter(None, (pattern.fullmatch(metric) for pattern in HELD_OUT_PATTERNS)), None)
    return (match.groupdict().get("set") or "") if match else ""

"""A reward function in TRL's form: the right number, with a small bonus for a short response."""

import re


def right(completions, answer, **kwargs):
    last_numbers = [re.findall(r"\d+", text)[-1:] for text in completions]
    return [found == [expected] for found, expected in zip(last_numbers, answer, strict=True)]


def short(completion_ids, **kwargs):
    return [len(tokens) < 20 for tokens in completion_ids]


REWARDS = [right, short]

"""Names the share of "correct" responses in runs where minrl had to guess which scores of a reward are correct.

Such runs log `keys.GUESSED_VERDICTS`. Only the default threshold is a guess, so the name is always the same.
"""

from __future__ import annotations

import re
from collections.abc import Collection

from minrl.core import keys

GUESSED_KEYS = (
    keys.REWARD_GUESSED_VERDICTS,
    *(make_key(keys.VAL_ALL, keys.GUESSED_VERDICTS) for make_key in (keys.val_key, keys.final_key, keys.averaged_key)),
)
GUESSED_NAME = "score of at least 1"
GUESSED_HEADING = "score >= 1"  # for narrow columns
GUESSED_NOTE = f"a response counts as correct with a {GUESSED_NAME}, which may not mean a right answer"
GUESSED_ADVICE = (
    "Set task.correct_from to the lowest score of a right answer. "
    "With several rewards, also set task.correct_by to the one that checks the answer"
)
GUESSED_WARNING = f"{GUESSED_NOTE}. {GUESSED_ADVICE}"
_ACCURACY_WORD = re.compile(r"(?<![\w/])[Aa]ccuracy(?![\w/])")  # not within the name of a metric


def has_guessed_verdicts(logged: Collection[str]) -> bool:
    return any(key in logged for key in GUESSED_KEYS)


def rename_accuracy(label: str, logged: Collection[str], name: str = GUESSED_NAME) -> str:
    """Replaces the word "accuracy" in one of minrl's labels, if runs with these metrics have guessed verdicts."""
    if not has_guessed_verdicts(logged):
        return label
    return _ACCURACY_WORD.sub(lambda match: name.capitalize() if match[0].istitle() else name, label)

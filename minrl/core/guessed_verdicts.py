"""Recognises runs whose reward has no rule for "correct", so that their verdicts are a guess.

Such runs log `keys.GUESSED_VERDICTS`. Their result is the mean score (`minrl.core.run_score`).
"""

from collections.abc import Collection

from minrl.core import keys

GUESSED_KEYS = (
    keys.REWARD_GUESSED_VERDICTS,
    *(make_key(keys.VAL_ALL, keys.GUESSED_VERDICTS) for make_key in (keys.val_key, keys.final_key, keys.averaged_key)),
)
GUESSED_NOTE = "a response counts as correct with a score of at least 1, which may not mean a right answer"
MEAN_SCORE_NOTE = (
    'the result is the mean score, because no rule defines "correct": for an accuracy, set task.correct_from'
)


def has_guessed_verdicts(logged: Collection[str]) -> bool:
    return any(key in logged for key in GUESSED_KEYS)

"""A checker that misbehaves as its answer tells it to: what a library does to a hostile answer, without the library."""

import os
import time
from collections.abc import Sequence
from pathlib import Path

import minrl.trainer.rewards.answers.worker as worker

KEPT: list[bytearray] = []


def check(reference: Sequence[str], answer: str | None) -> str:
    if tuple(reference) == worker.SELF_TEST_REFERENCE:  # whether it works at all, asked at the start
        return "correct" if answer == worker.EQUAL else "wrong"
    if answer == "sleep":
        time.sleep(3600)
    while answer == "work":
        pass
    if answer == "die":
        os._exit(1)
    while answer == "eat":
        KEPT.append(bytearray(2**27))
    if answer is not None and answer.startswith("write "):
        Path(answer.removeprefix("write ")).write_text("taken for code")
    if answer == "recur":
        raise RecursionError
    return "correct" if answer == reference[0] + ".0" else "wrong"


if __name__ == "__main__":
    worker.main(check)

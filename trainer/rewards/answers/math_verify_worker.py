r"""Math-Verify alone as the answer checker, for scores that match those of other tools.

`trainer.rewards.answers.pool` starts this instead of `trainer.rewards.answers.worker`. Math-Verify parses the reference
and the answer, each in a box, with its default settings. The expected kind of answer, units and the tolerance do not
count.
"""

import sys
from collections.abc import Sequence
from pathlib import Path

sys.path.append(str(Path(__file__).absolute().parents[4]))


def check_with_math_verify(reference: Sequence[str], answer: str | None) -> str:
    """The verdict's name, as `trainer.rewards.answers.worker.check_answer` gives it."""
    from math_verify import parse, verify  # here, because the worker reports it if the package is missing

    # Its own limits use wall-clock time, so a busy machine would grade differently from an idle one.
    parsed_reference = parse(rf"\boxed{{{reference[0]}}}", parsing_timeout=None)
    if answer is None:
        return "correct" if parsed_reference else "unparsable"
    parsed_answer = parse(rf"\boxed{{{answer}}}", parsing_timeout=None)
    if not parsed_answer:
        return "unparsable"
    return "correct" if verify(parsed_reference, parsed_answer, timeout_seconds=None) else "wrong"


if __name__ == "__main__":
    from minrl.trainer.rewards.answers.worker import main

    main(check_with_math_verify)

r"""The script of the process that compares answers with references. `trainer.rewards.answers.pool` starts and ends it.

It imports only other files of this package, so it starts as fast as SymPy. For each line ``[[<text>, <expects>,
<tolerance>], <answer>]`` it writes the verdict. An answer of null asks whether the reference itself can be used:
``correct`` or ``unparsable``. A third value names another function to call: "try_quickly" or "tests_of".
`trainer.rewards.answers.guard` enforces the limits.
"""

from __future__ import annotations

import json
import sys
from collections.abc import Callable, Sequence
from pathlib import Path

PI = (r"\frac{\pi}{2}", "expression", "")
EQUAL, UNEQUAL = r"\frac{2\pi}{\lfloor 4 \rfloor}", r"\frac{2\pi}{\lfloor 6 \rfloor}"  # `common_latex` reads no floors
ROOT = str(Path(__file__).absolute().parents[4])

Check = Callable[[Sequence[str], str | None], str]


def check(reference: Sequence[str], answer: str | None, function: str | None = None) -> str:
    """The name of the verdict. For an answer of None, whether the reference can be used: correct or unparsable."""
    # Imported here, so that `main` can report a missing or broken Math-Verify.
    from minrl.trainer.rewards.answers import Expects, Reference
    from minrl.trainer.rewards.answers.checker import can_judge, judge, try_quickly
    from minrl.trainer.rewards.answers.forms import tests_of

    text, expects, tolerance = reference
    expected = Reference(text, Expects(expects), tolerance)
    if function == "tests_of":
        return json.dumps(tests_of(expected))
    if function == "try_quickly":
        return str(try_quickly(expected))
    if answer is None:
        return "correct" if can_judge(expected) else "unparsable"
    return str(judge(expected, answer))


def main(check: Check = check) -> None:
    """Serves requests with `check`, which `math_verify_worker` and tests replace."""
    sys.path.append(ROOT)  # last, because the project's folder must not hide other packages
    from minrl.trainer.rewards.answers.guard import seal, serve  # here, because it can be found only now

    def handle_request(line: str) -> str:
        return check(*json.loads(line))

    def find_startup_error() -> str | None:
        """Why no answer can be checked, or None. If all is well, it also forbids side effects."""
        if check(PI, EQUAL) == "correct" and check(PI, UNEQUAL) == "wrong":
            seal()
            return None
        # if the parser does not match its runtime, everything fails, and all rewards would be 0
        return "it does not find 2 pi/4 equal to pi/2; install it again with its extra antlr4_9_3"

    serve(handle_request, find_startup_error, over_limit_reply="unparsable")


if __name__ == "__main__":
    main()

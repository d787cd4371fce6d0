r"""The script of the process that compares answers with references. `trainer.rewards.answers.pool` starts and ends it.

It imports only other files of this package, so it starts as fast as SymPy. For each line ``[[<text>, <expects>,
<tolerance>], <answer>]`` it writes the verdict. An answer of null asks whether the reference itself can be used:
``correct`` or ``unparsable``. A third value names another function to call: "try_quickly" or "tests_of".
`trainer.rewards.answers.guard` enforces the limits.
"""

import json
import sys
from collections.abc import Callable, Sequence
from pathlib import Path

SELF_TEST_REFERENCE = (r"\frac{\pi}{2}", "expression", "")
EQUAL, UNEQUAL = r"\frac{2\pi}{\lfloor 4 \rfloor}", r"\frac{2\pi}{\lfloor 6 \rfloor}"  # `common_latex` reads no floors
ROOT = str(Path(__file__).absolute().parents[4])

CheckFunction = Callable[[Sequence[str], str | None], str]


def check_answer(reference: Sequence[str], answer: str | None, function: str | None = None) -> str:
    """The name of the verdict. For an answer of None, whether the reference can be used: correct or unparsable."""
    # Imported here, so that `main` can report a missing or broken Math-Verify.
    from minrl.trainer.rewards.answers import Expects, Reference
    from minrl.trainer.rewards.answers.checker import grade_answer, is_gradable_reference, quick_check_reference
    from minrl.trainer.rewards.answers.forms import make_test_answers

    text, expects, tolerance = reference
    expected = Reference(text, Expects(expects), tolerance)
    if function == "tests_of":
        return json.dumps(make_test_answers(expected))
    if function == "try_quickly":
        return str(quick_check_reference(expected))
    if answer is None:
        return "correct" if is_gradable_reference(expected) else "unparsable"
    return str(grade_answer(expected, answer))


def main(check: CheckFunction = check_answer) -> None:
    """Serves requests with `check`, which `math_verify_worker` and tests replace."""
    sys.path.append(ROOT)  # last, because the project's folder must not hide other packages
    from minrl.trainer.rewards.answers.guard import (  # here, because it can be found only now
        forbid_side_effects,
        serve_requests,
    )

    def handle_request(line: str) -> str:
        return check(*json.loads(line))

    def find_startup_error() -> str | None:
        """Why no answer can be checked, or None. If all is well, it also forbids side effects."""
        if check(SELF_TEST_REFERENCE, EQUAL) == "correct" and check(SELF_TEST_REFERENCE, UNEQUAL) == "wrong":
            forbid_side_effects()
            return None
        # if the parser does not match its runtime, everything fails, and all rewards would be 0
        return "it does not find 2 pi/4 equal to pi/2; install it again with its extra antlr4_9_3"

    serve_requests(handle_request, find_startup_error, over_limit_reply="unparsable")


if __name__ == "__main__":
    main()

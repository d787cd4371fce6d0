"""Compares mathematical answers in processes that can be killed. If a process dies, its answer gets `timed_out`."""

import importlib.util
import json
from collections.abc import Sequence
from pathlib import Path
from types import TracebackType
from typing import Self

from minrl.core.errors import MissingError
from minrl.core.installation import format_install_command
from minrl.core.rollout import Verdict
from minrl.trainer.rewards.answers import Reference
from minrl.trainer.rewards.answers.boxed import MAX_ANSWER_CHARACTERS
from minrl.trainer.rewards.answers.processes import GraderProcessPool, WorkerScript

CHECKER_SCRIPT = Path(__file__).with_name("worker.py")
MATH_VERIFY_SCRIPT = Path(__file__).with_name("math_verify_worker.py")

ReferenceAndAnswer = tuple[Reference, str | None]  # an answer of None asks whether the reference itself can be used


class CheckerPool:
    """The answer checker in up to `processes` processes, which start when needed.

    Use `close` or a `with` block to end them. The limits apply to each check, and time is processor time. Raises
    `WorkerError` if a process does not start.
    """

    def __init__(
        self,
        processes: int = 2,
        time_limit_s: float = 3.0,
        memory_limit_gib: float = 2.0,
        worker: Path = CHECKER_SCRIPT,
    ) -> None:
        """`worker` is the script of a checker with the same protocol as `trainer.rewards.answers.worker`."""
        self._pool = GraderProcessPool(
            WorkerScript(worker, needs="Math-Verify"), processes, time_limit_s, memory_limit_gib
        )

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, tb: TracebackType | None) -> None:
        self.close()

    def check(self, pairs: Sequence[ReferenceAndAnswer]) -> list[Verdict]:
        """The verdict on each (reference, answer), in order. An answer equal to the reference needs no process.

        An answer of None asks whether the reference itself can be used: correct or unparsable. Answers of more than
        `MAX_ANSWER_CHARACTERS` are unparsable.
        """
        verdicts = {pair: Verdict.unparsable for pair in pairs if pair[1] and len(pair[1]) > MAX_ANSWER_CHARACTERS}
        verdicts |= {pair: Verdict.correct for pair in pairs if pair[0].text == pair[1]}
        pending = [pair for pair in dict.fromkeys(pairs) if pair not in verdicts]
        replies = self._pool.run_requests([_encode_request(*pair) for pair in pending])
        verdicts |= {
            pair: Verdict.timed_out if reply is None else Verdict(reply)
            for pair, reply in zip(pending, replies, strict=True)
        }
        return [verdicts[pair] for pair in pairs]

    def quick_check_references(self, references: Sequence[Reference]) -> list[Verdict]:
        """Tests each reference with the fast parser. The verdict is timed_out if it needs the slow one."""
        replies = self._pool.run_requests([_encode_request(reference, None, "try_quickly") for reference in references])
        return [Verdict.timed_out if reply is None else Verdict(reply) for reply in replies]

    def make_test_answers(self, references: Sequence[Reference]) -> list[list[tuple[str, bool]] | None]:
        """Builds (answer, is correct) pairs for each reference; None if that fails or exceeds a limit."""
        tests: list[list[tuple[str, bool]] | None] = []
        for reply in self._pool.run_requests(
            [_encode_request(reference, None, "tests_of") for reference in references]
        ):
            if reply is None or reply == Verdict.unparsable:
                tests.append(None)
            else:
                tests.append([(text, is_right) for text, is_right in json.loads(reply)])
        return tests

    def close(self) -> None:
        self._pool.close()


def _encode_request(reference: Reference, answer: str | None, *function: str) -> str:
    return json.dumps(((reference.text, reference.expects, reference.tolerance), answer, *function))


def require_math_verify() -> None:
    """Raises `MissingError` if Math-Verify is not installed; imports nothing."""
    if importlib.util.find_spec("math_verify") is None:
        raise MissingError(
            "checking mathematical answers needs Math-Verify, which is not installed: "
            f"{format_install_command('math-verify[antlr4_9_3]')}"
        )

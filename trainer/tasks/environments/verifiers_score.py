"""The script that scores replies with a `verifiers` environment. `trainer.tasks.environments.verifiers_env` uses it.

The variable named by `ASKED` has the environment, as JSON. For each line ``[<set>, <the task's data>, <reply>]`` it
writes ``{"score": <number>}``, ``{"raised": <error>}`` if a reward raises, ``{"network": <host>}`` if one needs the
network, or ``{"beyond": true}`` if it exceeds a limit. `trainer.answers.guard` enforces the limits. The trainer and
verifiers are imported after `main` has set the path.
"""

from __future__ import annotations

import asyncio
import json
import os
import sys
from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from minrl.trainer.tasks.environments.verifiers_plugin import Environment

ROOT = str(Path(__file__).absolute().parents[4])
ASKED = "MINRL_VERIFIERS"


def main() -> None:
    sys.path.append(ROOT)  # last, because the project's folder must not hide other packages
    from minrl.trainer.answers.guard import serve  # here, because they can be found only now
    from minrl.trainer.custom_code import make_importable

    make_importable()

    found: list[Environment] = []

    def fault() -> str | None:
        from minrl.trainer.tasks.environments.verifiers_plugin import RefusedError, find_environment

        asked = json.loads(os.environ[ASKED])
        try:
            found.extend(find_environment(asked["environment"], each["arguments"]) for each in asked["sets"])
        except RefusedError as error:
            return f"it {error}"
        return None

    def answer(line: str) -> str:
        from minrl.trainer.tasks.environments.verifiers_plugin import offline, one_line, score

        number, data, reply = json.loads(line)
        with offline() as reached:
            try:
                said: dict[str, object] = {"score": asyncio.run(score(found[number], data, reply))}
            except Exception as error:
                if isinstance(error.__cause__, MemoryError | RecursionError):  # verifiers wraps all errors of rewards
                    raise error.__cause__ from error
                said = {"raised": one_line(error)}
        return json.dumps({"network": reached[0]} if reached else said)

    serve(answer, fault, beyond=json.dumps({"beyond": True}))


if __name__ == "__main__":
    main()

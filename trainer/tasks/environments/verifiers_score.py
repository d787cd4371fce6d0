"""The script that scores replies with a `verifiers` environment. `trainer.tasks.environments.verifiers_env` uses it.

The variable named by `REQUEST_ENV_VAR` has the environment, as JSON. For each line ``[<set>, <the task's data>,
<reply>]`` it writes ``{"score": <number>}``, ``{"raised": <error>}`` if a reward raises, ``{"network": <host>}`` if one
needs the network, or ``{"beyond": true}`` if it exceeds a limit. `trainer.rewards.answers.guard` enforces the limits.

If multi-turn, the reply is ``{"turns": [...], "is_over": <truth>}`` (`verifiers_replay`). The answer then also has
the last ``turn``, with its reply or results, and the score is null while the episode continues. ``{"refused": <why>}``
rejects the environment. The trainer and verifiers are imported after `main` has set the path.
"""

from __future__ import annotations

import asyncio
import json
import os
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from minrl.trainer.tasks.environments.verifiers_plugin import VerifiersEnvironment
    from minrl.trainer.tasks.environments.verifiers_replay import EpisodeReplayer

ROOT = str(Path(__file__).absolute().parents[4])
REQUEST_ENV_VAR = "MINRL_VERIFIERS"


def main() -> None:
    sys.path.append(ROOT)  # last, because the project's folder must not hide other packages
    from minrl.trainer.custom_code.loading import add_code_folders_to_sys_path
    from minrl.trainer.rewards.answers.guard import serve_requests  # here, because they can be found only now

    sys.path.pop()  # in a checkout, ROOT would hide the user's `trainer` or `tools`
    add_code_folders_to_sys_path()

    environments: list[VerifiersEnvironment] = []
    replayers: list[EpisodeReplayer] = []
    runner = asyncio.Runner()  # tools may keep objects that belong to one event loop

    def find_startup_error() -> str | None:
        from minrl.trainer.tasks.environments.verifiers_plugin import RefusedError, find_environment

        request = json.loads(os.environ[REQUEST_ENV_VAR])
        try:
            environments.extend(
                find_environment(request["environment"], entry["arguments"]) for entry in request["sets"]
            )
            if environments[0].has_turns:
                from minrl.trainer.tasks.environments.verifiers_replay import EpisodeReplayer

                replayers.extend(map(EpisodeReplayer, environments))
            for replayer in replayers:
                runner.run(replayer.start())
        except RefusedError as error:
            return f"it {error}"
        return None

    async def score_or_replay(set_index: int, data: Any, reply: Any) -> dict[str, object]:
        from minrl.trainer.tasks.environments.verifiers_plugin import score_reply

        if not replayers:
            return {"score": await score_reply(environments[set_index], data, reply)}
        result = await replayers[set_index].play(data, reply["turns"], reply["is_over"])
        return {"score": result.score, "turn": reply["turns"][-1]}

    def handle_request(line: str) -> str:
        from minrl.trainer.tasks.environments.verifiers_plugin import RefusedError, block_network, format_error_line

        with block_network() as blocked_hosts:
            try:
                output = runner.run(score_or_replay(*json.loads(line)))
            except RefusedError as error:
                output = {"refused": str(error)}
            except MemoryError, RecursionError:
                raise
            except Exception as error:
                if isinstance(error.__cause__, MemoryError | RecursionError):  # verifiers wraps all errors of rewards
                    raise error.__cause__ from error
                output = {"raised": format_error_line(error)}
        return json.dumps({"network": blocked_hosts[0]} if blocked_hosts else output)

    serve_requests(handle_request, find_startup_error, over_limit_reply=json.dumps({"beyond": True}))


if __name__ == "__main__":
    main()

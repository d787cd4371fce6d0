"""Environments of the package `verifiers` (0.5, its v1 interface).

    task=verifiers task.params.environment=reverse-text task.params.heldout_problems=100

An environment has problems, and the score is the weighted sum of its rewards. Its code runs in separate processes: one
loads the rows, and others answer turns and score episodes, with limits on time and memory, and without the network.
`verifiers_plugin` rejects environments that need more. Nothing here imports verifiers.
"""

import importlib.util
import json
import math
import random
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import asdict, replace
from functools import cached_property
from importlib.metadata import Distribution, distributions
from pathlib import Path
from typing import Any

from minrl.core.errors import ConfigError, MissingError, did_you_mean
from minrl.core.installation import format_install_command
from minrl.core.rollout import CallError, Episode, Graded, PlayedTurn, Problem, ToolCall, Turn, Verdict
from minrl.core.seeds import derive_seed
from minrl.trainer.custom_code.loading import add_code_folders_to_sys_path, find_module_file
from minrl.trainer.rewards.answers.processes import GraderProcessPool, WorkerScript
from minrl.trainer.tasks.environments import DETERMINISTIC_ENV
from minrl.trainer.tasks.environments.verifiers_rows import (
    EnvironmentRow,
    RowRequest,
    ToolSchemas,
    load_environment_rows,
    load_environment_tools,
)
from minrl.trainer.tasks.environments.verifiers_score import REQUEST_ENV_VAR

SCORE_SCRIPT = Path(__file__).with_name("verifiers_score.py")
ANSWER_SLOT = "{answer}"
GRADE_KEY = "graded"  # in the state of an episode that the environment has ended


class VerifiersTask:
    """The problems of an environment. Held out are those of a second set of arguments, or some of the first."""

    PACKAGES = ("verifiers",)
    heldout_is_mixed = True

    def __init__(
        self,
        environment: str,
        arguments: Mapping[str, Any] | None = None,
        eval_arguments: Mapping[str, Any] | None = None,
        train_problems: int | None = None,
        heldout_problems: int | None = 256,
        chat: bool = True,
        threshold: float = 1.0,
        failed_score: float | None = None,
        demonstration: str = ANSWER_SLOT,
        time_limit_s: float = 5.0,
        memory_limit_gib: float = 4.0,
        processes: int = 2,
    ) -> None:
        """`environment` is the name of an installed environment, or a taskset class as ``module:Class``.

        - `arguments`: fields of the taskset's configuration
        - `eval_arguments`: changes to them for the held-out problems (``{split: test}``). Without it,
          `heldout_problems` of the environment's problems are held out, chosen with a fixed seed.
        - `train_problems`, `heldout_problems`: numbers of problems; None for all. Without `eval_arguments`, the second
          needs a number.
        - `chat`: whether prompts are messages for the model's chat template. Otherwise they are plain text, after any
          system text.
        - `threshold`: smallest score of a correct reply
        - `failed_score`: the score of a reply for which a reward raises; it counts as unparsable. Without it, the trial
          ends.
        - `demonstration`: the form of a right reply, with a place for the row's answer
        - `time_limit_s`: processor time to score a reply, or to play an episode up to a turn, in one of `processes`
          processes

        Raises `MissingError` for missing packages, and `ConfigError` for invalid parameters.
        """
        require_environment(environment)
        self._request = RowRequest(
            environment,
            _check_arguments("arguments", arguments or {}),
            None if eval_arguments is None else _check_arguments("eval_arguments", eval_arguments),
            _check_problem_count("train_problems", train_problems),
            _check_problem_count("heldout_problems", heldout_problems),
        )
        if eval_arguments is None and heldout_problems is None:
            raise ConfigError("heldout_problems must be a number where eval_arguments give no problems of their own")
        self.threshold, self._failed_score = threshold, failed_score
        self._lost_score = 0.0 if failed_score is None else failed_score
        _check_scores(threshold, failed_score, self._lost_score)
        if time_limit_s <= 0 or processes < 1 or memory_limit_gib < 1:
            raise ConfigError(
                "time_limit_s must be above 0, processes and memory_limit_gib at least 1: 5.0, 2 and 4.0 are usual"
            )
        if ANSWER_SLOT not in demonstration:
            raise ConfigError(f"demonstration={demonstration!r} has no place for the answer: write {ANSWER_SLOT} there")
        self._chat, self._demonstration = chat, demonstration
        env_vars = {**DETERMINISTIC_ENV, REQUEST_ENV_VAR: self._request.as_json()}
        worker = WorkerScript(SCORE_SCRIPT, needs=f"environment {environment}", environment=env_vars)
        self._pool = GraderProcessPool(worker, processes, time_limit_s, memory_limit_gib)

    @staticmethod
    def foreign(params: Mapping[str, Any]) -> dict[str, Path]:
        """The environment's module and file. The module has the name from its class or package."""
        name = params.get("environment")
        require_environment(name)
        assert isinstance(name, str)
        file = find_environment_file(name)
        return {} if file is None else {environment_module_name(name): file}

    def train(self) -> Sequence[Problem]:
        """The training problems in the environment's order."""
        return [self._problem(row, "train") for row in self._rows[0]]

    def heldout(self) -> Sequence[Problem]:
        """The held-out problems, mixed.

        Their set is ``eval`` with `eval_arguments`, and ``split`` if they are a part of all.
        """
        problems = [self._problem(row, "split" if self._request.splits else "eval") for row in self._rows[1]]
        random.Random(derive_seed(0, "verifiers", "heldout")).shuffle(problems)
        return problems

    def verify(self, problem: Problem, response: str) -> Graded:
        return self.verify_all([(problem, response)])[0]

    def verify_all(self, pairs: Sequence[tuple[Problem, str]], episodes: Sequence[Episode] = ()) -> list[Graded]:
        """Raises `ConfigError` for a score that is not finite, and if a reward raises or needs the network."""
        if not self.has_turns:
            results = self._ask(pairs)
            return [self._graded(problem, result) for (problem, _), result in zip(pairs, results, strict=True)]
        episodes = episodes or [Episode(problem, (PlayedTurn(text),)) for problem, text in pairs]
        self._play([episode for episode in episodes if GRADE_KEY not in episode.state], is_over=True)
        return [episode.state[GRADE_KEY] for episode in episodes]

    @property
    def has_turns(self) -> bool:
        return load_environment_tools(self._request) is not None

    @property
    def tool_schemas(self) -> ToolSchemas:
        return load_environment_tools(self._request) or ()

    def continue_all(self, episodes: Sequence[Episode]) -> None:
        """Adds the environment's reply, or the results of its tools, to the last turn of each episode."""
        self._play(episodes, is_over=False)

    def _play(self, episodes: Sequence[Episode], is_over: bool) -> None:
        """Episodes that end get their grade. is_over: all of them end, because the model has no more turns."""
        replies = [{"turns": list(map(asdict, episode.turns)), "is_over": is_over} for episode in episodes]
        results = self._ask([(episode.problem, reply) for episode, reply in zip(episodes, replies, strict=True)])
        for episode, result in zip(episodes, results, strict=True):
            if "beyond" in result and self._failed_score is None:
                raise ConfigError(
                    f"{self._request.label} exceeded its limit on time or memory in problem {episode.problem.id}: "
                    "raise task.params.time_limit_s or memory_limit_gib, or set task.params.failed_score=<number>"
                )
            if "turn" in result and not is_over:
                calls = tuple(map(_parse_tool_call, result["turn"]["calls"]))
                last = replace(episode.turns[-1], calls=calls, reply=result["turn"]["reply"])
                episode.turns = (*episode.turns[:-1], last)
            if "turn" not in result or result["score"] is not None:
                episode.state[GRADE_KEY] = self._graded(episode.problem, result)
                episode.end()

    def _ask(self, replies: Sequence[tuple[Problem, object]]) -> list[dict[str, Any]]:
        """What `verifiers_score` answers for each problem and reply."""
        rows = [self._by_id[problem.id] for problem, _ in replies]
        requests = [json.dumps([row.number, row.data, reply]) for row, (_, reply) in zip(rows, replies, strict=True)]
        return [{"beyond": True} if line is None else json.loads(line) for line in self._pool.run_requests(requests)]

    def demonstrations(self, seed: int, direct_share: float) -> Iterator[tuple[str, str]]:
        """The prompts and responses of `supervision`. `direct_share` has no effect."""
        return ((problem.prompt, response) for problem, response in self.supervision(seed))

    def supervision(self, seed: int) -> Iterator[tuple[Problem, str]]:
        """Training problems with their answers in the form of `demonstration`.

        Raises `ConfigError` if no row has a field ``answer``.
        """
        problems = [problem for problem in self.train() if problem.answer]
        if not problems:
            raise ConfigError(
                f"{self._request.label} has no field 'answer' in its rows, so there is no right reply to show: "
                "give model.path"
            )
        rng = random.Random(derive_seed(seed, "demonstrations"))
        while True:
            problem = rng.choice(problems)
            yield problem, self._demonstration.replace(ANSWER_SLOT, problem.answer)

    def close(self) -> None:
        self._pool.close()

    @cached_property
    def _rows(self) -> tuple[list[EnvironmentRow], list[EnvironmentRow]]:
        return load_environment_rows(self._request)

    @cached_property
    def _by_id(self) -> dict[str, EnvironmentRow]:
        return {row.id: row for rows in self._rows for row in rows}

    def _problem(self, row: EnvironmentRow, split_set: str) -> Problem:
        prefix = "" if self._chat or row.system is None else f"{row.system}\n\n"  # as verifiers does, if no system role
        return Problem(
            id=row.id,
            prompt=prefix + row.prompt,
            answer=row.answer,
            split_set=split_set,
            difficulty=row.difficulty or split_set,
            system=row.system if self._chat else None,
            chat=self._chat,
            turns=tuple(Turn(*turn) for turn in row.turns),
            hidden=row.hidden,
        )

    def _graded(self, problem: Problem, result: Mapping[str, Any]) -> Graded:
        """The graded reply. It counts as timed out if its process died or it exceeded a limit."""
        if "refused" in result:
            raise ConfigError(f"{self._request.label} {result['refused']}")
        if "beyond" in result:
            return Graded(Verdict.timed_out, self._lost_score)
        if "network" in result:
            raise ConfigError(f"{self._request.label} needs the network to score: it connects to {result['network']}")
        if "raised" in result:
            if self._failed_score is not None:
                return Graded(Verdict.unparsable, self._failed_score)
            raise ConfigError(
                f"{self._request.label}: its code raised over a reply to problem {problem.id} ({result['raised']}): "
                "fix it, or set task.params.failed_score=<number> to score such replies"
            )
        score = float(result["score"])
        if not math.isfinite(score):
            raise ConfigError(
                f"{self._request.label} scored a reply to problem {problem.id} as {score}: it must be finite"
            )
        return Graded(Verdict.correct if score >= self.threshold else Verdict.wrong, score)


def _parse_tool_call(call: Mapping[str, Any]) -> ToolCall:
    return ToolCall(call["name"], call["arguments"], call["result"], call["error"] and CallError(call["error"]))


def _check_arguments(name: str, value: object) -> Mapping[str, Any]:
    if not isinstance(value, Mapping) or "id" in value:
        raise ConfigError(
            f"{name}={value!r} are no arguments: write {name}={{<field of the taskset's configuration>: ...}}"
        )
    return dict(value)


def _check_problem_count(name: str, value: object) -> int | None:
    if value is None:
        return None
    if not isinstance(value, int) or isinstance(value, bool) or value < 1:
        raise ConfigError(f"{name}={value!r} is not a number of problems: write 1 or more, or null for all")
    return value


def _check_scores(threshold: float, failed_score: float | None, lost_score: float) -> None:
    for name, value in (("threshold", threshold), ("failed_score", failed_score)):
        if value is not None and not (isinstance(value, int | float) and math.isfinite(value)):
            raise ConfigError(f"{name}={value!r} is no finite number")
    if lost_score >= threshold:
        raise ConfigError(
            f"failed_score={lost_score:g}, the score after a failed scoring, must be below threshold={threshold:g}"
        )


# --- verifiers installed ----------------------------------------------------------------------------------------------
# Finds installed `verifiers` environments from package metadata. Nothing is imported.


# May have an owner on verifiers' hub, and a version.
ENVIRONMENT_NAME = re.compile(r"(\w[\w.-]*/)?[\w-]+(@[\w.-]+)?|[\w.]+:\w+")


def require_environment(name: object) -> None:
    """Raises `MissingError` if verifiers is missing, and `ConfigError` for an invalid name or a missing environment."""
    if importlib.util.find_spec("verifiers") is None:
        raise MissingError(f"this task needs verifiers, which is not installed: {format_install_command('verifiers')}")
    if not isinstance(name, str) or not ENVIRONMENT_NAME.fullmatch(name):
        raise ConfigError(
            f"environment={name!r} names none: write an installed environment's name, or module:Class of a taskset"
        )
    if find_environment_file(name) is None:
        known = list_installed_environments()
        raise ConfigError(
            f"environment={name} is not installed, there is no module {environment_module_name(name)!r}"
            f"{did_you_mean(name, known)}; installed: {', '.join(known) or 'none'}"
        )


def environment_module_name(name: str) -> str:
    """The module that verifiers imports for an environment, e.g. ``reverse_text`` for ``owner/reverse-text@1.0``."""
    if ":" in name:
        return name.partition(":")[0]
    return name.rsplit("/", 1)[-1].partition("@")[0].replace("-", "_").lower()


def find_environment_file(name: str) -> Path | None:
    """The file of that module: in verifiers' own collection, on Python's path, or in the current directory."""
    add_code_folders_to_sys_path()
    module = environment_module_name(name)
    verifiers = importlib.util.find_spec("verifiers")
    if verifiers:
        for folder in verifiers.submodule_search_locations or ():
            if (builtin_file := Path(folder, "v1", "tasksets", module, "__init__.py")).is_file():
                return builtin_file
    package, _, submodule = module.partition(".")
    try:
        spec = importlib.util.find_spec(package)  # imports nothing, but would for a name with dots
    except ImportError, ValueError:
        return None
    if spec is None:
        return None
    if submodule:
        folders = map(Path, spec.submodule_search_locations or ())
        return next((file for folder in folders if (file := find_module_file(submodule, folder)) is not None), None)
    return Path(spec.origin) if spec.origin is not None and spec.has_location else None


def list_installed_environments() -> list[str]:
    """The names of installed packages that require verifiers, because it has no list of environments."""
    return sorted({package.metadata["Name"] for package in distributions() if _requires_verifiers(package)} - {"minrl"})


def _requires_verifiers(package: Distribution) -> bool:
    return any(re.match(r"verifiers\b(?![-_.])", requirement) for requirement in package.requires or ())

"""Problems that reasoning-gym generates and scores: one of its datasets, or a weighted mix of several.

    prompt    State the final answer to the following arithmetic problem: 4 + 37 =
              Think step by step, then write the final answer between <answer> and </answer>.
    response  ... <answer>41</answer>

The dataset itself scores each answer, with 1 for a right one. `gym_audit` lists the datasets for which this is
reliable. `gym_items` makes the problems, and `gym_scorer` scores answers in separate processes.
"""

import hashlib
import json
import math
import random
from collections.abc import Iterator, Mapping, Sequence
from functools import cached_property
from pathlib import Path
from typing import Any

from minrl.core.errors import ConfigError
from minrl.core.rollout import Graded, Problem, Verdict
from minrl.core.seeds import derive_seed
from minrl.trainer.models.thinking import with_usual_tags
from minrl.trainer.rewards.answers import ExtractionRule
from minrl.trainer.rewards.answers.extraction import extract_answer, format_as_response
from minrl.trainer.rewards.answers.processes import GraderProcessPool, WorkerScript
from minrl.trainer.tasks.environments import DETERMINISTIC_ENV
from minrl.trainer.tasks.environments.gym_audit import check_dataset_config, check_dataset_name, require_gym_version
from minrl.trainer.tasks.environments.gym_items import GymItem, GymRequest, generate_gym_items

SCORER = WorkerScript(Path(__file__).with_name("gym_scorer.py"), needs="reasoning-gym", environment=DETERMINISTIC_ENV)
INSTRUCTIONS = {
    ExtractionRule.last_tag: "\nThink step by step, then write the final answer between <answer> and </answer>.",
    ExtractionRule.last_box: "\nThink step by step, then write the final answer within \\boxed{}.",
    ExtractionRule.last_number: "\nThink step by step, and end with the number that is the answer.",
    ExtractionRule.last_line: "\nThink step by step, and write nothing but the final answer on the last line.",
    ExtractionRule.whole: "\nWrite nothing but the answer.",
}


class ReasoningGymTask:
    """Generated problems. They depend only on the parameters, not on the trial's seed."""

    PACKAGES = ("reasoning-gym",)
    heldout_is_mixed = True

    def __init__(
        self,
        train_problems: int,
        heldout_problems: int,
        dataset: str | None = None,
        config: Mapping[str, Any] | None = None,
        mix: Mapping[str, Mapping[str, Any]] | None = None,
        seed: int = 0,
        threshold: float = 1.0,
        take: str = ExtractionRule.last_tag,
        instruction: str | None = None,
        system: str | None = None,
        chat: bool | None = None,
        time_limit_s: float = 10.0,
        making_limit_s: float = 600.0,
        processes: int = 2,
    ) -> None:
        """Give either `dataset` with its settings `config`, or `mix`, which maps datasets to ``{weight, config}``.

        - `threshold`: smallest score of a correct answer
        - `take`: where the answer is in a response, a `trainer.rewards.answers.ExtractionRule`
        - `instruction`: appended to each question; None for one that asks for the form in `take`
        - `chat`, `system`: as in `Problem`
        - `time_limit_s`: processor time to score an answer, in one of `processes` processes
        - `making_limit_s`: processor time to make the problems of each split

        Raises `ConfigError` for invalid parameters.
        """
        self._version = require_gym_version()
        self._weights, self._configs = _parse_dataset_mix(dataset, config, mix)
        _check_integer_settings(
            train_problems=train_problems, heldout_problems=heldout_problems, processes=processes, seed=seed
        )
        if not 0 < threshold <= 1:
            raise ConfigError(f"threshold={threshold} is not a valid score: write one above 0, up to 1")
        if time_limit_s <= 0 or making_limit_s <= 0:
            raise ConfigError("time_limit_s and making_limit_s must be above 0: 10 and 600 are usual")
        if take not in list(ExtractionRule):
            raise ConfigError(f"take={take!r} is unknown: write {' or '.join(ExtractionRule)}")
        self.threshold, self._take = float(threshold), ExtractionRule(take)
        self._sizes = {"train": train_problems, "heldout": heldout_problems}
        self._shares = {split: split_by_weights(size, self._weights) for split, size in self._sizes.items()}
        self._seed, self._limit_s = seed, making_limit_s
        self._instruction = INSTRUCTIONS[self._take] if instruction is None else instruction
        self._system, self._chat = system, chat
        self._pool = GraderProcessPool(SCORER, processes, time_limit_s, memory_limit_gib=2.0)

    def train(self) -> Sequence[Problem]:
        """The training problems, mixed. Raises `ConfigError` if a dataset has too few besides the held-out ones."""
        return self._problems("train")

    def heldout(self) -> Sequence[Problem]:
        """The held-out problems, mixed. The difficulty names the dataset."""
        return self._problems("heldout")

    def verify(self, problem: Problem, response: str) -> Graded:
        return self.verify_all([(problem, response)])[0]

    def verify_all(self, pairs: Sequence[tuple[Problem, str]]) -> list[Graded]:
        """The scores. A response without an answer in the form of `take` is unparsable and scores 0."""
        answers = [self.answer(with_usual_tags(problem, response)) for problem, response in pairs]
        requests = [
            self._request(problem, answer) for (problem, _), answer in zip(pairs, answers, strict=True) if answer
        ]
        replies = iter(self._pool.run_requests(requests))
        return [self._graded(next(replies)) if answer else Graded(Verdict.unparsable, 0.0) for answer in answers]

    def answer(self, response: str) -> str | None:
        return extract_answer(response, self._take)

    def demonstrations(self, seed: int, direct_share: float) -> Iterator[tuple[str, str]]:
        """The prompts and responses of `supervision`."""
        return ((problem.prompt, response) for problem, response in self.supervision(seed))

    def supervision(self, seed: int) -> Iterator[tuple[Problem, str]]:
        """Training problems with only the reference answer.

        The datasets have no solutions, so all responses are direct.
        """
        problems = self.train()
        rng = random.Random(derive_seed(seed, "demonstrations"))
        while True:
            problem = rng.choice(problems)
            yield problem, format_as_response(problem.answer, self._take)

    def close(self) -> None:
        self._pool.close()

    def _graded(self, reply: str | None) -> Graded:
        if reply is None:
            return Graded(Verdict.timed_out, 0.0)
        score = float(reply)
        return Graded(Verdict.correct if score >= self.threshold else Verdict.wrong, score)

    def _request(self, problem: Problem, answer: str) -> str:
        if problem.id not in self._items:
            raise ConfigError(f"problem {problem.id} is not from this task: its parameters differ")
        item = self._items[problem.id]
        return json.dumps([item.name, self._configs[item.name], item.literal, answer])

    @cached_property
    def _items(self) -> dict[str, GymItem]:
        return {_make_problem_id(item): item for split in self._sizes for item in self._made(split)}

    def _problems(self, split: str) -> list[Problem]:
        items = self._made(split)
        for item in items:
            self._check_form(item)
        random.Random(derive_seed(self._seed, "reasoning_gym", split)).shuffle(items)
        return [self._problem(item) for item in items]

    def _made(self, split: str) -> list[GymItem]:
        excluded = self._made("heldout") if split == "train" else []
        parts = [
            GymRequest(
                name,
                self._configs[name],
                derive_seed(self._seed, "reasoning_gym", split),
                share,
                tuple(item.question for item in excluded if item.name == name),
            )
            for name, share in self._shares[split].items()
        ]
        return generate_gym_items(parts, self._version, self._limit_s)

    def _check_form(self, item: GymItem) -> None:
        """Raises `ConfigError` if the requested form cannot contain the answer, because no response could be right."""
        if extract_answer(format_as_response(item.answer, self._take), self._take) != item.answer.strip():
            raise ConfigError(
                f"take={self._take} cannot give the answers of {item.name}, e.g. {item.answer[:60]!r}: "
                f"set task.params.take={ExtractionRule.last_tag}"
            )

    def _problem(self, item: GymItem) -> Problem:
        return Problem(
            id=_make_problem_id(item),
            prompt=item.question + self._instruction,
            answer=item.answer,
            split_set=item.name,
            difficulty=f"{item.name}_{item.difficulty}" if item.difficulty else item.name,
            system=self._system,
            chat=self._chat,
        )


def split_by_weights(total: int, weights: Mapping[str, float]) -> dict[str, int]:
    """Splits `total` into integers by the largest remainder method: 10 with weights 2 and 1 gives 7 and 3.

    Raises `ConfigError` if a part is 0.
    """
    exact = {name: total * weight / sum(weights.values()) for name, weight in weights.items()}
    parts = {name: int(share) for name, share in exact.items()}
    by_remainder = sorted(exact, key=lambda name: parts[name] - exact[name])  # equal ones stay in order
    for name in by_remainder[: total - sum(parts.values())]:
        parts[name] += 1
    for name, part in parts.items():
        if part == 0:
            raise ConfigError(f"of {total} problems none is of {name}: raise its weight, or ask for more problems")
    return parts


def _make_problem_id(item: GymItem) -> str:
    return f"{item.name}/{hashlib.sha256(item.question.encode()).hexdigest()[:12]}"


def _parse_dataset_mix(
    dataset: str | None, config: Mapping[str, Any] | None, mix: Mapping[str, Mapping[str, Any]] | None
) -> tuple[dict[str, float], dict[str, dict[str, Any]]]:
    """The weight and the settings of each dataset."""
    if bool(dataset) == bool(mix):
        mistake = "both dataset and mix" if dataset else "neither dataset nor mix"
        raise ConfigError(f"{mistake} given: write dataset=chain_sum, or mix={{chain_sum: {{weight: 2}}, ...}}")
    if dataset:
        name = check_dataset_name(dataset, "dataset")
        return {name: 1.0}, {name: check_dataset_config(name, config or {}, "config")}
    if config:
        raise ConfigError("config is of one dataset: of a mix each has its own, mix.<name>.config")
    if not isinstance(mix, Mapping):
        raise ConfigError(f"mix={mix!r} is no mix: write mix={{chain_sum: {{weight: 2}}, ...}}")
    weights, configs = dict[str, float](), dict[str, dict[str, Any]]()
    for key, settings in mix.items():
        name = check_dataset_name(key, "mix")
        weights[name] = _parse_weight(settings, f"mix.{name}")
        configs[name] = check_dataset_config(name, settings.get("config") or {}, f"mix.{name}.config")
    return weights, configs


def _parse_weight(entry: object, key: str) -> float:
    if not isinstance(entry, Mapping) or not {"weight"} <= set(entry) <= {"weight", "config"}:
        raise ConfigError(f"{key}={entry!r}: write {{weight: 1}}, or {{weight: 1, config: {{...}}}}")
    weight = entry["weight"]
    if isinstance(weight, bool) or not isinstance(weight, int | float) or not 0 < weight < math.inf:
        raise ConfigError(f"{key}.weight={weight!r} is not a valid weight: write a number above 0")
    return float(weight)


def _check_integer_settings(**numbers: object) -> None:
    """Raises `ConfigError` unless all are integers, and above 0 except for the seed."""
    for name, number in numbers.items():
        if isinstance(number, bool) or not isinstance(number, int) or (number < 1 and name != "seed"):
            raise ConfigError(f"{name}={number!r} must be a whole number{'' if name == 'seed' else ' above 0'}")

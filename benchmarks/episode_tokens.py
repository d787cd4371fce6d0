"""Counts the tokens that samplers compute for multi-turn episodes, without minrl's own counters.

    python -m benchmarks.episode_tokens stops [--samplers native transformers vllm]
    python -m benchmarks.episode_tokens cache

`stops` plays search episodes with SmolLM2-135M-Instruct, and then repeats their requests without the stop strings.
`cache` plays 20 turns with vLLM and a tiny model, with and without the prefix cache. vLLM needs a GPU.
"""

import argparse
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any
from unittest import mock

from transformers import StoppingCriteriaList

from benchmarks.peer.tool_work import SearchTask, draw_words, write_scripted_model
from minrl.config.compose import compose
from minrl.config.device import pick_device
from minrl.core.rollout import Episode, Problem, Rollout
from minrl.trainer.custom_code.open_episodes import close_episodes
from minrl.trainer.sampling import RolloutSource
from minrl.trainer.sampling.build import build_sampler, build_saved_model_sampler
from minrl.trainer.sampling.decoding.network import NativeDecoder
from minrl.trainer.sampling.episodes import EpisodeSampler
from minrl.trainer.sampling.multi_turn.rules import EpisodeRules

SMOLLM2 = "HuggingFaceTB/SmolLM2-135M-Instruct"
SAMPLERS = ("native", "transformers", "vllm")
CAPITALS = {"Peru": "Lima", "Kenya": "Nairobi", "Norway": "Oslo", "Nepal": "Kathmandu"}
QUESTION = "Question: What is the capital of {country}?\n"
INFORMATION = "\n<information> The capital of {country} is {city}. </information>\n"
EXAMPLE = (
    QUESTION + "<think> {thought} </think>\n<search> capital of {country} </search>"
    + INFORMATION + "<answer> {city} </answer>\n\n"
)  # fmt: skip
EXAMPLES = (
    EXAMPLE.format(country="Italy", city="Rome", thought="I need to search.")
    + EXAMPLE.format(country="Japan", city="Tokyo", thought="I am not sure, so I will look up Japan.")
)  # fmt: skip
TURNS = 20
TURN_SIZES = ((53, 55), (14, 16), (6, 8), (2, 4))  # words of the model, and of the reply


class CapitalSearch:
    """Search-R1's format: a turn ends with a search or an answer."""

    stops = ("</search>", "</answer>")

    def reply(self, problem: Problem, episode: Episode) -> str | None:
        if "</search>" not in episode.turns[-1].text:
            return None
        return INFORMATION.format(country=problem.id, city=problem.answer)


@dataclass
class EndlessDialogue:
    """Replies to each turn with random words, so episodes share nothing after their prompt."""

    reply_words: int

    def reply(self, problem: Problem, episode: Episode) -> str:
        return draw_words(episode.rng, self.reply_words)


@dataclass
class TokenCounts:
    """The numbers of tokens that a sampler has computed.

    padding: what `generate` computes for finished rows. scheduled: vLLM's prefill and decode tokens.
    """

    generated: int = 0
    padding: int = 0
    scheduled: int = 0


@contextmanager
def observe_calls(owner: Any, name: str) -> Iterator[list[tuple[Any, Any]]]:
    """Collects the positional arguments and the result of each call of a method."""
    original = getattr(owner, name)
    calls = []

    def observed(*args: Any, **kwargs: Any) -> Any:
        result = original(*args, **kwargs)
        calls.append((args, result))
        return result

    with mock.patch.object(owner, name, observed):
        yield calls


@contextmanager
def count_tokens(sampler: str, generator: Any) -> Iterator[TokenCounts]:
    """Counts the tokens that the sampler computes in the block. The counts are ready after the block.

    `native` needs one response per prompt, because equal ones share a row.
    """
    counts = TokenCounts()
    if sampler == "native":
        with observe_calls(NativeDecoder, "logits") as calls:
            yield counts
        counts.generated = sum(len(logits) for _, logits in calls)
    elif sampler == "transformers":
        with observe_calls(StoppingCriteriaList, "__call__") as calls:
            yield counts
        finished = 0  # rows that had ended before this step
        for _, is_done in calls:
            counts.generated += len(is_done) - finished
            counts.padding += finished
            finished = 0 if is_done.all() else int(is_done.sum())
    else:
        scheduler = generator.backend._engine._llm.llm_engine.engine_core.engine_core.scheduler
        update = scheduler.update_from_output

        def count_step(scheduled: Any, output: Any) -> Any:
            counts.scheduled += scheduled.total_num_scheduled_tokens
            counts.generated += sum(map(len, output.sampled_token_ids))
            return update(scheduled, output)

        with mock.patch.object(scheduler, "update_from_output", count_step):
            yield counts


def sample_episodes(generator: RolloutSource, rules: EpisodeRules, problems: Sequence[Problem]) -> list[Rollout]:
    rollouts = [rollout for [rollout] in EpisodeSampler(generator, rules).sample(problems, 1, 0)]
    close_episodes([rollout.as_episode() for rollout in rollouts])
    return rollouts


def print_row(*cells: object) -> None:
    print("| " + " | ".join(map(str, cells)) + " |", flush=True)


def print_header(*names: str) -> None:
    print_row(*names)
    print("|---" + "|---:" * (len(names) - 1) + "|")


def format_ratio(count: int, baseline: int) -> str:
    return f"{count:,} ({count / baseline:.2f})"


def measure_stop_strings(samplers: Sequence[str]) -> None:
    problems = [
        Problem(country, EXAMPLES + QUESTION.format(country=country), city, "", "", chat=False)
        for country, city in CAPITALS.items()
    ]
    print_header("Sampler", "Turns", "Kept tokens", "Generated", "With padding", "Generated without stop strings")
    for sampler in samplers:
        settings = ["engine.dtype=float32", "rollout.max_response_length=128", "rollout.max_tokens_in_flight=8192"]
        settings.append(f"resources.gpus={int(sampler == 'vllm')}")
        config = compose([f"rollout={sampler}", "task.max_turns=3", "rollout.temperature=0.7", *settings])
        with closing(build_saved_model_sampler(config, SMOLLM2, pick_device(config), 256)) as generator:
            with count_tokens(sampler, generator) as counts, observe_calls(generator, "sample") as calls:
                rollouts = sample_episodes(generator, EpisodeRules(config, CapitalSearch(), SMOLLM2), problems)
            with count_tokens(sampler, generator) as control:
                for (requests, *others), _ in calls:
                    generator.sample([replace(request, stop_strings=()) for request in requests], *others)
        kept = sum(len(rollout.response_ids) for rollout in rollouts)
        turns = sum(len(rollout.as_episode().turns) for rollout in rollouts)
        totals = counts.generated, counts.generated + counts.padding, control.generated
        print_row(sampler, turns, kept, *(format_ratio(total, kept) for total in totals))


def measure_prefix_cache(folder: Path) -> None:
    settings = ["engine.dtype=float32", "rollout.max_response_length=2400", f"task.max_turns={TURNS}"]
    config = compose(["rollout=vllm", "resources.gpus=1", *settings])
    problems = [replace(problem, chat=False) for problem in SearchTask().train()[:4]]
    write_scripted_model(folder, [1], call_share=0, width=128, layers=1)
    print_header("Tokens per turn, with the reply", "Tokens of the episodes", "Computed", "Cache cleared in each turn")
    with closing(build_sampler(config, folder, None, pick_device(config), 64)) as generator:
        for words, reply_words in TURN_SIZES:
            model = write_scripted_model(folder / str(words), [words], call_share=0, width=128, layers=1)
            generator.backend.load_weights(model.state_dict().items())
            rules = EpisodeRules(config, EndlessDialogue(reply_words), folder)
            with count_tokens("vllm", generator) as counts:
                rollouts = sample_episodes(generator, rules, problems)
            with count_tokens("vllm", generator) as control, mock.patch.object(generator, "keep_awake"):
                sample_episodes(generator, rules, problems)
            assert all(len(rollout.as_episode().turns) == TURNS for rollout in rollouts)
            tokens = sum(rollout.num_tokens for rollout in rollouts)
            cells = format_ratio(counts.scheduled, tokens), format_ratio(control.scheduled, tokens)
            print_row(words + 2 + reply_words, f"{tokens:,}", *cells)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("case", choices=["stops", "cache"])
    parser.add_argument("--samplers", nargs="+", choices=SAMPLERS, default=SAMPLERS[:2])
    args = parser.parse_args()
    if args.case == "stops":
        measure_stop_strings(args.samplers)
    else:
        with tempfile.TemporaryDirectory() as folder:
            measure_prefix_cache(Path(folder))


if __name__ == "__main__":
    main()

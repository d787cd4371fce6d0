"""Samplers end a turn themselves, and keep what they have computed between turns."""

from dataclasses import replace
from importlib.util import find_spec
from types import SimpleNamespace
from unittest import mock

import pytest
import torch

from minrl.trainer.config.compose import compose
from minrl.trainer.custom_code.open_episodes import close_episodes
from minrl.trainer.models.build import load_tokenizer
from minrl.trainer.rollout import Continuation
from minrl.trainer.sampling.build import build_generator
from minrl.trainer.sampling.distributed import assign_ranks
from minrl.trainer.sampling.episodes import Episodes
from minrl.trainer.sampling.multi_turn.rules import Rules
from minrl.trainer.sampling.weight_reloading import Reloading
from minrl.trainer.trial.base_models.ensure import ensure_base
from tests.trainer.sampling.multi_turn.conftest import PROBLEM, Scripted
from tests.trainer.sampling.multi_turn.test_episodes import CALCULATOR, Guess, texts

CALL = '<tool_call>{"name": "add", "arguments": {"a": 3, "b": 4}}</tool_call>'
NEEDS_VLLM = pytest.mark.skipif(find_spec("vllm") is None, reason="vLLM is not installed: make vllm-cpu")


@pytest.mark.parametrize(
    "sampler", ["native", "transformers", pytest.param("vllm", marks=[pytest.mark.vllm, NEEDS_VLLM])]
)
def test_each_sampler_stops_with_the_token_that_completes_a_stop(counter, bases_dir, sampler):
    config = compose([*counter, f"rollout={sampler}"])
    base = ensure_base(config, bases_dir)
    tokenizer = load_tokenizer(base)
    plain = Continuation("p", "", "", "", "", tokens=tuple(tokenizer.encode("12=[u")), limit=20, turn_start=3)
    stops = {
        "p(": replace(plain, stop_strings=("never", "p(")),
        "p": replace(plain, stop_strings=("[up",)),  # it begins in the prefix
        ")": replace(plain, stop_tokens=tuple(tokenizer.encode(")"))),
        "<eos>": replace(plain, stop_strings=("=[up",)),  # it begins in the prompt
    }
    generator = build_generator(config, base, None, torch.device("cpu"), 8)
    try:
        [unstopped] = generator.sample([plain], 4, 0)
        for end, request in stops.items():
            [stopped] = generator.sample([request], 4, 0)
            for whole, turn in zip(unstopped, stopped, strict=True):
                before, found, _ = tokenizer.decode(whole.response_ids).partition(end)
                assert (tokenizer.decode(turn.response_ids), turn.finish_reason) == (before + found, "stop")
                assert turn.logprobs is None or len(turn.logprobs) == len(turn.response_ids)
            assert (stopped[0].response_ids == unstopped[0].response_ids) == (end == "<eos>")
    finally:
        generator.close()


def test_stop_strings_work_without_tools(play):
    for task, settings in ((SimpleNamespace(stops=["</a>"]), []), (object(), ["task.stops=['</a>']"])):
        rollout = play(task, ["<a>7</a> Next question"], *settings)
        assert (rollout.response, rollout.finish_reason, len(rollout.response_ids)) == ("<a>7</a>", "stop", 8)


@pytest.mark.parametrize(("model", "end"), [("base", "<|im_end|>"), ("unusual base", "<|over|>")])
def test_the_templates_end_of_turn_ends_the_turn_of_a_base_model(play, model, end):
    rollout = play(CALCULATOR, [CALL + end + CALL, f"7{end}invented"], model=model)
    expected = f"{CALL}{end}\n<|im_start|>tool\n7{end}\n<|im_start|>assistant\n7{end}"
    assert (texts(play, rollout.completion_ids), rollout.response) == (expected, "7")
    assert texts(play, play(SimpleNamespace(stops=[end]), [f"7{end}more"], model=model).response_ids) == "7" + end


def test_a_call_in_an_invented_message_of_the_user_does_not_run(play):
    assert not play(CALCULATOR, ["7<|im_start|>user\n" + CALL], model="json").episode.turns[0].calls


def test_after_a_stop_string_a_chat_gets_tool_results_from_its_template(play):
    stopped = play(CALCULATOR, [CALL + "invented", "7"], "task.stops=['</tool_call>']", model="json")
    assert stopped.sequence == play(CALCULATOR, [CALL, "7"], model="json").sequence


def test_a_sleeping_sampler_gets_its_weights_once_for_all_turns(models):
    rules = Rules(compose([]), Guess(), models["plain"])
    sampler = mock.Mock(keep_awake=mock.Mock(), **{"sample.side_effect": Scripted(rules, "127").sample})
    [[rollout]] = Episodes(Reloading(sampler, list), rules).sample([PROBLEM], 1, 0)
    close_episodes([rollout.episode])
    assert [call[0] for call in sampler.mock_calls] == ["load_weights", "keep_awake", *["sample"] * 3, "keep_awake"]


def test_the_turns_of_a_problem_stay_on_its_rank():
    later_turns = [Continuation("p", "", "", "", "", problem_index=index) for index in (1, 1, 2)]
    assert (assign_ranks([PROBLEM] * 3, 2), assign_ranks(later_turns, 2)) == ([0, 1, 0], [1, 1, 0])

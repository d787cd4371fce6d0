"""Samplers end a turn themselves, and keep what they have computed between turns."""

import shutil
from contextlib import closing
from copy import deepcopy
from dataclasses import replace
from types import SimpleNamespace
from unittest import mock

import pytest
import torch
from transformers import AutoConfig, AutoModelForCausalLM

from benchmarks.episode_tokens import count_tokens, sample_episodes
from minrl.config.compose import compose
from minrl.core.rollout import Continuation
from minrl.trainer.custom_code.open_episodes import close_episodes
from minrl.trainer.models.build import load_tokenizer
from minrl.trainer.sampling import keep_sampler_awake
from minrl.trainer.sampling.build import build_sampler
from minrl.trainer.sampling.distributed import assign_ranks
from minrl.trainer.sampling.episodes import EpisodeSampler
from minrl.trainer.sampling.multi_turn.rules import EpisodeRules
from minrl.trainer.trial.base_models.ensure import ensure_base_model
from tests.hot_path import with_weights
from tests.trainer.sampling.multi_turn.conftest import COUNTER, HERE, PROBLEM, Scripted
from tests.trainer.sampling.multi_turn.test_episodes import CALCULATOR, Guess, texts

CALL = '<tool_call>{"name": "add", "arguments": {"a": 3, "b": 4}}</tool_call>'
VLLM = pytest.param("vllm", marks=pytest.mark.vllm)


@pytest.fixture(scope="module")
def sampler(request, bases_dir, tmp_path_factory):
    """A generator for the counter's model, with room for 20 turns. Tests share it, because vLLM starts slowly."""
    base = tmp_path_factory.mktemp("model")
    with pytest.MonkeyPatch.context() as patch:
        patch.syspath_prepend(str(HERE))
        shutil.copytree(ensure_base_model(compose(COUNTER), bases_dir), base, dirs_exist_ok=True)
    AutoConfig.from_pretrained(base, max_position_embeddings=4096).save_pretrained(base)
    limits = ["task.max_turns=20", "rollout.max_response_length=3000"]
    config = compose([f"rollout={request.param}", "engine.dtype=float32", *limits])
    with closing(build_sampler(config, base, None, torch.device("cpu"), 8)) as generator:
        yield config, base, with_weights(generator, base)


@pytest.mark.parametrize("sampler", [VLLM, "native", "transformers"], indirect=True)
def test_each_sampler_stops_with_the_token_that_completes_a_stop(sampler):
    _, base, generator = sampler
    tokenizer = load_tokenizer(base)
    plain = Continuation("p", "", "", "", "", tokens=tuple(tokenizer.encode("12=[u")), limit=20, turn_start=3)
    stops = {
        "p(": replace(plain, stop_strings=("never", "p(")),
        "p": replace(plain, stop_strings=("[up",)),  # it begins in the prefix
        ")": replace(plain, stop_tokens=tuple(tokenizer.encode(")"))),
        "<eos>": replace(plain, stop_strings=("=[up",)),  # it begins in the prompt
    }
    [unstopped] = generator.sample([plain], 4, 0)
    for end, request in stops.items():
        [stopped] = generator.sample([request], 4, 0)
        for whole, turn in zip(unstopped, stopped, strict=True):
            before, found, _ = tokenizer.decode(whole.response_ids).partition(end)
            assert (tokenizer.decode(turn.response_ids), turn.finish_reason) == (before + found, "stop")
            assert turn.logprobs is None or len(turn.logprobs) == len(turn.response_ids)
        assert (stopped[0].response_ids == unstopped[0].response_ids) == (end == "<eos>")


def assert_logprobs_match(model, rollout):
    """Compares with one pass over the whole episode, without a cache."""
    tokens = torch.tensor(rollout.sequence)
    logprobs = model(tokens[None]).logits[0, :-1].log_softmax(-1).gather(-1, tokens[1:, None])[:, 0]
    is_sampled = torch.tensor(replace(rollout, response_ids=(-1,) * len(rollout.response_ids)).sequence) == -1
    assert rollout.logprobs == pytest.approx(logprobs[is_sampled[1:]].tolist(), abs=1e-3)


@pytest.mark.parametrize("sampler", [VLLM], indirect=True)
def test_vllm_keeps_its_prefix_cache_between_turns_until_the_weights_change(sampler):
    config, base, generator = sampler
    model = AutoModelForCausalLM.from_pretrained(base).requires_grad_(False)
    task = SimpleNamespace(stops=list("()#"), reply=lambda problem, episode: "0123456789" * 10)
    rules = EpisodeRules(config, task, base)
    with count_tokens("vllm", generator) as counts:
        [rollout] = sample_episodes(generator, rules, [PROBLEM])
    with count_tokens("vllm", generator) as uncached, mock.patch.object(generator, "keep_awake"):
        sample_episodes(generator, rules, [PROBLEM])
    assert len(rollout.episode.turns) == 20
    assert rollout.num_tokens - 1 <= counts.scheduled <= 1.5 * rollout.num_tokens < uncached.scheduled
    assert_logprobs_match(model, rollout)

    request = Continuation("p", "", "", "", "", tokens=rollout.sequence[:200], limit=1, turn_start=200)
    changed = deepcopy(model)
    changed.model.layers[0].self_attn.v_proj.weight.neg_()
    with keep_sampler_awake(generator):
        generator.sample([request], 1, 0)
        try:
            generator.backend.load_weights(changed.state_dict().items())
            with count_tokens("vllm", generator) as counts:
                [[turn]] = generator.sample([request], 1, 0)
        finally:
            generator.backend.load_weights(model.state_dict().items())
    assert counts.scheduled == len(request.tokens)
    assert_logprobs_match(changed, turn)


def test_a_token_that_continues_after_the_stop_string_does_not_spoil_a_call(play, models, tmp_path, monkeypatch):
    shutil.copytree(models["plain"], tmp_path, dirs_exist_ok=True)
    tokenizer = load_tokenizer(tmp_path)
    tokenizer.add_tokens(["]["])
    tokenizer.save_pretrained(tmp_path)
    monkeypatch.setitem(models, "merged brackets", tmp_path)
    rollout = play(CALCULATOR, ["[add(3,4)][9]", "#7"], "task.stops=[')]']", model="merged brackets")
    assert (rollout.episode.turns[0].text, rollout.episode.turns[0].calls[0].result) == ("[add(3,4)][", "7")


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


def test_a_sampler_stays_awake_for_all_turns(models):
    rules = EpisodeRules(compose([]), Guess(), models["plain"])
    sleeper = mock.Mock(keep_awake=mock.Mock(), **{"sample.side_effect": Scripted(rules, "127").sample})
    [[rollout]] = EpisodeSampler(sleeper, rules).sample([PROBLEM], 1, 0)
    close_episodes([rollout.episode])
    assert [call[0] for call in sleeper.mock_calls] == ["keep_awake", *["sample"] * 3, "keep_awake"]


def test_the_turns_of_a_problem_stay_on_its_rank():
    later_turns = [Continuation("p", "", "", "", "", problem_index=index) for index in (1, 1, 2)]
    assert (assign_ranks([PROBLEM] * 3, 2), assign_ranks(later_turns, 2)) == ([0, 1, 0], [1, 1, 0])

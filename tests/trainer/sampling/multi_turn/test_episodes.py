"""What an episode consists of, and when it ends."""

import copyreg
import io
import pickle
from dataclasses import replace
from types import SimpleNamespace

import pytest

from minrl import ConfigError, Problem, Verdict
from minrl.config import TaskConfig
from minrl.core.rollout import Group, Rollout
from minrl.trainer.data.overlap import check_no_heldout_leak
from minrl.trainer.rewards.grading import grade_rollouts
from minrl.trainer.sampling.multi_turn.check import check_episode_settings
from minrl.trainer.sampling.multi_turn.metrics import compute_episode_metrics
from minrl.trainer.tasks.calculator import add
from tests.trainer.sampling.multi_turn.conftest import PROBLEM

CALCULATOR = SimpleNamespace(tools=[add])


class Guess:
    def reply(self, problem, episode):
        episode.state["guesses"] = episode.state.get("guesses", 0) + 1
        return None if episode.turns[-1].text == problem.answer else "no"

    def verify(self, problem, response, episode):
        return Verdict.correct if episode.state["guesses"] == 2 else Verdict.wrong


def texts(play, tokens):
    return play.rules.tokenizer.decode(tokens)


def test_only_sampled_tokens_are_response_tokens(play):
    rollout = play(CALCULATOR, ["[add(3,4)]", "#7"])
    assert texts(play, rollout.sequence) == "Q[add(3,4)]<eos>[7]#7<eos>"
    assert texts(play, rollout.response_ids) == "[add(3,4)]<eos>#7<eos>"
    assert rollout.token_turns == [0] * 11 + [1] * 3
    assert (rollout.response, rollout.finish_reason, rollout.num_tokens) == ("#7", "stop", len(rollout.sequence))


def test_each_episode_has_its_own_state_which_verify_reads(play):
    play(Guess(), ["1", "7"], n=3)
    assert [each.episode.state for each in play.group] == [{"guesses": 2}] * 3
    assert len({each.episode.rng.random() for each in play.group}) == 3
    assert grade_rollouts(Guess(), [play.group])[0].all_correct


def test_the_last_allowed_turn_is_answered_but_not_read(play):
    rollout = play(Guess(), ["1", "2", "3"], "task.max_turns=2")
    assert (rollout.finish_reason, rollout.episode.state) == ("turns", {"guesses": 2})
    assert texts(play, rollout.sequence) == "Q1<eos>no2<eos>"
    assert play(Guess(), ["1", "7"], "task.max_turns=2").finish_reason == "stop"


@pytest.mark.parametrize("limit", range(1, 20))
def test_the_limit_on_tokens_covers_all_turns_and_replies(play, limit):
    rollout = play(CALCULATOR, ["[add(3,4)]", "#7"], f"rollout.max_response_length={limit}")
    assert rollout.num_tokens - len(rollout.prompt_ids) <= limit
    assert rollout.finish_reason == ("stop" if limit >= 17 else "length")
    assert rollout.sequence[-1] == rollout.response_ids[-1]
    assert bool(rollout.episode.turns[0].calls) == (limit >= 11), "a call that is cut off does not run"


def test_a_tool_can_end_the_episode(play):
    def submit(answer: int, episode) -> str:
        """Ends.

        Args:
            answer: The answer.
        """
        episode.end()
        return "thanks"

    rollout = play(SimpleNamespace(tools=[submit]), ["[submit(7)]"])
    assert (rollout.finish_reason, rollout.inserted) == ("stop", ())


def test_after_a_stop_string_the_message_continues(play):
    task = SimpleNamespace(stops=["</q>"], reply=lambda problem, episode: "=7" if len(episode.turns) < 2 else None)
    rollout = play(task, ["<q>x</q>=invented", "so 7"], model="json")
    assert texts(play, rollout.sequence).endswith("assistant\n<q>x</q>=7so 7<|im_end|>")
    assert texts(play, rollout.response_ids) == "<q>x</q>so 7<|im_end|>"


@pytest.mark.parametrize("model", ["plain", "no tools"])
def test_a_prefix_is_graded_but_not_trained(play, model):
    rollout = play(object(), ["7"], model=model, problem=replace(PROBLEM, prefix="It is "))
    assert play.policy.contexts[0].endswith("QIt is " if model == "plain" else "assistant\nIt is ")
    assert (rollout.response, len(rollout.response_ids), rollout.token_turns) == ("It is 7", 2, [0, 0])


def test_a_prefix_of_tokens_continues_an_episode_in_any_turn(play):
    script = ["1", "22", "7"]
    whole = play(Guess(), script, model="json")
    rests = [["1", "22", "7"], ["", "22", "7"], ["22", "7"], ["2", "7"], ["", "7"], ["7"], [""]]
    for count, rest in enumerate(rests):
        branch = play(Guess(), rest, model="json", problem=replace(PROBLEM, prefix=whole.response_ids[:count]))
        assert branch.sequence == whole.sequence
        assert branch.response_ids == whole.response_ids[count:]
        assert branch.token_turns == whole.token_turns[count:]
        assert branch.episode.state == whole.episode.state


@pytest.mark.parametrize("prefix", ["7<eos>", "x" * 600, (10**6,), [3, 4]])
def test_a_prefix_that_cannot_be_continued_is_rejected(play, prefix):
    with pytest.raises(ConfigError, match="prefix of problem p"):
        play(Guess(), ["7"], problem=replace(PROBLEM, prefix=prefix))


def test_metrics_are_means_over_episodes(play):
    rollouts = (play(CALCULATOR, ["[add(3,4)]", "[add(3)]", "#7"]), play(CALCULATOR, ["#7"]))
    metrics = compute_episode_metrics([Group(PROBLEM, rollouts, (Verdict.correct,) * 2)])
    counts = [metrics[f"episode/{name}"] for name in ("turns", "tool_calls", "malformed_calls", "tool_crashes")]
    assert counts == [2.0, 1.0, 0.5, 0.0]


def test_reward_functions_get_the_episode_and_trls_messages(play, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "turn_rewards.py").write_text(
        "def turns(response, episode):\n    return len(episode.turns)\n"
        "def as_trl(completions, **others):\n"
        "    [[call, result, answer]] = completions\n"
        "    return [float(result['content']) + call['tool_calls'][0]['function']['arguments']['a']]\n"
    )
    call = '<tool_call>{"name": "add", "arguments": {"a": 3, "b": 4}}</tool_call>'
    rollout = play(CALCULATOR, [call, "7"], model="json", problem=replace(PROBLEM, chat=True))
    [group] = grade_rollouts(Guess(), [[rollout]], TaskConfig(reward="turn_rewards.py:turns,turn_rewards.py:as_trl"))
    assert group.parts == ({"turns": 2.0, "as_trl": 10.0},)


def test_names_that_mean_something_else_leave_a_task_with_one_turn():
    task = SimpleNamespace(reply=lambda text: text, tools=["hammer"])
    notes = list(check_episode_settings(task, TaskConfig(max_turns=3)))
    assert [any(name in note for note in notes) for name in (".reply", ".tools", "task.max_turns")] == [True] * 3


def test_problems_with_one_prompt_differ_by_what_is_hidden():
    games = [Problem(str(n), "Guess", str(n), "set", "level") for n in range(4)]
    with pytest.raises(ConfigError, match="hidden="):
        check_no_heldout_leak("game", games[:2], games[2:])
    games = [replace(game, hidden=game.answer) for game in games]
    check_no_heldout_leak("game", games[:2], games[2:])


def test_responses_in_checkpoints_of_earlier_releases_load():
    class Earlier(pickle.Pickler):
        def reducer_override(self, value):
            count = {Problem: 11, Rollout: 8}.get(type(value))
            if count is None:
                return NotImplemented
            return copyreg.__newobj__, (type(value),), value.__getstate__()[:count]

    rollout, file = Rollout(PROBLEM, 0, (1,), (2, 3), "x", "stop"), io.BytesIO()
    Earlier(file).dump(rollout)
    loaded = pickle.loads(file.getvalue())
    assert (loaded, loaded.sequence, loaded.episode, loaded.problem.draw) == (rollout, (1, 2, 3), None, "")

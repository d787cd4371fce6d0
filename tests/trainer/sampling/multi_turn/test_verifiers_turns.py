"""An environment of verifiers plays the user and runs its tools, in real processes."""

import asyncio
from importlib.util import find_spec

import pytest

from minrl import ConfigError
from minrl.trainer.rewards.grading import grade_rollouts
from minrl.trainer.tasks.environments.verifiers_env import VerifiersTask
from tests.trainer.sampling.multi_turn.conftest import HERE

pytestmark = [
    pytest.mark.long,
    pytest.mark.skipif(find_spec("verifiers") is None, reason="needs verifiers, from the extra of that name"),
]


def up(n):
    return f'<tool_call>{{"name": "counter_up", "arguments": {{"n": {n}}}}}</tool_call>'


@pytest.fixture(scope="module")
def task():
    with pytest.MonkeyPatch.context() as patch:
        patch.syspath_prepend(str(HERE))
        patch.setenv("PYTHONPATH", f"{HERE}:{HERE.parents[3]}")
        task = VerifiersTask("turns_lab", heldout_problems=1, processes=1, time_limit_s=1)
        yield task
        task.close()


@pytest.fixture
def played(task, play):
    """The rollout of these turns on the problem with the goal 9, and its score."""
    [problem] = [each for each in (*task.train(), *task.heldout()) if each.id == "0"]

    def run(texts, *settings):
        rollout = play(task, texts, *settings, model="json", problem=problem)
        return rollout, grade_rollouts(task, [[rollout]])[0].scores[0]

    return run


def test_the_environment_opens_replies_runs_tools_and_scores(played, play):
    rollout, score = played([up(1), "hm", up('"x"'), up(2), "done"])
    assert "counter_up: Adds to the counter." in play.policy.contexts[0]
    assert rollout.problem.prompt == "Count."
    answers = [
        turn.calls[0].error or turn.calls[0].result if turn.calls else turn.reply for turn in rollout.episode.turns
    ]
    assert answers == ["6", "More?", "malformed", "9", None]
    assert (rollout.finish_reason, score) == ("stop", 1 + 5 * 0.125)


def test_its_stop_and_our_limits_end_an_episode_with_its_score(played):
    endings = [played([up(1), up(1)]), played([up(1), up(2)], "task.max_turns=2"), played([up(6)])]
    found = [(rollout.finish_reason, score) for rollout, score in endings]
    assert found == [("stop", 0.25), ("turns", 1.25), ("length", 0.125)]


def test_a_tool_that_crashes_or_hangs_is_no_wrong_answer(played, play):
    with pytest.raises(ConfigError, match="by zero"):
        played([up(0)])
    rollout, _ = played([up(0), "done"], "task.tool_errors=reply")
    assert (rollout.episode.turns[0].calls[0].error, len(play.warnings)) == ("crashed", 1)
    with pytest.raises(ConfigError, match="time_limit_s"):
        played([up(99)])


@pytest.mark.parametrize(("fault", "why"), [("restarts", "another context"), ("random", "differently")])
def test_an_environment_whose_context_changes_is_rejected(task, fault, why):
    from minrl.trainer.tasks.environments.verifiers_plugin import RefusedError, find_environment
    from minrl.trainer.tasks.environments.verifiers_replay import EpisodeReplayer

    replayer = EpisodeReplayer(find_environment("turns_lab", {}))
    turns = [{"text": "hm", "calls": [], "reply": "More?"}, {"text": "done", "calls": [], "reply": None}]
    with pytest.raises(RefusedError, match=why):
        asyncio.run(replayer.play({"prompt": None, "goal": 9, "fault": fault}, turns, is_over=False))

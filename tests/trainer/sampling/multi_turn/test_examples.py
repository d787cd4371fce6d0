"""The tasks of examples/search and examples/sql, with scripted turns."""

import runpy
from pathlib import Path

import pytest

from minrl import Verdict
from minrl.trainer.rewards.grading import grade_rollouts

EXAMPLES = Path(__file__).parents[4] / "examples"
COUNT = "SELECT COUNT(id) FROM staff WHERE city = 'Berlin'"


@pytest.fixture
def play_search(play, monkeypatch):
    """Plays a two-hop question. Returns the turns and the verdict."""
    monkeypatch.chdir(EXAMPLES / "search")
    task = runpy.run_path("search_qa.py")["SearchQA"]("questions.csv")
    settings = ["task.tool_params.corpus=corpus.csv", "task.tool_params.top_k=1", "rollout.max_prompt_length=1024"]

    def played(*texts):
        rollout = play(task, texts, *settings, problem=task.train()[3])
        return rollout.episode.turns, grade_rollouts(task, [[rollout]])[0].verdicts[0]

    return played


@pytest.fixture
def play_sql(play):
    """Tries one query, and answers with another. Returns the call and the verdict."""
    task = runpy.run_path(str(EXAMPLES / "sql" / "text_to_sql.py"))["TextToSQL"]()

    def played(query, answer):
        texts = [f"[run_sql({query!r})]", f"<answer>{answer}</answer>"]
        rollout = play(task, texts, "rollout.max_prompt_length=1024", problem=task.train()[0])
        [group] = grade_rollouts(task, [[rollout]])
        assert "database" not in rollout.episode.state
        return rollout.episode.turns[0].calls[0], group.verdicts[0]

    return played


def test_two_searches_find_the_answer(play_search):
    turns, verdict = play_search(
        "[search('Arnwick')] [Invented]", "[search('Boris Kemp')]", "<answer>baker</answer> More"
    )
    assert "Boris Kemp" in turns[0].calls[0].result
    assert "baker" in turns[1].calls[0].result
    assert verdict is Verdict.correct


@pytest.mark.parametrize(("answer", "expected"), [("<answer>king or baker</answer>", "wrong"), ("baker", "unparsable")])
def test_a_search_can_fail_and_the_answer_must_match_exactly(play_search, answer, expected):
    turns, verdict = play_search("[search('Atlantis')]", answer)
    assert turns[0].calls[0].result == "Error: nothing found"
    assert verdict == expected


def test_an_equivalent_query_is_correct_but_its_copied_result_is_not(play_sql):
    call, verdict = play_sql(COUNT, COUNT)
    assert verdict is Verdict.correct
    assert play_sql(COUNT, f"SELECT {call.result.strip('[(,)]')}")[1] is Verdict.wrong
    assert play_sql(COUNT, "Twenty people.")[1] is Verdict.unparsable


@pytest.mark.parametrize(
    ("query", "result"),
    [
        ("DELETE FROM staff", "not authorized"),
        ("ATTACH ':memory:' AS other", "not authorized"),
        ("SELECT random()", "not authorized"),
        ("SELECT SUM(a.age) FROM staff a, staff b, staff c", "interrupted"),
        ("SELECT * FROM staff", "..."),
    ],
)
def test_queries_are_limited_and_leave_the_database_usable(play_sql, query, result):
    call, verdict = play_sql(query, COUNT)
    assert result in call.result
    assert verdict is Verdict.correct

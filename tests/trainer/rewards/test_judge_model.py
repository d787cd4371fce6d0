"""The examples of docs/reference/rewards.md, with a judge on loopback that fails now and then."""

import json
import re
import subprocess
import threading
from collections import Counter
from collections.abc import Callable, Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import ClassVar

import pytest

from minrl.config.compose import compose
from minrl.core.errors import ConfigError
from minrl.core.rollout import Group, Rollout, Verdict
from minrl.records.directory import TrialRecord
from minrl.trainer.custom_code import concurrent_calls
from minrl.trainer.custom_code.task_loading import load_task
from minrl.trainer.rewards.grading import grade_rollouts
from tests.records.sample_rows import read_samples

PAGE = Path(__file__).parents[3] / "docs" / "reference" / "rewards.md"

Minrl = Callable[..., subprocess.CompletedProcess[str]]


class Judge(BaseHTTPRequestHandler):
    """Says yes to a response that equals the reference answer; of eight calls one is refused and one cut off."""

    protocol_version = "HTTP/1.1"
    answered: ClassVar[Counter[str]] = Counter()

    def do_POST(self) -> None:
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        if self.headers["Authorization"] != "Bearer secret":
            return self._reply(401, {"error": "wrong key"})
        Judge.answered["calls"] += 1
        if Judge.answered["calls"] % 8 == 3:
            return self._reply(503, {"error": "overloaded"})
        if Judge.answered["calls"] % 8 == 6:
            self.close_connection = True  # without an answer
            return None
        asked = body["messages"][0]["content"]
        answer, response = re.findall(r"^(?:Reference answer|Response): (.*)$", asked, re.MULTILINE)
        said = "Yes." if answer == response else "No" if response in ("0", "1") else "What?"
        Judge.answered[said] += 1
        return self._reply(200, {"choices": [{"message": {"content": f"<think>Yes? No?</think>\n\n{said}"}}]})

    def _reply(self, status: int, content: object) -> None:
        data = json.dumps(content).encode()
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(data)))
        self.end_headers()
        self.wfile.write(data)

    def log_message(self, *_: object) -> None: ...


class Server(ThreadingHTTPServer):
    request_queue_size = 256
    daemon_threads = True


@pytest.fixture
def judge(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Counter[str]]:
    """The page's files and their data in the current directory, and a judge; what it has answered."""
    for name, example in re.findall(r"`(\w+\.py)`:\n\n```python\n(.*?)```", PAGE.read_text(), re.DOTALL):
        (tmp_path / name).write_text(example)
    rows = "".join(f"{number:08b}=,{number.bit_count() % 2}\n" for number in range(200))
    (tmp_path / "mine.csv").write_text(f"question,answer\n{rows}")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(concurrent_calls, "_retry_delay", lambda error, attempt: 0.01)
    Judge.answered.clear()
    with Server(("127.0.0.1", 0), Judge) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        monkeypatch.setenv("OPENAI_BASE_URL", f"http://127.0.0.1:{server.server_port}/v1")
        monkeypatch.setenv("OPENAI_API_KEY", "secret")
        yield Judge.answered
        server.shutdown()


def graded(reward: str, *texts: str) -> list[Group]:
    config = compose([f"task.reward={reward}", "task.params.train=mine.csv"]).task
    task = load_task(config)
    sampled = [[Rollout(each, i, (1,), (2,), text, "stop") for i, text in enumerate(texts)] for each in task.heldout()]
    return grade_rollouts(task, sampled, config)


@pytest.mark.usefixtures("judge")
@pytest.mark.parametrize(("reward", "bonus"), [("rewards.py:reward", 0), ("several.py:REWARDS", 1)])
def test_the_examples_reward_the_right_answer(reward: str, bonus: int) -> None:
    groups = graded(reward, "0", "1")
    wanted = {"0": (1 + bonus, bonus), "1": (bonus, 1 + bonus)}
    assert len(groups) == 20
    assert [group.scores for group in groups] == [wanted[group.problem.answer] for group in groups]


@pytest.mark.long
def test_failures_of_the_judge_change_no_reward(judge: Counter[str], monkeypatch: pytest.MonkeyPatch) -> None:
    groups = graded("judged.py:judge", "0", "<think>0?</think>1", "<think>1")
    expected = {"0": (Verdict.correct, Verdict.wrong), "1": (Verdict.wrong, Verdict.correct)}
    assert [group.verdicts for group in groups] == [
        (*expected[group.problem.answer], Verdict.unparsable) for group in groups
    ]
    assert judge["calls"] > 60 == judge["Yes."] + judge["No"] + judge["What?"]

    monkeypatch.setenv("OPENAI_API_KEY", "wrong")
    with pytest.raises(ConfigError, match=r"401, message='Unauthorized'.*check the service's address, its key"):
        graded("judged.py:judge", "0")


@pytest.mark.long
def test_a_trial_trains_on_the_weighted_rewards(minrl: Minrl, tmp_path: Path, tiny_overrides: list[str]) -> None:
    code = "async def long(response):\n    return len(response)\n"
    code += "def step(response, trainer_state):\n    return trainer_state.global_step"
    (tmp_path / "mine.py").write_text(code)
    settings = ["algorithm=grpo", "task.reward=mine.py:long,mine.py:step", "task.reward_weights=[0.5,2]"]
    result = minrl("train", *settings, *tiny_overrides, "model.base.skill_steps=2", "--offline")
    assert result.returncode == 0, result.stderr
    (trial,) = (tmp_path / "runs" / "single").iterdir()
    last = TrialRecord(trial).metric_lines()[3].metrics
    assert (last["reward/score_step"], last["val/all/score_step"]) == (2, 3)
    assert last["reward/mean"] == pytest.approx(0.5 * last["reward/score_long"] + 4)
    rows = read_samples(trial / "samples" / "step_0.parquet")
    assert [row.reward for row in rows] == [0.5 * len(row.response) for row in rows]

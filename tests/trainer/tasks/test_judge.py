"""The judge model of docs/rewards.md, with a server on loopback that fails now and then."""

from __future__ import annotations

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

from minrl.core.errors import ConfigError
from minrl.trainer.config import TaskConfig
from minrl.trainer.record.directory import TrialRecord
from minrl.trainer.record.samples import read_samples
from minrl.trainer.rollout import Rollout, Verdict
from minrl.trainer.tasks import load_task, waiting
from minrl.trainer.tasks.verify import close, verify
from tests.trainer.tasks.test_load_task import guides_example

PAGE = Path(__file__).parents[3] / "docs" / "rewards.md"
TASK = ["task.params.file=mine.csv", "task.params.model=judge"]
# The page's task on bit strings, which the toy model can write, with lessons for that model.
TOY = """
from judged import Judged
from parity import Parity

class Toy(Judged):
    def demonstrations(self, seed, direct_share):
        return Parity().demonstrations(seed, direct_share)
"""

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
        return self._reply(200, {"choices": [{"message": {"content": said}}]})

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
    """judged.py and its data in the current directory, and a judge; what it has answered."""
    example = PAGE.read_text().partition("```python\n")[2].partition("```")[0]
    (tmp_path / "judged.py").write_text(example)
    rows = "".join(f"{number:08b}=,{number.bit_count() % 2}\n" for number in range(200))
    (tmp_path / "mine.csv").write_text(f"question,answer\n{rows}")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(waiting, "_pause", lambda error, attempt: 0.01)
    Judge.answered.clear()
    with Server(("127.0.0.1", 0), Judge) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        monkeypatch.setenv("OPENAI_BASE_URL", f"http://127.0.0.1:{server.server_port}/v1")
        monkeypatch.setenv("OPENAI_API_KEY", "secret")
        yield Judge.answered
        server.shutdown()


@pytest.mark.long
def test_failures_of_the_judge_change_no_reward(judge: Counter[str], monkeypatch: pytest.MonkeyPatch) -> None:
    config = TaskConfig("judged:Judged", {"file": "mine.csv", "model": "judge", "weights": {"short": 0.5}})
    task = load_task(config)
    texts = ["0", "1", "maybe"]
    groups = verify(
        task,
        [[Rollout(each, i, (1,), (2,), text, "stop") for i, text in enumerate(texts)] for each in task.train()],
        config,
    )
    expected = {"0": (Verdict.correct, Verdict.wrong), "1": (Verdict.wrong, Verdict.correct)}
    assert [group.verdicts for group in groups] == [
        (*expected[group.problem.answer], Verdict.unparsable) for group in groups
    ]
    assert {score for group in groups for score in group.scores or ()} == {1.5, 0.5}
    assert judge["calls"] > 300 == judge["Yes."] + judge["No"] + judge["What?"]
    close(task)

    monkeypatch.setenv("OPENAI_API_KEY", "wrong")
    with pytest.raises(ConfigError, match=r"401, message='Unauthorized'.*check the service's address, its key"):
        verify(other := load_task(config), [[Rollout(task.train()[0], 0, (1,), (2,), "0", "stop")]], config)
    close(other)


@pytest.mark.long
def test_a_trial_trains_on_the_judges_rewards(
    judge: Counter[str], minrl: Minrl, tmp_path: Path, tiny_overrides: list[str]
) -> None:
    (tmp_path / "parity.py").write_text(guides_example())
    (tmp_path / "toy.py").write_text(TOY)
    own = [item for item in tiny_overrides if not item.lstrip("+").startswith("task.")]
    settings = ["algorithm=grpo", "algorithm.reward=score", "task=own", "task.name=toy:Toy", *TASK, *own]
    result = minrl("train", *settings, "model.base.skill_steps=2", "--offline")
    assert result.returncode == 0, result.stderr
    (trial,) = (tmp_path / "runs" / "single").iterdir()
    lines = TrialRecord(trial).metric_lines()
    metrics = lines[-1].metrics
    assert metrics["reward/score"] == pytest.approx(metrics["reward/score_judge"] + metrics["reward/score_short"])
    assert {"val/all/score_judge", "val/all/score_short"} <= lines[0].metrics.keys()
    assert all(row.parts.keys() == {"judge", "short"} for row in read_samples(trial / "samples" / "step_0.parquet"))

"""A sweep with a judge's marks, which no threshold turns into right answers, from the rehearsal to a figure."""

import json
import re
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from statistics import fmean

import pytest

from minrl.records.directory import TrialRecord
from minrl.records.reevaluation import read_all_metric_lines
from tests.extras.rehearsal.test_rehearsal import in_this_process  # noqa: F401
from tests.small_model import write_model, write_rows

REWARD = """
import json
from urllib.request import ProxyHandler, build_opener

def mark(response):
    with build_opener(ProxyHandler({{}})).open({url!r}, json.dumps(response).encode(), timeout=30) as reply:
        return json.load(reply)
"""
SETTINGS = """task.reward=judge.py:mark algorithm=grpo trainer.steps=12 trainer.updates_per_step=1 rollout.n=4
rollout.prompts_per_step=8 rollout.max_response_length=4 evaluation.every=6 evaluation.k=2 evaluation.final_k=8"""


class Judge(BaseHTTPRequestHandler):
    """Likes lower-case letters. Its marks stay below 1."""

    def do_POST(self):
        response = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps(0.2 * min(4, sum(map(str.islower, response)))).encode())

    def log_message(self, *arguments):
        """Keeps the test's output empty."""


@pytest.fixture
def judge_url():
    with ThreadingHTTPServer(("127.0.0.1", 0), Judge) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


@pytest.mark.long
@pytest.mark.usefixtures("in_this_process")
def test_marks_reach_a_verdict_and_a_figure(minrl, write_spec, runs_dir, tmp_path, judge_url):
    (tmp_path / "judge.py").write_text(REWARD.format(url=judge_url))
    stories = [{"prompt": f"Tell story {number}."} for number in range(32)]
    files = [
        f"model.path={write_model(tmp_path / 'model')}",
        f"task.params.train={write_rows(tmp_path / 'train.jsonl', stories[:24])}",
        f"task.params.eval.held={write_rows(tmp_path / 'held.jsonl', stories[24:])}",
    ]
    variants = {"slow": ["optim.lr=1e-6"], "fast": ["optim.lr=2e-2"]}
    spec = str(write_spec(overrides=[*SETTINGS.split(), *files], variants=variants, seeds=[0, 1, 2]))

    def run(*arguments):
        code, printed = minrl(*arguments)
        assert code == 0, printed
        return printed

    def read_mean_score(variant):
        trials = [read_all_metric_lines(TrialRecord(path)) for path in runs_dir.glob(f"small/{variant}-*")]
        newest = [{key: value for line in lines for key, value in line.metrics.items()} for lines in trials]
        return fmean(metrics.get("averaged/all/score", metrics["final/all/score"]) for metrics in newest)

    assert "all wrong" not in run("sweep", spec, "--rehearse", "--offline", "--variants", "fast")
    summary = run("work", spec, "--offline")
    fast, slow = read_mean_score("fast"), read_mean_score("slow")
    for printed in (summary, run("status", "small")):
        assert re.search(rf"^fast .* {fast:.3f} ", printed, re.MULTILINE), printed
    verdict = run("compare", "small", "--against", "slow")
    assert f"fast is better than slow by {fast - slow:.3f} (3 seeds)" in verdict
    run("figures", "small", "--no-png", "--out", "figures")
    [figure] = (tmp_path / "figures").rglob("result.html")
    assert "eld-out score" in figure.read_text()

"""Who is elsewhere is told, and what goes wrong with that is only a warning."""

import json
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest

from minrl.sweeps.planning.ledger import TrialRow, TrialState
from minrl.sweeps.progress import notifications
from minrl.sweeps.progress.notifications import format_notification, send_notification

FAILED = TrialRow("grpo", 1, {}, "id", Path("x"), TrialState.failed, 2, 4, reason="out of memory")


class _Hook(BaseHTTPRequestHandler):
    """A webhook that refuses what it gets at /no."""

    got: list[object]

    def do_POST(self) -> None:
        content = self.rfile.read(int(self.headers["Content-Length"]))
        self.got.append(json.loads(content))
        self.send_response(500 if self.path.startswith("/no") else 200)
        self.end_headers()

    def log_message(self, *_: object) -> None:
        """Nothing on the terminal."""


@pytest.fixture
def hook() -> Iterator[str]:
    _Hook.got = []
    with HTTPServer(("127.0.0.1", 0), _Hook) as server:
        threading.Thread(target=server.serve_forever).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


def test_a_notification_has_counts_and_the_first_failures() -> None:
    done = TrialRow("grpo", 0, {}, "id", Path("x"), TrialState.done, 4, 4)
    assert format_notification("s", [done, FAILED]) == "s: 1 done, 1 failed. grpo, seed 1: out of memory"
    assert format_notification("s", [FAILED] * 5).endswith("out of memory. and 2 more")


@pytest.mark.long
def test_a_webhook_gets_the_text_in_chat_format(hook: str, caplog: pytest.LogCaptureFixture) -> None:
    send_notification(f"{hook}/yes", "s", "all is well")
    assert _Hook.got == [{"text": "all is well"}]
    assert not caplog.messages
    send_notification(f"{hook}/no?secret=1", "s", "x")
    send_notification("http://127.0.0.1:9/", "s", "x")
    refused, away = caplog.messages
    assert "500" in refused
    assert "secret" not in refused
    assert "refused" in away


@pytest.mark.long
def test_a_notify_command_gets_the_text_and_the_sweep_name(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    send_notification(f'(cat; printf " %s" "$MINRL_SWEEP: $MINRL_TEXT") > {tmp_path}/told', "s", "it is \\n $HOME")
    assert (tmp_path / "told").read_text() == r"it is \n $HOME s: it is \n $HOME"
    send_notification("echo no post office >&2; exit 3", "s", "x")
    (problem,) = caplog.messages
    assert "exit code 3: no post office" in problem


@pytest.mark.long
def test_a_hanging_notify_command_times_out(monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture) -> None:
    monkeypatch.setattr(notifications, "NOTIFY_TIMEOUT_S", 0.2)
    send_notification("sleep inf | cat", "s", "x")  # or pytest ends it
    assert "did not end within 0.2 s" in caplog.text


def test_nothing_is_sent_without_a_target(caplog: pytest.LogCaptureFixture) -> None:
    send_notification(None, "s", "x")
    assert not caplog.messages

"""Only requests with the user's token reach a server."""

from __future__ import annotations

import os
import re
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import TYPE_CHECKING

import pytest
import requests
from starlette.requests import Request
from starlette.responses import PlainTextResponse
from starlette.types import Receive, Scope, Send

from minrl.dashboards.token_guard import TCP_TABLE, TOKEN_FILE, TokenGuard, read_or_create_token
from tests.dashboards.conftest import serve_app

if TYPE_CHECKING:
    from playwright.sync_api import Browser

TOKEN = "a1" * 24
AS_BROWSER = {"accept": "text/html"}


async def _private_app(scope: Scope, receive: Receive, send: Send) -> None:
    if scope["type"] == "http":
        await PlainTextResponse(f"private {Request(scope).url.query}")(scope, receive, send)


@pytest.fixture(scope="module")
def address() -> Iterator[str]:
    with serve_app(TokenGuard(_private_app, TOKEN)) as served:
        yield served


@pytest.fixture
def token_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    return tmp_path / "minrl" / TOKEN_FILE


def _log_in(address: str) -> dict[str, str]:
    answer = requests.get(f"{address}?token={TOKEN}", headers=AS_BROWSER, allow_redirects=False)
    return dict(answer.cookies.items())


@pytest.mark.parametrize("method", ["GET", "POST", "DELETE", "OPTIONS"])
@pytest.mark.parametrize("token", [TOKEN, "", TOKEN[:-1], "ä"])
def test_a_request_needs_the_token_in_its_address_or_header(address: str, method: str, token: str) -> None:
    in_address = requests.request(method, f"{address}health", params={"n": 1, "token": token})
    in_header = requests.request(method, f"{address}health?n=1", headers={"authorization": f"Bearer {token}"})
    for answer in (in_address, in_header):
        assert (answer.status_code, answer.text == "private n=1") == ((200, True) if token == TOKEN else (401, False))


def test_the_cookie_has_no_token_and_is_useless_to_a_page_of_another_port(address: str) -> None:
    cookies = _log_in(address)
    assert TOKEN not in str(cookies)
    assert requests.post(address, cookies=cookies, headers={"origin": address.rstrip("/")}).status_code == 200
    assert requests.post(address, cookies=cookies, headers={"origin": "http://127.0.0.1:1"}).status_code == 401
    assert requests.get(address, cookies=dict.fromkeys(cookies, "0" * 64)).status_code == 401


@pytest.mark.skipif(not TCP_TABLE.exists() or os.getuid() != 0, reason="only root can act as a second user")
@pytest.mark.parametrize(("user", "status"), [(0, b"200"), (61002, b"401")])
def test_the_cookie_is_useless_to_another_account(address: str, user: int, status: bytes) -> None:
    ((name, value),) = _log_in(address).items()
    port = address.rstrip("/").rpartition(":")[2]
    script = (
        rf"exec 3<>/dev/tcp/127.0.0.1/{port}; printf 'GET / HTTP/1.0\r\nCookie: {name}={value}\r\n\r\n' >&3; cat <&3"
    )
    assert subprocess.check_output(["bash", "-c", script], user=user, cwd="/").split()[1] == status


@pytest.mark.long
def test_a_browser_keeps_the_login_for_a_bookmark_and_a_restart(browser: Browser) -> None:
    page = browser.new_page()
    with serve_app(TokenGuard(_private_app, TOKEN)) as address:
        page.goto(f"{address}sweeps/a/#view")
        assert "needs a token" in page.inner_text("body")
        assert not page.get_by_role("alert").count()
        page.get_by_label("Token").fill("wrong")
        page.get_by_role("button").click()
        page.get_by_text("This token is not valid").wait_for()
        page.get_by_label("Token").fill(TOKEN)
        page.get_by_role("button").click()
        page.wait_for_selector("text=private")
        assert page.url == f"{address}sweeps/a/#view"
    with serve_app(TokenGuard(_private_app, "b2" * 24)) as address:  # as through a tunnel to another machine
        page.goto(f"{address}?token={'b2' * 24}#view")
        assert page.url == f"{address}#view"
    with serve_app(TokenGuard(_private_app, TOKEN)) as address:
        page.goto(address)
        assert "private" in page.inner_text("body")
    page.close()


def test_the_token_stays_until_its_file_is_deleted_emptied_or_readable_by_others(token_file: Path) -> None:
    for change in (Path.unlink, lambda file: file.write_text(""), lambda file: file.chmod(0o644)):
        token = read_or_create_token()
        assert (read_or_create_token(), token_file.read_text(), token_file.stat().st_mode & 0o777) == (
            token,
            token,
            0o600,
        )
        change(token_file)
        assert read_or_create_token() != token


def test_servers_that_start_at_once_get_one_token(token_file: Path) -> None:
    barrier = threading.Barrier(8)

    def start(_: int) -> str:
        barrier.wait()
        return read_or_create_token()

    with ThreadPoolExecutor(8) as pool:
        assert set(pool.map(start, range(8))) == {token_file.read_text()}


def test_without_a_cache_folder_each_server_has_its_own_token(token_file: Path) -> None:
    token_file.parent.touch()
    assert read_or_create_token() != read_or_create_token()


@pytest.mark.long
def test_the_dashboard_needs_the_token_hides_its_log_and_ends_with_the_terminal(
    token_file: Path, tmp_path: Path
) -> None:
    log = tmp_path / "job.out"
    log.touch()
    log.chmod(0o644)
    with log.open("w") as output:
        command = [sys.executable, "-m", "minrl", "dashboard", "real_model.zip"]
        server = subprocess.Popen(command, stdout=output, stderr=output, cwd=tmp_path)
    try:
        while server.poll() is None and "Ctrl-C" not in log.read_text():
            time.sleep(0.1)
        ((address, token),) = re.findall(r"(http://\S+/)\?token=(\w+)", log.read_text())
        assert (token, log.stat().st_mode & 0o777) == (token_file.read_text(), 0o600)
        assert requests.get(f"{address}documents/settings").status_code == 401
        assert requests.get(f"{address}documents/settings?token={token}").json()["variants"]
    finally:
        server.send_signal(signal.SIGHUP)
    assert (server.wait(60), log.read_text().count(token)) == (0, 1)

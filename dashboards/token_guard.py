"""Rejects requests without the user's token. As in Jupyter, it comes in the address, in a header or as a cookie."""

import hmac
import logging
import os
import re
import secrets
import socket
import sys
from pathlib import Path

from anyio import to_thread
from starlette.requests import HTTPConnection
from starlette.responses import HTMLResponse, PlainTextResponse, RedirectResponse, Response
from starlette.types import ASGIApp, Receive, Scope, Send

from minrl.core.files import atomic_path, cache_folder
from minrl.core.locks import hold_file_lock

TOKEN_FILE = "server_token"  # in the user's cache folder
COOKIE_SECONDS = 30 * 24 * 3600
TCP_TABLE = Path("/proc/net/tcp")
REJECTION = (
    "This server needs a token. It is in the address that minrl has printed. "
    "For MLflow's client, put it into MLFLOW_TRACKING_TOKEN."
)
LOGIN_PAGE = """<!doctype html>
<html lang="en"><meta charset="utf-8"><meta name="viewport" content="width=device-width">
<meta name="color-scheme" content="light dark"><title>minrl</title><link rel="icon" href="data:,">
<body style="font: 16px/1.5 system-ui, sans-serif; max-width: 34em; margin: 15vh auto; padding: 0 1em">
<h1>This page needs a token</h1>
<p>Open the address that <code>minrl dashboard</code> or <code>minrl ui</code> has printed, or paste its token here.</p>
{notice}<form><input name="token" type="password" aria-label="Token" size="30" autofocus> <button>Open</button></form>
</body></html>
"""
WRONG_TOKEN_NOTICE = (
    '<p role="alert"><b>This token is not valid.</b> Use the one that the running server has printed.</p>'
)

log = logging.getLogger(__name__)


def read_or_create_token() -> str:
    """The user's token. It is kept in a private file, so that bookmarks and scripts still work after a restart."""
    token, folder = secrets.token_hex(24), cache_folder()
    if folder is None:
        return token
    file = folder / TOKEN_FILE
    try:
        if (kept := _read_token(file)) is not None:  # also from a folder that cannot be written
            return kept
        with hold_file_lock(file.with_name(f".{file.name}.lock")):  # another server may start at the same time
            if (kept := _read_token(file)) is not None:
                return kept
            with atomic_path(file) as temporary:
                temporary.touch(0o600)
                temporary.write_text(token)
    except OSError as error:
        log.warning("the token is only valid until this server ends: %s cannot be written (%s)", file, error.strerror)
    return token


def _read_token(file: Path) -> str | None:
    """None unless the file has a token that only this user can read."""
    content = file.read_bytes().strip() if file.exists() and _is_private(file) else b""
    return content.decode() if re.fullmatch(rb"\w{32,}", content) else None


def _is_private(file: Path) -> bool:
    status = file.stat()
    return not hasattr(os, "getuid") or (status.st_uid == os.getuid() and not status.st_mode & 0o077)


class TokenGuard:
    """An application that passes only requests with `token` on to `app`.

    A browser sends a cookie to all ports of a host, and so to the servers of other users. Therefore the cookie does not
    contain the token, and is only valid from the account that got it. Pages of other ports cannot use it either.
    """

    def __init__(self, app: ASGIApp, token: str) -> None:
        self._app, self._token = app, token
        self._cookie_name = f"minrl-{self._sign('name')[:8]}"  # tunnels to several machines share one host name

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        app = self._app if scope["type"] == "lifespan" else await self._choose_responder(HTTPConnection(scope))
        await app(scope, receive, send)

    async def _choose_responder(self, request: HTTPConnection) -> ASGIApp:
        is_page = request.scope.get("method") == "GET" and "text/html" in request.headers.get("accept", "")
        if _is_equal(request.query_params.get("token", "").strip(), self._token):
            url = request.url.remove_query_params("token")
            request.scope["query_string"] = url.query.encode()  # so that no error message has the token
            return await self._log_in(request, str(url.replace(scheme="", netloc=""))) if is_page else self._app
        if _is_equal(request.headers.get("authorization", "").partition(" ")[2], self._token):
            return self._app
        cookie, origin = request.cookies.get(self._cookie_name), request.headers.get("origin")
        is_own_page = origin is None or origin.partition("://")[2] == request.headers.get("host")
        if cookie and is_own_page and _is_equal(cookie, await self._compute_cookie(request)):
            return self._app
        if not is_page:
            return PlainTextResponse(REJECTION, 401)
        notice = WRONG_TOKEN_NOTICE if "token" in request.query_params else ""
        return HTMLResponse(LOGIN_PAGE.format(notice=notice), 401)

    async def _log_in(self, request: HTTPConnection, path: str) -> Response:
        """Sets the cookie, and opens the page without the token, which then is in no bookmark or screenshot."""
        response = RedirectResponse("/" + path.lstrip("/"), 303)
        response.set_cookie(self._cookie_name, await self._compute_cookie(request), COOKIE_SECONDS, httponly=True)
        return response

    async def _compute_cookie(self, request: HTTPConnection) -> str:
        return self._sign(f"account {await to_thread.run_sync(_find_client_uid, request.scope)}")

    def _sign(self, text: str) -> str:
        return hmac.new(self._token.encode(), text.encode(), "sha256").hexdigest()


def _is_equal(given: str, expected: str) -> bool:
    return hmac.compare_digest(given.encode(errors="replace"), expected.encode())


def _find_client_uid(scope: Scope) -> str | None:
    """The account at the other end of a local connection; for an SSH tunnel, that of its user. Only Linux shows it."""
    if not TCP_TABLE.exists():
        return None
    ends = (scope["client"], scope["server"])
    addresses = (f"{int.from_bytes(socket.inet_aton(host), sys.byteorder):08X}:{port:04X}" for host, port in ends)
    established = " ".join([*addresses, "01"])
    with TCP_TABLE.open() as table:
        return next((line.split()[7] for line in table if established in line), None)

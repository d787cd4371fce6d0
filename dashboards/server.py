"""Serves the dashboard's page and its documents to this machine only.

Starlette, anyio and uvicorn are installed with MLflow. A page in the background sends no requests.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping
from functools import lru_cache
from pathlib import Path
from typing import Any

import plotly
from anyio import CapacityLimiter, to_thread
from starlette.applications import Starlette
from starlette.middleware import Middleware
from starlette.middleware.gzip import GZipMiddleware
from starlette.middleware.trustedhost import TrustedHostMiddleware
from starlette.requests import Request
from starlette.responses import FileResponse, Response
from starlette.routing import Mount, Route
from starlette.staticfiles import StaticFiles

from minrl.core.errors import ConfigError
from minrl.dashboards.documents import PAGE, answer, as_json
from minrl.dashboards.documents.session import Session

PLOTLY = Path(plotly.__file__).parent / "package_data" / "plotly.min.js"
HOSTS = ["127.0.0.1", "localhost", "[::1]"]  # with other names, web pages from elsewhere could read this one
# Nothing is loaded from other servers, and text is never executed. Plotly needs inline styles, and images as data.
POLICY = (
    "default-src 'none'; script-src 'self'; style-src 'self' 'unsafe-inline'; img-src 'self' data: blob:; "
    "connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
)

# Documents that are prepared at the same time. With only two, the first chart of a view appears early, and a slow one
# does not delay the others much.
DOCUMENTS = 2
OPENED = 3  # other sweeps whose runs stay in memory

log = logging.getLogger(__name__)


def application(session: Session) -> Starlette:
    """Serves the page at ``/``, and documents at ``/documents/<name>?<parameters>``.

    Documents are JSON. Errors have status 422 and a `problem`. ``/sweeps/<sweep>`` serves the same for another sweep of
    the runs folder.
    """
    open_other_sweep = lru_cache(OPENED)(session.open_other_sweep)
    limiter = CapacityLimiter(DOCUMENTS)

    async def serve_document(request: Request) -> Response:
        return await to_thread.run_sync(build_response, request, limiter=limiter)

    def build_response(request: Request) -> Response:
        try:
            sweep = request.path_params.get("sweep")
            content = answer(
                session if sweep is None else open_other_sweep(sweep),
                request.path_params["name"],
                dict(request.query_params),
            )
            body, status = as_json(content), 200
        except ConfigError as error:
            body, status = as_json({"problem": str(error)}), 422
        except Exception as error:  # an error in one view must not affect the others
            log.exception("%s", request.url)
            body, status = as_json({"problem": f"{type(error).__name__}: {error}"}), 500
        return Response(body, status, media_type="application/json")

    pages = [Route("/", _file(PAGE / "index.html")), Route("/documents/{name}", serve_document)]
    return Starlette(
        routes=[
            *pages,
            Mount("/sweeps/{sweep}", routes=pages),
            Route("/plotly.js", _file(PLOTLY, {"cache-control": "max-age=86400"})),
            Mount("/page", StaticFiles(directory=PAGE)),
        ],
        middleware=[
            Middleware(TrustedHostMiddleware, allowed_hosts=HOSTS),
            Middleware(_Headers),
            Middleware(GZipMiddleware, minimum_size=2000, compresslevel=3),
        ],
    )


def _file(path: Path, headers: Mapping[str, str] | None = None) -> Callable[[Request], Response]:
    return lambda request: FileResponse(path, headers=headers)


class _Headers:
    """Adds `POLICY` to each response."""

    def __init__(self, app: Any) -> None:
        self._app = app

    async def __call__(self, scope: Any, receive: Any, send: Any) -> None:
        async def send_with_headers(message: Any) -> None:
            if message["type"] == "http.response.start":
                headers = {"content-security-policy": POLICY, "x-content-type-options": "nosniff"}
                message["headers"] += [(name.encode(), value.encode()) for name, value in headers.items()]
            await send(message)

        await self._app(scope, receive, send_with_headers)

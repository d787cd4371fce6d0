"""The application that serves the dashboard's page and its documents. `serving` runs it.

Starlette, anyio and uvicorn are installed with MLflow. A page in the background sends no requests.
"""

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
from minrl.dashboards.documents import PAGE_DIR, build_document, to_compact_json
from minrl.dashboards.documents.session import DashboardSession

PLOTLY_JS_PATH = Path(plotly.__file__).parent / "package_data" / "plotly.min.js"
ALLOWED_HOSTS = ["127.0.0.1", "localhost", "[::1]"]  # with other names, web pages from elsewhere could read this one
# Nothing is loaded from other servers, and text is never executed. Plotly needs inline styles, and images as data.
CONTENT_SECURITY_POLICY = (
    "default-src 'none'; script-src 'self'; style-src 'self' 'unsafe-inline'; img-src 'self' data: blob:; "
    "connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
)

# Documents that are prepared at the same time. With only two, the first chart of a view appears early, and a slow one
# does not delay the others much.
MAX_CONCURRENT_DOCUMENTS = 2
MAX_CACHED_SWEEPS = 3  # other sweeps whose runs stay in memory

log = logging.getLogger(__name__)


def make_dashboard_app(session: DashboardSession) -> Starlette:
    """Serves the page at ``/``, and documents at ``/documents/<name>?<parameters>``.

    Documents are JSON. Errors have status 422 and a `problem`. ``/sweeps/<sweep>`` serves the same for another sweep of
    the runs folder.
    """
    open_other_sweep = lru_cache(MAX_CACHED_SWEEPS)(session.open_other_sweep)
    limiter = CapacityLimiter(MAX_CONCURRENT_DOCUMENTS)

    async def serve_document(request: Request) -> Response:
        return await to_thread.run_sync(build_response, request, limiter=limiter)

    def build_response(request: Request) -> Response:
        try:
            sweep = request.path_params.get("sweep")
            content = build_document(
                session if sweep is None else open_other_sweep(sweep),
                request.path_params["name"],
                dict(request.query_params),
            )
            body, status = to_compact_json(content), 200
        except ConfigError as error:
            body, status = to_compact_json({"problem": str(error)}), 422
        except Exception as error:  # an error in one view must not affect the others
            log.exception("%s", request.url)
            body, status = to_compact_json({"problem": f"{type(error).__name__}: {error}"}), 500
        return Response(body, status, media_type="application/json")

    pages = [Route("/", _make_file_handler(PAGE_DIR / "index.html")), Route("/documents/{name}", serve_document)]
    return Starlette(
        routes=[
            *pages,
            Mount("/sweeps/{sweep}", routes=pages),
            Route("/plotly.js", _make_file_handler(PLOTLY_JS_PATH, {"cache-control": "max-age=86400"})),
            Mount("/page", StaticFiles(directory=PAGE_DIR)),
        ],
        middleware=[
            Middleware(TrustedHostMiddleware, allowed_hosts=ALLOWED_HOSTS),
            Middleware(_SecurityHeadersMiddleware),
            Middleware(GZipMiddleware, minimum_size=2000, compresslevel=3),
        ],
    )


def _make_file_handler(path: Path, headers: Mapping[str, str] | None = None) -> Callable[[Request], Response]:
    return lambda request: FileResponse(path, headers=headers)


class _SecurityHeadersMiddleware:
    """Adds `CONTENT_SECURITY_POLICY` to each response."""

    def __init__(self, app: Any) -> None:
        self._app = app

    async def __call__(self, scope: Any, receive: Any, send: Any) -> None:
        async def send_with_headers(message: Any) -> None:
            if message["type"] == "http.response.start":
                headers = {"content-security-policy": CONTENT_SECURITY_POLICY, "x-content-type-options": "nosniff"}
                message["headers"] += [(name.encode(), value.encode()) for name, value in headers.items()]
            await send(message)

        await self._app(scope, receive, send_with_headers)

"""Checks an MLflow server, and tells apart: no answer, a login that is needed, and a server that is not MLflow."""

import re
from http import HTTPStatus
from typing import Any
from urllib.parse import urlsplit

import requests
from mlflow.exceptions import MlflowException
from mlflow.utils.credentials import get_default_host_creds
from mlflow.utils.rest_utils import http_request

from minrl.core.addresses import ServerError, format_store_error, redact_credentials, suggest_store_fix

API = "/api/2.0/mlflow"
LOGIN_ADVICE = "set MLFLOW_TRACKING_TOKEN, or MLFLOW_TRACKING_USERNAME and MLFLOW_TRACKING_PASSWORD"
ADDRESS_ADVICE = "give the address of MLflow's start page, without the part from #"
_SIGN_IN = re.compile(r"\b(sign|log)[ _-]?(in|on)\b|password", re.IGNORECASE)
_ANSWER_FIELDS = {"experiments", "next_page_token"}


def check_server(uri: str, timeout_s: int) -> None:
    """Raises `ServerError` unless MLflow answers at this address, and accepts the user's credentials."""
    try:
        # Every user may search, but not every user may read an experiment.
        response = _send_request(uri, f"{API}/experiments/search", timeout_s, params={"max_results": 1})
    except ServerError as error:
        if "Read timed out" not in str(error.__context__):
            raise
        _send_request(uri, "/", timeout_s, stream=True).close()  # if this answers, only the server's database is busy
    else:
        _require_mlflow_answer(uri, response)


def _send_request(uri: str, route: str, timeout_s: int, **options: Any) -> requests.Response:
    """Sends with MLflow's own function, which supports all kinds of credentials and certificates."""
    options |= {"max_retries": 0, "raise_on_status": False, "timeout": timeout_s}
    hooks = {"response": lambda response, **_: _reject_login_redirect(uri, response)}
    try:
        response: requests.Response = http_request(get_default_host_creds(uri), route, "GET", hooks=hooks, **options)
    except MlflowException as error:
        if isinstance(error.__context__, ServerError):  # MLflow wraps what the hook raises
            raise error.__context__ from None
        advice = suggest_store_fix(uri, str(error)) or _suggest_proxy_fix(uri)
        raise ServerError(uri, f"does not answer ({format_store_error(error, uri)})", advice) from None
    return response


def _require_mlflow_answer(uri: str, response: requests.Response) -> None:
    """Raises `ServerError` unless the answer comes from MLflow's API. It may be one of its errors."""
    status = response.status_code
    try:
        content = response.json()
    except ValueError:
        content = None
    is_denied = status in (HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN)
    if isinstance(content, dict) and not is_denied:
        is_result = response.ok and content.keys() <= _ANSWER_FIELDS
        if is_result or "error_code" in content:
            return
    if advice := suggest_store_fix(uri, response.text):
        raise ServerError(uri, f"rejects the request (HTTP {status})", advice)
    if is_denied or (response.ok and _SIGN_IN.search(response.text)):
        evidence = f"HTTP {status}" if is_denied else "it answers with a login page"
        raise ServerError(uri, f"needs a login ({evidence})", LOGIN_ADVICE)
    if status >= HTTPStatus.INTERNAL_SERVER_ERROR or status == HTTPStatus.TOO_MANY_REQUESTS:
        raise ServerError(uri, f"does not answer (HTTP {status})", _suggest_proxy_fix(uri))
    problem = f"is not an MLflow server (another program answers with HTTP {status})"
    raise ServerError(uri, problem, _suggest_proxy_fix(uri) or ADDRESS_ADVICE)


def _reject_login_redirect(uri: str, response: requests.Response) -> None:
    """A redirect from the API to a page is single sign-on. One within the API, as from http to https, is followed."""
    if response.is_redirect and API in response.url and API not in urlsplit(response.headers["location"]).path:
        raise ServerError(uri, "needs a login (it redirects to another page)", LOGIN_ADVICE)


def _suggest_proxy_fix(uri: str) -> str:
    """Empty unless the environment sets a proxy for this address."""
    proxy = requests.utils.select_proxy(uri, requests.utils.get_environ_proxies(uri))
    if proxy is None:
        return ""
    host = urlsplit(uri).hostname
    return f"the request went to the proxy {redact_credentials(proxy)}. If the server is nearer, add {host} to no_proxy"

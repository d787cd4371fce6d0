"""Builds, parses and redacts MLflow tracking URIs."""

import re
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import parse_qsl, unquote

from minrl.core.masking import mask_secrets

# In a search for runs in MLflow. A page of a thousand, with all metrics and settings, can exceed the time limit.
RUNS_PER_PAGE = 100
MAX_ERROR_LENGTH = 600  # characters; a server may answer with a whole page
# Options of database drivers whose values are not secret.
_NON_SECRET_OPTIONS = ("charset", "connect_timeout", "driver", "mode", "sslmode", "timeout", "uri")
# SQLite's messages for a file that is not a database, for a damaged one, and for tables that were never finished.
_SQLITE_CORRUPTION = re.compile(
    r"malformed|not a database|(table|index) \S+ already exists|duplicate column|no such (table|column)|has no column",
    re.IGNORECASE,
)

_SERVER_ERROR_FIXES = {
    "Invalid Host header": "start it with `mlflow server --allowed-hosts 'HOST:*'` (HOST as in the address)",
    "CERTIFICATE_VERIFY_FAILED": "set MLFLOW_TRACKING_SERVER_CERT_PATH to the certificate of its authority",
}


class ServerError(OSError):
    """An MLflow server cannot be used. problem: the message without its advice, which may be empty."""

    def __init__(self, uri: str, problem: str, advice: str = "") -> None:
        self.problem, self.advice = f"the MLflow store {redact_credentials(uri)} {problem}", advice
        super().__init__(f"{self.problem}: {advice}" if advice else self.problem)


def default_tracking_uri(runs_dir: Path) -> str:
    """The address of the default store: a SQLite file next to the runs."""
    return make_sqlite_uri(runs_dir.resolve() / "mlflow.db")


def make_sqlite_uri(file: Path) -> str:
    """The address with which SQLAlchemy opens this file, whatever characters its path has.

    A path with a ``%`` or a ``?`` is percent-encoded, and its address names the driver. After a plain ``sqlite:///``,
    MLflow would create a folder with the encoded name.
    """
    path = str(file)
    if "%" not in path and "?" not in path:
        return f"sqlite:///{path}"
    return f"sqlite+pysqlite:///{path.replace('%', '%25').replace('?', '%3F')}"


def parse_sqlite_path(uri: str) -> Path | None:
    """The file of ``sqlite:///relative`` or ``sqlite:////absolute``; None for other stores and for one in memory."""
    path, _, options = uri.partition("://")[2].partition("?")
    if uri_scheme(uri) != "sqlite" or "uri=true" in options.lower() or path in ("", "/", "/:memory:"):
        return None
    return Path(unquote(path.removeprefix("/")))


def uri_scheme(uri: str) -> str:
    """The database or protocol: ``postgresql`` for ``postgresql+psycopg://host/database``."""
    return uri.partition("://")[0].split("+")[0]


def suggest_store_fix(uri: str, error_message: str) -> str | None:
    """Suggests a fix for an error of an MLflow store. Returns None if no fix is known.

    Fixes are known for a corrupted or incomplete SQLite file, and for a server that rejects its own host name or has a
    private certificate.
    """
    if uri_scheme(uri) in ("http", "https"):
        return next((fix for text, fix in _SERVER_ERROR_FIXES.items() if text in error_message), None)
    file = parse_sqlite_path(uri)
    if file is None or not _SQLITE_CORRUPTION.search(error_message):
        return None
    return (
        f"move {file} away and run the same `minrl sweep` again, or `minrl sync`: everything is sent again from the "
        "directories of the trials"
    )


# --- secrets ----------------------------------------------------------------------------------------------------------


def redact_credentials(uri: str) -> str:
    """A store's address without login, options and fragment. Unlike a masked one, it still works in a command."""
    scheme, separator, rest = uri.partition("://")
    if not separator:
        return uri
    host = re.split("[/?#]", rest, maxsplit=1)[0]
    if "@" in host:
        rest = rest[host.rindex("@") + 1 :]
    elif host and "@" in rest:  # a password with a plain / ? or #, whose end is unclear
        return f"{scheme}://..."
    host, slash, path = re.split("[?#]", rest, maxsplit=1)[0].partition("/")
    name, colon, port = host.rpartition(":")
    if colon and not port.isdigit() and not port.endswith("]"):  # not a port
        host = name
    return f"{scheme}://{host}{slash}{path}"


def describe_store_error(error: object, uri: str) -> str:
    """An error's text without the secrets of `uri`, which requests, SQLAlchemy and MLflow quote."""
    return mask_secrets(str(error).replace(uri, redact_credentials(uri)), known=set(_find_secrets(uri)))


def format_store_error(error: Exception, uri: str) -> str:
    """The innermost cause that has a text: `Connection refused` rather than three layers of wrapping around it.

    Secrets in `uri` are removed, because requests, SQLAlchemy and MLflow quote the whole address.
    """
    if isinstance(error, ServerError):
        return str(error)
    stripped = (line.strip() for line in str(error).splitlines())
    lines = [line for line in stripped if line and not line.startswith("(raised as a result")] or [type(error).__name__]
    reason = re.search(r"\[Errno -?\d+\] ([^'\")]+)|(timed out|timeout=\S+?\))", lines[0])
    text = describe_store_error(reason.group(0) if reason else lines[0], uri)
    return text if len(text) <= MAX_ERROR_LENGTH else text[: MAX_ERROR_LENGTH - 3] + "..."


def _find_secrets(uri: str) -> Iterator[str]:
    """Yields the secrets in a URI: the password, a login that is a token, and the values of options.

    It also yields the parts of the password, because a library may split it wrongly.
    """
    rest = uri.partition("://")[2]
    if not rest.startswith("/"):
        login, at_sign, after_login = rest.rpartition("@")
        user, colon, password = login.partition(":")
        if colon:
            yield password
            yield from (piece for piece in re.split("[@/?#:]", password) if len(piece) > 2)
        elif at_sign and uri_scheme(uri) in ("http", "https"):
            yield user
        rest = after_login if at_sign else rest
    for name, value in parse_qsl(rest.partition("?")[2].partition("#")[0]):
        if name.lower() not in _NON_SECRET_OPTIONS:
            yield value

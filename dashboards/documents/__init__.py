"""The data that the dashboard shows.

A document is a function of the shown sweeps and some parameters. The live page requests documents from the server, and
an exported page contains them. Name and parameters form the address: ``curves?metric=rollout/entropy&x=step``.
"""

import inspect
import json
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

from minrl.core.errors import ConfigError, did_you_mean
from minrl.dashboards.documents.board import board
from minrl.dashboards.documents.claims import claims
from minrl.dashboards.documents.contrast import contrast
from minrl.dashboards.documents.curves import curves, differences, seeds
from minrl.dashboards.documents.figure import figure
from minrl.dashboards.documents.history import history
from minrl.dashboards.documents.overview import overview
from minrl.dashboards.documents.samples import samples
from minrl.dashboards.documents.session import DashboardSession
from minrl.dashboards.documents.settings import settings
from minrl.dashboards.documents.solved import changes, solved
from minrl.dashboards.documents.summary import summary

Document = dict[str, Any]
PAGE_DIR = Path(__file__).parents[1] / "page"  # the files of the page that shows the documents

DOCUMENTS: Mapping[str, Callable[..., Document]] = {
    document.__name__: document
    for document in (
        overview,
        summary,
        board,
        curves,
        seeds,
        differences,
        contrast,
        samples,
        solved,
        changes,
        claims,
        figure,
        settings,
        history,
    )
}


def build_document(session: DashboardSession, name: str, params: Mapping[str, str]) -> Document:
    """The document `name` with these text parameters. Raises `ConfigError` for unknown names and parameters."""
    if name not in DOCUMENTS:
        raise ConfigError(f"there is no document {name!r}{did_you_mean(name, list(DOCUMENTS))}")
    build = DOCUMENTS[name]
    defaults = {
        key: parameter.default for key, parameter in inspect.signature(build).parameters.items() if key != "session"
    }
    for key in params:
        if key not in defaults:
            raise ConfigError(f"the document {name} has no parameter {key!r}{did_you_mean(key, list(defaults))}")
    for key, default in defaults.items():
        if default is inspect.Parameter.empty and key not in params:
            raise ConfigError(f"the document {name} needs {key}")
    return build(session, **params)


def to_compact_json(document: Any) -> str:
    return json.dumps(document, allow_nan=False, separators=(",", ":"))

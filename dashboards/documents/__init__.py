"""The data that the dashboard shows.

A document is a function of the shown sweeps and some parameters. The live page requests documents from the server, and
an exported page contains them. Name and parameters form the address: ``curves?metric=rollout/entropy&x=step``.

May import: common, `analysis.stores`, `analysis.runs`, `analysis.statistics`, `analysis.measures`, `analysis.compare`,
`analysis.claims`, `analysis.figures`, `analysis.tables`, public API, plans, `sweeps.progress`.
"""

from __future__ import annotations

import inspect
from collections.abc import Callable, Mapping
from typing import Any

from dashboards.documents.board import board
from dashboards.documents.claims import claims
from dashboards.documents.contrast import contrast
from dashboards.documents.curves import curves, differences, seeds
from dashboards.documents.figure import figure
from dashboards.documents.history import history
from dashboards.documents.overview import overview
from dashboards.documents.samples import samples
from dashboards.documents.settings import settings
from dashboards.documents.shown import Shown
from dashboards.documents.solved import changes, solved
from dashboards.documents.summary import summary
from trainer.errors import ConfigError, nearest

Document = dict[str, Any]

DOCUMENTS: Mapping[str, Callable[..., Document]] = {
    document.__name__: document
    for document in (
        *(overview, summary, board, curves, seeds, differences, contrast, samples, solved, changes),
        *(claims, figure, settings, history),
    )
}


def answer(shown: Shown, name: str, asked: Mapping[str, str]) -> Document:
    """The document `name` with these text parameters. Raises `ConfigError` for unknown names and parameters."""
    if name not in DOCUMENTS:
        raise ConfigError(f"there is no document {name!r}{nearest(name, [*DOCUMENTS])}")
    document = DOCUMENTS[name]
    known = {key: each.default for key, each in inspect.signature(document).parameters.items() if key != "shown"}
    for key in asked:
        if key not in known:
            raise ConfigError(f"the document {name} has no parameter {key!r}{nearest(key, [*known])}")
    for key, default in known.items():
        if default is inspect.Parameter.empty and key not in asked:
            raise ConfigError(f"the document {name} needs {key}")
    return document(shown, **asked)

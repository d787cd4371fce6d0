"""The start page of `minrl ui`. It stores the sweep's view in the browser, and then opens MLflow's page.

MLflow applies a saved view only until the next reload. It then shows the view that the browser remembers. The browser
also holds the colours of groups, MLflow's mode, and whether the assistant has opened once. MLflow does not document
these entries, so tests check them in a browser. Its own pages stay unchanged.
"""

import json
from collections.abc import Callable, Sequence
from html import escape
from urllib.parse import urlencode

from anyio import to_thread
from starlette.responses import HTMLResponse
from starlette.types import ASGIApp, Receive, Scope, Send

from minrl.analysis.figures.style import assign_series_styles
from minrl.core.errors import ConfigError
from minrl.records.tracking.view import SweepPage, format_group_id, sweep_page_path

START_PATH = "/minrl-start"
WAIT_SECONDS = 5
_HEAD = """<!doctype html>
<html lang="en"><meta charset="utf-8"><meta name="color-scheme" content="light dark">
<title>MLflow</title><link rel="icon" href="data:,">
<body style="font: 16px/1.5 system-ui, sans-serif; max-width: 34em; margin: 15vh auto; padding: 0 1em">
"""
_SCRIPT = """<script>
const start = %s;
try {
  localStorage.setItem("mlflow.assistant.fab.autoOpenedOnFirstLoad_v1", "true");
  // MLflow would show a run's page in its mode for GenAI.
  if (!localStorage.getItem("mlflow.workflowType_v1")) {
    localStorage.setItem("mlflow.workflowType_v1", '"machine_learning"');
  }
  // The user's changes stay until minrl has another view.
  if (start.view && localStorage.getItem(`minrl.${start.key}`) !== start.view) {
    const colours = JSON.parse(localStorage.getItem("experimentRunColors") ?? "{}");
    localStorage.setItem("experimentRunColors", JSON.stringify({ ...colours, ...start.colours }));
    localStorage.setItem(start.key, start.view);
    localStorage.setItem(`minrl.${start.key}`, start.view);
  }
} finally {
  location.replace("/" + (location.hash || start.path));
}
</script>
"""


def add_start_page(app: ASGIApp, find_page: Callable[[], SweepPage]) -> ASGIApp:
    """`app` with the page `START_PATH`. It calls `find_page` for each visit, and waits while that raises an error."""

    def render() -> str:
        try:
            return render_start_page(find_page())
        except ConfigError as error:
            refresh = f'<meta http-equiv="refresh" content="{WAIT_SECONDS}">'
            return (
                f'{_HEAD}{refresh}<p>{escape(str(error))}</p><p>This page updates itself. <a href="/">Open MLflow</a>'
            )

    async def route(scope: Scope, receive: Receive, send: Send) -> None:
        responder = app
        if scope["type"] == "http" and scope["path"] == START_PATH:
            responder = HTMLResponse(await to_thread.run_sync(render), headers={"Cache-Control": "no-store"})
        await responder(scope, receive, send)

    return route


def render_start_page(page: SweepPage) -> str:
    start: dict[str, object] = {"path": page.path}
    if page.state:
        # MLflow keeps these parts of a view in the address.
        fields = {name: page.state[name] for name in ("searchFilter", "orderByKey")} | {"orderByAsc": "true"}
        start = {
            "path": f"{sweep_page_path(page.experiment, None)}&{urlencode(fields)}",
            "key": f'MLflowLocalStorage-1.1-ExperimentPage-["{page.experiment}"]-ReactComponentState',
            "view": json.dumps(page.state),
            "colours": {format_group_id(cell): colour for cell, colour in choose_group_colours(page.cells).items()},
        }
    return _HEAD + _SCRIPT % json.dumps(start).replace("<", "\\u003c")


def choose_group_colours(cells: Sequence[str]) -> dict[str, str]:
    """The colours of minrl's figures. MLflow draws no dashes, so cells that differ only in these get lighter shades."""
    by_colour: dict[str, list[str]] = {}
    for cell, style in assign_series_styles(cells).items():
        by_colour.setdefault(style.colour, []).append(cell)
    return {
        cell: _lighten(colour, 0.75 * index / len(alike))
        for colour, alike in by_colour.items()
        for index, cell in enumerate(alike)
    }


def _lighten(colour: str, share: float) -> str:
    channels = bytes.fromhex(colour.removeprefix("#"))
    return "#" + bytes(round(value + share * (255 - value)) for value in channels).hex().upper()

"""The start page of `minrl ui`: MLflow's own page, with a script that first stores the sweep's view in the browser.

MLflow applies a saved view only until the next reload. It then shows the view that the browser remembers, so each
reload must update that. The browser also holds the colours of groups, MLflow's mode, and whether the assistant has
opened once. MLflow does not document these entries, so tests check them in a browser.
"""

import json
from collections.abc import Callable, Sequence
from html import escape
from urllib.parse import urlencode

from anyio import to_thread
from starlette.responses import HTMLResponse
from starlette.types import ASGIApp, Receive, Scope, Send

from minrl.analysis.figures.style import BLACK, INDIGO, WINE, assign_series_styles
from minrl.core.errors import ConfigError
from minrl.records.tracking.view import SweepPage, format_group_id, sweep_page_path

WAIT_SECONDS = 5
# MLflow has one colour for both of its modes. These replace those that its dark mode would hide.
_LIGHTER_COLOURS = {BLACK: "#96704B", INDIGO: "#6A6FE0", WINE: "#C7366F"}
_HEADERS = {"Cache-Control": "no-store", "X-Frame-Options": "SAMEORIGIN"}
_WAITING_PAGE = """<!doctype html>
<html lang="en"><meta charset="utf-8"><meta name="color-scheme" content="light dark">
<meta http-equiv="refresh" content="{seconds}"><title>MLflow</title><link rel="icon" href="data:,">
<body style="font: 16px/1.5 system-ui, sans-serif; max-width: 34em; margin: 15vh auto; padding: 0 1em">
<p>{reason}</p><p>This page updates itself. <a href="/?all">Open MLflow</a>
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
  const offered = JSON.stringify([start.view, start.colours]);
  if (start.view && localStorage.getItem(`minrl.${start.key}`) !== offered) {
    const colours = JSON.parse(localStorage.getItem("experimentRunColors") ?? "{}");
    localStorage.setItem("experimentRunColors", JSON.stringify({ ...colours, ...start.colours }));
    localStorage.setItem(start.key, start.view);
    localStorage.setItem(`minrl.${start.key}`, offered);
  }
} finally {
  if (!location.hash) history.replaceState(null, "", `/${start.path}`);
}
</script>
"""
# Bars get their names, and more than four curves get no bands, as in the dashboard. MLflow has no setting for either.
_CHART_ADDITIONS = """<style>
.scatterlayer:has(> .trace:nth-child(5) .js-fill) .js-fill { display: none; } /* bands are the first traces */
/* Plotly gives each text in a bar its own inline style when it draws again. */
.minrl-name { font: 12px sans-serif !important; fill: white !important; fill-opacity: 1 !important; }
.minrl-name { stroke: #000000b0; stroke-width: 3px; paint-order: stroke; }
</style>
<script type="module">
const SVG = "http://www.w3.org/2000/svg";
function nameBars(plot) {
  plot.querySelectorAll(".barlayer .point").forEach((bar, index) => {
    const name = bar.querySelector(".minrl-name") ?? bar.appendChild(document.createElementNS(SVG, "text"));
    name.classList.add("minrl-name");
    const label = plot.data[0].names[index] ?? "";
    const text = new Map(start.names).get(label) ?? label;
    if (name.textContent !== text) name.textContent = text;
    // A name that would reach the bar's number stands behind it.
    const path = bar.querySelector("path");
    const { x, y, width, height } = path.getBBox();
    const left = path.getBoundingClientRect().left;
    const number = bar.querySelector(".bartext")?.getBoundingClientRect();
    const fits = !number?.width || left + name.getComputedTextLength() + 12 <= number.left;
    const offset = fits ? 0 : Math.max(width, number.right - left);
    name.setAttribute("transform", `translate(${x + offset + 6} ${y + height / 2 + 4})`);
  });
}
new MutationObserver(() => {
  for (const plot of document.querySelectorAll(".js-plotly-plot:has(.barlayer .point)")) {
    if (plot.data?.length === 1 && plot.data[0].names) nameBars(plot);
  }
}).observe(document.body, { subtree: true, childList: true, attributeFilter: ["d"] });
</script>
"""


def add_start_page(app: ASGIApp, index: str, find_page: Callable[[], SweepPage]) -> ASGIApp:
    """`app`, whose page `index` gets the view. It calls `find_page` for each visit, and waits while that fails."""

    def render() -> str:
        try:
            return index.replace("</head>", f"{render_view_script(find_page())}{_CHART_ADDITIONS}</head>", 1)
        except ConfigError as error:
            return _WAITING_PAGE.format(seconds=WAIT_SECONDS, reason=escape(str(error)))

    async def route(scope: Scope, receive: Receive, send: Send) -> None:
        responder = app
        if scope["type"] == "http" and scope["path"] == "/" and not scope["query_string"]:
            responder = HTMLResponse(await to_thread.run_sync(render), headers=_HEADERS)
        await responder(scope, receive, send)

    return route


def render_view_script(page: SweepPage) -> str:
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
    start["names"] = list(page.names.items())
    return _SCRIPT % json.dumps(start).replace("<", "\\u003c")


def choose_group_colours(cells: Sequence[str]) -> dict[str, str]:
    """The colours of minrl's figures. MLflow draws no dashes, so cells that differ only in these get lighter shades."""
    by_colour: dict[str, list[str]] = {}
    for cell, style in assign_series_styles(cells).items():
        by_colour.setdefault(_LIGHTER_COLOURS.get(style.colour, style.colour), []).append(cell)
    return {
        cell: _lighten(colour, 0.75 * index / len(alike))
        for colour, alike in by_colour.items()
        for index, cell in enumerate(alike)
    }


def _lighten(colour: str, share: float) -> str:
    channels = bytes.fromhex(colour.removeprefix("#"))
    return "#" + bytes(round(value + share * (255 - value)) for value in channels).hex().upper()

"""Renders figures as PNG, SVG or PDF in Chrome or Chromium.

It drives the browser with Choreographer, as Kaleido does. Kaleido itself loads plotly.js again for each figure, which
takes longer than drawing it, and it shrinks a PDF to make space for margins.
"""

import base64
import os
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any
from urllib.parse import unquote

from minrl.analysis.figures.grid import PlotlyDict

TIMEOUT = 120  # seconds for one request to the browser
# Chromium contacts Google's servers when it starts. With these options, it can reach no host but this machine.
OFFLINE_OPTIONS = ("--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1", "--no-proxy-server")
_SHOW_IMAGE_SCRIPT = """(async (url, width, height) => {
    const style = `@page { size: ${width}px ${height}px; margin: 0 } body { margin: 0 } img { display: block }`;
    document.body.innerHTML = `<style>${style}</style><img width=${width} height=${height}>`;
    document.images[0].src = url;
    await document.images[0].decode();
})"""


@dataclass(frozen=True)
class ImageRequest:
    """A figure to render as png, svg or pdf. `scale` is in pixels of the image per pixel of the figure."""

    figure: PlotlyDict
    format: str
    scale: float


def find_browser() -> str | None:
    """The Chrome or Chromium for images (from BROWSER_PATH, plotly's own download, PATH or the usual places)."""
    from choreographer.browsers.chromium import Chromium

    path = Chromium.find_browser(skip_local=False)
    return str(path) if path and os.access(path, os.X_OK) else None


def render_images(images: Sequence[ImageRequest]) -> list[bytes]:
    """Returns the bytes of each image. It runs an event loop, so a notebook must call it in another thread."""
    import asyncio  # `minrl compare` imports this module, and seldom draws

    return asyncio.run(_render_in_browser(images)) if images else []


async def _render_in_browser(images: Sequence[ImageRequest]) -> list[bytes]:
    from choreographer import Browser
    from choreographer.browsers.chromium import Chromium
    from plotly.offline import get_plotlyjs

    class OfflineChromium(Chromium):
        def get_cli(self) -> Sequence[str]:
            return [*super().get_cli(), *OFFLINE_OPTIONS]

    async with Browser(browser_cls=OfflineChromium) as chrome:
        tab = await chrome.create_tab("")
        await _run_javascript(tab, f"{get_plotlyjs()}\n;0")
        return [await _render_image(tab, image) for image in images]


async def _render_image(tab: Any, image: ImageRequest) -> bytes:
    from plotly.io.json import to_json_plotly

    width, height = (image.figure["layout"][name] for name in ("width", "height"))
    options = {"format": "png" if image.format == "png" else "svg", "width": width, "height": height}
    script = f"Plotly.toImage({to_json_plotly(image.figure)}, {to_json_plotly(options | {'scale': image.scale})})"
    if image.format == "pdf":
        await _run_javascript(
            tab, f"{script}.then(url => {_SHOW_IMAGE_SCRIPT}(url, {width * image.scale}, {height * image.scale}))"
        )
        page = await _send_devtools_command(
            tab, "Page.printToPDF", printBackground=True, preferCSSPageSize=True, pageRanges="1"
        )
        return base64.b64decode(page["data"])
    content = (await _run_javascript(tab, script)).partition(",")[2]  # of a data URL
    return base64.b64decode(content) if image.format == "png" else unquote(content).encode()


async def _run_javascript(tab: Any, script: str) -> Any:
    reply = await _send_devtools_command(
        tab, "Runtime.evaluate", expression=script, awaitPromise=True, returnByValue=True
    )
    return reply["result"].get("value")


async def _send_devtools_command(tab: Any, command: str, **params: object) -> Any:
    import asyncio

    reply = await asyncio.wait_for(tab.send_command(command, params=params), TIMEOUT)
    if error := reply.get("error") or reply["result"].get("exceptionDetails"):
        raise RuntimeError(f"the browser could not draw a figure: {error}")
    return reply["result"]

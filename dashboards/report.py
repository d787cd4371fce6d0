"""Writes the dashboard to one HTML file, with the page's modules, Plotly, and all documents that it may request."""

import base64
import gzip
import json
import posixpath
import re
from collections.abc import Iterator, Sequence
from itertools import product
from pathlib import Path
from typing import Any

from plotly.offline import get_plotlyjs

from minrl.core.errors import ConfigError
from minrl.core.outputs import write_output
from minrl.core.terminal import progress_bar, with_progress_bar
from minrl.core.values import select_evenly
from minrl.dashboards.documents import PAGE_DIR, build_document, to_compact_json
from minrl.dashboards.documents.figure import FIGURE_TITLES
from minrl.dashboards.documents.samples import TRAINING
from minrl.dashboards.documents.session import DashboardSession

CONTENT_SECURITY_POLICY = (
    "default-src 'none'; script-src 'unsafe-inline' data:; style-src 'unsafe-inline'; img-src data: blob:; "
    "base-uri 'none'; form-action 'none'"
)
SMOOTHING_WINDOWS = (None, "5", "15")  # smoothing windows that the page offers
MAX_PAIRWISE_VARIANTS = 8  # with more variants, each is compared with the baseline only, instead of all pairs
MAX_DETAILED_RUNS = 200  # with more runs, the file has no single or smoothed curves, and no x axis but steps
MAX_TRAINING_STEPS = 10  # the file has the training responses of so many steps, evenly spread
_RELATIVE_IMPORT = re.compile(r'(?<=from ")(\.[^"]+)(?=")')


def choose_report_path(session: DashboardSession, out: Path | None) -> Path:
    """`out`, or a file in the runs folder. Raises `ConfigError` for a folder."""
    if out is not None and out.is_dir():
        raise ConfigError(f"{out} is a folder: give the file to write, e.g. {out / 'report.html'}")
    return out or session.runs_dir / "reports" / f"{session.title}.html"


def write_html_report(session: DashboardSession, file: Path) -> None:
    """Writes the page, and creates the file's folder. Raises `ConfigError` if there is nothing to show."""
    session.sent = True
    session.get_snapshot()  # an unknown sweep must leave no folder
    try:
        file.parent.mkdir(parents=True, exist_ok=True)
    except OSError as error:
        raise ConfigError(f"cannot create the folder {file.parent} ({error.strerror}): choose another file") from None
    with progress_bar("reading runs"):
        requests = list(_list_document_requests(session))
    tracked_requests = with_progress_bar(requests, "writing the page")
    documents = {
        format_document_address(name, params): _build_compressed_document(session, name, params)
        for name, params in tracked_requests
    }
    write_output(file, _render_standalone_html(documents))


def format_document_address(name: str, params: dict[str, str | None]) -> str:
    """The address of a document, as documents.js builds it."""
    return "&".join([name, *(f"{key}={value}" for key, value in sorted(params.items()) if value)])


def _list_document_requests(session: DashboardSession) -> Iterator[tuple[str, dict[str, str | None]]]:
    """Every document that the page can request, except that samples are limited to one seed."""
    overview = build_document(session, "overview", {})
    for name in ("overview", "summary", "board", "settings", "claims", "figure", "samples"):
        yield name, {}
    for name in FIGURE_TITLES:
        yield "figure", {"name": name}
    variants = dict.fromkeys(cell["variant"] for cell in overview["points"])
    baseline_variants = variants if len(variants) <= MAX_PAIRWISE_VARIANTS else [overview["against"]]
    is_detailed = sum(cell["runs"] for cell in overview["points"]) <= MAX_DETAILED_RUNS
    sections = [section["panels"] for section in overview["sections"]]
    panels = [panel for section in sections for panel in section]
    main_metrics = {panel["metric"] for panel in panels}
    health_panels = [panel for section in overview["health"] for panel in section["panels"]]
    axes = overview["x"] if is_detailed else overview["x"][:1]
    for panel in panels:
        windows = SMOOTHING_WINDOWS[:1] if panel["markers"] or not is_detailed else SMOOTHING_WINDOWS
        for window in windows:
            for axis in axes:
                x = None if axis["id"] == "step" else axis["id"]
                yield "curves", {"metric": panel["metric"], "x": x, "window": window}
            if is_detailed:
                yield "seeds", {"metric": panel["metric"], "window": window}
    for metric in overview["others"]:
        yield "curves", {"metric": metric}
    for panel in health_panels:
        if is_detailed and panel["metric"] not in main_metrics:
            yield "seeds", {"metric": panel["metric"]}
    for file in _get_document_list(session, "claims", "files"):
        yield "claims", {"file": file}
    for panel in overview["compared"]:
        for variant in baseline_variants:
            window = overview["smoothing"].get(panel["metric"]) if is_detailed else None
            yield "differences", {"metric": panel["metric"], "against": variant, "window": window and str(window)}
    for of, against in product(variants, baseline_variants):
        if of != against:
            yield "contrast", {"of": of, "against": None if against == overview["against"] else against}
    cells = [cell["id"] for cell in overview["points"]]
    baselines = [cell["id"] for cell in overview["points"] if cell["variant"] == overview["against"]]
    partners = cells if len(cells) <= MAX_PAIRWISE_VARIANTS else baselines
    for cell in cells:
        yield "solved", {"point": cell}
        for other in (None, *partners):
            if other != cell:
                yield "changes", {"point": cell, "beside": other}
    for step in reversed(_get_document_list(session, "samples", "steps")):  # the last one is still cached
        yield "samples", {"step": str(step)}
    for source in _get_document_list(session, "samples", "sources"):
        yield "samples", {"source": source}
    for step in select_evenly(_get_document_list(session, "samples", "steps", source=TRAINING), MAX_TRAINING_STEPS):
        yield "samples", {"source": TRAINING, "step": str(step)}


def _get_document_list(session: DashboardSession, name: str, key: str, **params: str) -> Sequence[Any]:
    """A list in a document. Empty without the document: an archive may lack samples, and tuning runs test no claim."""
    try:
        items: Sequence[Any] = build_document(session, name, params)[key]
    except ConfigError:
        return []
    return items


def _build_compressed_document(session: DashboardSession, name: str, params: dict[str, str | None]) -> str:
    try:
        document = build_document(session, name, {key: value for key, value in params.items() if value})
    except ConfigError as error:
        document = {"problem": str(error)}
    return base64.b64encode(gzip.compress(to_compact_json(document).encode(), compresslevel=4, mtime=0)).decode()


def _render_standalone_html(documents: dict[str, str]) -> str:
    text = (PAGE_DIR / "index.html").read_text("utf-8")
    modules = {
        file.relative_to(PAGE_DIR).as_posix(): file.read_text("utf-8") for file in sorted(PAGE_DIR.rglob("*.js"))
    }
    import_map = {
        f"page/{name}": _to_data_url(_rewrite_relative_imports(source, name)) for name, source in modules.items()
    }
    head = [
        f'<meta http-equiv="Content-Security-Policy" content="{CONTENT_SECURITY_POLICY}">',
        f"<style>{(PAGE_DIR / 'style.css').read_text('utf-8')}</style>",
        _render_json_script_tag("importmap", {"imports": import_map}),
        _render_json_script_tag("application/json", documents, "documents"),
        f'<script type="text/plain" id="plotly">{get_plotlyjs()}</script>',
        '<script type="module">import "page/main.js";</script>',
    ]
    stylesheet = '<link rel="stylesheet" href="/page/style.css">\n'
    main = '<script type="module" src="/page/main.js"></script>\n'
    assert stylesheet in text
    assert main in text
    return text.replace(stylesheet, "").replace(main, "\n".join([*head, ""]))


def _rewrite_relative_imports(source: str, name: str) -> str:
    """Replaces relative paths of imports by names of an import map, because modules inside a page have no paths."""
    folder = posixpath.dirname(f"page/{name}")
    return _RELATIVE_IMPORT.sub(lambda match: posixpath.normpath(posixpath.join(folder, match[1])), source)


def _to_data_url(source: str) -> str:
    return f"data:text/javascript;base64,{base64.b64encode(source.encode()).decode()}"


def _render_json_script_tag(kind: str, content: Any, name: str = "") -> str:
    id_attribute = f' id="{name}"' if name else ""
    return f'<script type="{kind}"{id_attribute}>{json.dumps(content).replace("<", chr(92) + "u003c")}</script>'

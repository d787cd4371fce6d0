"""An overview of the runs: variants with their colours, sections of metrics, and the models and tasks."""

import json
import os
from collections.abc import Collection, Mapping
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any

from minrl.analysis.claims.claims_file import CLAIMS_FILE, find_claims_file
from minrl.analysis.figures.appearance import use_display_names
from minrl.analysis.figures.caption import build_caption, describe_best_values
from minrl.analysis.figures.findings import describe_too_few_runs
from minrl.analysis.figures.style import DASHES, SeriesStyle, assign_series_styles, parse_variant_name
from minrl.analysis.measures.outcomes import has_single_runs
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import Runs
from minrl.analysis.runs.setups import describe_run_setup
from minrl.analysis.runs.source import parse_archive_source
from minrl.core.addresses import default_tracking_uri, redact_credentials
from minrl.dashboards.documents.cell_names import BEST, mark_cells, sort_cells
from minrl.dashboards.documents.figure import list_applicable_figures
from minrl.dashboards.documents.panels import build_health_sections, build_metric_sections
from minrl.dashboards.documents.session import DashboardSession, RunsSnapshot

NUM_DIFFERENCE_PANELS = 2  # number of panels in each of the first two sections that have differences
FEW_CURVES = 4  # more curves in a chart need more smoothing
# The window of the default smoothing, by the least number of logged steps. A report has only these windows.
SMOOTHING_OF_FEW = {40: 5}
SMOOTHING_OF_MANY = {15: 5, 100: 15}


def overview(session: DashboardSession) -> dict[str, Any]:
    """What the page needs before it draws anything.

    title; of (models and tasks); caption; version; running (whether any run is); finished (the number of runs).
    has_claims: whether claims were planned for this sweep. python: the call that opens the runs, or None.
    smoothing: the default window of the metrics that have one. points: id, variant, name, colour, dash, runs,
    is_compared (whether differences use it). best: a sentence on the values that they use, or "".
    sections, health: title, panels. A panel has metric, title, unit, markers and zero. others: metrics without a panel.
    compared: the panels that have differences.
    x: id, label. against: the default baseline. too_few: a sentence if no variant has enough runs for an interval.
    single: whether each variant is one run. without: parts of views that have nothing to show.
    """
    snapshot = session.get_snapshot()
    runs = snapshot.displayed_runs
    main_sections = build_metric_sections(runs, runs.logged)
    variant_by_cell = runs.runs.drop_duplicates("point").set_index("point")["variant"]
    panel_metrics = {panel["metric"] for section in main_sections for panel in section["panels"]}
    panels = [section["panels"] for section in main_sections]
    compared_sections = [section[:NUM_DIFFERENCE_PANELS] for section in panels[:2]] if runs.are_trials else panels[:1]
    counts = runs.runs["point"].value_counts()
    compared_cells = set(runs.runs["point"][runs.runs["run_id"].isin(snapshot.best_runs.runs["run_id"])])
    health_sections = build_health_sections(runs.logged)
    # The spikes of these metrics must stay visible.
    with_spikes = {panel["metric"] for section in health_sections for panel in section["panels"]}
    noisy = {panel["metric"] for section in panels for panel in section if not panel["markers"]} - with_spikes
    with use_display_names(runs.display_names):
        styles = _put_best_values_first(assign_series_styles(runs.points), mark_cells(snapshot))
    return {
        "title": session.title,
        "names": {variant: runs.display_names.name_variant(variant) for variant in runs.variants},
        "of": describe_run_setup(runs),
        "caption": build_caption(runs, band=False, unfinished=False),
        "version": None if session.sent else snapshot.version,
        "running": snapshot.is_running,
        "has_claims": find_claims_file(None, [source.sweep for source in snapshot.sources]) != CLAIMS_FILE,
        "python": _format_open_study_call(session),
        "finished": int((runs.runs["state"] == "done").sum()),
        "smoothing": _choose_smoothing_windows(runs, noisy),
        "points": [
            {
                "id": cell,
                "variant": str(variant_by_cell[cell]),
                "name": style.name,
                "colour": style.colour,
                "dash": style.dash,
                "runs": int(counts[cell]),
                "is_compared": cell in compared_cells,
            }
            for cell, style in styles.items()
            if cell in counts
        ],
        "best": describe_best_values(snapshot.best_runs),
        "sections": main_sections,
        "compared": [panel for section in compared_sections for panel in section],
        "health": health_sections,
        "others": [key for key in runs.logged if key not in panel_metrics],
        "x": [{"id": str(axis), "label": axis.label} for axis in XAxis if axis.key is None or axis.key in runs.logged],
        "against": snapshot.baseline,
        "too_few": describe_too_few_runs(runs),
        "single": has_single_runs(runs),
        "without": [*snapshot.empty_views, *_list_empty_views(snapshot)],
    }


def _put_best_values_first(styles: Mapping[str, SeriesStyle], marks: Mapping[str, str]) -> dict[str, SeriesStyle]:
    """Views start with the first cell. A best value also gets the first dash of its variant, which is solid."""
    marked = {}
    for variant in dict.fromkeys(map(parse_variant_name, styles)):
        cells = [cell for cell in styles if parse_variant_name(cell) == variant]
        if any(cell in marks for cell in cells):
            looks = sorted((styles[cell] for cell in cells), key=lambda style: DASHES.index(style.dash))
            cells = sorted(sort_cells(cells), key=lambda cell: marks.get(cell) != BEST)
        else:
            looks = [styles[cell] for cell in cells]
        for cell, look in zip(cells, looks, strict=True):
            marked[cell] = replace(look, name=styles[cell].name + marks.get(cell, ""))
    return marked


def _choose_smoothing_windows(runs: Runs, metrics: Collection[str]) -> dict[str, int]:
    rule = SMOOTHING_OF_MANY if runs.runs["point"].nunique() > FEW_CURVES else SMOOTHING_OF_FEW
    logged = runs.metrics.loc[runs.metrics["key"].isin(metrics), ["key", "step"]]
    return {
        str(metric): max(window for min_steps, window in rule.items() if steps >= min_steps)
        for metric, steps in logged.groupby("key", observed=True)["step"].nunique().items()
        if steps >= min(rule)
    }


def _list_empty_views(snapshot: RunsSnapshot) -> list[str]:
    runs = snapshot.runs
    if runs.are_trials:
        return []
    has_data = dict.fromkeys(("curves", "differences"), not runs.has_one_step)
    has_data |= dict.fromkeys(("board", "claims"), not has_single_runs(runs))
    has_data |= {
        "figures": bool(list_applicable_figures(runs)),
        "health": has_data["curves"] and bool(build_health_sections(runs.logged)),
    }
    has_data["settings"] = not snapshot.settings.empty
    return [view for view, is_filled in has_data.items() if not is_filled]


def _format_open_study_call(session: DashboardSession) -> str | None:
    """The Python call that opens the runs of the page in any folder; None if they have no file.

    That of a report names no folder of this machine.
    """
    if not session.names:
        return None
    options = {name: value for name, value in asdict(session.read_options).items() if value not in (None, False, ())}
    if "axes" in options:
        options["axis"] = options.pop("axes")
    if not session.sent:
        options["runs_dir"] = os.path.abspath(session.runs_dir)
        if session.tracking_uri != default_tracking_uri(session.runs_dir):
            options["tracking_uri"] = redact_credentials(session.tracking_uri)
    sources = json.dumps([_locate_source(name, session) for name in session.names], ensure_ascii=False)
    return f"minrl.open_study({', '.join([sources, *(f'{name}={value!r}' for name, value in options.items())])})"


def _locate_source(name: str, session: DashboardSession) -> str:
    """Files and folders get their whole path, or in a report a relative one. Other names stay as they are."""
    archive, sweep = parse_archive_source(name)
    file = name.removesuffix(f":{sweep}") if archive and sweep else name
    if name in session.live_sweep_names or not Path(file).exists():
        return name
    if session.sent:
        return Path(name).name if Path(file).is_absolute() else name
    return os.path.abspath(file) + name.removeprefix(file)

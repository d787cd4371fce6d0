"""Saves a view of each sweep for MLflow's own pages: its runs by variant, with comparable metrics first.

By default these pages sort charts by name. The first chart would be the entropy of the trained responses, which each
variant selects differently. A saved view is a tag of the experiment, and is listed in the menu "Saved views". MLflow
does not document the format, so tests check it in a browser.

MLflow is imported by `store.connect_to_mlflow`, which sets its environment first.
"""

from __future__ import annotations

import json
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from statistics import median_high
from typing import TYPE_CHECKING, Any
from urllib.parse import urlencode

from minrl.core import keys
from minrl.core.run_score import CURVE, Measure, choose_measure
from minrl.core.values import format_axis_values
from minrl.records.display_names import read_display_names
from minrl.records.plan import Plan
from minrl.records.search import DROPPED_MARK, list_dropped_cells
from minrl.records.tracking.store import (
    check_store_reachable,
    connect_to_mlflow,
    drop_superseded_runs,
    retry_after_tag_conflict,
    search_sweep_runs,
)
from minrl.records.tracking.sweep_choice import NO_ID, get_experiment_name, get_tagged_sweep_id

if TYPE_CHECKING:
    from mlflow import MlflowClient
    from mlflow.entities import Run

RUNS_PER_PAGE = 100  # runs that MLflow's pages load at once
LEGEND_LINES = 2  # below each chart
MAX_LOW_CURVES = 6  # more need a higher chart
MAX_COLUMNS = 12  # of settings; a table cannot show more
MAX_STATE_LENGTH = 4600  # characters; older MLflow servers allow 5000 in the tag, which also has a name and dates
MAX_NAME_WIDTH, _LETTER_WIDTH = 600, 8  # pixels in the table
MAX_BAR_CHART_HEIGHT, _BAR_MARGINS, _BAR_PITCH = 900, 180, 24  # pixels; thinner bars get tiny numbers
_BARS, _MAIN, _HELD_OUT = "bars", "by-variant", "held-out"  # ids of the first sections
_IGNORED_PARAMS = ("seed", keys.PARAM_BASE_WEIGHTS, keys.PARAM_CONTENTS)  # follow from the seed, or are hashes


@dataclass(frozen=True)
class SweepPage:
    """A page of MLflow. path: after the server's address. cells: the labels of the sweep's groups of runs.

    state: the view in MLflow's format; empty for the page of all runs, and on a server without saved views.
    names: what the charts of `minrl ui` call the cells.
    """

    path: str
    experiment: str = ""
    trials: Sequence[Run] = ()
    cells: Sequence[str] = ()
    state: Mapping[str, Any] = field(default_factory=dict)
    names: Mapping[str, str] = field(default_factory=dict)


def prepare_sweep_page(uri: str, sweep: str | None, own_id: str | None = None, cells: Sequence[str] = ()) -> SweepPage:
    """The page of a sweep, after its view was written. Raises one of `store_error_types`.

    Without a sweep, or if the store has none of its trials, this is the page of all runs.
    own_id, cells: the id and the planned grid cells of the sweep in the runs folder.
    """
    check_store_reachable(uri)
    client = connect_to_mlflow(uri)
    trials = select_shown_trials(search_sweep_runs(client, sweep, own_id)) if sweep else []
    if trials and (own_id is None or get_tagged_sweep_id(trials[0].data.tags) in (own_id, NO_ID)):
        return save_sweep_view(client, trials[0], trials, cells)
    experiment = client.get_experiment_by_name(get_experiment_name())
    return SweepPage("" if experiment is None else sweep_page_path(str(experiment.experiment_id), None))


def list_planned_cells(plan: Plan) -> list[str]:
    """The values of `keys.TAG_POINT` that the plan's trials will have, in the order that decides their colours."""
    order = {}
    for trial in plan.get("trials", ()):
        if "variant" in trial:
            axes = trial.get("axes", {})
            numbers = [value for value in axes.values() if isinstance(value, int | float)]
            order[", ".join([trial["variant"], *format_axis_values(axes)])] = trial["variant"], numbers
    return sorted(order, key=lambda cell: (order[cell], cell))


def name_cells(page: SweepPage, plan: Plan | None) -> SweepPage:
    """The page with the plan's display names, and a mark for the values that its search has dropped."""
    names = read_display_names(plan)
    dropped = list_dropped_cells(page.cells, plan)
    marks = dict.fromkeys(dropped, DROPPED_MARK)
    return replace(page, names={cell: names.name_variant(cell) + marks.get(cell, "") for cell in page.cells})


def format_group_id(cell: str) -> str:
    """How MLflow's page identifies the group of a grid cell's runs."""
    return f"tag.{keys.TAG_POINT}.{cell}"


def select_shown_trials(runs: Sequence[Run]) -> list[Run]:
    trials = [run for run in drop_superseded_runs(runs) if run.data.tags.get(keys.TAG_KIND) == "trial"]
    return [run for run in trials if run.data.tags.get(keys.TAG_PLANNED) != "false"]


def sweep_page_path(experiment: str, view_key: str | None, search_filter: str | None = None) -> str:
    view = {key: value for key, value in (("viewStateShareKey", view_key), ("searchFilter", search_filter)) if value}
    mode = {"compareRunsMode": "CHART", "workflowType": "machine_learning"}  # MLflow's default is its mode for GenAI
    return f"#/experiments/{experiment}/runs?{urlencode({**view, **mode})}"


def save_sweep_view(client: MlflowClient, run: Run, trials: Sequence[Run], cells: Sequence[str] = ()) -> SweepPage:
    """Writes the view of a sweep if it has changed. run: any of its runs. cells: also those without a run yet.

    The view has the sweep's name. If another sweep's view has that name, the id is added. An older server
    has no saved views, so the page then only filters its runs.
    """
    return retry_after_tag_conflict(lambda: _write_sweep_view(client, run, trials, cells))


def _write_sweep_view(client: MlflowClient, run: Run, trials: Sequence[Run], cells: Sequence[str]) -> SweepPage:
    experiment, tags = str(run.info.experiment_id), run.data.tags
    logged = {trial.data.tags.get(keys.TAG_POINT, "") for trial in trials} - {""}
    cells = list(dict.fromkeys([*cells, *sorted(logged)]))
    sweep, sweep_id = tags[keys.TAG_SWEEP], get_tagged_sweep_id(tags)
    if not _can_filter_by_missing_tags(client, experiment):
        conditions = {keys.TAG_SWEEP: sweep, keys.TAG_KIND: "trial", keys.TAG_SWEEP_ID: sweep_id}
        search_filter = " and ".join(f"tags.`{tag}` = '{text}'" for tag, text in conditions.items() if text != NO_ID)
        return SweepPage(sweep_page_path(experiment, None, search_filter), experiment, trials, cells)
    views = client.get_experiment(experiment).tags
    name, view_key = sweep, keys.mlflow_safe_name(sweep)
    if json.loads(views.get(keys.TAG_VIEW + view_key, "{}")).get("sweepId", NO_ID) not in (sweep_id, NO_ID):
        name, view_key = f"{sweep}@{sweep_id[:8]}", f"{view_key}-{sweep_id[:8]}"
    state = _build_view_state(sweep, sweep_id, trials, cells)
    text = _to_short_json(state)
    old_view = json.loads(views.get(keys.TAG_VIEW + view_key, "{}"))
    if old_view.get("state") != text:
        now = round(time.time() * 1000)
        view = {"name": name, "sweepId": sweep_id, "createdAt": old_view.get("createdAt", now), "updatedAt": now}
        client.set_experiment_tag(experiment, keys.TAG_VIEW + view_key, json.dumps({**view, "state": text}))
    return SweepPage(sweep_page_path(experiment, view_key), experiment, trials, cells, state)


def _can_filter_by_missing_tags(client: MlflowClient, experiment: str) -> bool:
    from mlflow.exceptions import MlflowException

    try:
        client.search_runs([experiment], f"tags.`{keys.TAG_SWEEP}` IS NULL", max_results=1)
    except MlflowException as error:
        if error.error_code != "INVALID_PARAMETER_VALUE":
            raise
        return False
    return True


def _build_view_state(sweep: str, sweep_id: str, trials: Sequence[Run], cells: Sequence[str]) -> dict[str, Any]:
    """The view in MLflow's format. Runs are sorted by seed, so that a large sweep's first page has every variant."""
    conditions = {keys.TAG_SWEEP: f"= '{sweep}'", keys.TAG_KIND: "= 'trial'"}
    conditions[keys.TAG_SWEEP_ID] = "IS NULL" if sweep_id == NO_ID else f"= '{sweep_id}'"
    conditions |= dict.fromkeys((keys.TAG_SUPERSEDED, keys.TAG_PLANNED), "IS NULL")
    measure = choose_measure(*(run.data.metrics for run in trials))
    return {
        "searchFilter": " and ".join(f"tags.`{tag}` {condition}" for tag, condition in conditions.items()),
        "orderByKey": f"tags.`{keys.TAG_SEED}`",
        "orderByAsc": True,
        "groupBy": {
            "aggregateFunction": "average",
            "groupByKeys": [{"mode": "tag", "groupByData": keys.TAG_POINT}],
        },
        "groupsExpanded": {format_group_id(cell): False for cell in sorted(cells) if len(cells) > LEGEND_LINES},
        "runsHiddenMode": "SHOW_ALL",
        # The list takes width from the charts, and cuts names after a few letters. But it has the button for more runs.
        "runListHidden": len(trials) <= RUNS_PER_PAGE,
        **_lay_out_table(trials, cells, measure),
        **_lay_out_charts(trials, cells, measure),
    }


def _lay_out_table(trials: Sequence[Run], cells: Sequence[str], measure: Measure) -> dict[str, Any]:
    """The result and each named evaluation come first. These columns and that of the names are wide enough to read."""
    named = sorted({key for run in trials for key in run.data.metrics if key.startswith(f"{measure.name}/")})
    results = {f"metrics.`{key}`": key for key in (measure.name, *named)}
    widths = {"attributes.`Run Name`": min(150 + _LETTER_WIDTH * max(map(len, cells), default=0), MAX_NAME_WIDTH)}
    widths |= {column: 30 + _LETTER_WIDTH * len(key) for column, key in results.items()}
    others = [f"metrics.`{key}`" for key in (keys.ROLLOUT_ENTROPY, _choose_kl_metric(trials))]
    params = [f"params.`{name}`" for name in _varying_params(trials)]
    return {
        "selectedColumns": [f"tags.`{keys.TAG_SEED}`", *results, *params, *others],
        "columnOrder": list(widths),
        "columnWidths": widths,
    }


def _lay_out_charts(trials: Sequence[Run], cells: Sequence[str], measure: Measure) -> dict[str, Any]:
    """One row of three curves, which cover all responses, so that they mean the same for every variant.

    Their legends have room for two variants. With more, a wide bar chart comes first, whose legend has only names.
    """
    main = (measure.training_key, keys.ROLLOUT_ENTROPY, _choose_kl_metric(trials))
    last_step, longer = _find_usual_length(trials)
    limit = f", up to step {last_step}" if longer else ""
    shown = {"range": {"xMin": 0, "xMax": last_step}} if longer else {}
    height = 480 if len(cells) > MAX_LOW_CURVES else 300
    sections = [
        _build_section(_MAIN, f"by variant{limit}", columns=3) | {"cardHeight": height},
        _build_section(_HELD_OUT, f"{measure.name} during training{limit}"),  # too long for a third of a row
    ]
    charts = [_build_line_chart(key, _MAIN) | {"displayPoints": False} | shown for key in main]
    charts += [_build_line_chart(key, _HELD_OUT) | shown for key in _held_out_metrics(trials, measure)]
    if len(cells) > LEGEND_LINES:
        is_complete = _list_cells_with(trials, measure.name) >= _list_cells_with(trials, measure.training_key)
        key = measure.name if trials and is_complete else measure.training_key
        title = f"mean {measure.name}" if key == measure.name else f"{measure.training_name} at the newest step"
        if longer:
            title += f"; {len(longer)} of {len(cells)} train longer"  # MLflow cuts a title after 60 letters
        bars_height = min(_BAR_MARGINS + _BAR_PITCH * len(cells), MAX_BAR_CHART_HEIGHT)
        sections.insert(0, _build_section(_BARS, title, columns=1) | {"cardHeight": bars_height})
        charts.insert(0, _build_chart("BAR", key, _BARS))
    # MLflow would create the other sections with three columns.
    names = sorted({key.rpartition("/")[0] for run in trials for key in run.data.metrics} - {""})
    sections += [_build_section(str(number), name) for number, name in enumerate(names)]
    # Without the first entry, sections are sorted by name.
    return {"isAccordionReordered": True, "compareRunSections": sections, "compareRunCharts": charts}


def _find_usual_length(trials: Sequence[Run]) -> tuple[int, list[str]]:
    """The planned steps of most trials, and the grid cells with more, whose curves would squeeze the others."""
    planned = [(run.data.tags.get(keys.TAG_POINT, ""), run.data.params.get("trainer.steps", "")) for run in trials]
    steps = [(cell, int(text)) for cell, text in planned if text.isdecimal() and int(text) > 0]
    usual = median_high([count for _, count in steps] or [0])
    return usual, sorted({cell for cell, count in steps if count > usual})


def _list_cells_with(trials: Sequence[Run], metric: str) -> set[str | None]:
    return {run.data.tags.get(keys.TAG_POINT) for run in trials if metric in run.data.metrics}


def _held_out_metrics(trials: Sequence[Run], measure: Measure) -> list[str]:
    if not measure.is_share:
        return [CURVE + measure.metric]
    k_values = sorted({int(run.data.params.get("evaluation.k", 0)) for run in trials} - {0})
    return [keys.val_key(keys.VAL_ALL, keys.average_at(k)) for k in k_values]


def _choose_kl_metric(trials: Sequence[Run]) -> str:
    """The KL metric for the chart: k1, unless a trial has only k3 and would be missing."""
    logged = [run.data.metrics for run in trials]
    lacks_k1 = any(keys.ROLLOUT_KL_K3 in metrics and keys.ROLLOUT_KL_K1 not in metrics for metrics in logged)
    return keys.ROLLOUT_KL_K3 if lacks_k1 else keys.ROLLOUT_KL_K1


def _varying_params(trials: Sequence[Run]) -> list[str]:
    """The parameters in which the trials differ, without seeds."""
    names = sorted({name for run in trials for name in run.data.params}.difference(_IGNORED_PARAMS))
    return [name for name in names if len({run.data.params.get(name) for run in trials}) > 1][:MAX_COLUMNS]


def _to_short_json(state: Mapping[str, Any]) -> str:
    """The state as JSON. If its tag has no room, the last sections are left out, and then the last groups."""
    sections, groups = list(state["compareRunSections"]), dict(state["groupsExpanded"])
    while True:
        text = json.dumps({**state, "compareRunSections": sections, "groupsExpanded": groups}, separators=(",", ":"))
        has_sections = sections[-1]["uuid"] != _HELD_OUT
        if len(json.dumps(text)) <= MAX_STATE_LENGTH or not (has_sections or groups):
            return text
        if has_sections:
            sections.pop()
        else:
            groups.popitem()


def _build_section(uuid: str, name: str, columns: int = 2) -> dict[str, Any]:
    """A section of charts. It has two columns by default, because MLflow's three cut off most metric names."""
    return {"uuid": uuid, "name": name, "display": True, "isReordered": True, "columns": columns}


def _build_chart(kind: str, key: str, section: str) -> dict[str, Any]:
    return {
        "type": kind,
        "uuid": f"{section}-{key}",
        "metricSectionId": section,
        "metricKey": key,
        "isGenerated": kind == "LINE",  # MLflow would turn a bar chart of its own into a curve
        "deleted": False,
        "runsCountToCompare": 10,
    }


def _build_line_chart(key: str, section: str) -> dict[str, Any]:
    return {
        **_build_chart("LINE", key, section),
        "lineSmoothness": 0,
        "xAxisScaleType": "linear",
        "scaleType": "linear",
        "xAxisKey": "step",
        "yAxisKey": "metric",
        "yAxisExpressions": [],
        "range": {},
        "useGlobalXaxisKey": True,
        "useGlobalLineSmoothing": True,
    }

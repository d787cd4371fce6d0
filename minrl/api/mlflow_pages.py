"""Writes the pages of a sweep's run in MLflow. The imports wait for the sweep's end, because they take a second."""

from html import escape
from pathlib import Path

FIGURE_WIDTH = 580  # pixels: MLflow's frame for a file, in a window of 1440


def write_mlflow_pages(sweep_dir: Path, folder: Path) -> None:
    """Writes the main figure and the report. If the runs give none, its page says why."""
    from minrl.analysis.figures.fitting import fit_drawing
    from minrl.analysis.figures.page import render_figure_html
    from minrl.analysis.figures.result import draw_result_figure, result_skip_reason
    from minrl.core.errors import ConfigError
    from minrl.dashboards.documents.session import DashboardSession
    from minrl.dashboards.report import write_html_report
    from minrl.sweeps.running.mlflow_run import REPORT_PAGE, RESULT_PAGE

    try:
        session = DashboardSession([sweep_dir.name], sweep_dir.parent)
        write_html_report(session, folder / REPORT_PAGE)
        runs = session.get_snapshot().runs
        if reason := result_skip_reason(runs):
            raise ConfigError(reason)
        drawing = fit_drawing(draw_result_figure(runs), FIGURE_WIDTH, caption=True)
        html = render_figure_html(drawing.spec, drawing.heading, embeds_plotly=True)
        (folder / RESULT_PAGE).write_text(html, encoding="utf-8")
    except ConfigError as error:
        for file in (folder / REPORT_PAGE, folder / RESULT_PAGE):
            if not file.exists():
                file.write_text(f"<meta charset=utf-8><p>Nothing to show: {escape(str(error))}", encoding="utf-8")

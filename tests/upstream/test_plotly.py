"""What minrl works around in plotly.js."""

import pytest

pytestmark = pytest.mark.upstream
offline = pytest.importorskip("plotly.offline")

# Draws two lines, removes the second, and returns the error and the number of lines left.
REMOVE = """async (uid) => {
  const line = (uid) => ({ uid, y: [1, 2, 3] });
  const place = document.body.appendChild(document.createElement("div"));
  await Plotly.newPlot(place, [line("first"), line(uid)]);
  const update = async () => Plotly.react(place, [line("first")]);
  const error = await update().then(() => "", (error) => error.message);
  return [error, place.querySelectorAll(".scatterlayer .trace").length];
}"""


def test_trace_uid(browser) -> None:
    """plotly.js puts a trace's uid into a CSS selector without escaping it. Workaround: dashboards/page/chart.js."""
    page = browser.new_page()
    page.add_script_tag(content=offline.get_plotlyjs())
    assert page.evaluate(REMOVE, "RAFT") == ["", 1]
    error, lines = page.evaluate(REMOVE, "RAFT++")
    assert "not a valid selector" in error
    assert lines == 2

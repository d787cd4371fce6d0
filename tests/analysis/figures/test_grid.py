"""A `SubplotGrid` has the same axes and properties as Plotly's own figure."""

from typing import Any

import plotly.graph_objects as go
import pytest
from plotly.subplots import make_subplots

from minrl.analysis.figures.grid import SubplotGrid, make_scatter_trace


@pytest.mark.long
@pytest.mark.parametrize(
    ("ours", "theirs"),
    [
        ({}, {}),
        ({"shared_yaxes": True}, {"shared_yaxes": True}),
        ({"secondary_y": True}, {"specs": [[{"secondary_y": True}] * 2] * 2}),
        ({"tall_first": True}, {"specs": [[{"rowspan": 2}, {}], [None, {}]]}),
    ],
)
def test_panels_are_placed_and_changed_as_by_plotly(ours: dict[str, Any], theirs: dict[str, Any]) -> None:
    sizes: dict[str, Any] = {"column_widths": [3, 1], "horizontal_spacing": 0.1, "vertical_spacing": 0.2}
    grid, expected = SubplotGrid(), make_subplots(2, 2, **sizes, **theirs)
    grid.add_panels(2, **sizes, **ours)
    for figure in (grid, expected):
        figure.add_trace(make_scatter_trace(x=[1], y=[2], error_x={"array": [1]}, marker_size=3), 2, 2)
        figure.update_xaxes(title_text="k", range=[0, 1], col=2)
        figure.update_xaxes(title={"standoff": 4}, range=None, row=2, col=2)
    actual, wanted = (each.layout.to_plotly_json() for each in (go.Figure(grid.spec), expected))
    assert actual.keys() == wanted.keys()
    for axis in actual.keys() - {"template"}:
        assert actual[axis].pop("domain", []) == pytest.approx(wanted[axis].pop("domain", []))
        assert actual[axis] == wanted[axis]
    assert go.Figure(grid.spec).data == expected.data

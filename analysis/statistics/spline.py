"""A cubic spline like `scipy.interpolate.CubicSpline`, whose import would take a sixth of `minrl claims`' time."""

import numpy as np

from minrl.analysis.statistics.means import Array


class Spline:
    """A cubic spline through three or more points with increasing `x`, with not-a-knot boundary conditions."""

    def __init__(self, x: Array, y: Array) -> None:
        widths = np.diff(x)
        secants = np.diff(y) / widths
        slopes = _solve_slopes(widths, secants)
        bend = (slopes[:-1] + slopes[1:] - 2 * secants) / widths
        self._x = x
        self._pieces = np.array([bend / widths, (secants - slopes[:-1]) / widths - bend, slopes[:-1], y[:-1]])

    def __call__(self, x: Array) -> Array:
        piece = np.searchsorted(self._x[1:-1], x, side="right")
        cubic, square, linear, constant = self._pieces[:, piece]
        offset = x - self._x[piece]
        return np.asarray(((cubic * offset + square) * offset + linear) * offset + constant)


def _solve_slopes(widths: Array, secants: Array) -> Array:
    """The slope at each point. The equations are tridiagonal, so one pass eliminates and one substitutes."""
    if len(widths) == 2:  # a parabola
        middle = (widths[1] * secants[0] + widths[0] * secants[1]) / widths.sum()
        return np.array([2 * secants[0] - middle, middle, 2 * secants[1] - middle])
    below = [0.0, *widths[1:], widths[-1] + widths[-2]]
    diagonal = [widths[1], *(2 * (widths[:-1] + widths[1:])), widths[-2]]
    above = [widths[0] + widths[1], *widths[:-1]]
    inner = 3 * (widths[1:] * secants[:-1] + widths[:-1] * secants[1:])
    slopes = [_not_a_knot_rhs(widths, secants), *inner, _not_a_knot_rhs(widths[::-1], secants[::-1])]
    for row in range(1, len(slopes)):
        factor = below[row] / diagonal[row - 1]
        diagonal[row] -= factor * above[row - 1]
        slopes[row] -= factor * slopes[row - 1]
    slopes[-1] /= diagonal[-1]
    for row in reversed(range(len(slopes) - 1)):
        slopes[row] = (slopes[row] - above[row] * slopes[row + 1]) / diagonal[row]
    return np.array(slopes)


def _not_a_knot_rhs(widths: Array, secants: Array) -> float:
    """The right side of the equation that makes the first two pieces one cubic."""
    total_width = widths[0] + widths[1]
    return float(((widths[0] + 2 * total_width) * widths[1] * secants[0] + widths[0] ** 2 * secants[1]) / total_width)

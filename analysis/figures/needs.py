"""Checks whether runs have what a figure needs, and explains what is missing."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from fnmatch import fnmatchcase

from minrl.analysis.compare.comparisons import select_best_runs
from minrl.analysis.figures.appearance import use_display_names
from minrl.analysis.figures.canvas import Drawing
from minrl.analysis.figures.style import normalize_variant_name
from minrl.analysis.measures.benchmarks import with_benchmark_mean
from minrl.analysis.measures.endpoints import choose_runs_measure
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import Runs
from minrl.analysis.runs.frames import format_setting_value
from minrl.analysis.runs.methods import MethodMatches, find_methods
from minrl.analysis.runs.pool import pool_sweeps
from minrl.analysis.runs.slices import select_by_settings, select_fullest_axis_values

NO_VERDICTS_REASON = 'it counts correct responses, and no rule defines "correct" (task.correct_from)'


@dataclass(frozen=True)
class FigureRequirements:
    """What a figure needs from the runs. A call returns why they cannot be drawn, or None if they can.

    metrics: shell patterns, each of which must match a logged metric.
    variants: presets, of which at least `least` must be present.
    axes: whether a sweep with axes, and thus several curves per variant, can be drawn. If not, the runs are restricted
    to each variant's best values, and on other axes to the values with most of `variants`, if only one set has them.
    verdicts: it is about correct responses, so runs without a rule for "correct" cannot be drawn.
    """

    metrics: tuple[str, ...] = ()
    variants: tuple[str, ...] = ()
    least: int = 2
    axes: bool = True
    verdicts: bool = False

    def __call__(self, runs: Runs) -> str | None:
        if self.verdicts and not choose_runs_measure(runs).is_share:
            return NO_VERDICTS_REASON
        if self.variants and len((matches := find_figure_methods(runs, self.variants)).labels) < self.least:
            available = f"only {', '.join(matches.labels)}" if matches.labels else "none"
            reason = f"it needs {self.least} of {', '.join(self.variants)}; the runs have {available}"
            return ". ".join([reason, *describe_missing_methods(runs, matches)])
        if runs.axes and not self.axes:
            choice = f"{runs.axes[0]}={format_setting_value(runs.runs[runs.axes[0]].iloc[0])}"
            return f"the sweep has axes ({', '.join(runs.axes)}), and it shows one curve a variant: draw it at {choice}"
        for pattern in self.metrics:
            if not any(fnmatchcase(key, pattern) for key in runs.logged):
                return f"no run has logged {pattern}"
        return None

    def restrict_axis_values(self, runs: Runs) -> Runs:
        if self.axes or not runs.axes:
            return runs
        kept = best = select_best_runs(runs)
        if best.axes:
            kept = select_fullest_axis_values(best, list(find_preset_labels(best, self.variants).values()))
        if best is runs:
            return kept
        held = {name: value for name, value in kept.held.items() if name in runs.axes}
        return replace(kept, at_all_values=select_by_settings(runs, held))


@dataclass(frozen=True)
class _FigureDefinition:
    """The function that draws a figure, and the one that returns why some runs cannot be drawn.

    Base models are pooled first, so that no figure confuses them with variants. Captions mention their number.
    """

    draw: Callable[..., Drawing]
    needs: Callable[[Runs], str | None]

    def skip_reason(self, runs: Runs) -> str | None:
        """Why these runs cannot be drawn, in one line; None if they can."""
        return self.needs(self._select_runs(runs))

    def _select_runs(self, runs: Runs) -> Runs:
        pooled = pool_runs_for_figures(runs)
        return self.needs.restrict_axis_values(pooled) if isinstance(self.needs, FigureRequirements) else pooled


class CurveFigure(_FigureDefinition):
    """A figure of curves. Called with runs and x, it returns the drawing, or None (see `missing`)."""

    def __call__(self, runs: Runs, x: XAxis) -> Drawing | None:
        selected = self._select_runs(runs)
        with use_display_names(runs.display_names):
            return None if self.needs(selected) else self.draw(selected, x)


class SummaryFigure(_FigureDefinition):
    """Like `CurveFigure`, for final results, which have no x."""

    def __call__(self, runs: Runs) -> Drawing | None:
        selected = self._select_runs(runs)
        with use_display_names(runs.display_names):
            return None if self.needs(selected) else self.draw(selected)


def pool_runs_for_figures(runs: Runs) -> Runs:
    """The runs with their base models pooled. Those of other trainers get the mean of their benchmarks."""
    pooled = pool_sweeps([runs])
    return pooled if pooled.has_standard_metrics else with_benchmark_mean(pooled)


def find_preset_labels(runs: Runs, presets: Sequence[str]) -> dict[str, str]:
    """The sweep's label for each of `presets` that is present, in this order."""
    return dict(find_figure_methods(runs, presets).labels)


def find_figure_methods(runs: Runs, presets: Sequence[str]) -> MethodMatches:
    return find_methods(runs, presets, normalize_variant_name)


def describe_missing_methods(runs: Runs, matches: MethodMatches) -> list[str]:
    """Sentences on what the user must decide or add, so that a figure has all of its methods."""
    notes = [f"{note[0].upper()}{note[1:]}" for note in (*matches.questions.values(), *matches.caveats.values())]
    if matches.absent and runs.has_standard_metrics:
        notes.append(f"For the other methods, add to the sweep's variants: {'; '.join(matches.lines_to_add)}")
    return notes

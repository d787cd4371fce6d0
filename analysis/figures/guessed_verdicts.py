"""Relabels the figures of runs whose verdicts are guessed (`minrl.core.guessed_verdicts`)."""

from __future__ import annotations

import re
from typing import Any

from minrl.analysis.figures.canvas import Drawing
from minrl.analysis.runs import Runs
from minrl.core.guessed_verdicts import has_guessed_verdicts, rename_accuracy

_NAME = "score \N{GREATER-THAN OR EQUAL TO} 1"  # about as wide as "accuracy", so the layout still fits
# The word alone could be the name of a variant.
_ACCURACY_LABEL = re.compile(r"([Hh]eld-out|[Tt]raining)( |<br>)accuracy\b|Accuracy(?= (and|against|with|is|pools) )")


def relabel_guessed_accuracy(drawing: Drawing, runs: Runs) -> Drawing:
    """Changes the titles, axes and caption of the drawing in place, and returns it."""

    def relabel(value: Any) -> Any:
        if isinstance(value, dict):
            return {key: relabel(item) for key, item in value.items()}
        if isinstance(value, list):
            return list(map(relabel, value))
        if isinstance(value, str):
            return _ACCURACY_LABEL.sub(lambda match: rename_accuracy(match[0], runs.all_keys, _NAME), value)
        return value

    if has_guessed_verdicts(runs.all_keys):
        drawing.grid.layout.update(relabel(drawing.grid.layout))
    return drawing

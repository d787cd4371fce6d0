"""Ablation studies of reinforcement learning for language models.

``dir(minrl)`` lists the public names, and ``help(minrl.open_study)`` describes one. Each is imported on first use,
so that ``import minrl`` takes no time. The examples in the docstrings assume these lines::

    import minrl

    study = minrl.open_study("word_problems.zip")
    step = minrl.open_step("algorithm=grpo")
"""

from __future__ import annotations

import importlib
import os
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from minrl.analysis.compare.comparisons import PairedDifference
    from minrl.analysis.runs.explanation import Explanation
    from minrl.api.auditing import audit
    from minrl.api.claim_tests import ClaimResults
    from minrl.api.differences import DifferenceTable
    from minrl.api.explaining import explain
    from minrl.api.json_files import save_json
    from minrl.api.opening import import_runs, open_study
    from minrl.api.preparing import init, prepare_data, rehearse
    from minrl.api.stepping import OpenStep, open_step
    from minrl.api.study import Study
    from minrl.api.sweep_calls import Tuning, sweep, tune
    from minrl.api.training import Evaluation, Trial, evaluate, train
    from minrl.core.errors import ConfigError, MachineError, TrialError
    from minrl.core.rollout import Episode, Graded, PlayedTurn, Problem, ToolCall, ToolError, Verdict
    from minrl.extras.audit.result import Audit
    from minrl.extras.gate.result import Gate
    from minrl.extras.rehearsal.results import Rehearsal
    from minrl.trainer.algorithm import AdvantageInputs, LossInputs, compares_responses, needs_greedy
    from minrl.trainer.step.interface import Step
    from minrl.trainer.step.response import Response

    __version__: str

__all__ = [
    "AdvantageInputs",
    "Audit",
    "ClaimResults",
    "ConfigError",
    "DifferenceTable",
    "Episode",
    "Evaluation",
    "Explanation",
    "Gate",
    "Graded",
    "LossInputs",
    "MachineError",
    "OpenStep",
    "PairedDifference",
    "PlayedTurn",
    "Problem",
    "Rehearsal",
    "Response",
    "Step",
    "Study",
    "ToolCall",
    "ToolError",
    "Trial",
    "TrialError",
    "Tuning",
    "Verdict",
    "audit",
    "compares_responses",
    "evaluate",
    "explain",
    "import_runs",
    "init",
    "needs_greedy",
    "open_step",
    "open_study",
    "prepare_data",
    "rehearse",
    "save_json",
    "sweep",
    "train",
    "tune",
]

_MODULES = {
    "api.opening": ("open_study", "import_runs"),
    "api.preparing": ("init", "prepare_data", "rehearse"),
    "extras.rehearsal.results": ("Rehearsal",),
    "api.auditing": ("audit",),
    "extras.audit.result": ("Audit",),
    "api.explaining": ("explain",),
    "analysis.runs.explanation": ("Explanation",),
    "api.study": ("Study",),
    "api.differences": ("DifferenceTable",),
    "api.claim_tests": ("ClaimResults",),
    "api.json_files": ("save_json",),
    "api.sweep_calls": ("sweep", "tune", "Tuning"),
    "api.training": ("train", "evaluate", "Trial", "Evaluation"),
    "extras.gate.result": ("Gate",),
    "analysis.compare.comparisons": ("PairedDifference",),
    "core.errors": ("ConfigError", "MachineError", "TrialError"),
    "core.rollout": ("Problem", "Verdict", "Graded", "Episode", "PlayedTurn", "ToolCall", "ToolError"),
    "trainer.algorithm": ("AdvantageInputs", "LossInputs", "compares_responses", "needs_greedy"),
    "trainer.step.interface": ("Step",),
    "trainer.step.response": ("Response",),
    "api.stepping": ("open_step", "OpenStep"),
    "cli.main": ("main", "app"),
}

# An editable installation finds this folder through a link. The modules get their paths in the checkout.
if os.path.islink(__path__[0]):
    __path__[0] = os.path.realpath(__path__[0])

# In a checkout, four packages are links to folders at the top. Git on Windows writes links as plain files.
if not all(os.path.isdir(os.path.join(__path__[0], name)) for name in ("trainer", "sweeps", "analysis", "dashboards")):
    __path__.append(os.path.dirname(__path__[0]))


def __dir__() -> list[str]:
    return [*__all__, "__version__"]


if not TYPE_CHECKING:  # so that type checkers report a mistyped name

    def __getattr__(name: str) -> object:
        if name == "__version__":
            return importlib.import_module("minrl.core.installation").installed_version() or "unknown"
        for module, names in _MODULES.items():
            if name in names:
                return getattr(importlib.import_module(f"{__name__}.{module}"), name)
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")

"""One round: a run is disturbed, the same command is given again, and what it comes to is compared."""

import random
import shutil
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from minrl.records.cached_folders import BASE_RESPONSES_DIR
from tools.chaos.kinds import FAULT_KINDS, unmount
from tools.chaos.place import ARTIFACTS, ChaosWorkspace, MetricsAndWeights, WrongEndError, assert_run_recovered

OUTCOMES = ("by the same command", "after `minrl doctor --fix`", "wrong")
RECOVERED, REPAIRED, FAILED = OUTCOMES


@dataclass(frozen=True)
class UndisturbedRun:
    """A runs folder with the base models and a store, and the results and duration of an undisturbed run."""

    runs: Path
    expected: Mapping[str, MetricsAndWeights]
    lasts: float


def prepare_undisturbed_run(folder: Path, command: Sequence[str]) -> UndisturbedRun:
    first, reference = (
        ChaosWorkspace(folder / f"{' '.join(command[:2])} {suffix}", command) for suffix in ("first", "whole")
    )
    first.prepare()
    _time_undisturbed_run(first)
    for sweep in first.runs.glob("[!.]*/"):
        if sweep.name != ARTIFACTS:
            shutil.rmtree(sweep)
    first.set_aside_sweep_runs()
    # Without these responses, rounds are also disturbed while they evaluate the base model.
    shutil.rmtree(first.runs / ".bases" / BASE_RESPONSES_DIR, ignore_errors=True)
    reference.prepare(first.runs)
    duration_s = _time_undisturbed_run(reference)
    return UndisturbedRun(first.runs, reference.numbers(), duration_s)


def _time_undisturbed_run(workspace: ChaosWorkspace) -> float:
    """Runs the command without a fault, and returns its duration in seconds."""
    start = time.monotonic()
    if workspace.start().wait() != 0:
        raise SystemExit(f"`minrl {' '.join(workspace.command)}` failed undisturbed:\n{workspace.said.read_text()}")
    return time.monotonic() - start


@dataclass(frozen=True)
class ChaosRoundResult:
    """The result of a round. `end` is one of `OUTCOMES`, and `why` explains why a plain rerun was not enough."""

    kind: str
    end: str
    seconds: float
    why: str = ""


def run_chaos_round(prepared: UndisturbedRun, kind: str, round_index: int, seed: int, folder: Path) -> ChaosRoundResult:
    start = time.monotonic()
    workspace = ChaosWorkspace(folder / f"{kind}-{round_index}", FAULT_KINDS[kind].command, round_index)
    workspace.prepare(prepared.runs)
    try:
        FAULT_KINDS[kind].disturb(workspace, random.Random(f"{seed} {kind} {round_index}"), prepared.lasts)
        outcome, reason = _resume_and_verify(workspace, prepared.expected)
    except Exception as error:  # whatever it is: the others go on
        message = str(error) if isinstance(error, WrongEndError) else f"{type(error).__name__}: {error}"
        return ChaosRoundResult(kind, FAILED, time.monotonic() - start, f"{workspace.folder}: {message}")
    finally:
        unmount(workspace.runs)
    shutil.rmtree(workspace.folder)
    return ChaosRoundResult(kind, outcome, time.monotonic() - start, reason)


def _resume_and_verify(workspace: ChaosWorkspace, expected: Mapping[str, MetricsAndWeights]) -> tuple[str, str]:
    """Reruns the command, with `minrl doctor --fix` if needed. Raises `WrongEndError` if it does not recover."""
    outcome, reason = RECOVERED, ""
    if workspace.start().wait() or workspace.start("doctor").wait():
        outcome = REPAIRED
        lines = workspace.said.read_text(errors="replace").splitlines()
        reason = " | ".join([*(line for line in lines if line.startswith("failed: ")), *lines[-2:]])
        for arguments in (("doctor", "--fix"), workspace.command, ("doctor",)):
            if workspace.start(*arguments).wait():
                raise WrongEndError(f"`minrl {arguments[0]}` failed after `minrl doctor --fix`")
    assert_run_recovered(workspace, expected)
    return outcome, reason

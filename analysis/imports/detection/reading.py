"""Reads files, folders and servers of other tools as one study."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from minrl.analysis.imports import LoggedRun
from minrl.analysis.imports.detection.account import account, all_notes, as_choices
from minrl.analysis.imports.detection.assemble import assemble
from minrl.analysis.imports.detection.doubts import doubts_of
from minrl.analysis.imports.detection.families import Choice, choose
from minrl.analysis.imports.detection.joining import join
from minrl.analysis.imports.detection.patterns import mismatch
from minrl.analysis.imports.detection.placing import GENERAL
from minrl.analysis.imports.detection.roles import ATTEMPT, COLUMNS, ROW
from minrl.analysis.imports.detection.sources import KINDS, Found, Progress, read_sources
from minrl.analysis.imports.options import ReadOptions
from minrl.analysis.imports.pieces import Note, Repair
from minrl.analysis.imports.study import Reading
from minrl.analysis.imports.words import names_measure
from minrl.analysis.runs import IMPORTED
from minrl.core.errors import ConfigError, nearest
from minrl.core.values import few


def read_study(
    given: Sequence[str], options: ReadOptions, name: str, command: str = "compare", progress: Progress | None = None
) -> Reading:
    """All of these sources as one study. Advice names `command`. Raises `ConfigError` if they form no study."""
    found = read_sources(given, options, progress)
    choice = choose(found, options)
    _check_options(found, choice, options)
    other = _runs_in_one_file(choice) if options.variant is None and options.seed is None else None
    if other is not None and len(choice.used[0].variants) == 1:
        again = read_study(given, replace(options, variant=other), name, command, progress)
        if len({cell.variant for cell in again.study.cells}) > 1:
            return replace(
                again,
                lines=[*again.lines, f"  the file has several runs, one for each of its {other.removesuffix('s')}s"],
            )
    study, warnings, notes = assemble(name, join(choice.used, options.newest), options.until, options.axes)
    if other == ATTEMPT:
        question = "" if options.newest else "the step counter starts again in one file. Is each attempt its own run?"
        notes.append(Note("attempts may also be runs of their own", "As seeds", ("--seed", ATTEMPT), question=question))
    notes = all_notes(choice, notes)
    if choices := as_choices(notes, choice):
        study = replace(study, plan={IMPORTED: {**study.plan[IMPORTED], "choices": choices}})
    lines = account(study, found, choice, notes, [command, *given], options)
    return Reading(study, lines, warnings, doubts_of(study, choice, notes, options), choice.used, found.root)


def _runs_in_one_file(choice: Choice) -> str | None:
    """The value of `--variant` that may find several runs where the main family has one."""
    main = choice.used[0]
    if any(Repair.RESTARTED in part.notes for part in main.parts):
        return ATTEMPT
    is_one = len(main.parts) == 1 == len(main.placed) and main.parts[0].kind in GENERAL
    is_one = is_one and main.parts[0].counter is not None and main.placed[0].piece.run.has_curves
    return COLUMNS if is_one and len(main.metrics) > 1 and not any(map(names_measure, main.metrics)) else None


def _check_options(found: Found, choice: Choice, options: ReadOptions) -> None:
    """Raises `ConfigError` for an option that has had no effect."""
    used = {option for family in choice.used for option in family.used}
    if options.pattern and "--pattern" not in used:
        raise mismatch(choice.used[0].placed[0].label, options.pattern)
    asked = [("--variant", options.variant), ("--seed", options.seed), *(("--axis", axis) for axis in options.axes)]
    runs = [piece.run for part in found.parts for piece in part.pieces]
    used |= {f"--step {part.counter}".lower() for part in found.parts} | {f"--step {ROW}"}
    for option, name in (*asked, ("--step", options.step)):
        if name is not None and not {f"{option} {name}", f"{option} {name}".lower()} & used:
            known = [*dict.fromkeys(key for run in runs for key in (*run.settings, *run.tags, *run.metrics))]
            there = f"; there are {few(known, 12)}" if known else ""
            raise ConfigError(f"{option} {name}: no such column or parameter{nearest(name, known, 3)}{there}")


def read_logs(path: Path, kind: str | None = None) -> list[LoggedRun]:
    """The runs in the logs of a trainer that may still be writing: only values with steps, of the first kind of files.

    Raises `ConfigError` if there are none.
    """
    options = ReadOptions(kind=kind)
    found = read_sources([str(path)], options)
    parts = [replace(part, pieces=[piece for piece in part.pieces if piece.has_steps]) for part in found.parts]
    parts = [part for part in parts if part.metrics and not part.is_counted and part.kind != "markdown"]
    if not parts:
        raise ConfigError(f'{path} has no values with steps: add a whole number as "step" to each line or row')
    first = min((part.kind for part in parts), key=KINDS.index)
    found.parts = [part for part in parts if part.kind == first]
    return [each.run for each in join(choose(found, options).used, newest=True).runs.values()]

"""Makes a study of what the reader has loaded. It gets the same checks as runs that minrl has detected."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from minrl.analysis.imports import LoggedRun
from minrl.analysis.imports.cells import axis_name, axis_values, label_of
from minrl.analysis.imports.endings import is_about_end
from minrl.analysis.imports.finishing import Joined, cells_of, evidence_of
from minrl.analysis.imports.formats.sheet import shown
from minrl.analysis.imports.metric_names import name_notes, our_names
from minrl.analysis.imports.numbers import is_number
from minrl.analysis.imports.pieces import Note
from minrl.analysis.imports.shown import summary
from minrl.analysis.imports.study import Imported, Reading, as_study
from minrl.analysis.imports.study_file.description import PERCENT, SHARE, Description, Metric
from minrl.analysis.imports.study_file.reader import Loaded, MetricKey, ReadRun, RunKey, load
from minrl.analysis.imports.study_file.rows import UNMATCHED, Ledger, Progress
from minrl.analysis.measures.benchmarks import MEAN
from minrl.analysis.measures.endpoints import SHARE as OF_SHARES
from minrl.analysis.measures.evaluation_words import (
    counts_problems,
    counts_training,
    describes_evaluation,
    sets_evaluation,
)
from minrl.core import keys
from minrl.core.errors import ConfigError, nearest
from minrl.core.terminal import escape_all
from minrl.core.values import few, plural

_LISTED = 12


def read_described(description: Description, name: str, progress: Progress | None = None) -> Reading:
    """Raises `ConfigError` if the files do not fit the description."""
    loaded = load(description, _is_evidence, progress)
    _check(description, loaded)
    logged = _keys(loaded)
    runs, notes, lasting = _runs(loaded, logged), list[Note](), list[str]()
    untrained = description.untrained and label_of(description.untrained)
    is_exact = sum(each.variant == untrained for each in runs) == 1
    cells = cells_of(runs, untrained if is_exact else None, notes, lasting)
    plan, settings, warnings = evidence_of(cells, is_cut=description.until is not None, is_described=True)
    kept = [replace(it.run, metrics={k: v for k, v in it.run.metrics.items() if k in loaded.kept}) for it in cells]
    names = _our_names(loaded, logged, kept)
    plan |= {
        **_stated(description, loaded, {key: names.get(text, text) for key, text in logged.items()}),
        **{"study_files": [*description.contents], "has_seeds": any(cell.has_seed for cell in cells)},
        **{"base": untrained, "baseline": description.baseline and label_of(description.baseline)},
        "warnings": [*lasting, *plan["warnings"], *name_notes(kept)],
    }
    study = as_study(name, cells, settings, names, {key: value for key, value in plan.items() if value is not None})
    first, *lines = _account(study, description, loaded)
    return Reading(
        study, [escape_all(first), *(f"  {escape_all(it)}" for it in (*lines, *(it.text for it in notes)))], warnings
    )


def _our_names(loaded: Loaded, logged: Mapping[MetricKey, str], kept: Sequence[LoggedRun]) -> dict[str, str]:
    """minrl's names for the accuracy, and for metrics that only a pattern has chosen. kept: the runs with these."""
    held_out = {text: _accuracy(key) for key, text in logged.items() if _is_accuracy(key, loaded.metrics[key.name])}
    taken, known = {*logged.values(), *held_out.values()}, our_names(kept) if loaded.kept else {}
    return {theirs: ours for theirs, ours in known.items() if ours not in taken} | held_out


def _is_evidence(name: str) -> bool:
    """Whether the conditions of a comparison read this setting. It can prevent a test, and changes no value."""
    tests = (describes_evaluation, counts_training, counts_problems, sets_evaluation, is_about_end)
    return name == "max_steps" or any(test(name) for test in tests)


def _settings(read: ReadRun) -> dict[str, str]:
    """Without results such as ``eval_loss``: a number is a setting only under a name that can mean nothing else."""

    def is_setting(name: str, value: str) -> bool:
        if not is_number(value):
            return not name.startswith("accuracy.")  # a tool's choice, which the study file replaces
        is_exact = any(test(name) for test in (counts_training, counts_problems, sets_evaluation, is_about_end))
        return is_exact or name.partition(".")[0] in ("max_steps", "shots", "limit")

    return {escape_all(name): escape_all(value) for name, value in read.settings.items() if is_setting(name, value)}


def _check(description: Description, loaded: Loaded) -> None:
    variants = [*dict.fromkeys(key.variant for key in loaded.runs)]
    for key in ("baseline", "untrained"):
        if (name := getattr(description, key)) not in (None, *variants):
            there = f"{nearest(name, variants)}; there are {few(variants, _LISTED)}"
            raise ConfigError(f"{description.file}: {key}: no run has the variant {name!r}{there}")
    forms = defaultdict(set)
    for run in loaded.runs:
        forms[run.variant].add((run.seed is not None, run.repeat is not None))
    if mixed := next((name for name, own in forms.items() if len(own) > 1 or (True, True) in own), None):
        raise ConfigError(
            f"{description.file}: the runs of {mixed} must all have a seed, or all a repeat, or neither: name the same "
            "one in each source, and fill in or exclude empty cells"
        )
    if len({tuple(name for name, _ in run.axes) for run in loaded.runs}) > 1:
        raise ConfigError(f"{description.file}: all sources must have the same axis: use `set` where files lack it")
    for run, read in loaded.runs.items():
        if run.variant == description.untrained and any(len(steps) > 1 for steps, _ in read.curves.values()):
            raise ConfigError(
                f"{description.file}: untrained: {run.variant} has values at several steps: remove this key"
            )


def _keys(loaded: Loaded) -> dict[MetricKey, str]:
    """The name of each metric. It has its benchmark or condition in front only if there are several."""
    found = sorted({key for run in loaded.runs.values() for key in (*run.curves, *run.finals)})
    parts = defaultdict(set)
    for key in found:
        parts[key.name, key.split].add(key.part)
    return {
        key: escape_all("/".join(filter(None, (key.split, key.part * (len(parts[key.name, key.split]) > 1), key.name))))
        for key in found
    }


def _is_accuracy(key: MetricKey, metric: Metric) -> bool:
    return key.name == "accuracy" and not key.split and metric.unit in (SHARE, PERCENT) and metric.better >= 0


def _accuracy(key: MetricKey) -> str:
    return keys.val(
        keys.own_set(escape_all(key.part).replace("/", "_")) if key.part else keys.VAL_ALL, keys.average_at(1)
    )


def _runs(loaded: Loaded, logged: Mapping[MetricKey, str]) -> list[Joined]:
    """Repeats are numbered in the order of their names."""
    repeats = defaultdict(set)
    for key in loaded.runs:
        repeats[key.variant].add(key.repeat or "")
    numbers = {
        name: {it: at for at, it in enumerate(sorted(own, key=lambda it: (len(it), it)))}
        for name, own in repeats.items()
    }
    texts = axis_values(value for key in loaded.runs for _, value in key.axes)

    def joined(key: RunKey, read: ReadRun) -> Joined:
        settings = _settings(read)
        run = LoggedRun(
            label_of(key.variant), shown(read.file), settings, {logged[k]: v for k, v in read.curves.items()}
        )
        return Joined(
            label_of(key.variant),
            key.seed if key.repeat is None else numbers[key.variant][key.repeat],
            {axis_name(name): texts[value] for name, value in key.axes},
            run,
            {logged[k]: v for k, v in read.finals.items()},
            {logged[k]: frozenset([*own.values()][-1].ids) for k, own in read.scores.items()},
            {logged[k]: own for k, own in read.scores.items()},
            is_numbered=key.repeat is not None,
        )

    found = [joined(key, read) for key, read in loaded.runs.items()]
    if len({(it.variant, it.seed, *it.axes.values()) for it in found}) < len(found):
        raise ConfigError("two runs differ only in the spelling of a variant or an axis: give them one with `rename`")
    return found


def _stated(description: Description, loaded: Loaded, named: Mapping[MetricKey, str]) -> dict[str, Any]:
    """The main metric or its benchmarks, and the unit and direction of each metric."""
    first = next(iter(loaded.metrics))
    main = {key.part: name for key, name in named.items() if key.name == first and not key.split}
    if not main or (len(main) > 1 and "" in main):
        raise ConfigError(
            f"{description.file}: the main metric {first} needs held-out values, either all with a benchmark or all "
            "without: name another one first, or rename it in one of the sources"
        )

    def stated(metric: Metric) -> dict[str, Any]:
        return {"unit": OF_SHARES if metric.unit in (SHARE, PERCENT) else metric.unit, "better": metric.better}

    found = {name: stated(loaded.metrics[key.name]) for key, name in named.items()}
    found |= {MEAN: stated(loaded.metrics[first])} if len(main) > 1 else {}
    chosen = (
        {"benchmarks": {escape_all(k): v for k, v in main.items()}} if len(main) > 1 else {"main": min(main.values())}
    )
    return chosen | {"stated": {name: each for name, each in found.items() if any(each.values())}}


def _account(study: Imported, description: Description, loaded: Loaded) -> Iterator[str]:
    plan, first, ledger = study.plan["imported"], next(iter(loaded.metrics.values())), loaded.ledger
    origin = first.formula.removeprefix("{").removesuffix("}") if first.formula.count("{") == 1 else first.formula
    over = f", the mean over {few([*plan['benchmarks']], 8)}" if "benchmarks" in plan else ""
    yield summary(study)
    yield f"variants: {few([*dict.fromkeys(cell.variant for cell in study.cells)], _LISTED)}"
    yield f"headline: {first.name}{f' (from {origin})' * (origin != first.name)}{over}"
    excluded = "".join(f"; {count:,} excluded by {key}" for key, count in ledger.excluded.items())
    files = plural(len(ledger.read), "file")
    yield f"as {description.file} describes: {files} with {ledger.rows:,} rows, {ledger.used:,} used{excluded}"
    yield from _skipped(ledger, [source.folder for source in description.sources])


def _skipped(ledger: Ledger, folders: Sequence[Path]) -> Iterator[str]:
    """Files with the ending of those that were read come first, because a pattern may have missed them."""
    by_key, endings = defaultdict(list), {file.suffix for file in ledger.read}
    for file, key in ledger.skipped.items():
        if file not in ledger.read and file.stem != "study":
            by_key[key].append(file)
    for key, files in by_key.items():
        names = [*map(shown, sorted(files, key=lambda file: file.suffix not in endings)[:3])]
        why = "not matched by files" if key == UNMATCHED else f"excluded by {key}"
        yield f"{plural(len(files), 'other file')} {why}: {', '.join(names)}{', ...' * (len(files) > len(names))}"

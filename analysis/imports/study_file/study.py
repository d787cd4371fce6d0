"""Reads the study that a description gives. This is the only way from another tool's files to runs."""

from collections.abc import Sequence
from dataclasses import dataclass, field, replace

from minrl.analysis.imports import FileProgress, LoggedRun
from minrl.analysis.imports.endings import mark_diverged_runs
from minrl.analysis.imports.finishing import JoinedRun, finalize_runs, run_import_checks
from minrl.analysis.imports.formats import EVALUATION_KINDS
from minrl.analysis.imports.formats.opener import FileOpener
from minrl.analysis.imports.groups import group_into_lists, group_into_sets
from minrl.analysis.imports.labels import unify_variant_spellings
from minrl.analysis.imports.pieces import ImportNote, RunPiece
from minrl.analysis.imports.scores import ScoresByStep
from minrl.analysis.imports.study import ImportedStudy, ImportResult, StudyCell, build_imported_study
from minrl.analysis.imports.study_file.auto_names import (
    MetricNamer,
    find_reference,
    has_several_benchmarks,
    move_benchmarks_to_settings,
    name_auto_metrics,
    record_differing_splits,
)
from minrl.analysis.imports.study_file.auto_values import read_auto_pieces
from minrl.analysis.imports.study_file.counts import ImportCounts
from minrl.analysis.imports.study_file.description import StudyDescription
from minrl.analysis.imports.study_file.joining import join_run_pieces, keep_one_attempt_per_run, label_pieces
from minrl.analysis.imports.study_file.reader import RunKey, place_rows
from minrl.analysis.imports.study_file.rows import read_source_tables
from minrl.analysis.imports.study_file.stated_names import (
    MetricKey,
    build_metric_names,
    describe_stated_headline,
    name_stated_metrics,
)
from minrl.analysis.imports.study_file.stated_values import StatedValues
from minrl.analysis.imports.summary import describe_main_metric, format_import_summary
from minrl.analysis.measures.variant_names import sanitize_label
from minrl.analysis.runs.read_options import ROW_NUMBER
from minrl.core.errors import ConfigError, did_you_mean
from minrl.core.values import join_truncated
from minrl.records.display_names import HELD_OUT, DisplayNames, merge_display_names
from minrl.records.imported import ImportMetadata

# Runs with the same number of points count steps in different units if their last steps differ by this factor.
_UNIT_FACTOR = 8.0
_MIN_CURVE_LENGTH = 5  # shorter curves are not checked for units


@dataclass
class StudyReading:
    """How a study was read. warnings: about this import. study_warnings: repeated with every result."""

    counts: ImportCounts = field(default_factory=ImportCounts)
    headline: str = ""
    notes: list[ImportNote] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    study_warnings: list[str] = field(default_factory=list)


def read_study_file(description: StudyDescription, name: str, progress: FileProgress | None = None) -> ImportResult:
    """Reads the study of a user's study file. Raises `ConfigError` if the files do not fit it."""
    try:
        study, reading = read_described_study(description, name, FileOpener(progress))
    except ConfigError as error:
        raise type(error)(f"{description.file}: {error}") from error
    study = replace(study, metadata=study.metadata | {"study_files": list(description.contents)})
    notes = dict.fromkeys(note.text for note in reading.notes)
    details = [reading.headline, *reading.counts.describe(description.file), *notes]
    return ImportResult(study, format_import_summary(study, details), reading.warnings)


def read_described_study(
    description: StudyDescription, name: str, opener: FileOpener
) -> tuple[ImportedStudy, StudyReading]:
    """Reads the files of a description. Raises `ConfigError` if they do not fit it."""
    reading = StudyReading()
    read = _read_auto_cells if description.is_auto else _read_stated_cells
    cells, names, declared = read(description, opener, reading)
    checked, settings, warnings = run_import_checks(cells, description.until is not None, not description.is_auto)
    reading.warnings += warnings
    metadata = declared | checked
    metadata["warnings"] = [*reading.study_warnings, *checked["warnings"], *declared["warnings"]]
    if not any(cell.has_seed for cell in cells):
        metadata["has_seeds"] = False
    if description.baseline is not None:
        metadata["baseline"] = sanitize_label(description.baseline)
    if display_names := _check_display_names(description, cells, metadata).to_dict():
        metadata["display_names"] = display_names
    study = build_imported_study(name, cells, settings, names, metadata)
    reading.headline = reading.headline or describe_main_metric(study)
    return study, reading


def _read_stated_cells(
    description: StudyDescription, opener: FileOpener, reading: StudyReading
) -> tuple[list[StudyCell], dict[str, str], ImportMetadata]:
    """The runs, minrl's names of their metrics, and what the study file declares about them."""
    values = StatedValues(description.until, reading.counts)
    for source in description.sources:
        values.add(place_rows(source, read_source_tables(source, opener, reading.counts), reading.counts))
    keyed = values.build_pieces()
    run_keys = list(dict.fromkeys(key for key, _ in keyed))
    forms = group_into_sets((key.variant, (key.seed is not None, key.repeat is not None)) for key in run_keys)
    if mixed := next((name for name, kinds in forms.items() if len(kinds) > 1 or (True, True) in kinds), None):
        raise ConfigError(
            f"the runs of {mixed} must all have a seed, or all a repeat, or neither: name the same one in each source, "
            "and fill in or exclude empty cells"
        )
    pieces = label_pieces(keyed, keeps_numbers=False)
    logged = build_metric_names(pieces)
    runs = join_run_pieces(pieces, lambda piece, name: logged[MetricKey(name, piece.split, piece.benchmark)])
    if len(runs) < len(run_keys):
        raise ConfigError("two runs differ only in the spelling of a variant or an axis: give them one with `rename`")
    untrained = _check_runs(description, runs)
    is_exact = sum(entry.variant == untrained for entry in runs) == 1
    cells = finalize_runs(runs, untrained if is_exact else None, reading.notes, reading.study_warnings)
    names, declared = name_stated_metrics(cells, values, logged)
    if untrained is not None:
        declared["base"] = untrained
    reading.headline = describe_stated_headline(next(iter(values.metrics.values())), declared)
    return cells, names, declared


def _read_auto_cells(
    description: StudyDescription, opener: FileOpener, reading: StudyReading
) -> tuple[list[StudyCell], dict[str, str], ImportMetadata]:
    """The runs, minrl's names of their metrics, and what these names and those of the variants show."""
    runs, namer, only_benchmark = read_auto_runs(description, opener, reading)
    runs = _drop_empty_runs(runs, reading.study_warnings)
    if description.until is not None:
        runs = [_truncate_run(entry, description.until, reading.notes) for entry in runs]
    record_differing_splits(runs)
    reference, declared = find_reference(runs, _check_runs(description, runs))
    with_steps = [entry for entry in runs if entry.run.metrics]
    for entry, run in zip(with_steps, mark_diverged_runs([entry.run for entry in with_steps]), strict=True):
        entry.run = run
    cells = finalize_runs(runs, reference, reading.notes, reading.study_warnings)
    _check_step_units(cells)
    names, of_metrics = name_auto_metrics(cells, namer.measured)
    declared |= of_metrics
    if only_benchmark:
        declared["only_benchmark"] = only_benchmark
    if averaged := [cell.run_id for cell in cells if cell.run.is_averaged]:
        declared["averaged"] = averaged
    return cells, names, declared


def read_auto_runs(
    description: StudyDescription, opener: FileOpener, reading: StudyReading
) -> tuple[list[JoinedRun], MetricNamer, str]:
    """The joined logs of each run, what has named their metrics, and their benchmark if all have the same one."""
    keyed: list[tuple[RunKey, RunPiece]] = []
    notes, evaluated = list[str](), set[str]()
    for source in description.sources:
        added = list(read_auto_pieces(source, opener, reading.counts, notes))
        evaluated |= {piece.benchmark for _, piece in added if piece.problems or source.format in EVALUATION_KINDS}
        if any(piece.problems for _, piece in added):
            column = source.roles.get("problem", "problem")
            notes.append(f"values are means over problems ({'rows' if column == ROW_NUMBER else column})")
        keyed += added
    reading.notes += map(ImportNote, dict.fromkeys(notes))
    pieces = label_pieces(keyed, keeps_numbers=True)
    spellings, warnings = unify_variant_spellings(list(dict.fromkeys((piece.variant, piece.seed) for piece in pieces)))
    reading.study_warnings += warnings
    pieces = [replace(piece, variant=spellings.get(piece.variant, piece.variant)) for piece in pieces]
    only_benchmark = ""
    if not has_several_benchmarks(pieces):
        only_benchmark = min(evaluated) if len(evaluated) == 1 else ""
        pieces = move_benchmarks_to_settings(pieces)
    namer, newest = MetricNamer(pieces), any(source.repeats == "last" for source in description.sources)
    return join_run_pieces(keep_one_attempt_per_run(pieces, newest, reading.warnings), namer), namer, only_benchmark


def _check_display_names(
    description: StudyDescription, cells: Sequence[StudyCell], metadata: ImportMetadata
) -> DisplayNames:
    """The stated names. One that two ids share gets the id added. Raises `ConfigError` for an unknown id."""
    known = {
        "variants": list(dict.fromkeys(cell.variant for cell in cells)),
        "benchmarks": list(filter(None, [*metadata.get("benchmarks", ()), metadata.get("only_benchmark"), HELD_OUT])),
    }
    stated = {section: description.get_display_names(section) for section in known}
    for section, labels in known.items():
        if unknown := next((label for label in stated[section] if label not in labels), None):
            hint = f"{did_you_mean(unknown, labels)}; there are {join_truncated(labels, 12)}"
            raise ConfigError(f"display_names.{section}: unknown {section.removesuffix('s')} {unknown!r}{hint}")
    return merge_display_names([DisplayNames(**stated)], known["variants"])


def _check_runs(description: StudyDescription, runs: Sequence[JoinedRun]) -> str | None:
    """Raises `ConfigError` if the runs do not fit the keys for the whole study. Returns the stated untrained model."""
    variants = list(dict.fromkeys(entry.variant for entry in runs))
    for key in ("baseline", "untrained"):
        if (name := getattr(description, key)) is not None and sanitize_label(name) not in variants:
            hint = f"{did_you_mean(name, variants)}; there are {join_truncated(variants, 12)}"
            raise ConfigError(f"{key}: no run has the variant {name!r}{hint}")
    if len({tuple(entry.axes) for entry in runs}) > 1:
        raise ConfigError("all sources must have the same axis: use `set` where files lack it")
    untrained = description.untrained and sanitize_label(description.untrained)
    if any(entry.variant == untrained and entry.run.has_curves for entry in runs):
        raise ConfigError(f"untrained: {untrained} has values at several steps: remove this key")
    return untrained


def _drop_empty_runs(runs: Sequence[JoinedRun], study_warnings: list[str]) -> list[JoinedRun]:
    """Leaves out runs without a seed whose variant has no values. Raises `ConfigError` if no run has any."""
    measured = {entry.variant for entry in runs if entry.keys}
    if not measured:
        subject = f"{runs[0].run.source}: the run {runs[0].run.name!r} has" if len(runs) == 1 else "all runs have"
        raise ConfigError(f"{subject} no metric: there is nothing to compare")
    empty = [entry for entry in runs if entry.variant not in measured and entry.seed is None and not entry.run.unused]
    if empty:
        study_warnings.append(
            f"left out runs without any metric: {join_truncated([entry.run.name for entry in empty], 12)}"
        )
    return [entry for entry in runs if not any(entry is other for other in empty)]


def _truncate_run(entry: JoinedRun, until: int, notes: list[ImportNote]) -> JoinedRun:
    """The run up to this step, without the final results of a longer one."""
    run = entry.run
    metrics = {
        key: (steps[steps <= until], values[steps <= until])
        for key, (steps, values) in run.metrics.items()
        if steps[0] <= until
    }
    if run.metrics and not metrics:
        raise ConfigError(f"--until {until}: the run {run.name!r} begins later, at step {run.first_step}")
    if entry.finals and run.last_step > until:
        notes.append(ImportNote(f"final results of runs that are longer than {until} steps are left out"))
    if run.last_step <= until:
        return entry
    scores: dict[str, ScoresByStep] = {
        key: {step: result for step, result in by_step.items() if step is not None}
        for key, by_step in entry.scores.items()
    }
    return replace(entry, run=replace(run, metrics=metrics), finals={}, scores=scores)


def _check_step_units(cells: Sequence[StudyCell]) -> None:
    """Raises `ConfigError` if runs count steps in different units (updates, samples or tokens).

    Such runs have equally many points, but very different last steps.
    """
    for length, equally_long in group_into_lists((_max_curve_length(cell.run), cell) for cell in cells).items():
        low, high = (pick(equally_long, key=lambda cell: cell.run.last_step) for pick in (min, max))
        if length >= _MIN_CURVE_LENGTH and high.run.last_step >= _UNIT_FACTOR * max(low.run.last_step, 1):
            raise ConfigError(
                f"the runs count steps in different units: {low.label} has {length} points up to step "
                f"{low.run.last_step}, {high.label} as many up to step {high.run.last_step}. Log both by the same "
                "counter, or count the rows with `--step row`"
            )


def _max_curve_length(run: LoggedRun) -> int:
    return max((len(steps) for steps, _ in run.metrics.values()), default=0)

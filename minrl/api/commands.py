"""What `minrl compare`, `claims` and `figures` do: check the options, read the runs, and call a method of `Study`.

Unlike `open_study`, they read only the metrics that they need, and find mistakes before they read any run.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from minrl.analysis.compare.contrast import has_detail_view
from minrl.analysis.figures import METRIC_KEYS
from minrl.analysis.figures.printing import check_figure_width
from minrl.analysis.measures.cumulative_cost import COST_METRICS
from minrl.analysis.measures.endpoints import KEY_PATTERNS
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.publication.files import check_output_files
from minrl.analysis.runs import ALL_KEYS
from minrl.analysis.runs.read_options import ReadOptions
from minrl.analysis.runs.slices import parse_assignments
from minrl.api.arguments import check_output_folder
from minrl.api.claim_tests import ClaimResults
from minrl.api.differences import DifferenceTable, check_no_contrast
from minrl.api.notes import NoteLogger
from minrl.api.opening import read_study
from minrl.api.runs_request import RunsRequest, describe_incomplete_sweeps, report_sweep_caveats
from minrl.api.sources import is_baseline_file, read_study_file_baseline
from minrl.api.study import Study
from minrl.core import keys
from minrl.core.errors import ConfigError
from minrl.core.escapes import safe_file_name
from minrl.core.outputs import write_output
from minrl.core.terminal import open_console
from minrl.core.text_table import frame_to_csv
from minrl.extras.gate.requirements import parse_requirement
from minrl.extras.gate.result import Gate


@dataclass(frozen=True, kw_only=True)
class RunSelectionOptions:
    """The runs of a command, and the options that `compare` and `claims` share, by their names."""

    runs: RunsRequest
    budget: XAxis = XAxis.step
    only_seeds: str | None = None
    unpaired: bool = False
    accept_differences: bool = False

    def filter_seeds(self, study: Study) -> Study:
        return study if self.only_seeds is None else study.with_seeds(self.only_seeds)


# --- compare ----------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, kw_only=True)
class CompareRequest(RunSelectionOptions):
    """The options of `minrl compare`, by their names."""

    of: Sequence[str] = ()
    against: Sequence[str] = ()
    metric: Sequence[str] = ()
    require: Sequence[str] = ()
    expect_runs: int | None = None
    at: Sequence[str] = ()
    details: bool = False
    view: str | None = None
    markdown: bool = False
    as_json: bool = False
    csv: Path | None = None
    out: Path | None = None
    png: bool = False
    save_baseline: Path | None = None
    table: Path | None = None
    methods: Path | None = None
    summary: Path | None = None

    @property
    def files(self) -> dict[str, Path]:
        """The files of a publication, by the arguments of `Publication.save`."""
        files = {"table": self.table, "methods": self.methods, "summary": self.summary}
        return {kind: path for kind, path in files.items() if path is not None}

    @property
    def is_brief(self) -> bool:
        return not (self.details or self.markdown or self.as_json or self.save_baseline)

    @property
    def draws_figure(self) -> bool:
        return self.png or self.out is not None

    def with_baseline(self) -> CompareRequest:
        """Fills in the study file's baseline. A baseline file becomes a source, named after its stem."""
        against = self.against
        if not against and self.save_baseline is None and (self.of or self.require or self.csv):
            study_baseline = read_study_file_baseline(self.runs.names)
            against = [study_baseline] if study_baseline else []
        files = [name for name in against if is_baseline_file(name)]
        runs = replace(self.runs, names=[*self.runs.names, *files])
        return replace(self, runs=runs, against=[Path(name).stem if name in files else name for name in against])

    def check(self) -> None:
        """Raises `ConfigError` for options that do not fit together, and for files that cannot be written."""
        self._check_output()
        self._check_sides()
        if self.expect_runs is not None and not self.require:
            raise ConfigError("--expect-runs is for a requirement: add --require, or leave it out")
        for requirement in self.require:
            parse_requirement(requirement)
        self._check_files()
        outputs = self.files, self.save_baseline, self.csv, self.as_json, self.markdown, self.details
        if self.view is not None and any((self.of, self.against, self.require, *outputs)):
            raise ConfigError("--view prints one table of all variants: combine it only with --metric and --at")

    def _check_output(self) -> None:
        has_table_or_figure = self.draws_figure or self.csv or self.markdown
        if self.save_baseline is not None and (self.against or self.require or has_table_or_figure or self.as_json):
            raise ConfigError("--save-baseline only stores runs: compare them in a second command")
        if self.as_json and has_table_or_figure:
            raise ConfigError(
                "--json prints no table and draws no figure: leave out --markdown, --csv, --png and --out"
            )

    def _check_sides(self) -> None:
        if self.of and not self.against and self.save_baseline is None:
            raise ConfigError(f"{' and '.join(self.of)} is compared with which variant? name it by --against")
        if not self.of and self.draws_figure:
            raise ConfigError("--png and --out are for the figure of two variants: name them by --of and --against")
        if self.csv is not None and (not self.against or self.of or self.require):
            raise ConfigError(
                "--csv writes the table of all variants: add --against VARIANT, and leave out --of and --require"
            )
        if self.require and not self.against:
            raise ConfigError("--require needs a baseline: name it with --against")

    def _check_files(self) -> None:
        if self.files and self.save_baseline is not None:
            first = next(iter(self.files))
            raise ConfigError(f"--save-baseline only stores runs: use --{first} in a second command")
        if self.require and (others := [kind for kind in self.files if kind != "summary"]):
            raise ConfigError(f"a gate has only a --summary: for --{others[0]}, leave out --require")
        check_output_files(self.files, self.runs.names, "--")


@dataclass(frozen=True)
class TableResult:
    """A table of differences, with the folder for its figure if it compares two variants with more to show."""

    table: DifferenceTable
    figure_folder: Path | None


def run_compare(request: CompareRequest, notes: NoteLogger) -> str | Gate | TableResult:
    """Compares, and writes all files except the figure. They come first, because a closed pipe may end the output.

    Returns the text of a view or of a saved baseline, a gate, or a table.
    """
    request = request.with_baseline()
    request.check()
    at = parse_assignments(request.at)
    study = _read_study_for_compare(request, notes)
    if request.view is not None:
        return "\n\n".join(str(study.view(request.view, name, at)) for name in request.metric or [""])
    of = request.of
    against = request.against
    accept = request.accept_differences
    budget = request.budget
    if request.save_baseline is not None:
        return "\n".join(study.save_baseline(request.save_baseline, of, request.metric, at, accept, budget))
    if not request.require:
        return _build_and_save_table(request, study, at)
    gate = study.require(request.require, of, against, at, accept, budget, request.unpaired, request.expect_runs)
    if request.files:
        from minrl.api.publication import Publication  # only here, so that gates start faster

        Publication(gate).save(**request.files)
    return gate


def _read_study_for_compare(request: CompareRequest, notes: NoteLogger) -> Study:
    sources = request.runs.find(notes)
    needs_all_metrics = request.metric or request.require or request.save_baseline or request.methods
    metric_keys = ALL_KEYS if needs_all_metrics else METRIC_KEYS
    announces_draft = not (request.is_brief or request.require or request.files or request.save_baseline)
    study = request.filter_seeds(read_study(sources, notes, metric_keys, announces_draft=announces_draft))
    report_sweep_caveats(study._sources, notes)
    return study


def _build_and_save_table(request: CompareRequest, study: Study, at: Mapping[str, Any]) -> TableResult:
    table = study.table(
        request.against,
        of=request.of,
        metrics=request.metric,
        at=at,
        accept_differences=request.accept_differences,
        budget=request.budget,
        unpaired=request.unpaired,
    )
    publication = table.publication(request.details) if request.files else None
    if request.draws_figure:
        check_no_contrast(table.of, table.against)
    if not request.against and len(variants := table.comparisons.variants) < 2:
        raise ConfigError(f"it takes two variants, and all runs are of {variants[0]}: add a variant or another source")
    table.columns  # noqa: B018  # raises before a file is written if no variant can be compared
    if publication is not None:
        publication.save(**request.files)
    if request.csv is not None:
        write_output(request.csv, frame_to_csv(table.frame))
    is_pair = isinstance(table.of, str) and isinstance(table.against, str)
    if not is_pair or request.metric or not has_detail_view(table.comparisons):
        return TableResult(table, None)
    pair = safe_file_name(f"{table.of}-{table.against}")
    return TableResult(table, request.out or request.runs.runs_dir / "compare" / study._named.label / pair)


# --- claims -----------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, kw_only=True)
class ClaimsRequest(RunSelectionOptions):
    """The options of `minrl claims`, by their names."""

    claims: str | None = None
    evaluation: str | None = None
    about: str | None = None
    confirm: str | None = None
    out: Path | None = None
    as_json: bool = False


def print_trials_for_claims(file: str, request: ClaimsRequest) -> None:
    """Prints which trials a claims file needs."""
    if request.as_json:
        raise ConfigError("--json needs verdicts, and --check makes none: leave one of them out")
    if request.runs.reading != ReadOptions():
        raise ConfigError("--check reads no runs: leave out the options for reading runs")
    # Imported here, because it takes a second.
    from minrl.extras.claims.required_trials import print_required_trials

    print_required_trials(file, request.runs.names, request.runs.runs_dir, open_console())


def run_claims(request: ClaimsRequest, notes: NoteLogger) -> tuple[ClaimResults, list[str]]:
    """Returns the verdicts, and a line for each incomplete sweep. Writes nothing."""
    from minrl.analysis.claims.claims_file import find_claims_file, load_claims

    # Imported here, so that the other commands start faster.
    from minrl.analysis.claims.confirmations import parse_claim_ids
    from minrl.analysis.claims.evaluate import parse_inference_scope

    if not request.runs.names:
        raise ConfigError("name the sweeps to test, as in `minrl claims demo`")
    check_output_folder(request.out)
    scope = parse_inference_scope(request.about)
    # The default file depends on the sweep's name, which an archive or a sweep file contains. So it is read later.
    catalogue = None if request.claims is None else load_claims(find_claims_file(request.claims))
    confirmed = None if request.confirm is None else parse_claim_ids(request.confirm, "--confirm")
    claimed_metrics = catalogue.metrics if catalogue else ()
    metric_keys = (*KEY_PATTERNS, *COST_METRICS, f"{keys.TIMING}/*", *claimed_metrics)
    study = read_study(request.runs.find(notes), notes, metric_keys, announces_draft=False)
    results = request.filter_seeds(study).test_claims(
        catalogue,
        accept_differences=request.accept_differences,
        budget=request.budget,
        about=scope,
        confirm=confirmed,
        evaluation=request.evaluation,
        unpaired=request.unpaired,
    )
    return results, describe_incomplete_sweeps(study._sources)


# --- figures ----------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, kw_only=True)
class FiguresRequest:
    """The options of `minrl figures`, by their names."""

    runs: RunsRequest
    against: str | None = None
    metric: Sequence[str] = ()
    accept_differences: bool = False
    figure: Sequence[str] = ()
    x: XAxis = XAxis.step
    variants: str | None = None
    at: Sequence[str] = ()
    pool: bool = False
    out: Path | None = None
    png: bool = True
    formats: Sequence[str] = ()
    width: str | None = None

    @property
    def picture_formats(self) -> list[str]:
        formats = [str(name) for name in self.formats]
        return ["png", *formats] if self.png else formats

    @property
    def size(self) -> int | str | None:
        """A number of pixels, or the name of a width for papers."""
        return int(self.width) if self.width and self.width.isdecimal() else self.width


def run_figures(request: FiguresRequest, notes: NoteLogger) -> list[dict[str, Any]]:
    """Writes the figures, and returns what `Study.save_figures` returns."""
    variants = None if request.variants is None else list(filter(None, map(str.strip, request.variants.split(","))))
    if variants == []:
        raise ConfigError(f"--variants {request.variants!r} names none: write it like --variants raftpp,grpo")
    check_figure_width(request.size)
    sources = request.runs.find(notes)
    study = read_study(sources, notes, ALL_KEYS if request.metric else METRIC_KEYS)
    for line in describe_incomplete_sweeps(study._sources):
        notes.add(line)
    return study.save_figures(
        request.out,
        figure=[name.strip() for names in request.figure for name in names.split(",")],
        variants=variants,
        against=request.against,
        x=request.x,
        at=parse_assignments(request.at),
        metrics=request.metric,
        accept_differences=request.accept_differences,
        pool=request.pool,
        formats=request.picture_formats,
        width=request.size,
    )

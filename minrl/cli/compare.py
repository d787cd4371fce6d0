"""The command `minrl compare`."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from minrl.analysis.measures.x_axis import XAxis
from minrl.cli.comparisons import draw_two, print_all, print_brief, print_switches, print_two, write_csv
from minrl.cli.notes import Notes
from minrl.cli.options import RunsDir, TrackingUri
from minrl.cli.result_options import (
    AsJson,
    At,
    Budget,
    OnlySeeds,
    Png,
    Unpaired,
    warn_if_incomplete,
    warn_of_system_texts,
    with_seeds,
)
from minrl.cli.sources import Sweeps, announce_draft, found_sources, read_runs, with_reading_options
from minrl.core.errors import ConfigError
from minrl.core.escapes import for_file_name
from minrl.core.files import local_path, output_path

if TYPE_CHECKING:
    from minrl.analysis.compare.comparisons import Comparisons, Side
    from minrl.analysis.compare.gate import Gate
    from minrl.analysis.imports.opening import ReadOptions, Sources
    from minrl.analysis.publication.results import Results
    from minrl.analysis.runs import Runs
    from minrl.api.study import Study


def _file(flag: str, text: str, metavar: str = "FILE", panel: str | None = None) -> Any:
    parser = partial(local_path, name=flag)
    return typer.Option(flag, parser=parser, metavar=metavar, help=text, show_default=False, rich_help_panel=panel)


Of = Annotated[
    list[str] | None,
    typer.Option(
        metavar="VARIANT",
        help="Variant to compare with --against; default: all. [bold]a,b[/] is the mean of two (a contrast).",
        show_default=False,
    ),
]
Against = Annotated[
    list[str] | None,
    typer.Option(
        metavar="VARIANT",
        help="Baseline variant, several for their mean, a file from --save-baseline, or [bold]base[/] for the model "
        "before training.",
        show_default=False,
    ),
]
Details = Annotated[bool, typer.Option("--details", help="Print all metrics, the methods and the conditions.")]
ViewOption = Annotated[
    str | None,
    typer.Option(
        "--view",
        metavar="gain|conditions|best",
        help="Print another table: the gain from step 0, variants by conditions, or the best checkpoints.",
        show_default=False,
    ),
]
Metric = Annotated[
    list[str] | None,
    typer.Option(help="Compare this metric, by any name that it was logged under; repeatable.", show_default=False),
]
Require = Annotated[
    list[str] | None,
    typer.Option(
        metavar="'METRIC >= NUMBER'",
        help="Test a requirement on --of minus --against. Exit code 0: shown; 3: the opposite is shown, the runs "
        "are not comparable, or one of --of has failed, collapsed or is missing; 4: undecided. "
        "One or two runs can give 3, but never 0.",
        show_default=False,
    ),
]
ExpectRuns = Annotated[
    int | None,
    typer.Option(
        metavar="N",
        min=1,
        help="How many runs --of must have for --require. A run that crashed without a log leaves no other trace.",
        show_default=False,
    ),
]
Out = Annotated[
    Path | None,
    typer.Option(
        parser=output_path,
        metavar="PATH",
        help="Folder for the figure; default: in compare/ of the runs folder.",
        show_default=False,
    ),
]
Markdown = Annotated[bool, typer.Option("--markdown", help="Print the details, with tables in Markdown.")]
Accept = Annotated[
    bool,
    typer.Option(
        "--accept-differences",
        help="Allow runs that differ in more than their variants, or in how they were evaluated.",
    ),
]
Csv = Annotated[Path | None, _file("--csv", "Also write the table of all variants as CSV; needs --against.")]
_STORE = "Store the runs of --of in a small file, for a later --against. It has the main result and --metric."
SaveBaseline = Annotated[Path | None, _file("--save-baseline", _STORE, "FILE.json")]

_for_readers = partial(_file, panel="For a paper or a pull request")
Table = Annotated[Path | None, _for_readers("--table", "Write the table with its caption: .tex (booktabs) or .md.")]
Methods = Annotated[
    Path | None, _for_readers("--methods", "Write a paragraph for the methods section: .tex, .md or .txt.")
]
_SUMMARISE = "Write a short summary in Markdown, also of a gate. It is appended to $GITHUB_STEP_SUMMARY."
Summary = Annotated[Path | None, _for_readers("--summary", _SUMMARISE)]


@with_reading_options
def compare_command(
    sweeps: Sweeps,
    of: Of = None,
    against: Against = None,
    metric: Metric = None,
    require: Require = None,
    expect_runs: ExpectRuns = None,
    at: At = None,
    budget: Budget = XAxis.step,
    only_seeds: OnlySeeds = None,
    out: Out = None,
    png: Png = False,  # off by default, because starting a browser takes longer than everything else
    markdown: Markdown = False,
    csv: Csv = None,
    accept_differences: Accept = False,
    runs_dir: RunsDir = Path("runs"),
    tracking_uri: TrackingUri = None,
    unpaired: Unpaired = False,
    as_json: AsJson = False,
    save_baseline: SaveBaseline = None,
    table: Table = None,
    methods: Methods = None,
    summary: Summary = None,
    details: Details = False,
    view: ViewOption = None,
    *,
    reading: ReadOptions,
) -> None:
    """Compare variants, with the strongest statement that their runs allow.

    [bold]minrl compare my_ablation --against grpo[/]               every variant minus GRPO
    [bold]minrl compare my_ablation --of no_std --against grpo[/]   two variants, with a figure
    [bold]minrl compare my_ablation --of a,b --against c,d[/]       a contrast: the mean of two minus that of two others
    [bold]minrl compare my_ablation --details[/]                    pairs of variants that differ in one setting
    [bold]minrl compare toy.zip --at rollout.n=4[/]
    [bold]minrl compare results/[/]                                 a folder with logs of another trainer
    [bold]minrl compare scores.csv --against grpo[/]                a table of scores: a row for each variant and seed
    [bold]minrl compare my_ablation --table table.tex --methods methods.tex[/]   for a paper
    [bold]minrl compare new/ --against main.json --require "accuracy >= -0.02"[/]   a gate for CI

    Runs are paired by seed and base model if possible. Several sources are pooled.
    """
    from minrl.analysis.compare.beside import beside, compared
    from minrl.analysis.compare.contrast import is_described
    from minrl.analysis.compare.record import of_table
    from minrl.analysis.imports.opening import is_baseline_file, stated_baseline
    from minrl.analysis.publication.results import Results
    from minrl.analysis.runs.drafts import settled
    from minrl.analysis.runs.slices import read_values

    if not against and save_baseline is None and (of or require or csv) and (stated := stated_baseline(sweeps)):
        against = [stated]
    stored = [name for name in against or () if is_baseline_file(name)]
    sweeps, against = [*sweeps, *stored], [Path(name).stem if name in stored else name for name in against or ()]
    _check_flags(of, against, bool(require), png or out is not None, csv, markdown, as_json, save_baseline)
    _check_requirements(require or (), expect_runs)
    files = {kind: it for kind, it in (("table", table), ("methods", methods), ("summary", summary)) if it is not None}
    _check_files(files, sweeps, bool(require), save_baseline)
    if view is not None and any((of, against, require, files, save_baseline, csv, as_json, markdown, details)):
        raise ConfigError("--view prints one table of all variants: combine it only with --metric and --at")
    values, is_short = read_values(at or []), not (details or markdown or as_json or save_baseline)
    with Notes(are_held=is_short, to_stderr=markdown or as_json) as notes:
        reading = replace(reading, metrics=tuple(metric or ()))
        announces = not (is_short or require or files or save_baseline)
        sources = found_sources("compare", sweeps, reading, runs_dir, tracking_uri, False, notes.add, announces)
        study, found = _read(sources, bool(metric or require), only_seeds, notes)
        if announces:
            announce_draft(found[: len(found) - len(sources.others)], echo=notes.add)
        if files and not require:
            settled(found, "a text for a paper")
        if view is not None:
            typer.echo("\n\n".join(str(study.view(view, name, values)) for name in metric or [""]))
            return
        side, baseline = _sides(found, of, against, bool(require or files or save_baseline or out or png))
        if save_baseline is not None:
            saved = study.save_baseline(save_baseline, _one(side), metric or (), values, accept_differences, budget)
            typer.echo("\n".join(saved))
            return
        if require:
            gate = study.require(
                require, _one(side), _one(baseline), values, accept_differences, budget, unpaired, expect_runs
            )
            with _published(gate, files, as_json):
                typer.echo(_as_json(gate.record) if as_json else gate.text(details or markdown))
            raise typer.Exit(gate.exit_code)
        variants = None if baseline is None else compared(found, side, baseline)
        comparisons, warnings = study.comparisons(variants, values, accept_differences, budget, unpaired)
        needs_baseline = (as_json or files or is_short) and len(comparisons.variants) > 1
        if baseline is None and not needs_baseline:
            print_switches(comparisons, markdown, metric)
            return
        baseline = baseline or _reference(comparisons)
        results = Results(comparisons, str(baseline), metric or (), study.warnings, only_seeds, accept_differences)
        columns = beside(comparisons, baseline, metric, side)
        is_pair = isinstance(side, str) and isinstance(baseline, str) and not metric and is_described(comparisons)
        with _published(results, files, markdown or as_json):
            if as_json:
                typer.echo(_as_json(of_table(comparisons, columns, warnings)))
                return
            write_csv(columns, csv)
            if is_short:
                print_brief(comparisons, columns, notes.flush)
            elif is_pair:
                print_two(comparisons, columns, markdown)
            else:
                print_all(comparisons, columns, markdown, bool(metric))
            if is_pair:
                draw_two(
                    comparisons,
                    str(baseline),
                    out or runs_dir / "compare" / sources.label / for_file_name(f"{side}-{baseline}"),
                    png,
                )
            if csv is not None:
                typer.echo(str(csv))


def _read(sources: Sources, all_metrics: bool, seeds: str | None, notes: Notes) -> tuple[Study, list[Runs]]:
    """The study and its runs. Adds the warnings about them to `notes`."""
    from minrl.analysis.figures import METRIC_KEYS
    from minrl.analysis.imports.opening import lasting_warnings
    from minrl.analysis.runs import ALL_KEYS
    from minrl.api.study import Study

    found = with_seeds(read_runs(sources, ALL_KEYS if all_metrics else METRIC_KEYS, echo=notes.add), seeds)
    for runs in found:
        warn_if_incomplete(runs, echo=notes.add)
        warn_of_system_texts(runs, notes.add)
    return Study(found, sources.reading(found), [*sources.warnings, *lasting_warnings(found)], note=notes.add), found


def _sides(
    found: Sequence[Runs], of: Sequence[str] | None, against: Sequence[str], needs_single: bool
) -> tuple[Side | None, Side | None]:
    """The runs' names of both sides. Raises `ConfigError` for a contrast where only single variants make sense."""
    from minrl.analysis.compare.user_names import find_side

    side, baseline = (find_side(found, names) if names else None for names in (of, against))
    if (
        isinstance(baseline, str)
        and baseline.lower().endswith(".json")
        and not any(baseline in it.variants for it in found)
    ):
        cause = "is not a baseline file" if Path(baseline).exists() else "not found"
        raise ConfigError(f"--against {baseline} {cause}: write one with `minrl compare SOURCE --save-baseline FILE`")
    if needs_single and (isinstance(side, tuple) or isinstance(baseline, tuple)):
        raise ConfigError(
            "a contrast has no gate, baseline file, figure or file for a paper: name one variant on each side"
        )
    return side, baseline


def _one(side: Side | None) -> str | None:
    return None if side is None else str(side)


def _reference(comparisons: Comparisons) -> str:
    from minrl.analysis.figures.differences import reference

    return reference(comparisons.runs)


@contextmanager
def _published(result: Results | Gate, files: Mapping[str, Path], to_stderr: bool) -> Iterator[None]:
    """Writes the files before the block, which a closed pipe may end, and prints their paths after it."""
    if files:
        from minrl.analysis.publication.publication import Publication

        Publication(result).save(**files)
    yield
    for path in files.values():
        typer.echo(str(path), err=to_stderr)


def _check_requirements(require: Sequence[str], expect_runs: int | None) -> None:
    """Raises `ConfigError` before the runs are read."""
    from minrl.analysis.compare.require import parse

    if expect_runs is not None and not require:
        raise ConfigError("--expect-runs is for a requirement: add --require, or leave it out")
    for each in require:
        parse(each)


def _check_files(files: Mapping[str, Path], sources: Sequence[str], requires: bool, baseline: Path | None) -> None:
    """Raises `ConfigError` for files of a publication that cannot be written with these flags."""
    from minrl.analysis.publication.files import check_files

    if files and baseline is not None:
        raise ConfigError(f"--save-baseline only stores runs: use --{next(iter(files))} in a second command")
    if requires and (others := [kind for kind in files if kind != "summary"]):
        raise ConfigError(f"a gate has only a --summary: for --{others[0]}, leave out --require")
    check_files(files, sources, "--")


def _check_flags(
    of: Sequence[str] | None,
    against: Sequence[str],
    requires: bool,
    draws: bool,
    csv: Path | None,
    markdown: bool,
    as_json: bool,
    baseline: Path | None,
) -> None:
    """Raises `ConfigError` for flags that do not fit together."""
    if baseline is not None and (against or requires or draws or csv or markdown or as_json):
        raise ConfigError("--save-baseline only stores runs: compare them in a second command")
    if as_json and (draws or csv or markdown):
        raise ConfigError("--json prints no table and draws no figure: leave out --markdown, --csv, --png and --out")
    if of and not against and baseline is None:
        raise ConfigError(f"{' and '.join(of)} is compared with which variant? name it by --against")
    if not of and draws:
        raise ConfigError("--png and --out are for the figure of two variants: name them by --of and --against")
    if csv is not None and (not against or of or requires):
        raise ConfigError(
            "--csv writes the table of all variants: add --against VARIANT, and leave out --of and --require"
        )
    if requires and not against:
        raise ConfigError("--require needs a baseline: name it with --against")


def _as_json(record: Mapping[str, Any]) -> str:
    return json.dumps(record, indent=1, allow_nan=False)

"""Starts a study: writes its sweep file, and prints its cost, what it can decide, and the next commands."""

import shlex
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from rich.console import Console

from minrl.config.preset_files import PRESETS_DIR, list_presets
from minrl.core.durations import format_duration
from minrl.core.errors import ConfigError, did_you_mean
from minrl.core.files import default_runs_directory
from minrl.core.machine_check import format_bytes
from minrl.core.nonfatal import warn_on_error
from minrl.core.values import pluralize
from minrl.sweeps.file.changes import SweepChanges, apply_sweep_changes
from minrl.sweeps.file.spec import SweepSpec, list_built_in_files, list_built_in_sweeps, load_spec, parse_sweep_name
from minrl.sweeps.file.writing import format_commented_sweep, write_new_sweep_file
from minrl.sweeps.grid.sweep_grid import SPECS_DIR
from minrl.sweeps.planning.estimate.needs import print_warning
from minrl.sweeps.planning.estimate.totals import FORECAST_NOTE, forecast_sweep_totals
from minrl.sweeps.planning.main_settings import describe_main_settings, suggest_search
from minrl.sweeps.planning.seed_budget import fit_seeds_to_budget
from minrl.sweeps.planning.trials import PlannedTrial, estimate_needs, expand_to_trials
from minrl.trainer.custom_code.loading import forget_code_folder
from minrl.trainer.data.prepare.required_datasets import list_required_datasets
from minrl.trainer.recording.input_hashes import clear_code_caches

SWEEP_WITH_PILOT = "paper_small"
LONG_SWEEP_S = 7 * 24 * 3600  # from here on, the output names the cost of a seed


def read_scale_descriptions() -> dict[str, str]:
    """The description of each scale: the first comment of its file, below Hydra's own."""
    files = {name: PRESETS_DIR / "scale" / f"{name}.yaml" for name in list_presets("scale")}
    return {name: file.read_text().splitlines()[1].removeprefix("# ") for name, file in files.items()}


def init_sweep_file(
    name: str, changes: SweepChanges, out: Path | None, console: Console, gpu_hours: float | None = None
) -> Path:
    """Writes the built-in sweep `name` with `changes` to `out`, by default NAME.yaml. Returns the file.

    gpu_hours: a budget, which then chooses the number of seeds.

    Raises `ConfigError` before it writes anything if the sweep would be invalid, or if a file would be replaced.
    """
    if name not in list_built_in_sweeps():
        raise ConfigError(
            f"no built-in sweep {name!r}{did_you_mean(name, list_built_in_sweeps())}: `minrl init` lists them"
        )
    file = out or Path(f"{name}.yaml")
    if file.suffix not in (".yaml", ".yml"):
        raise ConfigError(f"--out {file} must be a file that ends with .yaml")
    if gpu_hours is not None and changes.seeds is not None:
        raise ConfigError("--gpu-hours chooses the seeds: leave out either it or --seeds")
    original = load_spec(list_built_in_files()[name])
    spec, notes = apply_sweep_changes(original, changes)
    spec = replace(spec, name=parse_sweep_name(file.stem))
    try:
        if gpu_hours is not None:
            spec = fit_seeds_to_budget(spec, gpu_hours)
        trials = expand_to_trials(spec, missing=[])
    except ConfigError as error:
        raise ConfigError(str(error).replace(spec.source, f"{name} at scale {spec.scale}")) from error
    text = format_commented_sweep(original, spec, notes, describe_main_settings(spec, trials))
    text += suggest_search(spec, trials)
    written_files = write_new_sweep_file(file, text, original)
    counts = (
        f"{pluralize(len(spec.variants), 'variant')}, {pluralize(len(spec.seeds), 'seed')}, "
        f"{pluralize(len(trials), 'trial')}"
    )
    console.print(f"wrote {', '.join(map(str, written_files))}: {counts}", soft_wrap=True)
    for note in notes:
        print_warning(note, console)
    with warn_on_error("the cost estimate"):
        _print_cost(spec, trials, console)
    with warn_on_error("the power estimate"):
        _print_statistical_power(spec, trials, console)
    has_pilot = name == SWEEP_WITH_PILOT and any(trial.config.resources.gpus for trial in trials)
    pilot_file = _write_pilot_file(original, spec, file, console) if has_pilot else None
    with warn_on_error("the list of next commands"):
        _print_next_commands(spec, trials, file, pilot_file, console)
        _print_claims_command(spec.name, name, console)
    forget_code_folder(SPECS_DIR)  # this process may next run the copies
    clear_code_caches()
    return file


def _write_pilot_file(original: SweepSpec, spec: SweepSpec, file: Path, console: Console) -> Path | None:
    """Writes the sweep's pilot next to `file`, and prints its cost. Returns None if the sweep has no pilot."""
    from minrl.sweeps.planning.power.pilot import plan_pilot  # as in `_print_statistical_power`

    pilot = plan_pilot(spec)
    if pilot is None:
        return None
    pilot_file = file.with_stem(pilot.name)
    if pilot_file.exists() or pilot_file.is_symlink():
        print_warning(f"{pilot_file} exists already, and is kept: check that it has the settings of {file}", console)
        return pilot_file
    note = f"this is the pilot of {file.name}, on other seeds. Keep the settings of both files the same"
    trials = expand_to_trials(pilot, missing=[])
    text = format_commented_sweep(original, pilot, [note], describe_main_settings(pilot, trials))
    write_new_sweep_file(pilot_file, text, original)
    console.print(f"\nwrote {pilot_file}: {len(trials)} trials that show whether the model learns", soft_wrap=True)
    with warn_on_error("the cost estimate"):
        if (totals := forecast_sweep_totals(trials)).seconds is not None:
            console.print(f"estimate for the pilot: {totals.describe_gpu_hours(spec.price)}", soft_wrap=True)
    return pilot_file


def _print_statistical_power(spec: SweepSpec, trials: Sequence[PlannedTrial], console: Console) -> None:
    from minrl.sweeps.planning.power.noise import find_similar_runs  # only here, because pandas is slow to import
    from minrl.sweeps.planning.power.seeds import warn_if_too_few_seeds
    from minrl.sweeps.planning.power.summary import print_power_analysis

    console.print()
    runs_dir = Path(default_runs_directory()).expanduser()
    warn_if_too_few_seeds(spec, trials, console)
    print_power_analysis(spec, trials, find_similar_runs(spec, runs_dir), console)


def _print_claims_command(sweep: str, built_in: str, console: Console) -> None:
    """Prints the `minrl claims` command. A renamed sweep needs an option to find the built-in sweep's claims."""
    from minrl.analysis.claims.claims_file import (  # as in `_print_statistical_power`
        format_claims_option,
        list_sweep_claims_files,
    )

    if built_in in list_sweep_claims_files():
        console.print(
            f"  minrl claims {sweep}{format_claims_option(list_sweep_claims_files()[built_in], [sweep])}",
            soft_wrap=True,
        )


def _print_cost(spec: SweepSpec, trials: Sequence[PlannedTrial], console: Console) -> None:
    if why_unknown := estimate_needs(trials).why_unknown:
        console.print(why_unknown)
        return
    totals = forecast_sweep_totals(trials)
    if totals.seconds is None:
        lines = [
            f"estimate: {format_bytes(totals.disk_bytes)} of disk space, and no GPU. "
            "To estimate the time, run `minrl sweep` with --rehearse"
        ]
    else:
        lines = [
            f"estimate: {totals.describe_gpu_hours(spec.price)}; about {format_duration(totals.seconds)} on "
            f"{totals.machine}; {format_bytes(totals.disk_bytes)} of disk space",
            FORECAST_NOTE,
        ]
        if totals.seconds > LONG_SWEEP_S:
            lines.append(
                f"Each seed takes {totals.gpu_hours / len(spec.seeds):,.0f} GPU-hours. "
                "--gpu-hours N chooses the seeds for a budget."
            )
    console.print("\n".join(lines), soft_wrap=True)


def _print_next_commands(
    spec: SweepSpec, trials: Sequence[PlannedTrial], file: Path, pilot_file: Path | None, console: Console
) -> None:
    quoted = shlex.quote(str(file))
    commands = []
    if any(list_required_datasets(trial.config.task) for trial in trials):
        commands.append(f"minrl data prepare {quoted}")
    if "trainer.steps" in spec.trainer.list_settings(trials[0].config):  # a rehearsal shortens the trials
        commands.append(f"minrl sweep {quoted} --rehearse")
    if pilot_file is not None:
        commands.append(f"minrl sweep {shlex.quote(str(pilot_file))}")
        commands.append(f"minrl sweep {quoted} --dry-run --details    # reads the pilot: is the study worth running?")
    commands += [f"minrl sweep {quoted}", f"minrl figures {spec.name}"]
    console.print("\nnext:\n" + "\n".join(f"  {command}" for command in commands), soft_wrap=True)

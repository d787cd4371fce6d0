"""Trains one model in this process, and prints its progress. PyTorch and MLflow are imported after the checks."""

from __future__ import annotations

import glob
import re
import shlex
import sys
from collections.abc import Iterable
from pathlib import Path
from typing import TYPE_CHECKING

from minrl.config import TrialConfig
from minrl.config.compose import compose
from minrl.config.schema import START_FROM_KEY
from minrl.config.setting_warnings import list_setting_warnings
from minrl.config.trunks import embed_trunk_configs, list_trunks_recursively
from minrl.config.unused_settings import UNUSED_BY_TRAIN, find_unused_settings, warn_unused_overrides
from minrl.core.addresses import default_tracking_uri
from minrl.core.commands import format_cli_command
from minrl.core.errors import ConfigError, SyncError
from minrl.core.files import parse_user_path
from minrl.core.garbage import freeze_imports
from minrl.core.keys import SINGLE
from minrl.core.nonfatal import warn_on_error
from minrl.core.signals import StopSignalHandler
from minrl.core.terminal import escape_unprintable, open_console
from minrl.core.values import join_truncated
from minrl.records.directory import TrialIdentity, TrialRecord, TrialStatus
from minrl.records.owner import lock_trial_dir
from minrl.records.reevaluation import read_all_metric_lines
from minrl.records.repair import repair_trial_record
from minrl.records.repository import read_repository_state
from minrl.records.source import TrialSource, get_user_name, write_trial_source
from minrl.trainer.custom_code.frozen_code import freeze_custom_code
from minrl.trainer.custom_code.permission import check_algorithm_code_allowed, check_task_code_allowed
from minrl.trainer.custom_code.stop_signals import forget_stop_signal, record_stop_signal
from minrl.trainer.custom_code.trial_hashes import has_custom_code
from minrl.trainer.recording.base_model import find_recorded_base_id
from minrl.trainer.recording.resuming import find_trial_to_resume, has_more_steps, why_results_outdated
from minrl.trainer.recording.stale_trials import find_current_trial
from minrl.trainer.recording.trial_ids import base_model_hash, compute_trial_id
from minrl.trainer.trial.display.no_signal import read_custom_code_warnings, read_no_signal_warnings
from minrl.trainer.trial.display.progress import format_trial_summary, open_base_training_display, open_trial_display
from minrl.trainer.trial.gpu_needs import make_share_estimate
from minrl.trainer.trial.gpus import hold_gpus
from minrl.trainer.trial.machine_needs import Workload, find_disk_and_memory_problems, find_local_misfits
from minrl.trainer.trial.preflight import check_data_and_warn, describe_planned_run, make_local_preflight_checks

if TYPE_CHECKING:
    from minrl.records.tracking.store import MlflowTarget


def train_single_trial(
    overrides: list[str], name: str | None, runs_dir: Path, tracking_uri: str | None, offline: bool
) -> tuple[Path, int]:
    """Starts or resumes a trial. Returns its folder and the exit code. Raises `ConfigError` before it writes."""
    if name is not None and not re.fullmatch(r"[\w.+=-]*\w[\w.+=-]*", name):
        raise ConfigError(f"--name {name!r} cannot name a folder: use letters, digits and . _ + = -")
    config = _resolve_trunks(compose(overrides), runs_dir)
    estimate_share = make_share_estimate(config)
    with hold_gpus("train", config.resources.gpus, config.engine.ranks, estimate_share):  # the checks start CUDA
        if has_custom_code(config):
            from minrl.trainer.custom_code.isolation import reset_custom_modules  # only here, because it brings torch

            reset_custom_modules(config)  # before the checks import it
        with freeze_custom_code(config):
            return _check_and_train(config, overrides, name, runs_dir, tracking_uri, offline)


def _check_and_train(
    config: TrialConfig, overrides: list[str], name: str | None, runs_dir: Path, tracking_uri: str | None, offline: bool
) -> tuple[Path, int]:
    warn_unused_overrides(overrides, {**UNUSED_BY_TRAIN, **find_unused_settings(config)})
    for check in make_local_preflight_checks(runs_dir):  # so that errors are reported before anything is written
        check(config)
    identity = TrialIdentity(SINGLE, name or _algorithm_name(overrides), config.seed, compute_trial_id(config))
    identity, resumed = find_trial_to_resume(runs_dir / SINGLE, identity, config, overrides)
    identity, changed = find_current_trial(runs_dir / SINGLE, identity, resumed)
    if changed and not (runs_dir / SINGLE / identity.folder).exists():
        names = escape_unprintable(join_truncated(changed, 4))
        print(f"the earlier trial has read another version of {names}, so this is a new trial")
    check_data_and_warn(resumed)
    record = TrialRecord(runs_dir / SINGLE / identity.folder)
    base = find_recorded_base_id(record, runs_dir / ".bases") or base_model_hash(resumed)
    with lock_trial_dir(record.path):
        return record.path, _train_unless_finished(
            resumed, identity, record, runs_dir, offline, tracking_uri, overrides, base
        )


def _resolve_trunks(config: TrialConfig, runs_dir: Path) -> TrialConfig:
    """Adds the settings of the trunks that `config` names.

    ``NAME@STEP`` names a trial of `minrl train` with the same seed, or the folder of any trial.
    """

    def load_config(name: str) -> TrialConfig:
        matches = (runs_dir / SINGLE).glob(f"{glob.escape(name)}-seed{config.seed}-*") if "/" not in name else ()
        folders = (parse_user_path(name, START_FROM_KEY), *sorted(matches))
        records = [record for record in map(TrialRecord, folders) if record.exists]
        if not records:
            raise ConfigError(f"no trial {name!r} with seed {config.seed} in {runs_dir / SINGLE}: train it first")
        if len(records) > 1:
            raise ConfigError(f"several trials are called {name}: write the folder, as in {records[0].path}@STEP")
        other = records[0].config()
        for trial in (other, *(trunk.config for trunk in list_trunks_recursively(other))):
            check_task_code_allowed(trial.task, (), Path.cwd())
            check_algorithm_code_allowed(trial, (), Path.cwd())
        return other

    return embed_trunk_configs(config, load_config)


def _train_unless_finished(
    config: TrialConfig,
    identity: TrialIdentity,
    record: TrialRecord,
    runs_dir: Path,
    offline: bool,
    tracking_uri: str | None,
    overrides: list[str],
    base: str,
) -> int:
    """Trains the remaining steps of a trial that this process owns."""

    repair_trial_record(record, config, identity)
    status = record.status()
    outdated_reason = why_results_outdated(record) if record.exists else None
    if outdated_reason is not None:
        if status is None or not status.state.final or has_more_steps(status, config.trainer.steps):
            raise ConfigError(
                f"{record.path} cannot continue, because {outdated_reason}: add --name to train a new trial"
            )
        print(f"this trial may differ from a new one, because {outdated_reason}. To train it again, add --name")
    if status is not None and status.state.final and not has_more_steps(status, config.trainer.steps):
        with warn_on_error("the search for warnings"):
            _print_new_warnings([*read_custom_code_warnings(record), *read_no_signal_warnings(record, status)], set())
        print("already ", end="")
        _print_summary(status, record, runs_dir)
        return 0
    with warn_on_error("the search for warnings"):
        workload = Workload([config], runs_dir, folders=[record.path])
        space = [*find_local_misfits([config]), *find_disk_and_memory_problems(workload)]
        _print_new_warnings([*list_setting_warnings(config), *(finding.text for finding in space)], set())
    tracking = None if offline else _prepare_tracking(tracking_uri, runs_dir)
    return _train_with_progress(config, identity, record, runs_dir, tracking, overrides, base)


def _train_with_progress(
    config: TrialConfig,
    identity: TrialIdentity,
    record: TrialRecord,
    runs_dir: Path,
    tracking: MlflowTarget | None,
    given: list[str],
    base: str,
) -> int:
    """Trains until the trial is done or a signal stops it.

    The base model comes first, where Ctrl-C may stop at once.
    """
    with freeze_imports():
        from minrl.trainer.trial.base_models.ensure import ensure_base_model
        from minrl.trainer.trial.run import run_locked_trial
        from minrl.trainer.trial.state import TrialSetup

    with warn_on_error("the description of the trial"):
        print(f"{identity.run_name}: {record.path}\n{describe_planned_run(config)}", flush=True)
        resume_note = _describe_resume(record)
        if resume_note:
            print(resume_note, flush=True)
    with open_base_training_display(open_console()) as on_step:
        ensure_base_model(config, runs_dir / ".bases", on_step, base)
    write_trial_source(record.path, TrialSource(get_user_name(), "minrl train", *read_repository_state(Path.cwd())), {})
    stop = StopSignalHandler(record_stop_signal)
    stop.install()
    warned: set[str] = set()
    with open_trial_display(open_console()) as show:
        setup = TrialSetup(
            config,
            identity,
            record.path,
            runs_dir / ".bases",
            tracking,
            on_phase=show.show_phase,
            base_id=base,
            overrides=given,
        )
        run = run_locked_trial(setup)
        try:
            for status in run:
                if status.step == 0 and status.metrics:
                    with warn_on_error("the report on the rewards"):
                        if report := record.read_reward_report():
                            print(report, flush=True)
                with warn_on_error("the search for warnings"):
                    _print_new_warnings(read_custom_code_warnings(record), warned)
                if status.metrics or status.state.final:  # otherwise a trunk is being trained
                    show(status)
                with warn_on_error("the search for warnings"):
                    _print_new_warnings(read_no_signal_warnings(record, status), warned)
                if stop.number and not status.state.final:
                    run.close()
                    break
        except SyncError as error:
            print(f"error: {error}", file=sys.stderr)
            return 1
        except KeyboardInterrupt:
            print("stopped within a step; run the same command again to resume from the last checkpoint")
            return stop.exit_code or 0
        finally:
            stop.restore()
            forget_stop_signal()
    if status.state.final:
        _print_summary(status, record, runs_dir)
        return 0
    print(f"stopped after step {status.step} of {status.steps}; run the same command again to resume")
    return stop.exit_code or 0


def _print_new_warnings(lines: Iterable[str], warned: set[str]) -> None:
    """Prints the warnings that are not in `warned`, and adds them."""
    for line in lines:
        if line not in warned:
            warned.add(line)
            print(f"warning: {line}", file=sys.stderr, flush=True)


def _print_summary(status: TrialStatus, record: TrialRecord, runs_dir: Path) -> None:
    """Prints how the trial ended, where it is, its results, and what to do next."""

    done = status.state in ("done", "stopped")  # both leave a model
    path = record.path / "policy" if done else record.path
    print(f"{status.state}{f' ({status.reason})' if status.reason else ''}: {path}")
    with warn_on_error("the summary"):
        for line in format_trial_summary(read_all_metric_lines(record), status.steps if status.state.final else None):
            print(line)
    if done:
        print("next:", format_cli_command(f"evaluate {shlex.quote(str(record.path))} --show 4", runs_dir))


def _describe_resume(record: TrialRecord) -> str | None:
    """From where a trial resumes; None if it has not started before."""
    status, step = record.status(), record.checkpoint_step()
    if status is None:
        return None
    ended = f"it failed ({status.reason})" if status.state == "failed" else "it was stopped"
    if step is None:
        return f"starting again: {ended} before its first checkpoint"
    return f"resuming from its checkpoint of step {step} of {status.steps}: {ended} after step {status.step}"


def _prepare_tracking(uri: str | None, runs_dir: Path) -> MlflowTarget | None:
    from minrl.records.tracking.store import MlflowTarget, choose_store_for_training, prepare_mlflow_store

    uri = choose_store_for_training(uri or default_tracking_uri(runs_dir))
    if uri is None:
        return None
    prepare_mlflow_store(uri)
    return MlflowTarget(uri, parent_run_id=None)


def _algorithm_name(overrides: list[str]) -> str:
    """The preset in the last ``algorithm=``, as part of a folder name."""
    presets = [value for key, _, value in (item.partition("=") for item in overrides) if key == "algorithm"]
    return (presets or ["reinforce"])[-1].replace("/", ".")

"""Runs one trial: starts or resumes it from its directory, takes its steps, records them, and writes checkpoints.

`run_trial` is a generator, so that its caller can stop it between two steps. Closing it writes a checkpoint. If the
process is killed, the next call repeats the steps since the last checkpoint, bit for bit on a CPU.
"""

from __future__ import annotations

import logging
import math
import os
import shutil
import socket
import time
from collections.abc import Callable, Generator, Mapping, Sequence
from contextlib import closing
from dataclasses import replace
from functools import partial
from pathlib import Path

from minrl.core import keys
from minrl.core.allocator import release_memory
from minrl.core.errors import ConfigError, DivergedError, MachineError, NewProcessError
from minrl.core.files import write_json
from minrl.core.seeds import derive_seed
from minrl.trainer.config import TrialConfig
from minrl.trainer.config.compose import config_to_dict
from minrl.trainer.config.evaluation import weight_averaging_power
from minrl.trainer.config.trunks import NO_FORKS, ForkPlan
from minrl.trainer.custom_code.approved_hashes import code_folder_entry
from minrl.trainer.custom_code.isolation import SideEffectMonitor, reset_custom_modules, seed_global_rngs
from minrl.trainer.custom_code.loading import wrap_custom_code_errors
from minrl.trainer.custom_code.trial_hashes import has_custom_code
from minrl.trainer.custom_code.undeclared_files import describe_undeclared_files
from minrl.trainer.data.heldout_sample import select_validation_problems
from minrl.trainer.engines.distributed.launch import LocalLauncher, RankLauncher
from minrl.trainer.evaluation.base_model import BaseModelEvaluation
from minrl.trainer.evaluation.during_training import (
    build_evaluation_sample_rows,
    evaluate_heldout,
    select_problems_to_score,
)
from minrl.trainer.loop import train_step
from minrl.trainer.models.prompts import build_prompt_frame_record
from minrl.trainer.records.base_model import base_model_metadata
from minrl.trainer.records.checkpoint import TrialProgress, load_latest_checkpoint, prune_checkpoints
from minrl.trainer.records.checksums import write_checksums
from minrl.trainer.records.directory import (
    CODE_WARNINGS,
    CRASH_COUNT_KEY,
    MODEL_HASH_KEY,
    LifecycleState,
    TrialIdentity,
    TrialRecord,
    TrialStatus,
)
from minrl.trainer.records.environment import collect_environment, with_code_and_model_versions
from minrl.trainer.records.input_hashes import WRITTEN_FILES_KEY, input_hashes_entry
from minrl.trainer.records.owner import lock_trial_dir, run_heartbeat
from minrl.trainer.records.repair import repair_trial_record
from minrl.trainer.records.result_versions import current_results_version
from minrl.trainer.records.resuming import OVERRIDES_KEY, update_record_for_resume
from minrl.trainer.records.samples import write_samples
from minrl.trainer.records.solve_counts import write_solve_counts
from minrl.trainer.records.system_metrics import record_system_metrics
from minrl.trainer.records.tracking.background import start_background_mirror
from minrl.trainer.records.tracking.store import MlflowTarget
from minrl.trainer.records.trial_ids import base_model_hash, pretrained_model_hash
from minrl.trainer.rollout import Problem
from minrl.trainer.sampling.episodes import EpisodeSampler
from minrl.trainer.sampling.for_evaluation import make_evaluation_sampler
from minrl.trainer.step.components import TrialComponents
from minrl.trainer.step.state import restore_step_state
from minrl.trainer.step.sync_check import check_sampler_sync
from minrl.trainer.step.timer import PhaseTimer
from minrl.trainer.trial import memory
from minrl.trainer.trial.averaging import WeightAverage
from minrl.trainer.trial.base_models.ensure import ensure_base_model
from minrl.trainer.trial.base_models.response_cache import CachedBaseSampler
from minrl.trainer.trial.build import build_components, close_components
from minrl.trainer.trial.checkpoints import CheckpointSaver
from minrl.trainer.trial.determinism_check import NOT_CHECKED, check_determinism
from minrl.trainer.trial.early_stopping import EarlyStop, check_stop_rules_not_yet_met, find_early_stop
from minrl.trainer.trial.finish import save_and_evaluate_policies
from minrl.trainer.trial.reward_report import record_reward_report
from minrl.trainer.trial.trunks import StatusStream, TrunkManager

log = logging.getLogger(__name__)

_DETERMINISM_SECONDS_KEY = "rehearsal_s"  # in environment.json


def run_trial(
    config: TrialConfig,
    identity: TrialIdentity,
    path: Path,
    bases_dir: Path,
    tracking: MlflowTarget | None,
    launcher: RankLauncher | None = None,
    on_phase: Callable[[int, str], None] | None = None,
    base: str | None = None,
    forks: ForkPlan = NO_FORKS,
) -> Generator[TrialStatus, None, None]:
    """Runs one trial from its newest checkpoint in `path` to its end; yields its status after every step.

    A finished trial yields its status once. A trial that another process runs raises `ConfigError`. An error is
    recorded as `failed` and raised; a loss that is not finite ends the trial as `diverged`. `launcher` starts the other
    ranks of an engine; default: processes on this machine. `on_phase` is called with the step and what it does, as in
    "sampling". `base` is the id of the base model (`trainer.records.trial_ids.compute_trial_and_base_ids`), if the
    caller has it. `forks` lets the trials of a sweep share their common beginnings.
    """
    with lock_trial_dir(path):
        yield from run_locked_trial(
            config, identity, path, bases_dir, tracking, launcher, on_phase, base=base, forks=forks
        )


def run_locked_trial(
    config: TrialConfig,
    identity: TrialIdentity,
    path: Path,
    bases_dir: Path,
    tracking: MlflowTarget | None,
    launcher: RankLauncher | None = None,
    on_phase: Callable[[int, str], None] | None = None,
    given: Sequence[str] | None = None,
    base: str | None = None,
    forks: ForkPlan = NO_FORKS,
    until: int | None = None,
    on_parts: Callable[[TrialComponents], TrialComponents] | None = None,
) -> Generator[TrialStatus, None, None]:
    """`run_trial` for a caller that has locked the directory. `given` are the overrides as the user wrote them.

    until: for a trunk, the step after which it saves its state and policy, and stops.
    on_parts: for a rehearsal. It gets the parts once they are built, and returns those that the trial uses.
    """
    reset_custom_modules(config)
    record = TrialRecord(path)
    repair_trial_record(record, config, identity)
    status = update_record_for_resume(record, config) if record.exists else record.status()
    if status is not None and status.state.final:
        yield status
        return
    if not record.exists:
        overrides_entry = {} if given is None else {OVERRIDES_KEY: list(given)}
        metadata = collect_environment() | {"code_hash": current_results_version(config_to_dict(config))}
        metadata |= {
            MODEL_HASH_KEY: pretrained_model_hash(config.model),
            **input_hashes_entry(config),
            **code_folder_entry(config.task, path),
        }
        record.create(config, identity, metadata | overrides_entry)
    if status is not None and status.state is LifecycleState.running:  # its last process died silently
        recorded = record.environment()
        record.write_environment({**recorded, CRASH_COUNT_KEY: recorded.get(CRASH_COUNT_KEY, 0) + 1})
    base = base or base_model_hash(config)
    trial = _TrialRunner(
        config, record, bases_dir, tracking, launcher or LocalLauncher(), status, on_phase, base, on_parts
    )
    try:
        with (
            run_heartbeat(path) as set_phase,
            record_system_metrics(path, config.resources.gpus > 0),
            wrap_custom_code_errors(SystemExit),
        ):  # an exit of custom code is no interruption
            yield from trial.run(set_phase, forks, until)
    except GeneratorExit:
        trial.interrupt()
        raise
    except (KeyboardInterrupt, SystemExit):  # within a step, whose partial result must not be saved
        trial.end(LifecycleState.interrupted, None)
        raise
    except NewProcessError as error:
        trial.end(LifecycleState.interrupted, str(error))
        raise
    except Exception as error:
        cause = memory.explain_out_of_memory(error, config) or error
        message = str(cause) if isinstance(cause, ConfigError | MachineError) else f"{type(error).__name__}: {error}"
        trial.end(LifecycleState.failed, message.splitlines()[0])
        if cause is not error:
            raise cause from error
        raise
    finally:
        trial.close()


class _TrialRunner:
    """The parts and the state of a running trial."""

    def __init__(
        self,
        config: TrialConfig,
        record: TrialRecord,
        bases_dir: Path,
        tracking: MlflowTarget | None,
        launcher: RankLauncher,
        previous: TrialStatus | None,
        on_phase: Callable[[int, str], None] | None,
        base: str,
        on_parts: Callable[[TrialComponents], TrialComponents] | None,
    ) -> None:
        self._config, self._record = config, record
        self._bases_dir, self._base_id = bases_dir, base
        self._launcher = launcher
        self._on_phase = on_phase
        self._on_parts = on_parts
        self._metric_lines = {line.step: line for line in record.repair_metrics()}
        self._mirror = start_background_mirror(tracking, record)
        self._progress = TrialProgress()
        self._average = WeightAverage(weight_averaging_power(config.evaluation))
        self._started_at = previous.started_at if previous else time.time()
        self._furthest_step = previous.step if previous else 0  # shown until a resumed trial has come as far again
        self._latest_metrics = dict(previous.metrics) if previous else {}
        self._parts: TrialComponents | None = None
        self._monitor: SideEffectMonitor | None = None
        self._no_effect_warnings: list[str] = []
        self._base: Path
        self._base_evaluation: BaseModelEvaluation
        self._saver: CheckpointSaver
        self._has_ended = False

    # --- stepping -----------------------------------------------------------------------------------------------------

    def run(
        self, set_phase: Callable[[str], None], forks: ForkPlan, until: int | None
    ) -> Generator[TrialStatus, None, None]:
        """Takes all steps from the newest checkpoint on. `set_phase` is called with each phase."""
        self._set_phase = set_phase
        self._update_status(LifecycleState.running)
        try:
            policies = yield from self._prepare_trunks(forks)
        except DivergedError as error:
            yield self.end(LifecycleState.diverged, str(error))
            return
        memory.free_memory_and_reset_peak(self._config)
        parts = self._build_and_restore(policies)
        memory.release_eagerly_if_low(self._config)
        evaluation = parts.config.evaluation
        heldout = select_validation_problems(parts.task, evaluation.problems, evaluation.tuning)
        self._record.write_heldout_count(len(heldout))
        if self._mirror is not None:
            self._mirror.log_names()
        resumed_step = self._progress.step
        early_stop = (
            self._find_early_stop(self._metric_lines[resumed_step].metrics) if resumed_step else None
        )  # it may have been killed while it ended
        last_step = (until or self._config.trainer.steps) if early_stop is None else resumed_step
        first_step = resumed_step + 1 if resumed_step else 0
        for step in range(first_step, last_step + 1):
            try:
                metrics, early_stop = self._run_step(step, parts, heldout)
            except DivergedError as error:
                yield self.end(LifecycleState.diverged, f"step {step}: {error}")
                return
            status = self._record_step(step, metrics)
            if early_stop is not None or step == last_step:
                break
            self._saver.save_if_due(self._progress)
            yield status
        self._record_code_warnings()
        self._record_effect_warnings(is_over=until is None)
        yield self._finish_trial(parts, early_stop) if until is None else self._finish_trunk()

    def _prepare_trunks(self, forks: ForkPlan) -> Generator[TrialStatus, None, dict[str, Path]]:
        """Copies the steps of the trial's trunk. Returns the policies of other trunks, for `model.others`."""

        def train(config: TrialConfig, identity: TrialIdentity, path: Path, base: str, step: int) -> StatusStream:
            return run_locked_trial(
                config, identity, path, self._bases_dir, None, self._launcher, base=base, until=step
            )

        trunks = TrunkManager(self._config, self._record, self._bases_dir, self._base_id, train)
        with closing(trunks.prepare(forks)) as phases:
            for phase in phases:
                self._report_phase(0, phase)
                yield self._update_status(LifecycleState.running)
        if trunks.has_taken_over:
            self._metric_lines = {line.step: line for line in self._record.metric_lines()}
            if self._mirror is not None:
                for line in self._metric_lines.values():
                    self._mirror.log(line)
                self._mirror.log_artifacts(self._record.artifacts())
            self._latest_metrics |= {
                key: value for line in self._metric_lines.values() for key, value in line.metrics.items()
            }
        return trunks.policies

    def _finish_trunk(self) -> TrialStatus:
        self._saver.save_checkpoint(self._progress)
        self._saver.wait()
        prune_checkpoints(self._record.path / "checkpoints", keep=1)
        self._saver.save_policy(self._record.path / "policy")
        status = self.end(LifecycleState.interrupted, None)
        self._has_ended = True
        return status

    def _finish_trial(self, parts: TrialComponents, early_stop: EarlyStop | None) -> TrialStatus:
        """Writes what remains of the trial: its policies, and the state from which it can take more steps."""
        if self._config.trainer.keep_state:
            self._saver.save_checkpoint(self._progress)
        self._report_phase(self._progress.step, "saving and evaluating the final policy")
        seed_global_rngs(self._config, "final")
        save_and_evaluate_policies(
            parts,
            self._record,
            self._progress.step,
            self._average,
            self._saver,
            self._mirror,
            self._tokenizer,
            self._base,
            self._base_evaluation,
        )
        self._saver.wait()
        write_checksums(self._record.path, self._record.permanent_files())
        return (
            self.end(LifecycleState.done, None) if early_stop is None else self.end(early_stop.state, early_stop.reason)
        )

    def _run_step(
        self, step: int, parts: TrialComponents, heldout: Sequence[Problem]
    ) -> tuple[dict[str, float], EarlyStop | None]:
        """Runs a step, and returns its metrics and the early stop, if any. Step 0 only evaluates the base model."""
        if step == 0:
            metrics = self._evaluate(0, parts, heldout)
            check_stop_rules_not_yet_met(0, metrics, self._config.trainer)
            return metrics, None
        seed_global_rngs(self._config, "step", step)
        update_average = partial(self._average.add, step, parts.engine)
        metrics = train_step(step, parts, self._progress, partial(self._report_phase, step), update_average)
        check_stop_rules_not_yet_met(step, metrics, self._config.trainer)
        is_eval_step = step == self._config.trainer.steps or step % self._config.evaluation.every == 0
        if is_eval_step:
            metrics |= self._evaluate(step, parts, heldout)
        early_stop = self._find_early_stop(metrics)
        if early_stop is not None and not is_eval_step:
            metrics |= self._evaluate(step, parts, heldout)
        return metrics, early_stop

    def _build_and_restore(self, policies: Mapping[str, Path]) -> TrialComponents:
        """Loads or trains the base model, and restores the newest checkpoint."""
        self._report_phase(0, "loading the model")
        self._base = ensure_base_model(self._config, self._bases_dir, base=self._base_id)
        reset_custom_modules(self._config)  # a trunk, or the training of the base model, may have used it
        parts = self._parts = build_components(self._config, self._base, self._launcher, policies)
        if self._on_parts is not None:
            parts = self._on_parts(parts)
        self._saver = CheckpointSaver(parts, self._record, self._base, self._average)
        # The record includes what the model's template adds by itself, because no sample shows it.
        assert parts.frozen is not None
        self._tokenizer = parts.frozen.tokenizer
        frame = build_prompt_frame_record(self._tokenizer, parts.order.batch(1)[0])
        metadata = with_code_and_model_versions(self._record.environment(), self._config) | base_model_metadata(
            self._record, self._base
        )
        if metadata.get("code_hash") == current_results_version() and not self._record.metric_lines():
            metadata["code_hash"] = current_results_version(
                config_to_dict(self._config)
            )  # a model of the hub may not have been here before
        checkpoint = load_latest_checkpoint(self._record.path / "checkpoints")
        if checkpoint is not None and not self._record.has_steps(checkpoint[0].step):
            log.warning("%s lacks steps before its checkpoint: it starts again", self._record.path / "metrics.jsonl")
            checkpoint = None  # closes its files, which NFS could not remove otherwise
            shutil.rmtree(self._record.path / "checkpoints")
            self._furthest_step = 0
        elif checkpoint is not None:
            self._progress, state = checkpoint
            parts.engine.load_state(state)
            self._average.load_state(state, parts.engine)
            restore_step_state(parts, state)
        if checkpoint is None and self._config.trainer.start_from is not None:
            raise MachineError(f"the checkpoint of {self._record.path} was damaged: run the same command again")
        parts.generator.load_weights(parts.engine.weights())
        self._record.write_environment({**metadata, **frame})
        self._base_evaluation = BaseModelEvaluation(parts.config, self._record, self._bases_dir, self._base_id)
        self._monitor = SideEffectMonitor(self._config, parts.task) if has_custom_code(self._config) else None
        self._run_determinism_check(parts)
        return parts

    def _run_determinism_check(self, parts: TrialComponents) -> None:
        """Takes a step twice and undoes it: for `trainer.deterministic`, and once to test a step function."""
        config = self._config
        environment = self._record.environment()
        step = self._progress.step + 1
        is_untested = (
            config.algorithm.step is not None
            and _DETERMINISM_SECONDS_KEY not in environment
            and step <= config.trainer.steps
        )
        environment["deterministic"] = NOT_CHECKED
        if not (config.trainer.deterministic or is_untested):
            self._record.write_environment(environment)
            return
        self._report_phase(0, "taking a step twice")
        is_exact = config.trainer.deterministic or not config.resources.gpus
        check = check_determinism(parts, min(step, config.trainer.steps), times=2 if is_exact else 1)
        if config.trainer.deterministic:
            environment["deterministic"] = str(check)
            if check.differs:
                log.warning("trainer.deterministic: a step taken twice %s", check)
        self._record.write_environment(environment | {_DETERMINISM_SECONDS_KEY: round(check.seconds, 3)})
        if self._monitor is not None:
            self._record_code_warnings(differs=check.differs)
            reset_custom_modules(config, force=bool(check.differs))
            self._monitor = SideEffectMonitor(config, parts.task)

    def _record_code_warnings(self, differs: Sequence[str] = ()) -> None:
        """Records warnings about state of custom code that no checkpoint has.

        `differs` names what differed when a step was repeated.
        """
        if self._monitor is None:
            return
        environment = self._record.environment()
        written = self._monitor.written_files()
        assert self._parts is not None
        undeclared = describe_undeclared_files(self._config, self._parts.task)
        other_warnings = set(environment.get(CODE_WARNINGS, ())) - {*self._no_effect_warnings, *undeclared}
        lines = list(undeclared)
        if written or not other_warnings:
            lines += self._monitor.warnings(differs)
        if lines:
            environment[CODE_WARNINGS] = list(dict.fromkeys([*environment.get(CODE_WARNINGS, ()), *lines]))
            environment[WRITTEN_FILES_KEY] = sorted({*environment.get(WRITTEN_FILES_KEY, ()), *written})
            self._record.write_environment(environment)

    def _record_effect_warnings(self, is_over: bool = False) -> None:
        """Records the lines of a step function that have no effect. A later effect withdraws the warning."""
        assert self._parts is not None
        lines = self._parts.effects.warnings(is_over)
        if lines != self._no_effect_warnings:
            environment = self._record.environment()
            other_warnings = [
                line for line in environment.get(CODE_WARNINGS, ()) if line not in self._no_effect_warnings
            ]
            self._record.write_environment({**environment, CODE_WARNINGS: list(dict.fromkeys(other_warnings + lines))})
            self._no_effect_warnings = lines

    def _find_early_stop(self, metrics: Mapping[str, float]) -> EarlyStop | None:
        return find_early_stop(metrics, self._config.trainer, self._record.path)

    # --- recording ----------------------------------------------------------------------------------------------------

    def _record_step(self, step: int, metrics: Mapping[str, float]) -> TrialStatus:
        """Records a step. The line of an earlier attempt at it stays, because MLflow has its timestamp."""
        if not self._record.exists:
            raise MachineError(f"{self._record.path} was removed during training: run the same command to start again")
        if step not in self._metric_lines:
            line = self._metric_lines[step] = self._record.append_metrics(
                step, {**metrics, **memory.measure_peak_memory(self._config)}
            )
            if self._mirror is not None:
                self._mirror.log(line)
        self._latest_metrics |= self._metric_lines[step].metrics
        if step <= 1 or step % self._config.trainer.checkpoint_every == 0:
            self._record_code_warnings()
        self._record_effect_warnings()
        return self._update_status(LifecycleState.running)

    def _evaluate(self, step: int, parts: TrialComponents, heldout: Sequence[Problem]) -> dict[str, float]:
        timer = PhaseTimer(partial(self._report_phase, step))
        release_memory()  # updates leave free memory in pieces, too small for an evaluation's larger tensors
        with timer("evaluate"):
            seed = derive_seed(self._config.seed, "evaluate", step)
            seed_global_rngs(self._config, "evaluate", step)
            sampler = make_evaluation_sampler(
                parts.generator, self._config, self._tokenizer, select_problems_to_score(heldout, parts.config)
            )
            are_episodes = isinstance(parts.generator, EpisodeSampler) and parts.generator.needs_episodes(heldout)
            if step == 0 and not are_episodes:  # an episode has state, which no cache can hold
                sampler = CachedBaseSampler(sampler, self._config, self._record, self._bases_dir, self._base_id)
            on_report = None if step else partial(record_reward_report, self._record, parts.effects)
            result = evaluate_heldout(
                sampler, parts.engine, parts.task, heldout, seed, parts.config, step, self._tokenizer, on_report
            )
        rollouts = [rollout for group in result.scored for rollout in group.rollouts]
        # Also after the last update. The first call sets the floor.
        check_sampler_sync(rollouts, result.scores, self._progress, parts.dtype)
        rows = build_evaluation_sample_rows(step, result, self._config, self._tokenizer)
        write_samples(self._record.path / "samples" / f"step_{step}.parquet", rows)
        write_json(self._record.path / "eval" / f"step_{step}.json", result.metrics)
        write_solve_counts(self._record.path / "eval" / f"step_{step}.parquet", result.groups)
        if self._mirror is not None:
            self._mirror.log_artifacts(file for file in self._record.artifacts() if file.stem == f"step_{step}")
        return {**result.metrics, keys.timing_key("evaluate"): timer.total}

    def _report_phase(self, step: int, phase: str) -> None:
        self._set_phase(f"step {step}: {phase}" if step else phase)
        if self._on_phase is not None:
            self._on_phase(step, phase)

    def _update_status(self, state: LifecycleState, reason: str | None = None, save: bool = True) -> TrialStatus:
        status = TrialStatus(
            state=state,
            step=self._progress.step,
            steps=self._config.trainer.steps,
            started_at=self._started_at,
            updated_at=time.time(),
            pid=os.getpid(),
            host=socket.gethostname(),
            reason=reason,
            metrics={key: value for key, value in self._latest_metrics.items() if math.isfinite(value)},
        )
        if save:
            reached = self._furthest_step if state is LifecycleState.running else 0
            self._record.write_status(replace(status, step=max(status.step, reached)))
        return status

    # --- ending -------------------------------------------------------------------------------------------------------

    def interrupt(self) -> None:
        """Ends the trial between two steps, and keeps everything up to the last one."""
        if self._has_ended:
            return
        if self._parts is not None and self._progress.step > 0:
            self._saver.save_checkpoint(self._progress)
            self._saver.wait()
        self.end(LifecycleState.interrupted, None)

    def end(self, state: LifecycleState, reason: str | None) -> TrialStatus:
        """Ends the trial. MLflow comes first: a trial is final only when everything that could be sent has been."""
        if self._parts is not None:
            self._saver.wait_ignoring_errors()
        if not self._record.exists:  # its directory is gone, and must not be created again
            return self._update_status(state, reason, save=False)
        if self._mirror is not None:
            self._mirror.finish(state, reason)
        status = self._update_status(state, reason)
        self._has_ended = state.final
        if self._has_ended:
            keep = state is not LifecycleState.diverged and self._config.trainer.keep_state
            prune_checkpoints(self._record.path / "checkpoints", keep=int(keep))
        return status

    def close(self) -> None:
        if self._parts is not None:
            close_components(self._parts)

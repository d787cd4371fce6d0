"""Trains the common beginning of several trials once, and starts each of them from a copy (`config.trunks`).

A trunk is a trial that has stopped at its step. It is kept next to the base models. The first trial that needs it
trains it, and the others wait. The variant that it belongs to continues from it, too: that is the same as a resume.
So sharing the first steps changes no result.

vLLM and DeepSpeed never free all of their models. With them, a trial therefore leaves its process after it has trained
a trunk, and the sweep starts it again.
"""

import shutil
import time
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from contextlib import ExitStack, closing, suppress
from dataclasses import replace
from pathlib import Path

from minrl.config import TrialConfig
from minrl.config.schema import START_FROM_KEY, TrackingConfig
from minrl.config.trunks import ForkPlan, Trunk, can_checkpoint_at, trunks_by_setting
from minrl.core.errors import ConfigError, DamagedError, DivergedError, NewProcessError
from minrl.core.file_hashes import hash_json
from minrl.core.files import atomic_folder, link_or_copy
from minrl.records.cached_folders import TRUNKS_DIR
from minrl.records.directory import LifecycleState, TrialIdentity, TrialRecord, TrialStatus
from minrl.records.origin import read_origin, write_origin
from minrl.records.owner import lock_trial_dir
from minrl.trainer.recording.base_model import find_recorded_base_id
from minrl.trainer.recording.checkpoint import has_checkpoint
from minrl.trainer.recording.recipes import build_recipe, is_same_recipe, read_recipe
from minrl.trainer.recording.resuming import why_results_outdated
from minrl.trainer.recording.trial_ids import base_model_hash, compute_trial_id
from minrl.trainer.trial.callbacks import TrialCallback
from minrl.trainer.trial.state import RunningTrial, TrialSetup

POLL_INTERVAL_S = 1.0
StatusStream = Generator[TrialStatus]
# Runs a trial in a folder that the caller has locked.
TrainFunction = Callable[[TrialSetup, Sequence[TrialCallback], ForkPlan], StatusStream]


class TrunkPreparation(TrialCallback):
    """Copies the steps of the trial's trunk, and provides the policies of other trunks for `model.others`."""

    def __init__(self, forks: ForkPlan, train: TrainFunction) -> None:
        self._forks, self._train = forks, train

    def before_load(self, trial: RunningTrial) -> Iterator[TrialStatus]:
        trunks = TrunkManager(trial, self._forks, self._train)
        try:
            with closing(trunks.prepare()) as phases:
                for phase in phases:
                    trial.report_phase(0, phase)
                    yield trial.update_status()
        except DivergedError as error:
            yield trial.end(LifecycleState.diverged, str(error))
            return
        if trunks.has_taken_over:
            trial.recorder.read_copied_steps()
        trial.other_policies = trunks.policies


class TrunkManager:
    """The trunks of one trial.

    After `prepare`, `policies` has the folders for `model.others`, and `has_taken_over` whether steps were copied.
    """

    def __init__(self, trial: RunningTrial, forks: ForkPlan, train: TrainFunction) -> None:
        self._config = trial.config
        self._record = trial.record
        self._bases_dir = trial.setup.bases_dir
        self._launcher = trial.setup.launcher
        self._base = trial.base_id
        self._train = train
        self.policies: dict[str, Path] = {}
        self.has_taken_over = False
        self._forks = forks

    def prepare(self) -> Generator[str]:
        """Trains or waits for the trial's trunks, and yields a progress message after each step.

        Raises `DivergedError` if the trunk of a fork diverges.
        """
        config, forks = self._config, self._forks
        fork_steps = dict(forks.by_label)
        trunks = trunks_by_setting(self._config)
        start = trunks.pop(START_FROM_KEY, None)
        for setting, trunk in trunks.items():
            base = (
                self._base
                if base_model_hash(trunk.config) == base_model_hash(config)
                else base_model_hash(trunk.config)
            )
            try:
                yield from self._ensure_trained(trunk, base, fork_steps.get(trunk.label, ()))
            except DivergedError as error:
                raise ConfigError(f"{setting}: {error}") from error
            self.policies[setting.removeprefix("model.others.")] = self.folder(trunk, base) / "policy"
        if self._record.checkpoint_step() is None and forks.own and _as_trunk_config(config).trainer == config.trainer:
            shared_trunk = Trunk(self._record.identity().variant, max(forks.own), config)
            with suppress(DivergedError):  # the trial then diverges by itself, and records its steps
                yield from self._start_from_trunk(shared_trunk, forks.own)
        if self._record.checkpoint_step() is None and start is not None:
            yield from self._start_from_trunk(start, fork_steps.get(start.label, ()))

    def _start_from_trunk(self, trunk: Trunk, fork_steps: Iterable[int]) -> Iterator[str]:
        yield from self._ensure_trained(trunk, self._base, fork_steps)
        copy_trial_progress(TrialRecord(self.folder(trunk, self._base)), self._record)
        self.has_taken_over = True

    def folder(self, trunk: Trunk, base: str) -> Path:
        parts = [compute_trial_id(trunk.config), base]
        name = hash_json([*parts, self._forks.retraining] if self._forks.retraining else parts)
        return self._bases_dir / TRUNKS_DIR / f"{name}-step{trunk.step}"

    def _ensure_trained(self, trunk: Trunk, base: str, fork_steps: Iterable[int] = ()) -> Iterator[str]:
        """Trains the trunk, or waits for the trial that does. Yields what it is doing after each step.

        fork_steps: other steps at which trials need this variant. The earlier ones are trained first.
        Raises `DivergedError` if the trunk diverges.
        """
        folder = self.folder(trunk, base)
        name = f"{trunk.label}@{trunk.step}"
        earlier = [step for step in fork_steps if step < trunk.step and can_checkpoint_at(trunk.config, step)]
        earlier_trunk = trunk._replace(step=max(earlier)) if earlier else None
        source = None if _is_trunk_trained(folder, trunk.step) else self._find_finished_trial(trunk, base)
        if earlier_trunk is not None and source is None and not _is_trunk_trained(folder, trunk.step):
            yield from self._ensure_trained(earlier_trunk, base, earlier)
            source = TrialRecord(self.folder(earlier_trunk, base))
        while not _is_trunk_trained(folder, trunk.step):
            with ExitStack() as stack:
                try:
                    stack.enter_context(lock_trial_dir(folder))
                except ConfigError:
                    if self._forks.leaves_while_waiting:
                        raise NewProcessError(f"waiting for {name}, which another trial trains") from None
                    time.sleep(POLL_INTERVAL_S)
                    yield f"waiting for {name}, which another trial trains"
                    continue
                has_trained = False
                for status in stack.enter_context(closing(self._train_trunk(trunk, base, source))):
                    if status.state is LifecycleState.diverged:
                        raise DivergedError(f"{name} has diverged ({status.reason})")
                    has_trained = True
                    yield f"training {name}: step {status.step}"
            if has_trained and self._forks.leaves_after_trunk:
                raise NewProcessError(f"it has trained {name}, and continues in a new process")

    def _train_trunk(self, trunk: Trunk, base: str, source: TrialRecord | None) -> StatusStream:
        record = TrialRecord(self.folder(trunk, base))
        if _is_trunk_trained(record.path, trunk.step):
            return
        if source is not None and record.checkpoint_step() is None:
            copy_trial_progress(source, record)
        identity = TrialIdentity(TRUNKS_DIR, trunk.label, trunk.config.seed, compute_trial_id(trunk.config))
        config = _as_trunk_config(trunk.config)
        setup = TrialSetup(
            config, identity, record.path, self._bases_dir, launcher=self._launcher, base_id=base, pause_step=trunk.step
        )
        yield from self._train(setup, (), ForkPlan(retraining=self._forks.retraining))

    def _find_finished_trial(self, trunk: Trunk, base: str) -> TrialRecord | None:
        """A trial or another trunk with the trunk's recipe that has ended at its step, and has kept its state."""
        if self._forks.retraining:  # it may be one that was replaced
            return None
        recipe = build_recipe(trunk.config)
        trials = self._record.path.parent.glob(f"[!.]*-seed{trunk.config.seed}-*")
        for path in (*sorted((self._bases_dir / TRUNKS_DIR).glob(f"*-step{trunk.step}")), *sorted(trials)):
            record = TrialRecord(path)
            with suppress(ConfigError, DamagedError, FileNotFoundError):
                status = record.status()
                has_ended = _is_trunk_trained(path, trunk.step) or (status is not None and status.state.final)
                if not has_ended or record.checkpoint_step() != trunk.step or why_results_outdated(record):
                    continue
                has_base = find_recorded_base_id(record, self._bases_dir) in (None, base)
                if has_base and is_same_recipe(read_recipe(record.config(), record.environment()), recipe):
                    return record
        return None


def copy_trial_progress(source: TrialRecord, target: TrialRecord) -> None:
    """Copies the steps of `source` up to its checkpoint. The checkpoint comes last, so it marks a complete copy."""
    step = source.checkpoint_step()
    assert step is not None
    for file in source.step_files():
        copy = target.path / file.relative_to(source.path)
        copy.parent.mkdir(parents=True, exist_ok=True)
        copy.unlink(missing_ok=True)
        link_or_copy(file, copy)
    lines = {line.step: line for line in (*source.metric_lines(), *target.metric_lines())}
    target.replace_metrics(lines[logged_step] for logged_step in sorted(lines))
    if (origin := read_origin(source.path)) is not None:
        write_origin(target, origin)
    with atomic_folder(target.path / "checkpoints" / f"step_{step}") as temporary:
        shutil.copytree(
            source.path / "checkpoints" / f"step_{step}", temporary, copy_function=link_or_copy, dirs_exist_ok=True
        )


def _is_trunk_trained(folder: Path, step: int) -> bool:
    return has_checkpoint(folder / "checkpoints", step) and (folder / "policy").is_dir()


def _as_trunk_config(config: TrialConfig) -> TrialConfig:
    """The settings for training a trunk: no stop rules, no trackers, and a policy that any trial can load."""
    trainer = replace(config.trainer, stop_at={}, stop_below={}, keep_policy_every=0)
    return replace(config, trainer=trainer, tracking=TrackingConfig(), model=replace(config.model, lora_merge=True))

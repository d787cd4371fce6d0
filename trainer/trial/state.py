"""What a trial starts with, and what it holds while it runs."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from transformers import PreTrainedTokenizerBase

from minrl.config import TrialConfig
from minrl.config.evaluation import weight_averaging_power
from minrl.core.rollout import Problem
from minrl.records.directory import (
    LifecycleState,
    TrialIdentity,
    TrialRecord,
    TrialStatus,
)
from minrl.records.tracking.store import MlflowTarget
from minrl.trainer.engines.distributed.launch import RankLauncher
from minrl.trainer.evaluation.base_model import BaseModelEvaluation
from minrl.trainer.recording.checkpoint import TrialProgress, prune_checkpoints
from minrl.trainer.recording.origin_recorder import OriginRecorder
from minrl.trainer.recording.trial_ids import base_model_hash
from minrl.trainer.step.components import TrialComponents
from minrl.trainer.trial.averaging import WeightAverage
from minrl.trainer.trial.build import close_components
from minrl.trainer.trial.checkpoints import CheckpointSaver
from minrl.trainer.trial.early_stopping import EarlyStop
from minrl.trainer.trial.recorder import TrialRecorder


@dataclass(frozen=True)
class TrialSetup:
    """What a caller gives to a trial.

    Attributes:
        path: The trial's folder.
        bases_dir: The folder of base models, which trials share.
        launcher: Starts the other ranks of an engine. By default, they are processes on this machine.
        on_phase: Is called with the step and a text to show, such as "sampling".
        base_id: The id of the base model, if the caller has it already.
        overrides: The settings as the user wrote them.
        pause_step: The step after which it saves its state and policy, and stops without a final evaluation.
        later_limit: The most tokens of a response in the named evaluations that will take over the trial's vLLM.
    """

    config: TrialConfig
    identity: TrialIdentity
    path: Path
    bases_dir: Path
    tracking: MlflowTarget | None = None
    launcher: RankLauncher | None = None
    on_phase: Callable[[int, str], None] | None = None
    base_id: str | None = None
    overrides: Sequence[str] | None = None
    pause_step: int | None = None
    later_limit: int = 0


class RunningTrial:
    """The state of a trial, which its loop and its callbacks share."""

    # `load_components` sets these.
    base_model: Path
    components: TrialComponents
    # `restore_checkpoint` sets these.
    origin: OriginRecorder
    saver: CheckpointSaver
    heldout: Sequence[Problem]
    base_evaluation: BaseModelEvaluation

    def __init__(self, setup: TrialSetup, record: TrialRecord, previous: TrialStatus | None) -> None:
        self.setup = setup
        self.config = setup.config
        self.record = record
        self.base_id = setup.base_id or base_model_hash(setup.config)
        self.recorder = TrialRecorder(setup.config, record, setup.tracking, previous)
        self.progress = TrialProgress()
        self.average = WeightAverage(weight_averaging_power(setup.config.evaluation))
        self.other_policies: Mapping[str, Path] = {}  # of other variants, for `model.others`
        self.early_stop: EarlyStop | None = None
        self.has_ended = False
        self.set_heartbeat_phase: Callable[[str], None] = lambda phase: None

    @property
    def pauses(self) -> bool:
        return self.setup.pause_step is not None

    @property
    def tokenizer(self) -> PreTrainedTokenizerBase:
        assert self.components.frozen is not None
        return self.components.frozen.tokenizer

    def list_remaining_steps(self) -> range:
        """The steps after the restored one. A new trial begins with step 0."""
        if self.early_stop is not None:
            return range(0)
        first_step = self.progress.step + 1 if self.progress.step else 0
        last_step = self.setup.pause_step or self.config.trainer.steps
        return range(first_step, last_step + 1)

    def report_phase(self, step: int, phase: str) -> None:
        self.set_heartbeat_phase(f"step {step}: {phase}" if step else phase)
        if self.setup.on_phase is not None:
            self.setup.on_phase(step, phase)

    def update_status(self) -> TrialStatus:
        return self.recorder.write_status(self.progress.step, LifecycleState.running)

    def end(self, state: LifecycleState, reason: str | None = None) -> TrialStatus:
        """Ends the trial. MLflow comes first: a trial is final only when everything that could be sent has been."""
        if hasattr(self, "saver"):
            self.saver.wait_ignoring_errors()
        if not self.record.exists:  # its folder is gone, and must not be created again
            self.has_ended = True
            return self.recorder.build_status(self.progress.step, state, reason)
        if self.recorder.mirror is not None:
            self.recorder.mirror.finish(state, reason)
        status = self.recorder.write_status(self.progress.step, state, reason)
        self.has_ended = True
        if state.final:
            prune_checkpoints(self.record.path / "checkpoints", keep=int(self.config.trainer.keep_state))
        return status

    def close(self) -> None:
        if hasattr(self, "components"):
            close_components(self.components)

"""Starts or resumes a trial: opens its folder, loads its models, and restores its newest checkpoint."""

from minrl.config.choices import EngineBackend
from minrl.core.errors import MachineError
from minrl.core.gitignore import ignore_in_git_if_new
from minrl.core.keys import SINGLE
from minrl.records.abandoned import move_aside
from minrl.records.directory import (
    LifecycleState,
    TrialRecord,
    TrialStatus,
)
from minrl.records.environment import TrialEnvironment
from minrl.records.repair import repair_trial_record
from minrl.trainer.custom_code.approved_hashes import code_folder_entry
from minrl.trainer.custom_code.isolation import reset_custom_modules
from minrl.trainer.data.heldout_sample import select_validation_problems
from minrl.trainer.engines.distributed.launch import LocalLauncher
from minrl.trainer.evaluation.base_model import BaseModelEvaluation
from minrl.trainer.models.prompts import build_prompt_frame_record
from minrl.trainer.recording.base_model import base_model_metadata
from minrl.trainer.recording.checkpoint import load_latest_checkpoint
from minrl.trainer.recording.content_hashes import pretrained_model_hash
from minrl.trainer.recording.environment import collect_environment, with_code_and_model_versions
from minrl.trainer.recording.input_hashes import input_hashes_entry
from minrl.trainer.recording.origin_recorder import OriginRecorder
from minrl.trainer.recording.resuming import update_record_for_resume
from minrl.trainer.step.state import restore_step_state
from minrl.trainer.trial import memory
from minrl.trainer.trial.base_models.ensure import ensure_base_model
from minrl.trainer.trial.build import build_components
from minrl.trainer.trial.checkpoints import CheckpointSaver
from minrl.trainer.trial.early_stopping import find_early_stop
from minrl.trainer.trial.state import RunningTrial, TrialSetup


def open_record(setup: TrialSetup) -> tuple[TrialRecord, TrialStatus | None]:
    """Repairs or creates the trial's folder. Also returns the status that its last process has left."""
    config = setup.config
    reset_custom_modules(config)
    record = TrialRecord(setup.path)
    repair_trial_record(record, config, setup.identity)
    status = update_record_for_resume(record, config) if record.exists else record.status()
    if status is not None and status.state.final:
        return record, status
    if not record.exists:
        metadata: TrialEnvironment = {
            **collect_environment(),
            "model_contents": pretrained_model_hash(config.model),
            **input_hashes_entry(config),
            **code_folder_entry(config.task, setup.path),
        }
        if setup.overrides is not None:
            metadata["given"] = list(setup.overrides)
        if setup.path.parent.name == SINGLE and not any(setup.path.parent.glob("*/trial.json")):
            ignore_in_git_if_new(setup.path.parent)
        record.create(config, setup.identity, metadata)
    if status is not None and status.state is LifecycleState.running:  # its last process died silently
        recorded = record.environment()
        record.write_environment({**recorded, "died": recorded.get("died", 0) + 1})
    return record, status


def load_components(trial: RunningTrial) -> None:
    """Loads or trains the base model, and builds the task, the sampler and the engine."""
    memory.free_memory_and_reset_peak(trial.config)
    trial.report_phase(0, "loading the model")
    trial.base_model = ensure_base_model(trial.config, trial.setup.bases_dir, base=trial.base_id)
    reset_custom_modules(trial.config)  # a trunk, or the training of the base model, may have used them
    launcher = trial.setup.launcher or LocalLauncher()
    later_limit = trial.setup.later_limit
    trial.components = build_components(trial.config, trial.base_model, launcher, trial.other_policies, later_limit)


def restore_checkpoint(trial: RunningTrial) -> None:
    """Restores the newest checkpoint, if there is one, and prepares the trial's evaluations."""
    components, record = trial.components, trial.record
    trial.saver = CheckpointSaver(components, record, trial.base_model, trial.average)
    environment = _describe_environment(trial)
    _load_newest_state(trial)
    record.write_environment(environment)
    trial.origin = OriginRecorder(record, trial.config, trial.progress.step)

    evaluation = components.config.evaluation
    trial.base_evaluation = BaseModelEvaluation(components.config, record, trial.setup.bases_dir, trial.base_id)
    trial.heldout = select_validation_problems(components.task, evaluation.problems, evaluation.tuning)
    record.write_heldout_count(len(trial.heldout))
    if trial.progress.step:  # the trial may have been killed while it stopped early
        metrics = trial.recorder.lines_by_step[trial.progress.step].metrics
        trial.early_stop = find_early_stop(metrics, trial.config.trainer, record.path)


def _load_newest_state(trial: RunningTrial) -> None:
    record = trial.record
    # DeepSpeed copies what it needs. The optimizer of the torch engine would keep the mapped file open.
    mmap = trial.config.engine.backend is EngineBackend.deepspeed
    checkpoint = load_latest_checkpoint(record.path / "checkpoints", mmap)
    if checkpoint is not None and not record.has_steps(checkpoint[0].step):
        checkpoint = None  # closes its files
        reason = "metrics.jsonl lacks steps before the checkpoint, so the trial starts again"
        move_aside(record.path, [record.path / "checkpoints"], reason)
        trial.recorder.furthest_step = 0
    if checkpoint is not None:
        trial.progress, state = checkpoint
        trial.components.engine.load_state(state)
        trial.average.load_state(state, trial.components.engine)
        restore_step_state(trial.components, state)
    elif trial.config.trainer.start_from is not None:
        raise MachineError(f"the checkpoint of {record.path} was damaged: run the same command again")


def _describe_environment(trial: RunningTrial) -> TrialEnvironment:
    """The recorded environment, with what is known only after the model is loaded."""
    record = trial.record
    # This is what the model's template adds by itself. No sample shows it.
    prompt_frame = build_prompt_frame_record(trial.tokenizer, trial.components.order.batch(1)[0])
    environment = with_code_and_model_versions(record.environment(), trial.config)
    environment |= base_model_metadata(record, trial.base_model)
    return {**environment, **prompt_frame}

"""Saves a running trial: checkpoints in the background, and policies in Hugging Face format."""

import logging
import shutil
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

from minrl.core.files import atomic_folder, reset_file_permissions
from minrl.records.directory import POLICIES_DIR, TrialRecord
from minrl.trainer.models.generation_defaults import save_generation_defaults, save_template_defaults
from minrl.trainer.models.saving import copy_base_model_files, save_chat_template
from minrl.trainer.recording.checkpoint import TrialProgress, has_checkpoint, save_checkpoint
from minrl.trainer.step.collect import get_refresh_interval
from minrl.trainer.step.components import TrialComponents
from minrl.trainer.step.state import serialize_step_state
from minrl.trainer.trial.averaging import WeightAverage

log = logging.getLogger(__name__)


class CheckpointSaver:
    """Saves the state of `components`, and the `average` of its weights, to the trial's folder.

    A checkpoint is copied to the host's memory, and a thread writes the copy while training continues. The next one
    waits for it. If the process dies meanwhile, the trial resumes from the checkpoint before.
    """

    def __init__(self, components: TrialComponents, record: TrialRecord, base: Path, average: WeightAverage) -> None:
        self._components = components
        self._config = components.config
        self._base = base
        self._average = average
        self._path, self._folder = record.path, record.path / "checkpoints"
        self._thread = ThreadPoolExecutor(1, "checkpoint")  # it ends with this object
        self._pending_write: Future[None] | None = None

    def save_if_due(self, progress: TrialProgress) -> None:
        """Saves what is due after a step that is not the last."""
        step, trainer = progress.step, self._config.trainer
        if self._pending_write is not None and self._pending_write.done():
            self.wait()  # raises the error of a failed write now, and not at the next checkpoint
        if self._is_checkpoint_due(step, trainer.checkpoint_every):
            self.save_checkpoint(progress)
        if trainer.keep_policy_every and step and step % trainer.keep_policy_every == 0:
            self.save_policy(self._path / POLICIES_DIR / f"step_{step}")

    def save_checkpoint(self, progress: TrialProgress, is_last: bool = False) -> None:
        """Starts to save a checkpoint, except between two refreshes, because waiting samples would be lost.

        is_last: no update follows before `wait`, which spares a copy of the optimizer's state.
        """
        self.wait()
        if progress.step % get_refresh_interval(self._config) or has_checkpoint(self._folder, progress.step):
            return
        method = serialize_step_state(self._components)  # first, because it may fail, and other ranks would wait
        state, write_parts = self._components.engine.snapshot(self._path, is_last)
        state |= self._average.state(self._components.engine, in_parts=write_parts is not None) | method
        self._pending_write = self._thread.submit(save_checkpoint, self._folder, replace(progress), state, write_parts)

    def wait(self) -> None:
        """Returns when the last checkpoint is written. Raises the error of writing it, but only once."""
        pending, self._pending_write = self._pending_write, None
        if pending is not None:
            pending.result()

    def wait_ignoring_errors(self) -> None:
        """Waits for the last checkpoint, and only logs a failure, so that it does not hide the trial's own error."""
        try:
            self.wait()
        except Exception as error:  # it may be any error of another rank
            log.warning("%s: the last checkpoint could not be written: %s", self._path.name, error)

    def save_policy(self, folder: Path) -> None:
        """Saves the policy in Hugging Face format, with the tokenizer of its base and the settings of its training."""
        for leftover in folder.parent.glob(f".{folder.name}*.tmp"):  # left by a process that was killed
            shutil.rmtree(leftover)
        with atomic_folder(folder) as temporary:
            self._components.engine.save_policy(temporary, self._config.model.lora_merge)
            copy_base_model_files(self._base, temporary)
            save_chat_template(temporary, self._config.model.chat_template)
            save_template_defaults(temporary, self._config.model.chat_template_kwargs)
            if self._components.rules is not None:
                save_generation_defaults(temporary, self._config.rollout, self._components.rules.turn_end_tokens)
            reset_file_permissions(temporary)
            shutil.rmtree(folder, ignore_errors=True)

    def _is_checkpoint_due(self, step: int, every: int) -> bool:
        """Whether a checkpoint is due after `step`. Samples that were drawn ahead must all have been used."""
        interval = get_refresh_interval(self._config)
        return step > 0 and step % interval == 0 and step // every > (step - interval) // every

"""Warns of custom code that keeps state outside the checkpoints, or has no effect."""

from collections.abc import Mapping, Sequence

from minrl.core.file_hashes import hash_json
from minrl.records.file_changes import WatchedFile, WatchedFiles, record_watched_files
from minrl.trainer.custom_code.isolation import SideEffectMonitor, reset_custom_modules
from minrl.trainer.custom_code.trial_hashes import has_custom_code
from minrl.trainer.recording.input_hashes import MODULE_PREFIX
from minrl.trainer.trial.callbacks import TrialCallback
from minrl.trainer.trial.state import RunningTrial


class CustomCodeChecks(TrialCallback):
    """Writes its warnings to the trial's environment.json, from which sweeps and rehearsals print them."""

    def __init__(self) -> None:
        self._monitor: SideEffectMonitor | None = None
        self._no_effect_warnings: list[str] = []

    def on_train_begin(self, trial: RunningTrial) -> None:
        if has_custom_code(trial.config):
            self._monitor = SideEffectMonitor(trial.config, trial.components.task)

    def on_step_end(self, trial: RunningTrial, step: int, metrics: Mapping[str, float]) -> None:
        if step <= 1 or step % trial.config.trainer.checkpoint_every == 0:
            self._record_code_warnings(trial)
        self._record_effect_warnings(trial)

    def on_train_end(self, trial: RunningTrial) -> None:
        self._record_code_warnings(trial)
        self._record_effect_warnings(trial, is_over=not trial.pauses)

    def reset_after_test_step(self, trial: RunningTrial, differs: Sequence[str]) -> None:
        """Records what an undone step has left in the custom code, and resets that code."""
        if self._monitor is not None:
            self._record_code_warnings(trial, differs)
            reset_custom_modules(trial.config, force=bool(differs))
            self._monitor = SideEffectMonitor(trial.config, trial.components.task)

    def _record_code_warnings(self, trial: RunningTrial, differs: Sequence[str] = ()) -> None:
        """Records warnings about state of custom code that no checkpoint has.

        `differs` names what differed when a step was repeated.
        """
        if self._monitor is None:
            return
        environment = trial.record.environment()
        changed = self._monitor.list_changed_files()
        other_warnings = set(environment.get("code_warnings", ())) - set(self._no_effect_warnings)
        lines = self._monitor.warnings(differs) if changed or not other_warnings else []
        starts = self._monitor.files
        files = {key: WatchedFile(starts.get(key), key in changed) for key in (*starts, *changed)}
        if files or lines:
            hashes = environment.get("inputs", {}).get("hashes", {})
            code = hash_json({label: digest for label, digest in hashes.items() if label.startswith(MODULE_PREFIX)})
            record_watched_files(trial.record, WatchedFiles(code, files), lines)

    def _record_effect_warnings(self, trial: RunningTrial, is_over: bool = False) -> None:
        """Records the lines of a step function that have no effect. A later effect withdraws the warning."""
        lines = trial.components.effects.warnings(is_over)
        if lines != self._no_effect_warnings:
            environment = trial.record.environment()
            other_warnings = [
                line for line in environment.get("code_warnings", ()) if line not in self._no_effect_warnings
            ]
            trial.record.write_environment(
                {**environment, "code_warnings": list(dict.fromkeys(other_warnings + lines))}
            )
            self._no_effect_warnings = lines

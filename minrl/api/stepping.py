"""`open_step`: a real training step in the caller's process, for trying a method on one batch."""

import logging
from collections.abc import Sequence
from typing import Any, Self

import pandas as pd
import torch

from minrl.api.arguments import PathLike, resolve_runs_dir
from minrl.api.settings import Settings, as_overrides
from minrl.config.compose import compose
from minrl.config.schema import find_trunk_references
from minrl.core.errors import ConfigError
from minrl.core.rollout import Scores
from minrl.core.terminal import open_console
from minrl.trainer.algorithm.mini_batches import MiniBatch
from minrl.trainer.engines.distributed.launch import LocalLauncher
from minrl.trainer.loop import begin_step, end_step
from minrl.trainer.recording.checkpoint import TrialProgress
from minrl.trainer.step.checked_step import CheckedStep
from minrl.trainer.step.components import TrialComponents
from minrl.trainer.step.response import Response
from minrl.trainer.trial.base_models.ensure import ensure_base_model
from minrl.trainer.trial.build import build_components, close_components
from minrl.trainer.trial.code_reloading import reload_edited_modules
from minrl.trainer.trial.display.progress import open_base_training_display
from minrl.trainer.trial.preflight import check_data_and_warn, make_local_preflight_checks

log = logging.getLogger(__name__)

_DEFAULT_STEP_OVERRIDE = (
    "algorithm.step=minrl.trainer.loop:default_step"  # the caller takes the place of a step function
)


class OpenStep(CheckedStep):
    """A `Step` that you call yourself, as `open_step` returns it.

    It records nothing. To free its models, call `close` or use a ``with`` block.

    Example:
        >>> groups = step.sample(step.batch[:2], n=4)
        >>> len(step.table(groups))
        8
        >>> metrics = step.finish()
        >>> step.number
        2
    """

    def __init__(self, components: TrialComponents) -> None:
        self._progress = TrialProgress()
        self._warned: set[str] = set()
        self._begin_next_step(components)

    def _begin_next_step(self, components: TrialComponents) -> None:
        vars(self).pop("rng", None)
        super().__init__(
            components, begin_step(self._progress.step + 1, components, self._progress, lambda phase: None)
        )

    def _mini_batches(self, *arguments: Any) -> tuple[list[MiniBatch], Scores]:
        batches, scores = super()._mini_batches(*arguments)
        if not any(batch.samples for batch in batches):
            log.warning("warning: no response has an advantage, so none is trained on: did you call step.assign?")
        self._log_new_warnings(is_over=False)
        return batches, scores

    def _log_new_warnings(self, is_over: bool) -> None:
        for line in self._components.effects.warnings(is_over):
            if line not in self._warned:
                self._warned.add(line)
                log.warning("warning: %s", line)

    def table(self, groups: Sequence[Sequence[Response]]) -> pd.DataFrame:
        """Lists responses in a table.

        Args:
            groups: The groups, as `Step.sample` returns them.

        Returns:
            One row per response, with the columns group, prompt, text, correct, reward, advantage, tokens, logprob and
            entropy. Advantage and entropy are means over the tokens, and logprob is their sum.
        """
        rows = [_build_table_row(response, index) for index, group in enumerate(groups) for response in group]
        return pd.DataFrame(rows)

    def finish(self) -> dict[str, float]:
        """Ends the step. This object then is the next step, with the same `Step.state`.

        Returns:
            The metrics that a trial would log.
        """
        metrics = end_step(self._tracker, self._progress)
        self._log_new_warnings(is_over=False)
        self._begin_next_step(self._components)
        return metrics

    def close(self) -> None:
        """Frees the models, and logs the remaining warnings about your method."""
        close_components(self._components)
        self._checker.end()
        self._log_new_warnings(is_over=True)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *error: object) -> None:
        self.close()

    def __repr__(self) -> str:
        rollout = self.config.rollout
        return f"<Step {self.number}: {rollout.prompts_per_step} problems with {rollout.n} responses each>"


def _build_table_row(response: Response, group_index: int) -> dict[str, Any]:
    advantage = response.advantage
    return {
        "group": group_index,
        "prompt": response.problem.prompt,
        "text": response.text,
        "correct": response.correct,
        "reward": response.reward,
        "advantage": None if advantage is None else torch.as_tensor(advantage).double().mean().item(),
        "tokens": len(response.tokens),
        "logprob": response.logprobs.sum().item(),
        "entropy": response.entropies.mean().item(),
    }


def open_step(*settings: Settings, runs_dir: PathLike | None = None) -> OpenStep:
    """Opens the first training step of a trial in this process, so you can try a method on one batch.

    A toy base model is trained first, and kept in the runs folder. Modules that the settings name are reloaded if you
    have edited them.

    Args:
        *settings: The trial's settings, as in `train`.
        runs_dir: The runs folder. Defaults to ``$MINRL_RUNS_DIR``, or else ``runs``.

    Returns:
        The step, which you can pass to your step function.

    Raises:
        ConfigError: If a setting is invalid, or names another trial.

    Example:
        >>> with minrl.open_step("algorithm=grpo") as step:
        ...     groups = step.assign(step.sample())
        ...     metrics = step.update(groups)
    """
    config = compose([_DEFAULT_STEP_OVERRIDE, *as_overrides(settings)])
    folder = resolve_runs_dir(runs_dir)
    setting = next(iter(find_trunk_references(config)), None)
    if setting is not None:
        raise ConfigError(f"{setting} names another trial, which only training can use: give the folder of its policy")
    reload_edited_modules(config)
    for check in make_local_preflight_checks(folder):
        check(config)
    check_data_and_warn(config)
    with open_base_training_display(open_console()) as on_step:
        base = ensure_base_model(config, folder / ".bases", on_step)
    components = build_components(config, base, LocalLauncher())
    return OpenStep(components)

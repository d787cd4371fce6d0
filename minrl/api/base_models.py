"""`minrl base`: trains a base model as a trial would, and evaluates it like any other model."""

from collections.abc import Sequence
from pathlib import Path

from minrl.config import TrialConfig, needs_base_training
from minrl.config.compose import compose, override_key
from minrl.config.unused_settings import UNUSED_BY_BASE, warn_unused_overrides
from minrl.core.errors import ConfigError
from minrl.core.terminal import open_console
from minrl.trainer.evaluation.request import EvaluationRequest
from minrl.trainer.trial.display.progress import open_base_training_display
from minrl.trainer.trial.gpus import hold_gpus

PRETRAINED_PROBLEMS = 32  # its responses are long. A toy model answers all problems
_EVALUATED_SETTINGS = ("scale", "task", "resources.gpus", "rollout.max_tokens_in_flight", "model.chat_template_kwargs")


def train_and_evaluate_base_model(overrides: Sequence[str], runs_dir: Path) -> Path:
    """Returns the model's folder. Raises `ConfigError` if the settings name a model that needs no training."""
    config = compose(overrides)
    if not needs_base_training(config.model):
        raise ConfigError(
            f"model.path={config.model.path} names a finished model: leave it out to train a toy base, or set "
            "model.sft.steps to fine-tune it"
        )
    warn_unused_overrides(overrides, UNUSED_BY_BASE)
    from minrl.api.evaluating import evaluate_and_report  # only here, because they bring PyTorch
    from minrl.trainer.trial.base_models.ensure import ensure_base_model

    with hold_gpus("base", config.resources.gpus), open_base_training_display(open_console()) as on_step:
        folder = ensure_base_model(config, runs_dir / ".bases", on_step)
    settings = list_evaluation_settings(overrides, config)
    problems = None if config.model.path is None else PRETRAINED_PROBLEMS
    evaluate_and_report(
        EvaluationRequest(str(folder), settings, problems=problems, runs_dir=runs_dir, temperature=1.0, top_p=1.0)
    )
    return folder


def list_evaluation_settings(overrides: Sequence[str], config: TrialConfig) -> list[str]:
    """The overrides that also apply to the trained model, with the response length of its trials.

    It samples without vLLM, which would not get the GPU memory that the training has used.
    """
    return [
        *(override for override in overrides if override_key(override).startswith(_EVALUATED_SETTINGS)),
        f"rollout.max_response_length={config.rollout.max_response_length}",
        "rollout.backend=native",
        "rollout.sleep=false",
    ]

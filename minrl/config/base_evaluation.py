"""Which trials can share the final evaluation of their base model."""

from dataclasses import asdict
from typing import Any

from minrl.config.sampling import eval_sampling_options
from minrl.config.schema import TrialConfig

NO_BASE_EVALUATION = (
    "Before and after training are different measurements: without a final evaluation of the base model, its value is "
    "from step 0, which can have fewer problems and responses."
)


def base_evaluation_settings(config: TrialConfig) -> dict[str, Any]:
    """The settings outside `task` that affect the base model's final evaluation. The seed is not among them."""
    evaluation = config.evaluation
    return {
        "k": evaluation.final_k,
        "problems": evaluation.final_problems,
        "tuning": evaluation.tuning,
        "mean_of_sets": evaluation.mean_of_sets,
        "sampling": asdict(eval_sampling_options(config)),
        "max_prompt_length": config.rollout.max_prompt_length,
        "max_response_length": evaluation.max_response_length or config.rollout.max_response_length,
        "max_turns": evaluation.max_turns or config.task.max_turns,
        "template": config.model.template_arguments,
        "sampler": config.rollout.backend.name,
        "dtype": config.engine.dtype.name,
        "steps": config.trainer.steps if config.task.reward else None,  # a reward function can read them
        "gpu": config.resources.gpus > 0,
    }

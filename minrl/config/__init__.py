"""Settings of a trial: the schema, the presets, and the checks.

Only `device` imports torch.
"""

from minrl.config.schema import (
    AlgorithmConfig,
    BaseRecipe,
    EngineConfig,
    EvaluationConfig,
    ModelConfig,
    OptimConfig,
    ResourcesConfig,
    RolloutConfig,
    SftRecipe,
    TaskConfig,
    TrainerConfig,
    TrialConfig,
    default_settings,
    every_rank_samples,
    is_pretrained,
    needs_base_training,
)
from minrl.core.errors import ConfigError, MissingError

__all__ = [
    "AlgorithmConfig",
    "BaseRecipe",
    "ConfigError",
    "EngineConfig",
    "EvaluationConfig",
    "MissingError",
    "ModelConfig",
    "OptimConfig",
    "ResourcesConfig",
    "RolloutConfig",
    "SftRecipe",
    "TaskConfig",
    "TrainerConfig",
    "TrialConfig",
    "default_settings",
    "every_rank_samples",
    "is_pretrained",
    "needs_base_training",
]

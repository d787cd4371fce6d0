"""Settings of a trial: the schema, the presets, and the checks.

Only `device` imports torch.
"""

from minrl.core.errors import ConfigError, MissingError
from minrl.trainer.config.schema import (
    SCHEMA_VERSION,
    AlgorithmConfig,
    BaseRecipe,
    EngineConfig,
    EvaluationConfig,
    ModelConfig,
    OptimConfig,
    ProgramConfig,
    ResourcesConfig,
    RolloutConfig,
    SftRecipe,
    TaskConfig,
    TrainerConfig,
    TrialConfig,
    defaults,
    every_rank_samples,
    is_given,
    is_trained_first,
)

__all__ = [
    "SCHEMA_VERSION",
    "AlgorithmConfig",
    "BaseRecipe",
    "ConfigError",
    "EngineConfig",
    "EvaluationConfig",
    "MissingError",
    "ModelConfig",
    "OptimConfig",
    "ProgramConfig",
    "ResourcesConfig",
    "RolloutConfig",
    "SftRecipe",
    "TaskConfig",
    "TrainerConfig",
    "TrialConfig",
    "defaults",
    "every_rank_samples",
    "is_given",
    "is_trained_first",
]

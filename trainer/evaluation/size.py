"""How large an evaluation is."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from minrl.config import TrialConfig
from minrl.config.evaluation import list_final_response_counts


@dataclass(frozen=True)
class EvaluationSize:
    """The size of an evaluation: k responses to each held-out problem.

    `problems` limits the number of problems (None: all). `last_weights_k` is set if the last weights get fewer
    responses than the averaged ones. `request` describes a named evaluation (`PlannedEvaluation.describe_request`).
    """

    k: int
    problems: int | None = None
    last_weights_k: int | None = None
    request: Mapping[str, object] = field(default_factory=dict)

    def to_dict(self) -> dict[str, object]:
        """The size as a trial's record keeps it."""
        fewer = {} if self.last_weights_k is None else {"last_weights_k": self.last_weights_k}
        return {"k": self.k, "problems": self.problems, "overrides": [], **fewer, **self.request}


def final_evaluation_size(config: TrialConfig) -> EvaluationSize | None:
    """The size of the final evaluation at the end of a trial; None without one."""
    k = config.evaluation.final_k
    if k is None:
        return None
    last_k = list_final_response_counts(config.evaluation)[0]
    return EvaluationSize(k, config.evaluation.final_problems, last_weights_k=last_k if last_k < k else None)


def saves_last_checkpoint(config: TrialConfig) -> bool:
    """Whether the last step gets a checkpoint: to keep it, or so that a kill in the final evaluation loses no step."""
    return config.trainer.keep_state or final_evaluation_size(config) is not None

"""How large an evaluation is."""

from dataclasses import dataclass

from minrl.config import TrialConfig
from minrl.config.evaluation import list_final_response_counts
from minrl.records.reevaluation import FINGERPRINT_KEY


@dataclass(frozen=True)
class EvaluationSize:
    """The size of an evaluation: k responses to each held-out problem, and settings that differ from the trial's.

    `problems` limits the number of problems (None: all). `last_weights_k` is set if the last weights get fewer
    responses than the averaged ones. `fingerprint` is that of a named evaluation.
    """

    k: int
    problems: int | None = None
    overrides: tuple[str, ...] = ()
    last_weights_k: int | None = None
    fingerprint: str | None = None

    def to_dict(self) -> dict[str, object]:
        """The size as a trial's record keeps it."""
        fewer = {} if self.last_weights_k is None else {"last_weights_k": self.last_weights_k}
        named = {} if self.fingerprint is None else {FINGERPRINT_KEY: self.fingerprint}
        return {"k": self.k, "problems": self.problems, "overrides": list(self.overrides), **fewer, **named}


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

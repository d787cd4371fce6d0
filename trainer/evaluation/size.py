"""How large an evaluation is."""

from __future__ import annotations

from dataclasses import dataclass

from minrl.trainer.config import TrialConfig


@dataclass(frozen=True)
class EvaluationSize:
    """The size of an evaluation: k responses to each held-out problem, and settings that differ from the trial's.

    `problems` limits the number of problems (None: all).
    """

    k: int
    problems: int | None = None
    overrides: tuple[str, ...] = ()

    def to_dict(self) -> dict[str, object]:
        """The size as a trial's record keeps it."""
        return {"k": self.k, "problems": self.problems, "overrides": list(self.overrides)}


def final_evaluation_size(config: TrialConfig) -> EvaluationSize | None:
    """The size of the final evaluation at the end of a trial; None without one."""
    k = config.evaluation.final_k
    return None if k is None else EvaluationSize(k, config.evaluation.final_problems)

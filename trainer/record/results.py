"""The version of the results, which changes only when the trainer computes other numbers on purpose.

Editing the trainer's source invalidates no trials: only the last entry of `VERSIONS` counts. If a change alters what a
trial computes beyond rounding, `tests/trainer/record/test_results.py` fails. Then either correct the change, or add an
entry here with a reason that users understand.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any


@dataclass(frozen=True)
class Version:
    """One version of the trainer's results. Trials record its label as `code_hash`.

    `presets` holds values that built-in presets had then and no longer have. They are needed for old trials, which did
    not record what the user wrote.
    """

    label: str
    reason: str
    presets: Mapping[str, tuple[object, ...]] = field(default_factory=dict)


VERSIONS = (
    Version(
        "bed64552b76a8447",
        "the first release",
        presets={
            "algorithm.normalize": ("batch_std",),
            "algorithm.kl_loss_type": ("k3",),
            "model.base.batch_size": (64,),
            "model.base.lr": (0.005, 0.0005),
            "model.base.warmup_steps": (30,),
            "model.base.skill_loss": (0.0,),
            "rollout.backend": ("transformers",),
        },
    ),
    Version(
        "e8933508c950ba8b",
        "toy base models are trained by another procedure, and responses are sampled with other random numbers",
        presets={"model.fetched": ("smollm2_135m",), "model.path": (None,)},
    ),
)

# Labels for the training of base models, by the module of the task ("" for any other task). They are part of a base
# model's hash. Change a label when that training changes on purpose, and base models are trained again.
TOY_BASES = {
    "": "6f1582e388ca7ee8",
    "trainer.tasks.arithmetic": "4b6df40ceb37f195",
    "trainer.tasks.math": "5aab11408e3dab00",
    "trainer.tasks.environments.verifiers_env": "e0dc768ba0efd085",
    "trainer.tasks.environments.reasoning_gym": "44bb14d192a07e94",
}
FINE_TUNED = {
    "": "760cb55bab017a7b",
    "trainer.tasks.arithmetic": "c7643d757dba3c26",
    "trainer.tasks.math": "ed18fd5005ad8a51",
    "trainer.tasks.environments.verifiers_env": "88ebe7ba266fcbd9",
    "trainer.tasks.environments.reasoning_gym": "0f29d6914c0d7571",
}


def code_hash() -> str:
    """The label of the current results. Trials with equal labels were computed in the same way."""
    return VERSIONS[-1].label


def toy_base_hash(task_module: str | None) -> str:
    """The label for the training of a toy base model on a task, which is part of that model's hash."""
    return _of_task(TOY_BASES, task_module)


def sft_hash(task_module: str | None) -> str:
    """The same for a given model that is fine-tuned first."""
    return _of_task(FINE_TUNED, task_module)


def computed_otherwise(environment: Mapping[str, Any]) -> str | None:
    """Why a trial's results would be different today, for the user; None if they would not be.

    `environment` is what the trial recorded.
    """
    label = environment.get("code_hash")
    labels = [version.label for version in VERSIONS]
    if label not in labels:
        return "it was computed by a version between two releases"
    return "; ".join(version.reason for version in VERSIONS[labels.index(label) + 1 :]) or None


def _of_task(labels: Mapping[str, str], module: str | None) -> str:
    """The label for a task's module. A built-in task without an entry, added by a later release, gets its own label."""
    name = module or ""
    if name in labels or not name.startswith("trainer.tasks."):
        return labels.get(name, labels[""])
    return f"{labels['']}:{name}"

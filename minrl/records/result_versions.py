"""The version of the results, which changes only when the trainer computes other numbers on purpose.

Editing the trainer's source invalidates no trials. If a change alters what a trial computes beyond rounding,
`tests/trainer/recording/test_result_versions.py` fails. Then either correct the change, or give `RESULTS_VERSION` a new
value, and tell `records.upgrade` which stored trials are affected.

minrl keeps no old way to train: a trial that would mix two versions does not continue.
"""

RESULTS_VERSION = "1e7a94c3b6f20d85"  # trials record it as ``code_hash``

# Labels for the training of base models, by the module of the task ("" for any other task). They are part of a base
# model's hash. Change a label when that training changes on purpose, and base models are trained again.
TOY_BASE_VERSIONS = {
    "": "6f1582e388ca7ee8",
    "trainer.tasks.arithmetic": "4b6df40ceb37f195",
    "trainer.tasks.math": "5aab11408e3dab00",
    "trainer.tasks.environments.verifiers_env": "e0dc768ba0efd085",
    "trainer.tasks.environments.reasoning_gym": "44bb14d192a07e94",
}
SFT_VERSION = "760cb55bab017a7b"


def toy_training_version(task_module: str | None) -> str:
    """The label for the training of a toy base model on a task, which is part of that model's hash."""
    return TOY_BASE_VERSIONS.get(task_module or "", TOY_BASE_VERSIONS[""])

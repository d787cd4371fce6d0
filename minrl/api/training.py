"""`train` and `evaluate` for Python. Each runs the function of its command in a new process."""

import json
import os
import tempfile
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pandas as pd

from minrl.api.arguments import (
    PathLike,
    as_path_strings,
    optional_output_path,
    resolve_runs_dir,
    resolve_tracking_uri,
)
from minrl.api.child import call_in_child
from minrl.api.settings import Settings, as_overrides, find_custom_code_dirs
from minrl.core.errors import TrialError
from minrl.core.installation import require_full_install
from minrl.records.directory import LifecycleState, TrialRecord
from minrl.records.reevaluation import read_all_metric_lines
from minrl.trainer.evaluation.request import EvaluationRequest, check_output_folder, choose_default_k


@dataclass(frozen=True)
class Trial:
    """A finished trial, as `train` returns it. You can pass it to `evaluate`, or use it as a path.

    Attributes:
        path: The trial's folder.
        state: "done", "stopped" (by a stop rule) or "diverged".
        reason: Why it has stopped or diverged. None if it is done.
        metrics: A table with one row per step and one column per metric.

    Example:
        >>> trial = minrl.train("algorithm=grpo", "trainer.steps=2", offline=True)
        >>> (trial.policy / "config.json").is_file()
        True
    """

    path: Path
    state: str
    reason: str | None
    metrics: pd.DataFrame = field(repr=False)

    @property
    def policy(self) -> Path | None:
        """The folder of the last weights, in Hugging Face format. None if the trial has diverged.

        If the trial has averaged its weights, its result is that of ``policies/averaged`` in `path`.
        """
        return self.path / "policy" if (self.path / "policy").is_dir() else None

    def __fspath__(self) -> str:
        return str(self.path)


@dataclass(frozen=True, repr=False)
class Evaluation:
    """A model's accuracy and responses, as `evaluate` returns them.

    Attributes:
        summary: The data that ``minrl evaluate --json`` prints.
        responses: A table with one row per response.
    """

    summary: dict[str, Any]
    responses: pd.DataFrame

    @property
    def accuracy(self) -> float:
        """The share of correct responses of the first model (average@k)."""
        return float(self.summary["models"][0]["measures"]["all"]["all"]["average"])

    def __repr__(self) -> str:
        problems = self.summary["problems"]["evaluated"]
        k = self.summary["k"]
        return f"<Evaluation: accuracy {self.accuracy:.3f}, {problems} problems, {k} responses each>"


def train(
    *settings: Settings,
    name: str | None = None,
    runs_dir: PathLike | None = None,
    tracking_uri: str | None = None,
    offline: bool = False,
) -> Trial:
    """Trains one model, like ``minrl train``. Call it again to resume.

    Args:
        *settings: Strings such as ``"algorithm=grpo"``, lists of such strings, or dicts such as ``{"seed": 1}``.
        name: The trial's name. Defaults to the algorithm's name.
        runs_dir: The runs folder. Defaults to ``$MINRL_RUNS_DIR``, or else ``runs``.
        tracking_uri: The MLflow store. Defaults to ``$MLFLOW_TRACKING_URI``, or else mlflow.db in the runs folder.
        offline: Whether to train without MLflow.

    Returns:
        The finished trial, with its metrics and its model.

    Raises:
        ConfigError: If a setting or an argument is invalid.
        TrialError: If a trial fails, or training is stopped from outside.
        MachineError: If the new process dies, for example because memory runs out.
        KeyboardInterrupt: After Ctrl-C, once the trial has saved a checkpoint.

    Example:
        >>> trial = minrl.train("algorithm=grpo", "trainer.steps=2", offline=True)
        >>> trial.state, trial.metrics.index.tolist()
        ('done', [0, 1, 2])
    """
    require_full_install("minrl.train")
    overrides = as_overrides(settings)
    options = name, resolve_runs_dir(runs_dir), resolve_tracking_uri(tracking_uri), offline
    path, exit_code = call_in_child(
        "minrl.api.single_trial:train_single_trial", overrides, *options, path=find_custom_code_dirs(overrides)
    )
    record = TrialRecord(path.absolute())
    status = record.status()
    if exit_code or status is None or not status.state.final or status.state is LifecycleState.failed:
        raise TrialError(f"the trial in {path} has not finished: see the output above. Call again to resume")
    steps: dict[int, dict[str, float]] = {}
    for line in read_all_metric_lines(record):
        steps.setdefault(line.step, {}).update(line.metrics)
    metrics = pd.DataFrame.from_dict(steps, orient="index").sort_index().rename_axis("step")
    return Trial(record.path, str(status.state), status.reason, metrics)


def evaluate(
    model: PathLike,
    *settings: Settings,
    data: PathLike | Sequence[PathLike] = (),
    k: int | None = None,
    temperature: float | None = None,
    top_p: float | None = None,
    problems: int | None = None,
    seed: int = 0,
    max_response_length: int | None = None,
    against: PathLike | None = None,
    single_turn: bool = False,
    out: PathLike | None = None,
    allow_code: str | Sequence[str] = (),
    runs_dir: PathLike | None = None,
) -> Evaluation:
    """Measures a model's accuracy, like ``minrl evaluate``.

    Args:
        model: A trial, a model's folder, or a name on the Hugging Face Hub.
        *settings: Settings, as in `train`.
        data: Data files or prepared datasets to evaluate on.
        k: The number of responses per problem. Defaults to 4, or to 1 at temperature 0.
        temperature: The sampling temperature, where 0 is greedy. Defaults to the trial's, or else 1.
        top_p: The probability mass for nucleus sampling. Defaults to the trial's, or else 1.
        problems: The size of a fixed random sample of the problems. Defaults to all.
        seed: The random seed.
        max_response_length: The maximum number of tokens per response. Defaults to the trial's, or else up to 4,096.
        against: A second model to compare on the same problems.
        single_turn: Whether to evaluate without the trial's tools, replies and stop strings.
        out: A new folder for responses.parquet and summary.json. By default, no files are kept.
        allow_code: Python modules or files with custom code that may run.
        runs_dir: The runs folder. Defaults to ``$MINRL_RUNS_DIR``, or else ``runs``.

    Returns:
        The accuracy, the other measures, and the responses.

    Raises:
        ConfigError: If a setting or an argument is invalid.
        MachineError: If the new process dies, for example because memory runs out.

    Example:
        >>> trial = minrl.train("algorithm=grpo", "trainer.steps=2", offline=True)
        >>> evaluation = minrl.evaluate(trial, k=2, problems=5)
        >>> evaluation
        <Evaluation: accuracy ..., 5 problems, 2 responses each>
    """
    require_full_install("minrl.evaluate")
    overrides = as_overrides(settings)
    request = EvaluationRequest(
        model=os.fspath(model),
        overrides=overrides,
        data=as_path_strings(data),
        against=None if against is None else os.fspath(against),
        k=choose_default_k(temperature) if k is None else k,
        problems=problems,
        seed=seed,
        max_response_length=max_response_length,
        runs_dir=resolve_runs_dir(runs_dir),
        allowed_code=as_path_strings(allow_code),
        temperature=temperature,
        top_p=top_p,
        single_turn=single_turn,
    )
    with tempfile.TemporaryDirectory(prefix="minrl-") as scratch:
        folder = optional_output_path(out) or Path(scratch, "results")
        check_output_folder(folder)
        call_in_child(
            "minrl.api.evaluating:evaluate_and_report", request, folder, path=find_custom_code_dirs(overrides)
        )
        summary = json.loads((folder / "summary.json").read_text(encoding="utf-8"))
        return Evaluation(summary, pd.read_parquet(folder / "responses.parquet"))

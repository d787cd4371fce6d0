"""The final evaluation of a base model, which runs once for all trials that would measure the same.

So "before" and "after" have the same problems, the same number of responses and the same grading. Each trial copies
the metrics and the saved responses into its own final evaluation, so its results do not depend on the shared folder.
"""

from collections.abc import Callable, Sequence
from dataclasses import asdict
from pathlib import Path
from typing import NamedTuple

from minrl.config import TrialConfig
from minrl.config.base_evaluation import base_evaluation_settings
from minrl.config.sampling import with_greedy_evaluation
from minrl.core import keys
from minrl.core.file_hashes import hash_json
from minrl.core.files import read_checksummed_json, write_checksummed_json
from minrl.core.rollout import Group, Problem
from minrl.core.seeds import derive_seed
from minrl.records.cached_folders import BASE_RESPONSES_DIR, ensure_cached_folder
from minrl.records.directory import TrialRecord
from minrl.records.samples import ResponseRow
from minrl.trainer.custom_code.dependencies import list_custom_source_files
from minrl.trainer.custom_code.file_reads import list_loaded_files
from minrl.trainer.custom_code.trial_hashes import has_custom_code
from minrl.trainer.evaluation.final import compute_final_metrics, select_greedy_metrics
from minrl.trainer.recording.environment import collect_environment, with_code_and_model_versions
from minrl.trainer.recording.trial_ids import task_hash

# Not a trial's seed, so the result does not depend on which trial ends first.
BASE_MODEL_SEED = derive_seed(0, "base model")
_METRICS_FILE = "metrics.json"

type Evaluate = Callable[[], tuple[Sequence[Group], Sequence[ResponseRow]]]


class BaseModelResult(NamedTuple):
    """The metrics base_final/*, and the responses to save."""

    metrics: dict[str, float]
    responses: list[ResponseRow]


class BaseModelEvaluation:
    """The evaluation of the base model with the id `base`, as `config` sets it.

    Create it when the task is loaded, because the task's files may be edited while a trial runs.
    """

    def __init__(self, config: TrialConfig, trial: TrialRecord, bases_dir: Path, base: str) -> None:
        self._config = config
        self._folder = bases_dir / BASE_RESPONSES_DIR
        sources = list_custom_source_files(config) if has_custom_code(config) else []
        self._hashed_files = {str(path) for file in sources for path in (file.absolute(), file.resolve())}
        current_environment = with_code_and_model_versions(collect_environment(), config)
        self._identity = {
            "base": base,
            "weights": trial.environment().get("base_weights"),
            "task": task_hash(config),
            **{name: current_environment.get(name) for name in ("code_hash", "versions", "hardware", "model_commits")},
        }

    def measure_once(self, problems: Sequence[Problem], evaluate: Evaluate) -> BaseModelResult:
        """Calls `evaluate` unless another trial has, and waits for one that is at it.

        evaluate: samples the base model's responses to `problems` with `BASE_MODEL_SEED`, and verifies them. It also
        returns those to save.
        """
        return self._read_or_measure(self._config, problems, evaluate)

    def measure_greedy_once(self, problems: Sequence[Problem], evaluate: Evaluate) -> BaseModelResult:
        """`measure_once` for one greedy response to each problem. Trials share it, however their evaluations sample."""
        metrics, responses = self._read_or_measure(with_greedy_evaluation(self._config), problems, evaluate)
        return BaseModelResult(select_greedy_metrics(metrics), responses)

    def is_measured(self, problems: Sequence[Problem], is_greedy: bool) -> bool:
        """Whether a trial has stored the result of `measure_once`, or of `measure_greedy_once`."""
        config = with_greedy_evaluation(self._config) if is_greedy else self._config
        return self._choose_folder(config, problems).is_dir()

    def _choose_folder(self, config: TrialConfig, problems: Sequence[Problem]) -> Path:
        questions = [repr((problem.id, problem.messages, problem.answer)) for problem in problems]
        identity = {**self._identity, "settings": base_evaluation_settings(config), **self._describe_loaded_files()}
        return self._folder / f"final-{hash_json([identity, questions, config.evaluation.record_problems])}"

    def _read_or_measure(self, config: TrialConfig, problems: Sequence[Problem], evaluate: Evaluate) -> BaseModelResult:
        settings = config.evaluation

        def write_metrics(folder: Path) -> None:
            assert settings.final_k is not None
            groups, responses = evaluate()
            metrics = compute_final_metrics(groups, settings.final_k, keys.base_final_key, settings.mean_of_sets)
            write_checksummed_json(
                folder / _METRICS_FILE, {"metrics": metrics, "responses": list(map(asdict, responses))}
            )

        folder = self._choose_folder(config, problems)
        ensure_cached_folder(folder, "the base model's final evaluation in", write_metrics)
        content = read_checksummed_json(folder / _METRICS_FILE)
        return BaseModelResult(dict(content["metrics"]), [ResponseRow(**row) for row in content["responses"]])

    def _describe_loaded_files(self) -> dict[str, list[str]]:
        """The versions of the files that custom code has loaded, and that no hash of the settings covers."""
        if not has_custom_code(self._config):
            return {}
        versions = sorted(read.version for path, read in list_loaded_files().items() if path not in self._hashed_files)
        return {"loaded": versions} if versions else {}

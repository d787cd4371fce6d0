"""A base model's responses to the held-out problems, sampled once for all trials that start from it.

Variants differ only after step 0. So a trial's first evaluation takes seconds, and all variants share one measurement
of their base.
"""

from collections.abc import Sequence
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any

import pyarrow as pa
import pyarrow.parquet as pq

from minrl.config import TrialConfig
from minrl.config.compose import config_to_dict
from minrl.config.sampling import SamplingOptions, eval_sampling_options
from minrl.core.file_hashes import hash_json
from minrl.core.rollout import Problem, Rollout
from minrl.records.cached_folders import BASE_RESPONSES_DIR, ensure_cached_folder
from minrl.records.directory import TrialRecord
from minrl.trainer.recording.environment import collect_environment, with_code_and_model_versions
from minrl.trainer.recording.trial_ids import base_model_hash
from minrl.trainer.sampling import RolloutSource

_FILE = "rollouts.parquet"
_OF_PROBLEM = ("thinking_tag", "thinking_marks")  # the other columns are fields of the rollout
_FLOAT_LIST = pa.list_(pa.float64())
_TOKEN_LIST = pa.list_(pa.int32())
SCHEMA = pa.schema(
    [
        ("sample_index", pa.int32()),
        ("prompt_ids", _TOKEN_LIST),
        ("response_ids", _TOKEN_LIST),
        ("response", pa.string()),
        ("finish_reason", pa.string()),
        ("logprobs", _FLOAT_LIST),
        ("entropies", _FLOAT_LIST),
        ("thinking_tag", pa.string()),
        ("thinking_marks", pa.list_(pa.list_(pa.string()))),
    ]
)


class CachedBaseSampler(RolloutSource):
    """A sampler that caches the responses of another one, which has the base's weights, in `bases_dir`."""

    def __init__(
        self, sampler: RolloutSource, config: TrialConfig, trial: TrialRecord, bases_dir: Path, base: str | None = None
    ) -> None:
        self._sampler = sampler
        self._config = config
        self._base = base or base_model_hash(config)
        self._trial = trial
        self._folder = bases_dir / BASE_RESPONSES_DIR

    def sample(
        self, problems: Sequence[Problem], n: int, seed: int, sampling: SamplingOptions | None = None
    ) -> list[list[Rollout]]:
        assert sampling is None  # the key has that of the evaluation
        cache_key = {
            "problems": [asdict(problem) for problem in problems],
            "n": n,
            "seed": seed,
            **self._sampling_fingerprint(),
        }
        folder = ensure_cached_folder(
            self._folder / hash_json(cache_key),
            "what the base model answered, in",
            lambda temporary: _write_rollouts(temporary / _FILE, self._sampler.sample(problems, n, seed)),
        )
        return _read_rollouts(folder / _FILE, problems, n)

    def _sampling_fingerprint(self) -> dict[str, Any]:
        """Everything that can change a response: weights, sampling and arithmetic settings, code, packages and machine.

        For a base that was trained first, the weights count too: the same seed gives other weights on another
        processor.
        """
        settings = config_to_dict(self._config)
        has_few_logprobs = self._config.rollout.traits.has_slow_logprobs
        metadata = with_code_and_model_versions(collect_environment(), self._config)
        return {
            "base": self._base,
            "weights": self._trial.environment().get("base_weights"),
            **{section: settings[section] for section in ("rollout", "engine")},
            "template": self._config.model.template_arguments,
            "limit": self._config.evaluation.max_response_length,
            "scored": self._config.evaluation.score_problems
            if has_few_logprobs
            else None,  # others have no log-probabilities
            "sampling": asdict(eval_sampling_options(self._config)),
            "deterministic": self._config.trainer.deterministic,
            "gpu": self._config.resources.gpus > 0,
            **{name: metadata.get(name) for name in ("code_hash", "versions", "python", "hardware", "model_commits")},
        }


def _write_rollouts(path: Path, groups: Sequence[Sequence[Rollout]]) -> None:
    rollouts = [rollout for group in groups for rollout in group]
    columns = {
        name: [getattr(rollout.problem if name in _OF_PROBLEM else rollout, name) for rollout in rollouts]
        for name in SCHEMA.names
    }
    pq.write_table(pa.table(columns, schema=SCHEMA), path, compression="zstd")


def _read_rollouts(path: Path, problems: Sequence[Problem], n: int) -> list[list[Rollout]]:
    rollouts = []
    for index, stored in enumerate(pq.read_table(path, partitioning=None).to_pylist()):
        row = {name: _to_tuples(value) for name, value in stored.items()}
        rollouts.append(Rollout(replace(problems[index // n], **{name: row.pop(name) for name in _OF_PROBLEM}), **row))
    return [rollouts[start : start + n] for start in range(0, len(rollouts), n)]


def _to_tuples(value: Any) -> Any:
    if not isinstance(value, list):
        return value
    return tuple(map(tuple, value)) if value and isinstance(value[0], list) else tuple(value)

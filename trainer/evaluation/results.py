"""Writes an evaluation: responses.parquet with one row per response, and summary.json. Both appear, or neither."""

import hashlib
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import asdict
from itertools import chain
from pathlib import Path
from typing import Any

import pyarrow as pa
import pyarrow.parquet as pq

from minrl.config.compose import config_to_dict
from minrl.config.sampling import eval_sampling_options
from minrl.core import keys
from minrl.core.files import atomic_folder, parse_user_path, write_json
from minrl.core.rollout import Problem
from minrl.records.samples import EARLIER_MESSAGES_COLUMN, TURNS_COLUMN, earlier_messages_json
from minrl.trainer.data.prepared import read_manifest
from minrl.trainer.evaluation.evaluated_model import EvaluatedModel
from minrl.trainer.evaluation.metrics import CONFIDENCE_LEVEL
from minrl.trainer.evaluation.rules import copy_episode_settings
from minrl.trainer.evaluation.run import EvaluationPlan, EvaluationResult
from minrl.trainer.models.prompts import render_prompt_frame
from minrl.trainer.recording.environment import collect_environment
from minrl.trainer.sampling.multi_turn.metrics import compute_episode_metrics, turns_to_json

RESPONSES_FILE, SUMMARY_FILE = "responses.parquet", "summary.json"
SCHEMA = pa.schema(
    [
        *((name, pa.string()) for name in ("model", "problem_id", "set", "difficulty")),
        ("sample_index", pa.int32()),
        *((name, pa.string()) for name in ("system", "prompt", "response", "reference", "verdict")),
        ("score", pa.float32()),
        ("prompt_tokens", pa.int32()),
        ("tokens", pa.int32()),
        ("finish_reason", pa.string()),
    ]
)


def write_results(out: Path, plan: EvaluationPlan, result: EvaluationResult) -> None:
    """Writes both files, which appear together."""
    with atomic_folder(out) as temporary:
        rows = list(_iter_response_rows(plan, result))
        table = pa.table({name: [row[name] for row in rows] for name in SCHEMA.names}, schema=SCHEMA)
        for name in dict.fromkeys(name for row in rows for name in row["parts"]):
            table = table.append_column(
                keys.PART + name, pa.array([row["parts"].get(name) for row in rows], pa.float32())
            )
        if any(problem.turns for problem in plan.problems):
            table = table.append_column(
                EARLIER_MESSAGES_COLUMN, pa.array([row[EARLIER_MESSAGES_COLUMN] for row in rows], pa.string())
            )
        if any(turns := [row[TURNS_COLUMN] for row in rows]):
            table = table.append_column(TURNS_COLUMN, pa.array(turns, pa.string()))
        pq.write_table(table, temporary / RESPONSES_FILE, compression="zstd")
        write_json(temporary / SUMMARY_FILE, build_evaluation_summary(plan, result))


def build_evaluation_summary(plan: EvaluationPlan, result: EvaluationResult) -> dict[str, Any]:
    """The settings, models and measures of an evaluation. Undefined values are null."""
    request, config = plan.asked, plan.config
    models = zip(plan.subjects, plan.summarize_rules(), result.measures, result.groups, strict=True)
    return {
        "kind": "minrl evaluation",
        "models": [
            {
                **_summarize_model(model, plan.problems[0]),
                "rules": rules,
                "measures": _metrics_to_json(metrics),
                **compute_episode_metrics(groups),
            }
            for model, rules, metrics, groups in models
        ],
        "comparison": None if result.comparison is None else _metrics_to_json(result.comparison),
        "differing_rules": plan.find_differing_rules(),
        "level": CONFIDENCE_LEVEL,
        "k": request.k,
        "seed": request.seed,
        **asdict(eval_sampling_options(config)),
        "max_response_length": plan.limit,
        "max_response_length_from": plan.length_from,
        "problems": {"evaluated": len(plan.problems), "available": plan.available, "sha256": _hash_problems(plan)},
        "task": asdict(copy_episode_settings(plan.rules[0].settings, config.task)),
        "prepared": dict(_iter_heldout_set_hashes(config.task.params)),
        "trained_on": list(plan.trained_on),
        "rollout": config_to_dict(config)["rollout"],
        "environment": collect_environment(),
    }


def _iter_response_rows(plan: EvaluationPlan, result: EvaluationResult) -> Iterator[dict[str, Any]]:
    for model, groups in zip(plan.subjects, result.groups, strict=True):
        for group in groups:
            problem = group.problem
            scores = group.scores or [None] * len(group.rollouts)
            parts: Sequence[Mapping[str, float]] = group.parts or [{}] * len(group.rollouts)
            for rollout, verdict, score, score_parts in zip(group.rollouts, group.verdicts, scores, parts, strict=True):
                yield {
                    "model": model.name,
                    "problem_id": problem.id,
                    "set": problem.split_set,
                    "difficulty": problem.difficulty,
                    "sample_index": rollout.sample_index,
                    "system": problem.system,
                    EARLIER_MESSAGES_COLUMN: earlier_messages_json(problem),
                    "prompt": problem.prompt + rollout.observation,
                    "response": rollout.response,
                    TURNS_COLUMN: turns_to_json(rollout),
                    "reference": problem.answer,
                    "verdict": str(verdict),
                    "score": score,
                    "parts": score_parts,
                    "prompt_tokens": len(rollout.prompt_ids),
                    "tokens": len(rollout.response_ids),
                    "finish_reason": rollout.finish_reason,
                }


def _summarize_model(model: EvaluatedModel, problem: Problem) -> dict[str, Any]:
    return {
        "name": model.name,
        "place": str(Path(model.place).resolve()) if Path(model.place).is_dir() else model.place,
        "identity": model.identity,
        "trial": None if model.trial is None else asdict(model.trial.identity()),
        "prompt_frame": render_prompt_frame(model.tokenizer, problem),
    }


def _hash_problems(plan: EvaluationPlan) -> str:
    """A hash of ids, prompts and answers. If it is equal for two evaluations, they used the same problems."""
    rows = (
        (problem.id, problem.system or "", *chain(*problem.turns), problem.prompt, problem.answer + problem.hidden)
        for problem in plan.problems
    )
    texts = chain.from_iterable(rows)
    return hashlib.sha256("\x1f".join(texts).encode(errors="replace")).hexdigest()


def _iter_heldout_set_hashes(params: Mapping[str, Any]) -> Iterator[tuple[str, str]]:
    """The held-out sets in a task's parameters, each with the hash in its manifest if it has one."""
    heldout = params.get("eval") or {}
    if isinstance(heldout, str):
        return
    for path in heldout.values() if isinstance(heldout, Mapping) else heldout:
        manifest = read_manifest(parse_user_path(str(path), "data"))
        if manifest is not None and "sha256" in manifest:
            yield str(path), str(manifest["sha256"])


def _metrics_to_json(by_subset: Mapping[str, Mapping[str, Any]]) -> dict[str, Any]:
    """Measures for JSON, whose keys must be text."""
    return {
        kind: {name: _stringify_keys(asdict(value)) for name, value in subsets.items()}
        for kind, subsets in by_subset.items()
    }


def _stringify_keys(content: Any) -> Any:
    return (
        {str(key): _stringify_keys(value) for key, value in content.items()} if isinstance(content, dict) else content
    )

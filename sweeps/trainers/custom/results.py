"""Reads what the command `evaluate` has written, and stores it as a result of the trial."""

import logging
import math
import re
import time
from collections.abc import Mapping
from pathlib import Path

import numpy as np
import pandas as pd
import pyarrow as pa

from minrl.analysis.imports.detection.detect import detect_study
from minrl.analysis.runs.read_options import ReadOptions
from minrl.core import keys
from minrl.core.errors import ConfigError
from minrl.core.values import join_truncated
from minrl.records.directory import FINAL_DIR, MetricLine, TrialRecord
from minrl.records.reevaluation import write_final_metrics
from minrl.records.solve_counts import SCHEMA, write_solve_count_table

_ACCURACY_KEY = re.compile(rf"val/(?P<set>[^/]+)/{keys.AVERAGE_AT}(?P<k>\d+)")
_MAX_RESPONSES = 256

log = logging.getLogger(__name__)


def read_evaluation_results(folder: Path) -> tuple[dict[str, float], pd.DataFrame | None]:
    """The metrics in `folder` as final/*, and the solved problems. Raises `ConfigError` unless they are of one model.

    If the results have no overall accuracy, it is the mean over all problems, or without these over the benchmarks.
    """
    try:
        study = detect_study([str(folder)], ReadOptions(), "evaluation").study
    except ConfigError as error:
        raise ConfigError(f"evaluate has ended, and minrl found no results in {{results}}: {error}") from error
    if len(study.cells) > 1:
        names = join_truncated([cell.variant for cell in study.cells], 4)
        raise ConfigError(f"{folder} has the results of {len(study.cells)} models ({names}): evaluate only one")
    logged = study.runs().metrics.drop_duplicates("key", keep="last")
    values = {str(key): float(value) for key, value in zip(logged["key"], logged["value"], strict=True)}
    if non_finite := [key for key, value in values.items() if not math.isfinite(value)]:
        log.warning("left out of the final evaluation, because they are not finite: %s", ", ".join(non_finite))
    values = {key: value for key, value in values.items() if key not in non_finite}
    metrics = {f"final/{key.removeprefix('val/')}": value for key, value in values.items()}
    sets = {match["set"]: match for key in values if (match := _ACCURACY_KEY.fullmatch(key))}
    benchmarks = {name: match for name, match in sets.items() if name != keys.VAL_ALL} or sets
    problems = study.problems()
    solved = _build_solve_counts(problems, {name: match[0] for name, match in benchmarks.items()})
    if solved is None and problems is not None:
        log.warning("the results for each problem are not kept: each benchmark needs an accuracy for every problem")
    if sets and keys.VAL_ALL not in sets:
        sizes = None if solved is None else [(solved["split_set"] == name).sum() for name in sets]
        overall = keys.final_key(keys.VAL_ALL, keys.average_at(min(int(match["k"]) for match in sets.values())))
        metrics[overall] = float(np.average([values[match[0]] for match in sets.values()], weights=sizes))
    if solved is not None:
        metrics[keys.final_key(keys.VAL_ALL, keys.PROBLEMS)] = float(len(solved))
    return metrics, solved


def write_evaluation_results(
    record: TrialRecord,
    step: int,
    metrics: Mapping[str, float],
    solved: pd.DataFrame | None,
    request: Mapping[str, object],
) -> None:
    """Stores them as a result in the folder `record`."""
    if solved is not None:
        (record.path / FINAL_DIR).mkdir(exist_ok=True)
        write_solve_count_table(
            record.path / FINAL_DIR / f"step_{step}.parquet", pa.Table.from_pandas(solved, SCHEMA, preserve_index=False)
        )
    write_final_metrics(record, MetricLine(step, time.time_ns() // 1_000_000, metrics), request)


def _build_solve_counts(problems: pa.Table | None, keys_by_set: Mapping[str, str]) -> pd.DataFrame | None:
    """The rows of `records.solve_counts`.

    None unless each set has results, and these are shares of few responses.
    """
    if problems is None or not keys_by_set:
        return None
    table = problems.to_pandas()
    parts = [table[table["key"] == key].assign(split_set=name) for name, key in keys_by_set.items()]
    if any(part.empty for part in parts):
        return None
    rows = pd.concat(part[part["step"] == part["step"].max()] for part in parts)
    shares = rows["value"].to_numpy()
    responses = next((k for k in range(1, _MAX_RESPONSES + 1) if np.allclose(shares * k, np.round(shares * k))), None)
    if responses is None:
        return None
    ids = rows["problem_id"] if len(parts) == 1 else rows["split_set"] + "/" + rows["problem_id"]
    correct = np.round(shares * responses).astype("int32")
    rows = rows.assign(problem_id=ids, difficulty=None, correct=correct, responses=responses, outcomes=None)
    return pd.DataFrame(rows[SCHEMA.names])

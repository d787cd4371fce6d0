"""Reads the file of `minrl compare --save-baseline` as an imported study."""

import json
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd

from minrl.analysis.imports import LoggedRun
from minrl.analysis.imports.baseline_file import BASELINE_SETUP_COLUMNS, BASELINE_VERSION
from minrl.analysis.imports.study import StudyCell, build_imported_study
from minrl.analysis.runs import Runs
from minrl.analysis.runs.replicates import BASE_SEED
from minrl.core.encodings import decode_text
from minrl.core.errors import ConfigError
from minrl.records.imported import ImportMetadata


def read_baseline(path: Path) -> Runs:
    """The stored runs. Raises `ConfigError` if the file is corrupted, or of a newer release."""
    try:
        content = json.loads(decode_text(path.read_bytes()))
        if content["version"] > BASELINE_VERSION:
            raise ConfigError(f"{path} was written by a newer release of minrl: upgrade minrl to use it")
        has_bases = len({run.get("base_seed") for run in content["runs"]}) > 1
        cells = [_parse_baseline_run(path, number, run, has_bases) for number, run in enumerate(content["runs"])]
        if not cells or len({cell.run_id for cell in cells}) < len(cells):
            raise ValueError("it has no run, or a seed twice")
        names = dict(content["names"])
        setup = {name: content.get(name) for name in BASELINE_SETUP_COLUMNS}
        metadata: ImportMetadata = {"benchmarks": dict(content["benchmarks"]), "names": names}
        metadata |= {"study_files": list(content.get("study_files", ())), "main": str(content.get("main", ""))}
        metadata["stated"] = {
            key: {"unit": str(metric["unit"]), "better": int(metric["better"])}
            for key, metric in content.get("stated", {}).items()
        }
        if "luck" in content:
            metadata["luck"] = {path.stem: {str(name): float(luck) for name, luck in content["luck"].items()}}
        metadata |= _read_check_metadata(content, [cell.run_id for cell in cells])
    except (ValueError, TypeError, KeyError, AttributeError, OverflowError, RecursionError) as error:
        cause = f"{error} is missing" if isinstance(error, KeyError) else str(error)
        raise ConfigError(f"the baseline {path} is corrupted ({cause}): restore it, or save it again") from error
    runs = build_imported_study(f"{path.stem}@baseline", cells, (), {}, metadata).runs()
    table = runs.runs.assign(**{name: pd.array([text] * len(cells), dtype="string") for name, text in setup.items()})
    return replace(runs, runs=table)


def _read_check_metadata(content: Mapping[str, Any], run_ids: Sequence[str]) -> ImportMetadata:
    """The entries of the metadata that the conditions of a comparison read. Files of earlier releases lack some."""
    runs = dict(zip(run_ids, content["runs"], strict=True))
    id_records = content.get("problem_ids", {})
    listed_ids = {name: set(record["ids"].split()) for name, record in id_records.items()}
    return {
        "settings": _read_settings(content),
        "evaluations": {run_id: _read_settings(run) for run_id, run in runs.items()},
        "reported": {run_id: str(run.get("status", "")) for run_id, run in runs.items()},
        "averaged": [run_id for run_id, run in runs.items() if run.get("averaged")],
        "only_benchmark": str(content.get("only_benchmark", "")),
        "had_training_logs": bool(content.get("had_training_logs")),
        "problem_sets": {run_id: _read_problem_sets(run) for run_id, run in runs.items()},
        "problem_ids": {
            name: sorted(listed_ids[name] ^ (listed_ids[record["like"]] if "like" in record else set()))
            for name, record in id_records.items()
        },
    }


def _read_settings(stored: Mapping[str, Any]) -> dict[str, str]:
    return {str(name): str(value) for name, value in stored.get("settings", {}).items()}


def _read_problem_sets(stored: Mapping[str, Any]) -> dict[str, dict[str, list[int]]]:
    """The steps of each set of problems, by metric. Files of earlier releases have none."""
    curves = {key: curve["problems"] for key, curve in stored["metrics"].items() if "problems" in curve}
    return {key: {str(name): list(map(int, steps)) for name, steps in sets.items()} for key, sets in curves.items()}


def _parse_baseline_run(path: Path, number: int, stored: Mapping[str, Any], has_bases: bool) -> StudyCell:
    metrics = {}
    for key, curve in stored["metrics"].items():
        steps = np.array(curve["steps"], dtype=np.int64)
        values = np.array(curve["values"], dtype=np.float64)
        if steps.ndim != 1 or steps.shape != values.shape or not len(steps) or (np.diff(steps) <= 0).any():
            raise ValueError(f"{key} needs one value for each step, in their order")
        metrics[key] = steps, values
    settings = {BASE_SEED: str(int(stored["base_seed"]))} if "base_seed" in stored else {}
    seed = stored["seed"]
    run = LoggedRun(path.stem, str(path), settings, metrics)
    return StudyCell(
        run, path.stem, number if seed is None else int(seed), settings if has_bases else {}, has_seed=seed is not None
    )

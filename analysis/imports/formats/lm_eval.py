"""Reads the results and samples of lm-evaluation-harness. Checked in the sources of 0.4.5 and 0.4.13.

The harness's seeds choose few-shot examples and responses. They are not seeds of training, so they are not read.
"""

from __future__ import annotations

import hashlib
import json
import re
from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from minrl.analysis.imports.formats.evaluations import TIME, Evaluation, accuracies_in, place_of, sheets_of, time_of
from minrl.analysis.imports.formats.json_rows import Row, Unused, mapping, numbers, object_in, objects_in
from minrl.analysis.imports.formats.sheet import Format, Sheet
from minrl.core.errors import ConfigError

_RESULTS = re.compile(rb'\W*"results"\s*:\s*\{\s*"[^"]+"\s*:\s*\{')
_METRIC = re.compile(rb'"[\w@-]+,[\w@-]+"\s*:')
_SAMPLES = re.compile(rf"samples_(?P<task>.+?)(?:_{TIME})?\.jsonl")
_MODEL = ("peft", "delta", "pretrained", "model", "path", "engine")  # the harness takes the first of these arguments


def _recognises(file: Path, start: bytes) -> bool:
    if _SAMPLES.fullmatch(file.name):
        return b'"doc_id"' in start and b'"doc"' in start
    return file.suffix == ".json" and bool(_RESULTS.match(start) and _METRIC.search(start))


def _read(files: Sequence[Path]) -> tuple[list[Sheet], Unused]:
    samples: dict[tuple[Path, str], dict[str, Path]] = defaultdict(dict)
    for file in files:
        if match := _SAMPLES.fullmatch(file.name):
            samples[file.parent, time_of(file)][match["task"]] = file
    evaluations: list[Evaluation] = []
    for file in files:
        if not _SAMPLES.fullmatch(file.name):
            evaluations += _evaluations(file, samples[file.parent, time_of(file)])
    used_files = {file for result in evaluations for file in result.response_files}
    in_subfolders = [result for result in evaluations if result.place in result.file.parents[1:]]
    neighbours = {result.file.parent: (result.place, result.model) for result in in_subfolders}
    for (folder, time), tasks in samples.items():
        by_folder = (folder.parent, folder.name.replace("__", "/")) if "__" in folder.name else (folder, "")
        for task, file in tasks.items():
            if file not in used_files:
                rows = _responses(file, "", [])
                names = accuracies_in(dict.fromkeys(key for row in rows for key in row))
                output_path, model = neighbours.get(folder, by_folder)
                evaluations.append(Evaluation(file, output_path, model, time, task, {}, names, rows, [file]))
    return sheets_of(evaluations, files)


def _evaluations(file: Path, samples: Mapping[str, Path]) -> Iterator[Evaluation]:
    """One for each task or group. A group with its own result replaces its subtasks."""
    content = object_in(file)
    results = {task: _totals(mapping(row)) for task, row in mapping(content.get("results")).items()}
    subtasks = _subtasks(content, file)
    covered = {task for group, tasks in subtasks.items() if results.get(group) for task in tasks}
    has_model_folder = file.parent.name == content.get("model_name_sanitized")
    output_path = place_of(file, file.parent.parent if has_model_folder else file.parent)
    model, time = _model(content), time_of(file)
    for name, totals in results.items():
        if name in covered or not totals:
            continue
        tasks = [task for task in subtasks.get(name) or [name] if not subtasks.get(task)]
        used = {task: samples[task] for task in tasks if task in samples}
        rows = [
            row
            for task, path in used.items()
            for row in _responses(path, "" if task == name else f"{task}/", _filters(content, task))
        ]
        setup = {
            "shots": mapping(content.get("n-shot")).get(name),
            "limit": mapping(content.get("config")).get("limit"),
            "subtasks": len(tasks) if subtasks.get(name) else None,
            **_setup(content, name),
        }
        settings = {key: str(value) for key, value in setup.items() if value is not None}
        accuracies = accuracies_in(totals)
        yield Evaluation(file, output_path, model, time, name, totals, accuracies, rows, list(used.values()), settings)


def _setup(content: Row, task: str) -> dict[str, object]:
    """What else decides the meaning of a task's result. Long texts are given by their hash."""
    config = mapping(mapping(content.get("configs")).get(task))
    run = mapping(content.get("config"))
    if not config:
        return {}
    generation = (mapping(config.get("generation_kwargs")), run.get("gen_kwargs") or "")
    texts = {"eval_prompt": config.get("doc_to_text"), "eval_generation": generation}
    return {
        "eval_split": config.get("test_split") or config.get("validation_split"),
        "eval_version": mapping(content.get("versions")).get(task),
        "eval_chat_template": bool(content["chat_template"]) if "chat_template" in content else None,
        **{
            name: hashlib.sha256(json.dumps(text, sort_keys=True).encode()).hexdigest()[:8]
            for name, text in texts.items()
        },
    }


def _totals(row: Row) -> dict[str, float]:
    parts = {key: key.partition(",") for key in row if "," in key and "_stderr," not in key}
    return {_name(parts[key][0], parts[key][2]): value for key, value in numbers(row).items() if key in parts}


def _name(metric: str, answer_filter: str) -> str:
    """``acc`` for ``acc,none``, and ``exact_match.strict-match`` for ``exact_match,strict-match``."""
    return metric if answer_filter == "none" else f"{metric}.{answer_filter}"


def _subtasks(content: Row, file: Path) -> dict[str, list[str]]:
    """All tasks and groups below each group, at any depth."""
    groups = {name: tasks for name, tasks in mapping(content.get("group_subtasks")).items() if isinstance(tasks, list)}
    subtasks = {}
    for name, children in groups.items():
        visited, waiting = {}, [str(child) for child in children]
        for task in waiting:
            if task == name:
                raise ConfigError(f"{file}: the group {name!r} contains itself. Correct group_subtasks")
            if task not in visited:
                visited[task] = True
                waiting += map(str, groups.get(task, ()))
        subtasks[name] = list(visited)
    return subtasks


def _model(content: Row) -> str:
    """The model's name from its arguments. Without one, the harness writes a random name."""
    model_args = mapping(content.get("config")).get("model_args")
    arguments = dict(re.findall(r"(\w+)=([^,]*)", model_args)) if isinstance(model_args, str) else mapping(model_args)
    return next((str(arguments[key]) for key in _MODEL if key in arguments), "")


def _filters(content: Row, task: str) -> list[str]:
    filters = mapping(mapping(content.get("configs")).get(task)).get("filter_list")
    return [str(mapping(item).get("name")) for item in filters] if isinstance(filters, list) else []


def _responses(file: Path, prefix: str, filters: Sequence[str]) -> list[Row]:
    """One row for each problem. The file has a line for each problem and filter; 0.4.5 does not name the filter."""
    rows: dict[str, Row] = {}
    seen: Counter[str] = Counter()
    for line in objects_in(file):
        problem = f"{prefix}{line.get('doc_id')}"
        index = seen[problem]
        seen[problem] += 1
        if index < len(filters):
            default_filter = filters[index]
        elif index > 0:
            default_filter = f"filter_{index + 1}"
        else:
            default_filter = "none"
        values = numbers(line, without=("doc_id", "target"))
        row = rows.setdefault(problem, {"problem": problem})
        row |= {_name(key, str(line.get("filter", default_filter))): value for key, value in values.items()}
    return list(rows.values())


FORMAT = Format("lm_eval", _recognises, _read)

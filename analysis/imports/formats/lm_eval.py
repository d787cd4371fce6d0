"""Reads the results and samples of lm-evaluation-harness. Checked in the sources of 0.4.5 and 0.4.13.

The harness's seeds choose few-shot examples and responses. They are not seeds of training, so they are not read.
"""

import re
from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from minrl.analysis.imports.formats.evaluations import (
    TIMESTAMP_REGEX,
    BenchmarkEvaluation,
    evaluations_to_sheets,
    hash_setting,
    infer_output_path,
    merge_copies,
    parse_file_timestamp,
    read_revision,
    select_accuracy_metrics,
)
from minrl.analysis.imports.formats.json_rows import (
    JsonRow,
    UnusedFiles,
    dict_or_empty,
    read_json_object,
    read_jsonl_objects,
    select_numeric_fields,
)
from minrl.analysis.imports.formats.sheet import Sheet, ToolFormat
from minrl.core.errors import ConfigError

_RESULTS = re.compile(rb'\W*"results"\s*:\s*\{\s*"[^"]+"\s*:\s*\{')
_METRIC = re.compile(rb'"[\w@-]+,[\w@-]+"\s*:')
_SAMPLES = re.compile(rf"samples_(?P<task>.+?)(?:_{TIMESTAMP_REGEX})?\.jsonl")
_ID = re.compile(r"(^|_)(u?id|idx|index)$", re.IGNORECASE)
# The first of these arguments names the model, so an adapter comes before its base model.
_MODEL_ARGUMENTS = ("lora_local_path", "peft", "delta", "pretrained", "model", "path", "engine")
# These change the responses of a model, or the part of them that is graded.
_RESPONSE_ARGUMENTS = ("enable_thinking", "think_end_token", "max_gen_toks", "max_length", "max_model_len")


def _is_lm_eval_file(file: Path, start: bytes) -> bool:
    if _SAMPLES.fullmatch(file.name):
        return b'"doc_id"' in start and b'"doc"' in start
    return file.suffix == ".json" and bool(_RESULTS.match(start) and _METRIC.search(start))


def _read_lm_eval_files(files: Sequence[Path]) -> tuple[list[Sheet], UnusedFiles]:
    samples: dict[tuple[Path, str], dict[str, Path]] = defaultdict(dict)
    for file in files:
        if match := _SAMPLES.fullmatch(file.name):
            samples[file.parent, parse_file_timestamp(file)][match["task"]] = file
    evaluations: list[BenchmarkEvaluation] = []
    for file in files:
        if not _SAMPLES.fullmatch(file.name):
            evaluations += _read_evaluations(file, samples[file.parent, parse_file_timestamp(file)])
    used_files = {file for result in evaluations for file in result.response_files}
    in_subfolders = [result for result in evaluations if result.place in result.file.parents[1:]]
    neighbours = {result.file.parent: (result.place, result.model) for result in in_subfolders}
    for (folder, time), tasks in samples.items():
        by_folder = (folder.parent, folder.name.replace("__", "/")) if "__" in folder.name else (folder, "")
        for task, file in tasks.items():
            if file not in used_files:
                rows = _read_problem_rows(file, "", [])
                names = select_accuracy_metrics(dict.fromkeys(key for row in rows for key in row))
                output_path, model = neighbours.get(folder, by_folder)
                evaluations.append(BenchmarkEvaluation(file, output_path, model, time, task, {}, names, rows, [file]))
    return evaluations_to_sheets(evaluations, files)


def _read_evaluations(file: Path, samples: Mapping[str, Path]) -> Iterator[BenchmarkEvaluation]:
    """One for each task or group. A group with its own result replaces its subtasks."""
    content = read_json_object(file)
    results = {
        task: _extract_task_metrics(dict_or_empty(row)) for task, row in dict_or_empty(content.get("results")).items()
    }
    subtasks = _expand_group_subtasks(content, file)
    covered = {task for group, tasks in subtasks.items() if results.get(group) for task in tasks}
    arguments, time = _parse_model_arguments(content), parse_file_timestamp(file)
    # Without such an argument, the harness writes a random name.
    model_key = next((key for key in _MODEL_ARGUMENTS if arguments.get(key)), "")
    model = str(arguments.get(model_key, ""))
    folder = content.get("model_name_sanitized") or ("/" in model and model.replace("/", "__"))
    output_path = infer_output_path(file, file.parent.parent if file.parent.name == folder else file.parent)
    revision = read_revision(arguments) if model_key in ("pretrained", "model") else ""  # not that of a base model
    for name, totals in results.items():
        if name in covered or not totals:
            continue
        tasks = [task for task in subtasks.get(name) or [name] if not subtasks.get(task)]
        used = {task: samples[task] for task in tasks if task in samples}
        rows = [
            row
            for task, path in used.items()
            for row in _read_problem_rows(path, "" if task == name else f"{task}/", _list_filter_names(content, task))
        ]
        shots, first_task = dict_or_empty(content.get("n-shot")), min(tasks, default=name)  # groups have no settings
        setup = {
            "shots": shots.get(name, shots.get(first_task)),
            "limit": dict_or_empty(content.get("config")).get("limit"),
            "subtasks": len(tasks) if subtasks.get(name) else None,
            "eval_arguments": _describe_response_arguments(arguments),
            **_extract_task_settings(content, first_task),
        }
        settings = {key: str(value) for key, value in setup.items() if value is not None}
        accuracies = select_accuracy_metrics(totals)
        yield BenchmarkEvaluation(
            file, output_path, model, time, name, totals, accuracies, rows, list(used.values()), settings, revision
        )


def _describe_response_arguments(arguments: JsonRow) -> str:
    texts = (f"{name}={arguments[name]}".lower() for name in _RESPONSE_ARGUMENTS if name in arguments)
    return " ".join(texts) or "default"


def _extract_task_settings(content: JsonRow, task: str) -> dict[str, object]:
    """What else decides the meaning of a task's result. Long texts are given by their hash."""
    config = dict_or_empty(dict_or_empty(content.get("configs")).get(task))
    run = dict_or_empty(content.get("config"))
    if not config:
        return {}
    generation = (dict_or_empty(config.get("generation_kwargs")), run.get("gen_kwargs") or "")
    return {
        "eval_split": config.get("test_split") or config.get("validation_split"),
        "eval_version": dict_or_empty(content.get("versions")).get(task),
        "eval_chat_template": bool(content["chat_template"]) if "chat_template" in content else None,
        "eval_prompt": hash_setting(config.get("doc_to_text")),
        "eval_system_prompt": hash_setting(content.get("system_instruction")),
        "eval_generation": hash_setting(generation),
    }


def _extract_task_metrics(row: JsonRow) -> dict[str, float]:
    parts = {key: key.partition(",") for key in row if "," in key and "_stderr," not in key}
    return {
        _format_metric_name(parts[key][0], parts[key][2]): value
        for key, value in select_numeric_fields(row).items()
        if key in parts
    }


def _format_metric_name(metric: str, answer_filter: str) -> str:
    """``acc`` for ``acc,none``, and ``exact_match.strict-match`` for ``exact_match,strict-match``."""
    return metric if answer_filter == "none" else f"{metric}.{answer_filter}"


def _expand_group_subtasks(content: JsonRow, file: Path) -> dict[str, list[str]]:
    """All tasks and groups below each group, at any depth."""
    groups = {
        name: tasks for name, tasks in dict_or_empty(content.get("group_subtasks")).items() if isinstance(tasks, list)
    }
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


def _parse_model_arguments(content: JsonRow) -> JsonRow:
    model_args = dict_or_empty(content.get("config")).get("model_args")
    return dict(re.findall(r"(\w+)=([^,]*)", model_args)) if isinstance(model_args, str) else dict_or_empty(model_args)


def _list_filter_names(content: JsonRow, task: str) -> list[str]:
    filters = dict_or_empty(dict_or_empty(content.get("configs")).get(task)).get("filter_list")
    return [str(dict_or_empty(item).get("name")) for item in filters] if isinstance(filters, list) else []


def _read_problem_rows(file: Path, prefix: str, filters: Sequence[str]) -> list[JsonRow]:
    """One row for each problem. The file has a line for each problem and filter; 0.4.5 does not name the filter."""
    rows: dict[str, JsonRow] = {}
    texts: dict[str, JsonRow] = {}
    seen: Counter[str] = Counter()
    for line in read_jsonl_objects(file):
        problem = f"{prefix}{line.get('doc_id')}"
        index = seen[problem]
        seen[problem] += 1
        if index < len(filters):
            default_filter = filters[index]
        elif index > 0:
            default_filter = f"filter_{index + 1}"
        else:
            default_filter = "none"
        values = select_numeric_fields(line, without=("doc_id", "target"))
        texts[problem] = {key: text for key, text in dict_or_empty(line.get("doc")).items() if not _ID.search(key)}
        row = rows.setdefault(problem, {"problem": problem})
        row |= {
            _format_metric_name(key, str(line.get("filter", default_filter))): value for key, value in values.items()
        }
    return merge_copies(list(rows.values()), list(texts.values()))


FORMAT = ToolFormat("lm_eval", _is_lm_eval_file, _read_lm_eval_files)

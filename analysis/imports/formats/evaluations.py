"""Turns the results of evaluation tools into sheets: names their runs, and keeps the newest of repeated results."""

import hashlib
import json
import math
import re
from collections import Counter, defaultdict
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from statistics import fmean

from minrl.analysis.imports.formats.json_rows import JsonRow, UnusedFiles
from minrl.analysis.imports.formats.sheet import Sheet, SkipReason
from minrl.analysis.imports.groups import common_prefix_length, group_into_lists, group_into_sets
from minrl.analysis.measures.evaluation_settings import EVALUATED_MODEL, is_evaluation_setting
from minrl.core.values import join_truncated

TIMESTAMP_REGEX = r"\d{4}-\d\d-\d\dT\d\d[-:]\d\d[-:]\d\d(?:\.\d+)?"  # in names of files
_ACCURACY = re.compile(
    r"(?:(?:\w+_)?acc(?:uracy|_norm)?|exact_match|math_verify|extractive_match|(?:p?q?|perfect_)em"
    r"|(?:[a-z]+_)?pass(?:@1|_at_1|@k:k=1|@k_with_k)|avg@\w+)(?:[.:&].*)?"
)
_FLEXIBLE_MATCH = re.compile(r"flexible-extract|math_verify")  # the others need a fixed form, such as ``#### 42``
_BY_PROBLEM_SUFFIX = " by problem"  # ends the part of a sheet with responses
_MAX_COPIES_SHARE = 0.05  # so few copies make an interval at most 5% too narrow
_STEP = re.compile(r"(?:checkpoint|ckpt|global_step|step|iter)[-_]?\d+")
_SEED = re.compile(r"(?:seed|s)?[-_]?\d+")
_EXPORT_FOLDER = re.compile(r"actor|huggingface|hf|(?:merged|final)(?:[-_](?:model|hf|checkpoint))?")  # last folders
# The parameters of lighteval and Inspect that change the distribution of responses.
_SAMPLING_PARAMETER = re.compile(
    r"temperature|top_[pk]|min_p|(max|min)_(new_)?tokens|\w+_penalty|best_of|(reasoning_)?effort|reasoning_tokens"
)


@dataclass(frozen=True)
class BenchmarkEvaluation:
    """One model on one benchmark.

    place: the folder or file name that the user chose, without the parts that the tool adds.
    model: its name or path; empty if it is unknown.
    time: sorts repeated evaluations.
    totals: the metrics as the tool reported them; empty if only the file of responses is there.
    responses: rows with `problem`, from `response_files`.
    accuracies: the metrics that are shares of correct responses, the main one first.
    revision: the model's branch, tag or commit; empty for the default one.
    """

    file: Path
    place: Path
    model: str
    time: str
    benchmark: str
    totals: Mapping[str, float]
    accuracies: Sequence[str]
    responses: Sequence[JsonRow] = ()
    response_files: Sequence[Path] = ()
    settings: Mapping[str, str] = field(default_factory=dict)
    revision: str = ""


def read_revision(arguments: JsonRow) -> str:
    """The revision and the subfolder in the arguments of a model, as a path. It is empty for the default ones."""
    parts = (str(arguments.get(name) or "") for name in ("revision", "subfolder"))
    return "/".join(part for part in parts if part not in ("", "main"))


def describe_sampling(parameters: JsonRow) -> str:
    """The parameters that are set, such as ``temperature=0.6 top_p=0.95``. Seeds and batch sizes do not count."""
    texts = (
        f"{name}={value:g}" if isinstance(value, float) else f"{name}={value}"
        for name, value in sorted(parameters.items())
        if value is not None and _SAMPLING_PARAMETER.fullmatch(name)
    )
    return " ".join(texts) or "default"


def hash_setting(value: object) -> str:
    """A short text that stands for a long setting, such as a prompt."""
    return hashlib.sha256(json.dumps(value, sort_keys=True).encode()).hexdigest()[:8]


def select_accuracy_metrics(names: Collection[str]) -> list[str]:
    """The metrics whose names mean an accuracy or an exact match. Those that accept any form of answer are first."""
    return sorted(filter(_ACCURACY.fullmatch, names), key=lambda name: not _FLEXIBLE_MATCH.search(name))


def merge_copies(rows: Sequence[JsonRow], texts: Sequence[object]) -> list[JsonRow]:
    """Gives rows with the same text the `problem` of the first, because copies of a question are not independent.

    Many benchmarks have a few copies. They stay apart, so that the mean is still the tool's result.
    """
    first_ids: dict[str, object] = {}
    ids = [first_ids.setdefault(repr(text), row["problem"]) for row, text in zip(rows, texts, strict=True)]
    if not all(texts) or not 1 < len(first_ids) < (1 - _MAX_COPIES_SHARE) * len({row["problem"] for row in rows}):
        return list(rows)
    return [row | {"problem": problem} for row, problem in zip(rows, ids, strict=True)]


def infer_output_path(file: Path, folder: Path) -> Path:
    """The folder, followed by the file's name if the user chose it: ``grpo_<time>.json`` gives ``folder/grpo``."""
    stem = re.sub(rf"[-_]?{TIMESTAMP_REGEX}.*", "", file.stem)
    return folder if stem in ("", "results") else folder / stem


def parse_file_timestamp(file: Path) -> str:
    """The time in the file's name; empty if it has none."""
    match = re.search(TIMESTAMP_REGEX, file.name)
    return match[0] if match else ""


def evaluations_to_sheets(
    evaluations: Sequence[BenchmarkEvaluation], files: Sequence[Path]
) -> tuple[list[Sheet], UnusedFiles]:
    """The sheets, and the reasons for those of `files` that are not used, or are used only in part."""
    evaluations = [result for result in evaluations if result.totals or result.responses]
    votes = Counter((result.benchmark, result.accuracies[0]) for result in evaluations if result.accuracies)
    counts = Counter((result.benchmark, name) for result in evaluations for name in result.accuracies)
    sheets: list[Sheet] = []
    older: dict[Path, list[str]] = defaultdict(list)
    used: set[Path] = set()
    unused: UnusedFiles = {}
    for (path, benchmark), (*earlier, newest) in sorted(_group_by_run_and_benchmark(evaluations).items()):
        for file in (file for result in earlier for file in {result.file, *result.response_files}):
            older[file].append(benchmark)
        # All models must use the same accuracy, so the one that most of them have comes first.
        main = sorted(newest.accuracies, key=lambda name: (-counts[benchmark, name], -votes[benchmark, name]))
        replaced = _list_changed_settings(earlier, newest)
        added = [replace(sheet, replaced=replaced) for sheet in _build_sheets(newest, path, main)]
        sheets += added
        used |= {newest.file, *newest.response_files}
        if not any(sheet.part.endswith(_BY_PROBLEM_SUFFIX) for sheet in added):
            others = [file for file in newest.response_files if file != newest.file]
            unused |= dict.fromkeys(others, "its mean is not the reported result, which is used")
    for file, benchmarks in older.items():
        unused[file] = (
            f"a newer or fuller evaluation replaces {f'its {join_truncated(benchmarks, 3)}' if file in used else 'it'}"
        )
    return sheets, {file: SkipReason.NO_METRICS for file in files if file not in used} | unused


def _group_by_run_and_benchmark(
    evaluations: Sequence[BenchmarkEvaluation],
) -> dict[tuple[Path, str], list[BenchmarkEvaluation]]:
    """The evaluations by run and benchmark, the newest last. A trial with `limit` comes before full evaluations."""
    revisions = group_into_sets(((result.place, result.model), result.revision) for result in evaluations)

    def identify_run(result: BenchmarkEvaluation) -> tuple[Path, str]:
        """A revision is a part of the name if it is a step, or if it tells models apart."""
        is_needed = _STEP.fullmatch(result.revision) or len(revisions[result.place, result.model]) > 1
        return result.place, f"{result.model}/{result.revision}" if is_needed else result.model

    paths = _build_run_paths(set(map(identify_run, evaluations)))
    in_order = sorted(evaluations, key=lambda result: ("limit" not in result.settings, result.time, result.file))
    return group_into_lists(((paths[identify_run(result)], result.benchmark), result) for result in in_order)


def _list_changed_settings(earlier: Sequence[BenchmarkEvaluation], newest: BenchmarkEvaluation) -> list[str]:
    """The settings that show that earlier evaluations are no repeats of the newest. Trials with `limit` are none."""
    rivals = [result for result in earlier if ("limit" in result.settings) == ("limit" in newest.settings)]
    return [
        name
        for name, value in newest.settings.items()
        if is_evaluation_setting(name) and any(result.settings.get(name, value) != value for result in rivals)
    ]


def _build_sheets(result: BenchmarkEvaluation, path: Path, accuracies: Sequence[str]) -> list[Sheet]:
    """The sheets of one evaluation.

    A metric gets a row for each response if their mean equals the reported total. Otherwise only the total is used.
    """
    means = _average_over_problems(result.responses)
    values = dict(result.totals) or means
    by_problem = [key for key in values if key in means and math.isclose(means[key], values[key], abs_tol=1e-6)]
    main = next((key for key in ("accuracy", *accuracies) if 0 <= values.get(key, -1) <= 1), None)
    aliases = {"accuracy": main} if main is not None and "accuracy" not in values else {}
    settings = {f"{key}.{result.benchmark}": text for key, text in (aliases | dict(result.settings)).items()}
    if parts := _split_model_and_step(f"{result.model}/{result.revision}")[0]:
        settings[EVALUATED_MODEL] = ("/" if result.model.startswith("/") else "") + "/".join(parts)
    columns = aliases | {key: key for key in values}
    sheets = []
    if total := {name: values[key] for name, key in columns.items() if key not in by_problem}:
        row = {"benchmark": result.benchmark, **total}
        sheets.append(Sheet([row], result.file, path, settings, part=result.benchmark))
    if problem_columns := {name: key for name, key in columns.items() if key in by_problem}:
        rows = [
            {"benchmark": result.benchmark, "problem": row["problem"]}
            | {name: row[key] for name, key in problem_columns.items() if key in row}
            for row in result.responses
        ]
        sheets.append(Sheet(rows, result.file, path, settings, part=result.benchmark + _BY_PROBLEM_SUFFIX))
    return sheets


def _average_over_problems(responses: Sequence[JsonRow]) -> dict[str, float]:
    """For each metric, the mean over problems of the mean over their responses."""
    values: dict[str, dict[str, list[float]]] = defaultdict(lambda: defaultdict(list))
    for row in responses:
        for key, value in row.items():
            if key != "problem" and math.isfinite(value):
                values[key][row["problem"]].append(value)
    return {key: fmean(map(fmean, problems.values())) for key, problems in values.items()}


def _build_run_paths(runs: Collection[tuple[Path, str]]) -> dict[tuple[Path, str], Path]:
    """The path that names each run. It has the model's name unless the places alone tell all models apart."""
    split = {model: _split_model_and_step(model) for _, model in runs}
    output_paths = {output_path for output_path, _ in runs}
    needs_model_name = len(output_paths) == 1 or len(
        {(output_path, split[model][0]) for output_path, model in runs}
    ) > len(output_paths)
    names = _shorten_model_paths({parts for parts, _ in split.values()})
    paths = {}
    for output_path, model in runs:
        parts, step = split[model]
        path = output_path
        if needs_model_name:
            path = path.joinpath(*names[parts])
        if step and step not in output_path.parts:
            path /= step
        paths[output_path, model] = path
    return paths


def _split_model_and_step(model: str) -> tuple[tuple[str, ...], str]:
    """``ckpt/grpo/global_step_9/actor`` gives ``("ckpt", "grpo"), "global_step_9"``."""
    parts = [part for part in re.split(r"[/\\]", model) if part.strip(".")]
    while len(parts) > 1 and _EXPORT_FOLDER.fullmatch(parts[-1]):
        parts.pop()
    if parts and _STEP.fullmatch(parts[-1]):
        return tuple(parts[:-1]), parts[-1]
    return tuple(parts), ""


def _shorten_model_paths(models: Collection[tuple[str, ...]]) -> dict[tuple[str, ...], tuple[str, ...]]:
    """Removes the first folders that a model shares with its neighbours, unless two names would then be equal."""
    names = {}
    for parts in models:
        neighbours = [other for other in models if other[:1] == parts[:1]]
        shared = common_prefix_length(neighbours)
        last = max((index for index, part in enumerate(parts) if not _SEED.fullmatch(part)), default=0)
        names[parts] = parts[min(shared, last) :]
    counts = Counter(names.values())
    return {parts: name if counts[name] == 1 else parts for parts, name in names.items()}

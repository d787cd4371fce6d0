"""Prepares a published dataset: reads, filters and writes it. Nothing is written before everything has been read."""

import hashlib
import logging
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import Any

from minrl.config.hub import is_hub_name, is_in_hub_cache, why_not_on_hub
from minrl.core.errors import ConfigError, first_error_line
from minrl.core.files import parse_user_path
from minrl.core.notes import print_note_once
from minrl.core.rollout import Problem
from minrl.core.values import pluralize
from minrl.trainer.data.cleaning.counts import MAX_LOST_SHARE, CleaningLog, RowCounts
from minrl.trainer.data.cleaning.duplicates import join_messages
from minrl.trainer.data.cleaning.filters import (
    clean_problems,
    describe_frequent_words,
    describe_kept_duplicates,
    drop_heldout_overlap,
    drop_long_prompts,
)
from minrl.trainer.data.cleaning.reference_checker import (
    MAX_TESTED_SHAPES,
    OnProgress,
    ReferenceChecker,
    read_checker_versions,
)
from minrl.trainer.data.column_detection import (
    describe_list_answers,
    describe_removed_requests,
    is_parsed_as_list,
    uses_decimal_commas,
    warn_if_total_row,
)
from minrl.trainer.data.columns import ColumnSettings
from minrl.trainer.data.copies import COPY_RULE
from minrl.trainer.data.files import is_raw_data_file, read_data_file
from minrl.trainer.data.prepare.published_datasets import (
    CUSTOM_DATASET,
    NO_CUSTOM_COLUMNS,
    PUBLISHED_DATASETS,
    CustomColumns,
    DatasetSpec,
    get_dataset_spec,
)
from minrl.trainer.data.prepare.rows import ColumnMapping, UnusableRow, choose_columns, row_to_problem
from minrl.trainer.data.prepare.source_columns import (
    SourceColumns,
    apply_column_settings,
    complete_custom_columns,
    reject_missing_header,
)
from minrl.trainer.data.prepare.sources import DatasetSource, Row, open_dataset_source
from minrl.trainer.data.prepared import (
    DEFAULT_INSTRUCTION,
    MANIFEST_FILE,
    NUMBER,
    PROBLEMS_FILE,
    PreparedProblem,
    dataset_sha256,
    read_manifest,
    read_prepared_dataset,
    write_prepared_dataset,
)
from minrl.trainer.data.reference_checks import check_reference_answers
from minrl.trainer.models.prompts import encode_prompt
from minrl.trainer.models.templated_prompts import is_templated_prompt
from minrl.trainer.rewards.answers.pool import CheckerPool, require_math_verify

log = logging.getLogger(__name__)

OnRow = Callable[[RowCounts], None]  # called after every row


@dataclass(frozen=True)
class PrepareRequest:
    """What to prepare. `exclude` are prepared folders or data files. A limit on tokens needs a tokenizer.

    `allow_loss` is the share of rows that may be lost for reasons other than duplicates, length and `exclude`.
    `test_all` also tests rare references. With `split_if_any`, files that name no split are taken as they are.
    `keep_all` keeps repeats and answers that cannot be read, as a benchmark always does.
    """

    name: str
    source: str
    out: Path
    split: str | None = None
    exclude: Sequence[Path] = ()
    tokenizer: str | None = None
    max_prompt_tokens: int | None = None
    processes: int = 2
    allow_loss: float = MAX_LOST_SHARE
    own: CustomColumns = NO_CUSTOM_COLUMNS
    test_all: bool = False
    split_if_any: bool = False
    keep_all: bool = False


def prepare_dataset(
    request: PrepareRequest, on_row: OnRow = lambda counts: None, on_progress: OnProgress = lambda text: None
) -> dict[str, Any]:
    """Writes the prepared set to `request.out`, and returns its manifest. Raises `ConfigError` for unreadable input."""
    spec = get_dataset_spec(request.name, request.own)
    if (request.tokenizer is None) != (request.max_prompt_tokens is None):
        raise ConfigError("--tokenizer and --max-prompt-tokens go together: tokens are counted with a tokenizer")
    _check_output_folder(request.out)
    require_math_verify()
    heldout_sets = {folder.name: _read_excluded_problems(folder, request.own.settings) for folder in request.exclude}
    if len(heldout_sets) < len(request.exclude):
        raise ConfigError("two folders of --exclude have the same name, under which the manifest would count them")
    source = open_dataset_source(
        request.source, spec, request.split, request.split_if_any, request.own.settings.has_header
    )
    name, columns = find_columns(request.name, spec, source, request.own)
    if name != request.name:
        spec = PUBLISHED_DATASETS[name]
        print_note_once(f"{source.name} is read as {name}, the version of {request.name} in {spec.hub}")
        request = replace(request, name=name)
    report = columns.report(request.own if spec.is_own else None)
    for warning in report.warnings:  # now, because they can explain an error below
        log.warning("warning: %s", warning)
    cleaning_log = CleaningLog()
    with CheckerPool(request.processes) as pool:
        max_shapes = None if request.test_all else MAX_TESTED_SHAPES
        checker = ReferenceChecker(pool, spec.expects, on_progress=on_progress, max_shapes=max_shapes)
        problems = _iter_problems(request, spec, columns, cleaning_log, on_row)
        problems = drop_heldout_overlap(problems, heldout_sets, cleaning_log)
        if request.tokenizer is not None and request.max_prompt_tokens is not None:
            problems = drop_long_prompts(
                problems, _make_token_counter(request.tokenizer), request.max_prompt_tokens, cleaning_log
            )
        if spec.is_sorted:
            problems = iter(sorted(problems, key=lambda row: (_hash_question(row), row.answer, row.source)))
        kept = clean_problems(problems, checker, cleaning_log, spec.keep_all or request.keep_all)
    if spec.is_sorted or len({problem.id for problem in kept}) < len(kept):
        kept = list(_with_hashed_ids(kept))
    for warning in describe_kept_duplicates(kept):
        print_note_once(f"{source.name}: {warning}")
    if kept and spec.is_own:
        warn_if_total_row(Path(source.name), kept[-1].prompt)
        if spec.expects != NUMBER and uses_decimal_commas([problem.answer for problem in kept]):
            print_note_once(
                f"answers in {source.name} such as 1,5 are read as lists: if these are decimal commas, write 1.5"
            )
    if spec.sizes and cleaning_log.counts.read > max(spec.sizes):
        raise ConfigError(
            f"{request.name} is published with {max(spec.sizes):,} rows at most, {source.name} has "
            f"{cleaning_log.counts.read:,}: is it another set? One that has no name here is prepared as "
            f"{CUSTOM_DATASET}"
        )
    if note := describe_frequent_words(kept):
        print_note_once(f"in {source.name}, {note}")
    source = _infer_split_from_size(source, spec, request, cleaning_log.counts.read)
    if spec.is_own and cleaning_log.has_many_unreadable(cleaning_log.counts.read):
        print_note_once(
            f"many answers of {source.name} are not readable: for multiple choice, add --choices. For other texts, "
            "train on the file itself, with task.params.checker=exact or a reward function (task.reward)"
        )
    cleaning_log.check_lost_share(request.allow_loss, source.name)
    manifest = {
        **_build_provenance(request, spec, source, columns.reading),
        **cleaning_log.to_manifest(),
        **_count_sources_and_levels(kept),
    }
    manifest |= {
        "column_settings": request.own.settings.explicit_values,
        "column_summary": report.summary,
        "column_warnings": list(report.warnings),
    }
    if columns.reader is not None and columns.reader.settings.choices is not None:
        manifest["choices"] = columns.reader.settings.choices
    for warning in check_reference_answers(kept, source.name):
        log.warning("warning: %s", warning)
    try:
        write_prepared_dataset(request.out, kept, manifest)
    except OSError as error:
        raise ConfigError(f"--out {request.out} cannot be written: {error.strerror or error}") from error
    return read_manifest(request.out) or {}


def find_columns(
    name: str, spec: DatasetSpec, source: DatasetSource, custom: CustomColumns
) -> tuple[str, SourceColumns]:
    """Returns the name of the dataset and its columns, from the user's settings or else by detection."""
    if spec.is_own:
        custom = complete_custom_columns(source, custom)
    if custom.settings.explicit_values:
        return name, apply_column_settings(source, custom)
    try:
        name, mapping = detect_dataset_version(name, spec, source)
    except ConfigError:
        if spec.is_own:
            reject_missing_header(source, custom)
        raise
    return name, SourceColumns(source, mapping)


def detect_dataset_version(name: str, spec: DatasetSpec, source: DatasetSource) -> tuple[str, ColumnMapping]:
    """Which version of the set `name` the source has, and its columns. Raises `ConfigError` if it has none."""
    other_version = spec.other_version
    if other_version is not None and source.name == PUBLISHED_DATASETS[other_version].hub:
        return detect_dataset_version(other_version, PUBLISHED_DATASETS[other_version], source)
    try:
        return name, choose_columns(name, spec, source.columns, source.name, source.shown)
    except ConfigError:
        if other_version is not None:
            with suppress(ConfigError):  # the error should describe the set that the user has named
                return detect_dataset_version(other_version, PUBLISHED_DATASETS[other_version], source)
        raise


def _read_excluded_problems(path: Path, settings: ColumnSettings) -> list[PreparedProblem]:
    """The problems to exclude. A file is read with the source's settings if they fit it."""
    if settings.explicit_values and is_raw_data_file(path, settings):
        try:
            return read_data_file(path, settings=settings).problems
        except ConfigError as error:
            print_note_once(f"the held-out file {path} is read by the usual column names ({error})")
    return read_data_file(path).problems if is_raw_data_file(path) else read_prepared_dataset(path)


def _infer_split_from_size(
    source: DatasetSource, spec: DatasetSpec, request: PrepareRequest, rows: int
) -> DatasetSource:
    """The source with the split that its size shows, if its files name none. Raises `ConfigError` for a wrong one."""
    split = source.split or spec.find_split_by_size(rows)
    if source.split is None and split is not None and request.split not in (None, split):
        raise ConfigError(
            f"{source.name} has {rows:,} rows, like the {split} split of {request.name}: give its {request.split} split"
        )
    return replace(source, split=split)


def _iter_problems(
    request: PrepareRequest, spec: DatasetSpec, columns: SourceColumns, cleaning_log: CleaningLog, on_row: OnRow
) -> Iterator[PreparedProblem]:
    """The rows as problems. Values of a wrong type raise `ConfigError` in a benchmark, or if too many rows have one."""
    source, mapping = columns.source, columns.reading
    first_error, malformed = "", 0
    unpack_lists = columns.reader is None or columns.reader.has_list_answers()
    reports_lists = unpack_lists and spec.is_own and spec.pattern is None
    unpacked = {}
    with_requests: list[str] = []
    for number, (row_label, row) in enumerate(columns.read_rows()):
        cleaning_log.counts.read += 1
        on_row(cleaning_log.counts)
        try:
            problem = row_to_problem(row, mapping, spec, request.name, number, unpack_lists, with_requests)
        except TypeError as error:
            if not first_error:
                first_error = f"{source.name}, {row_label}: {error} in one of {', '.join(mapping.columns)}"
            malformed += 1
            problem = _make_unusable_row(row, mapping, f"{request.name}-{number}")
        if reports_lists and is_parsed_as_list(answer := row.get(str(mapping.answer))):
            unpacked[row_label] = answer
        if isinstance(problem, UnusableRow):
            cleaning_log.record_row(problem.why, problem.id, problem.answer, row_label)
        else:
            yield problem
    if with_requests:
        removed = describe_removed_requests(with_requests)
        print_note_once(f"{source.name}: {removed}. To keep it, give --question a template")
    if unpacked:
        print_note_once(f"{source.name}: {describe_list_answers(unpacked)}")
    allowed = 0 if spec.keep_all or request.keep_all else request.allow_loss * cleaning_log.counts.read
    if malformed > allowed:
        remedy = ". For lists and nested columns, use --choices, or a template in --question"
        raise ConfigError(first_error + (remedy if spec.is_own else ": is it another set?"))
    if malformed:
        print_note_once(f"left out {pluralize(malformed, 'row')} with a value of a wrong type, such as {first_error}")


def _make_unusable_row(row: Row, mapping: ColumnMapping, id: str) -> UnusableRow:
    has_question = all(isinstance(row[column], str) for column in mapping.question)
    answer = ascii(row.get(mapping.answer or mapping.solution or ""))
    return UnusableRow("unparsable_gold" if has_question else "no_question", id, answer)


def _make_token_counter(name: str) -> Callable[[PreparedProblem], int]:
    """Counts a question's tokens as the task `math` asks it by default: with its instruction, in the chat template."""
    if not parse_user_path(name, "--tokenizer").is_dir() and not is_in_hub_cache(name, "tokenizer_config.json"):
        reason = why_not_on_hub("models", name) if is_hub_name(name) else "this cannot be the name of one"
        if reason is not None:
            raise ConfigError(f"--tokenizer {name} is neither a folder nor a model of the hub ({reason})")
    # Imported here because it brings torch, which a dataset without a length limit does not need.
    from minrl.trainer.models.build import load_tokenizer

    try:
        tokenizer = load_tokenizer(name)
    except (OSError, ValueError) as error:
        raise ConfigError(f"--tokenizer {name}: {first_error_line(error)}") from error

    def count_tokens(row: PreparedProblem) -> int:
        problem = Problem(row.id, row.prompt + DEFAULT_INSTRUCTION, "", "", "", row.system, turns=row.turns)
        if len(problem.messages) == 1 and is_templated_prompt(row.prompt):
            problem = replace(problem, prompt=row.prompt, chat=False)
        return len(encode_prompt(tokenizer, problem))

    return count_tokens


def _with_hashed_ids(problems: Sequence[PreparedProblem]) -> Iterator[PreparedProblem]:
    """Names each problem by its question. The repeats in a benchmark also get a number."""
    copies = Counter[str]()
    for problem in problems:
        id = _hash_question(problem)
        copies[id] += 1
        yield replace(problem, id=id if copies[id] == 1 else f"{id}-{copies[id]}")


def _hash_question(problem: PreparedProblem) -> str:
    return hashlib.sha256(join_messages(problem).encode()).hexdigest()[:16]


def _build_provenance(
    request: PrepareRequest, spec: DatasetSpec, source: DatasetSource, mapping: ColumnMapping
) -> dict[str, Any]:
    return {
        "set": request.name,
        "source": source.name,
        "source_sha256": source.hash_files(),
        "split": source.split,
        "columns": asdict(mapping),
        "answer_pattern": spec.pattern,
        "expects": spec.expects,
        "tokenizer": request.tokenizer,
        "max_prompt_tokens": request.max_prompt_tokens,
        "excluded": {folder.name: dataset_sha256(folder) for folder in request.exclude},
        "copy_rule": COPY_RULE,
        "judge": read_checker_versions(),
    }


def _count_sources_and_levels(problems: Sequence[PreparedProblem]) -> dict[str, Mapping[str, int]]:
    return {
        "sources": dict(Counter(problem.source for problem in problems).most_common()),
        "difficulties": dict(Counter(problem.difficulty for problem in problems).most_common()),
    }


def _check_output_folder(out: Path) -> None:
    """Raises `ConfigError` if `out` holds anything but an earlier preparation, which is replaced."""
    if out.exists() and not out.is_dir():
        raise ConfigError(f"--out {out} is a file: give a folder")
    if out.is_dir() and {file.name for file in out.iterdir()} - {PROBLEMS_FILE, MANIFEST_FILE}:
        raise ConfigError(f"--out {out} holds other files: give a folder that is new, empty, or an earlier preparation")

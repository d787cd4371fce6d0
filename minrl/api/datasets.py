"""`minrl data prepare`: prepares one dataset, or all those of a sweep."""

from collections.abc import Sequence
from pathlib import Path

from minrl.core.errors import ConfigError
from minrl.core.files import parse_user_path
from minrl.core.terminal import open_console
from minrl.sweeps.file.spec import find_sweep_file, list_built_in_sweeps, load_spec
from minrl.sweeps.planning.data import DataOptions, prepare_sweep_datasets
from minrl.trainer.data.cleaning.counts import MAX_LOST_SHARE
from minrl.trainer.data.prepare.display import prepare_with_progress
from minrl.trainer.data.prepare.prepare import PrepareRequest
from minrl.trainer.data.prepare.published_datasets import NO_CUSTOM_COLUMNS, CustomColumns, get_dataset_spec


def prepare_named_data(
    name: str,
    options: DataOptions,
    out: Path | None,
    split: str | None,
    exclude: Sequence[Path],
    custom_columns: CustomColumns,
) -> None:
    """`name` is a sweep or one set. Only one set takes the last four arguments: a sweep's task states these."""
    if name.endswith((".yaml", ".yml")) or name in list_built_in_sweeps():
        if out or split or exclude or custom_columns != NO_CUSTOM_COLUMNS:
            raise ConfigError(
                f"the task of {name} states its folders, splits and exclusions: leave out --out, --split, --exclude "
                "and the options for columns, or prepare one set by its name"
            )
        prepare_sweep_datasets(load_spec(find_sweep_file(name)), options, open_console())
        return
    dataset = get_dataset_spec(name, custom_columns)
    if not options.sources or out is None:
        raise ConfigError(f"one set needs --source and --out, as in --source {dataset.hub} --out data/{name}")
    request = PrepareRequest(
        name=name,
        source=options.sources[-1],
        out=parse_user_path(out, "--out"),
        split=split,
        exclude=[parse_user_path(folder, "--exclude") for folder in exclude],
        tokenizer=options.tokenizer,
        max_prompt_tokens=options.max_prompt_tokens,
        processes=options.processes,
        allow_loss=MAX_LOST_SHARE if options.allow_loss is None else options.allow_loss,
        own=custom_columns,
        test_all=options.test_all,
    )
    prepare_with_progress(request, open_console())

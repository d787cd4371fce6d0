"""Prepares a set, and shows its progress and its result."""

import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from rich.console import Console

from minrl.core.terminal import escape_unprintable
from minrl.core.text_table import TextTable
from minrl.trainer.data.cleaning.counts import DOUBTFUL_LABEL, RowCounts, count_dropped_by_reason, describe_example_row
from minrl.trainer.data.cleaning.filters import is_placeholder
from minrl.trainer.data.cleaning.reference_checker import OnProgress
from minrl.trainer.data.prepare.prepare import PrepareRequest, prepare_dataset
from minrl.trainer.data.prepare.published_datasets import PUBLISHED_DATASETS

LINE_EVERY_S = 10.0  # between two lines in a log
REPORT_EVERY_ROWS = 100  # rows between two reports of progress
MAX_PRINTED_ANSWERS = 5  # unreadable answers to print; the manifest has more


def prepare_with_progress(request: PrepareRequest, console: Console) -> dict[str, Any]:
    """Prepares a dataset, prints its progress and a summary, and returns its manifest."""
    with _open_progress_reporter(console) as report:

        def on_row(counts: RowCounts) -> None:
            if counts.read % REPORT_EVERY_ROWS == 0:
                report(f"{counts.read:,} rows read, {counts.no_answer:,} without an answer")

        manifest = prepare_dataset(request, on_row, report)
    _print_summary(console, manifest, request.out)
    return manifest


def describe_split(manifest: Mapping[str, Any]) -> str:
    split = manifest.get("split")
    return "the files name no split" if split is None else f"split {split}"


def _print_summary(console: Console, manifest: Mapping[str, Any], out: Path) -> None:
    counts = RowCounts(**manifest["counts"])
    rows = {"read": counts.read, **count_dropped_by_reason(counts), "kept": counts.kept}
    if counts.doubtful:
        rows[DOUBTFUL_LABEL] = counts.doubtful
    if counts.untested:
        rows["readable, other notations not tested"] = counts.untested
    lines = [(reason, f"{number:,}") for reason, number in rows.items()]
    console.print(f"{manifest['set']} from {manifest['source']}: {describe_split(manifest)}", soft_wrap=True)
    console.out(escape_unprintable(f"columns: {manifest['column_summary']}"), highlight=False)
    console.print(TextTable(["", ""], lines, "lr", framed=True))
    unreadable = dict.fromkeys(map(describe_example_row, manifest["rows"].get("unparsable_gold", [])))
    for text in list(unreadable)[:MAX_PRINTED_ANSWERS]:
        print(f"left out, answer not readable: {text}")
    placeholders = {row["answer"] for row in manifest["rows"].get("no_answer", []) if is_placeholder(row["answer"])}
    if placeholders:
        print(f"left out, because these words stand for a missing answer: {', '.join(map(repr, sorted(placeholders)))}")
    if counts.untested:
        print("--test-all also tests other notations of rare answers, which takes several times as long")
    spec = PUBLISHED_DATASETS.get(manifest["set"])
    if spec is not None and spec.sizes and counts.read not in spec.sizes:
        sizes = " or ".join(f"{size:,}" for size in spec.sizes)
        print(f"{manifest['set']} is published with {sizes} rows, this source has {counts.read:,}: is it incomplete?")
    print(out)


@contextmanager
def _open_progress_reporter(console: Console) -> Iterator[OnProgress]:
    """A function that reports progress. On a terminal it updates a line, and in a log it sometimes prints one."""
    if console.is_terminal:
        with console.status("reading") as status:
            yield status.update
        return
    printed_at = time.monotonic()

    def print_throttled(text: str) -> None:
        nonlocal printed_at
        if time.monotonic() - printed_at >= LINE_EVERY_S:
            printed_at = time.monotonic()
            print(text, flush=True)

    yield print_throttled

"""`minrl data prepare`: published data sets as problems to train and evaluate on."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from minrl.cli.options import command_group
from minrl.core.text_table import TextTable

if TYPE_CHECKING:
    from rich.console import Console

    from minrl.trainer.prepare.counts import Counts

LINE_EVERY = 50_000  # rows between two lines in a log
SHOW_EVERY = 100  # rows between two updates on a terminal
MOST_NAMED = 5  # unreadable answers to print; the manifest has more

data_app = command_group()


@data_app.callback()
def data() -> None:
    """Maths data sets for the task [bold]math[/].

    [bold]minrl data prepare math500 --source HuggingFaceH4/MATH-500 --out data/math500[/]
    [bold]minrl train task=math task.params.train=data/math task.params.eval.math500=data/math500 ...[/]
    """


@data_app.command("prepare")
def prepare_command(
    name: Annotated[
        str,
        typer.Argument(
            help="gsm8k, svamp, mawps, asdiv, aime24, amc23, college_math, numina_math, math, math500, minerva_math, "
            "olympiad_bench, or own for any other.",
            show_default=False,
        ),
    ],
    source: Annotated[
        str,
        typer.Option(
            help="A table (CSV, Excel, JSON, Parquet, ...), a folder of them, or a name on the Hugging Face Hub.",
            show_default=False,
        ),
    ],
    out: Annotated[Path, typer.Option(help="Folder to write.", show_default=False)],
    split: Annotated[
        str | None, typer.Option(help="train, test, ...; default: the usual one of the set.", show_default=False)
    ] = None,
    exclude: Annotated[
        list[Path] | None,
        typer.Option(help="Leave out the questions of this prepared set; repeatable.", show_default=False),
    ] = None,
    tokenizer: Annotated[
        str | None, typer.Option(help="Model whose tokenizer counts the tokens of prompts.", show_default=False)
    ] = None,
    max_prompt_tokens: Annotated[
        int | None,
        typer.Option(min=1, help="Leave out longer prompts, counted with the chat template.", show_default=False),
    ] = None,
    allow_loss: Annotated[
        float,
        typer.Option(min=0, max=1, help="Largest share of rows without a usable answer."),
    ] = 0.1,
    question_column: Annotated[
        list[str] | None,
        typer.Option(help="own: column of the question; repeat it to join several.", show_default=False),
    ] = None,
    answer_column: Annotated[
        str | None, typer.Option(help="own: column of the reference answer.", show_default=False)
    ] = None,
    answer_pattern: Annotated[
        str | None,
        typer.Option(
            help="own: regular expression that finds the answer in its column; the last match counts.",
            show_default=False,
        ),
    ] = None,
    expects: Annotated[
        str | None,
        typer.Option(help="own: number or expression; default: expression.", show_default=False),
    ] = None,
    processes: Annotated[int, typer.Option(min=1, help="Processes that check reference answers.")] = 2,
) -> None:
    """Turn a data set into problems with checkable answers.

    [bold]minrl data prepare math500 --source HuggingFaceH4/MATH-500 --out data/math500[/]
    [bold]minrl data prepare numina_math --source AI-MO/NuminaMath-CoT --out data/numina_math
        --exclude data/math500 --tokenizer Qwen/Qwen2.5-Math-1.5B --max-prompt-tokens 1024[/]
    [bold]minrl data prepare own --source mine.jsonl --out data/mine --question-column body
        --answer-column target --answer-pattern '####\\s*(.+)' --expects number[/]

    Leaves out rows without a question or a checkable answer, repeated questions,
    questions with two answers, questions of the --exclude sets, and prompts that
    are too long. manifest.json counts them. Prepare held-out sets first.
    """
    from minrl.core.files import local_path
    from minrl.core.terminal import open_console
    from minrl.trainer.prepare.prepare import Request, prepare
    from minrl.trainer.prepare.sets import OwnColumns

    console = open_console()
    own = OwnColumns(tuple(question_column or ()), answer_column, answer_pattern, expects)
    out = local_path(out, "--out")
    held_out = [local_path(folder, "--exclude") for folder in exclude or []]
    request = Request(name, source, out, split, held_out, tokenizer, max_prompt_tokens, processes, allow_loss, own)
    with _shown_reading(console) as on_row:
        manifest = prepare(request, on_row)
    _show(console, manifest, out)


def _show(console: Console, manifest: dict[str, object], out: Path) -> None:

    from minrl.trainer.prepare.counts import DOUBTFUL, Counts, reasons, shown
    from minrl.trainer.prepare.sets import DATA_SETS

    raw = manifest["counts"]
    assert isinstance(raw, dict)
    counts = Counts(**raw)
    rows = {"read": counts.read, **reasons(counts), "kept": counts.kept}
    if counts.doubtful:
        rows[DOUBTFUL] = counts.doubtful
    lines = [(reason, f"{number:,}") for reason, number in rows.items()]
    console.print(TextTable(["", ""], lines, "lr", f"{manifest['set']} from {manifest['source']}", framed=True))
    named = manifest["rows"]
    assert isinstance(named, dict)
    for row in named.get("unparsable_gold", [])[:MOST_NAMED]:
        print(f"left out, answer not readable: {shown(row)}")
    described = DATA_SETS.get(str(manifest["set"]))
    if described is not None and described.sizes and counts.read not in described.sizes:
        sizes = " or ".join(f"{size:,}" for size in described.sizes)
        print(f"{manifest['set']} is published with {sizes} rows, this source has {counts.read:,}: is it incomplete?")
    print(out)


@contextmanager
def _shown_reading(console: Console) -> Iterator[Callable[[Counts], None]]:
    """A function to call after each row. On a terminal it updates a line, and in a log it sometimes prints one."""
    if not console.is_terminal:

        def tell(counts: Counts) -> None:
            if counts.read % LINE_EVERY == 0:
                print(f"{counts.read:,} rows read", flush=True)

        yield tell
        return
    with console.status("reading") as status:

        def show(counts: Counts) -> None:
            if counts.read % SHOW_EVERY == 0:
                status.update(f"{counts.read:,} rows read, {counts.no_answer:,} without an answer")

        yield show

"""The command `minrl data prepare`, which converts datasets to problems for training and evaluation."""

from pathlib import Path
from typing import Annotated

import typer

from minrl.cli.help import PlainHelpCommand, make_typer_app

data_app = make_typer_app()


@data_app.callback()
def data() -> None:
    """Maths datasets for the task [bold]math[/].

    [bold]minrl data prepare math500 --source HuggingFaceH4/MATH-500 --out data/math500[/]
    [bold]minrl data prepare gsm8k --split test --source openai/gsm8k --out data/gsm8k_test[/]
    """


@data_app.command("prepare", cls=PlainHelpCommand)
def prepare_command(
    name: Annotated[
        str,
        typer.Argument(
            help="A sweep file, for all of its sets. Or one set: gsm8k, svamp, mawps, asdiv, aime24, amc23, "
            "college_math, numina_math, numina_authors, math, math500, minerva_math, olympiad_bench, or own for any "
            "other."
        ),
    ],
    source: Annotated[
        list[str] | None,
        typer.Option(
            help="A table (CSV, Excel, JSON, Parquet, ...), a folder of them, or a name on the Hugging Face Hub. "
            "For a sweep file: a folder with local copies, or SET=PATH; repeatable."
        ),
    ] = None,
    out: Annotated[Path | None, typer.Option(help="Folder to write, for one set.")] = None,
    split: Annotated[str | None, typer.Option(help="train, test, ...; default: the usual one of the set.")] = None,
    exclude: Annotated[
        list[Path] | None,
        typer.Option(help="Leave out the questions of this prepared set; repeatable."),
    ] = None,
    tokenizer: Annotated[str | None, typer.Option(help="Model whose tokenizer counts the tokens of prompts.")] = None,
    max_prompt_tokens: Annotated[
        int | None,
        typer.Option(min=1, help="Leave out longer prompts, counted with the chat template."),
    ] = None,
    allow_loss: Annotated[
        float | None,
        typer.Option(min=0, max=1, help="Largest share of rows without a usable answer; default: 0.1, or the task's."),
    ] = None,
    question: Annotated[str | None, typer.Option(help="own: column of the question, or a Jinja template.")] = None,
    question_file: Annotated[Path | None, typer.Option(help="own: file with the template of the question.")] = None,
    answer: Annotated[str | None, typer.Option(help="own: column of the reference answer, or a template.")] = None,
    choices: Annotated[
        str | None,
        typer.Option(help="own: column of the choices, a list of columns, or a template."),
    ] = None,
    answer_format: Annotated[
        str | None, typer.Option(help="own, with --choices: letter, text, index0 or index1.")
    ] = None,
    question_column: Annotated[
        list[str] | None,
        typer.Option(help="own: column of the question; repeat it to join several."),
    ] = None,
    answer_column: Annotated[str | None, typer.Option(help="own: column of the reference answer.")] = None,
    answer_pattern: Annotated[
        str | None,
        typer.Option(help="own: regular expression that finds the answer in its column; the last match counts."),
    ] = None,
    expects: Annotated[
        str | None,
        typer.Option(help="own: number or expression; default: expression."),
    ] = None,
    processes: Annotated[int, typer.Option(min=1, help="Processes that check reference answers.")] = 2,
    test_all: Annotated[bool, typer.Option("--test-all", help="Test every reference answer, however slow.")] = False,
    replace: Annotated[
        bool,
        typer.Option("--replace", help="For a sweep file: prepare sets again if their task or source has changed."),
    ] = False,
) -> None:
    """Turn a dataset into problems with checkable answers.

    [bold]minrl data prepare paper_small[/]                    all sets of a sweep, from the Hub
    [bold]minrl data prepare paper_small --source copies/[/]   the same from local copies
    [bold]minrl data prepare math500 --source HuggingFaceH4/MATH-500 --out data/math500[/]
    [bold]minrl data prepare numina_math --source AI-MO/NuminaMath-CoT --out data/numina_math \\
        --exclude data/math500 --tokenizer Qwen/Qwen2.5-Math-1.5B --max-prompt-tokens 1024[/]
    [bold]minrl data prepare own --source mine.jsonl --out data/mine --question-column body \\
        --answer-column target --answer-pattern '####\\s*(.+)' --expects number[/]

    Leaves out rows without a question or a checkable answer, repeated questions,
    questions with two answers, questions of the --exclude sets, and prompts that
    are too long. manifest.json counts them. Prepare benchmarks first.
    """
    from minrl.api.datasets import prepare_named_data
    from minrl.sweeps.planning.data import DataOptions
    from minrl.trainer.data.columns import parse_column_options
    from minrl.trainer.data.prepare.published_datasets import CustomColumns

    settings = parse_column_options(question, answer, choices, answer_format).with_question_file(question_file)
    custom_columns = CustomColumns(tuple(question_column or ()), answer_column, answer_pattern, expects, settings)
    options = DataOptions(source or (), replace, processes, test_all, allow_loss, tokenizer, max_prompt_tokens)
    prepare_named_data(name, options, out, split, exclude or (), custom_columns)

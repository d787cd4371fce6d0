"""`minrl model`: downloads a model before it is needed, and merges a LoRA adapter."""

from pathlib import Path
from typing import Annotated

import typer

from minrl.cli.help import PlainHelpCommand, make_typer_app
from minrl.cli.options import RunsDir

model_app = make_typer_app()


@model_app.callback()
def model() -> None:
    """Download models before you train, and merge LoRA adapters afterwards.

    [bold]minrl model fetch smollm2_135m[/]
    [bold]minrl train scale=smollm2_135m algorithm=grpo[/]
    """


@model_app.command("fetch", cls=PlainHelpCommand)
def fetch_command(
    name: Annotated[str, typer.Argument(help="Name of the model: smollm2_135m.")],
    runs_dir: RunsDir = Path("runs"),
) -> None:
    """Download a small model from the Hugging Face Hub.

    [bold]minrl model fetch smollm2_135m[/]    SmolLM2-135M-Instruct, 270 MB

    Trials download their model when they start. Use this command first if they
    run without a network. The model is stored in the cache of the Hub (HF_HOME),
    with a link in <runs>/models/<name>.
    """
    from minrl.trainer.models.pretrained import fetch_model

    print(fetch_model(name, runs_dir))


@model_app.command("merge", cls=PlainHelpCommand)
def merge_command(
    folder: Annotated[Path, typer.Argument(help="A LoRA trial, or its policy/.")],
    base: Annotated[str | None, typer.Option(help="Folder or name of the base model, if it has moved.")] = None,
) -> None:
    """Merge the adapter of a LoRA trial into its base model.

    [bold]minrl model merge runs/single/grpo-seed0-1a2b3c4d[/]

    With model.lora_merge=false, run this before you use a policy in model.path or
    model.others, or upload it. Evaluations need no merge. The model is written to
    policy/, in the precision of its training. The adapter stays in policy/adapter.
    If you name a trial, its averaged policy is merged too.
    """
    from minrl.api.merging import merge_adapters

    merge_adapters(folder, base)

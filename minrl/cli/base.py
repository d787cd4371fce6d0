"""The command `minrl base`."""

from pathlib import Path

from minrl.cli.options import Overrides, RunsDir


def base_command(overrides: Overrides = None, runs_dir: RunsDir = Path("runs")) -> None:
    """Train the base model if needed, and show its accuracy.

    [bold]minrl base[/]                      the model that trials start from
    [bold]minrl base model.base_seed=1[/]    one with other data and weights
    [bold]minrl base model=tiny_llama[/]     a Llama of the same size
    [bold]minrl base scale=smollm2_135m task=word_problems model.sft.steps=20[/]    a fine-tuned model

    Prints the tables of `minrl evaluate`: accuracy by difficulty over 4 samples for
    each problem, and how many groups are all wrong, mixed or all right. Methods such
    as GRPO learn from mixed groups only. Sweeps train the base models that they need.
    """
    from minrl.api.base_models import train_and_evaluate_base_model

    print(train_and_evaluate_base_model(overrides or [], runs_dir))

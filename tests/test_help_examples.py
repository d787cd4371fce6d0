"""Every example in `--help` runs. The examples come from the commands, so a new one is tested without a change here.

All examples are parsed. Those that need no other machine then run in a folder with small forms of the files that they
name. Sweeps are dry runs, and models are small.
"""

import json
import os
import re
import shlex
import shutil
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

import pytest
import yaml

from minrl.cli import main
from minrl.config.compose import compose
from tests.in_process import run_minrl
from tests.small_model import write_copies, write_model, write_rows
from tests.sweeps.conftest import SECOND_LONG, command_environment
from tests.sweeps.without_ray import train_here

ROOT = Path(__file__).parents[1]
LOGS = ROOT / "tests" / "analysis" / "imports" / "data"
TRIAL = "runs/single/grpo-seed0-1a2b3c4d"
SMALL = [*SECOND_LONG, "trainer.steps=2", "task.params.heldout_problems=8"]
SMALL_BASE = [setting for setting in SMALL if setting.startswith(("model.", "task."))]
ADDED_ARGUMENTS = {"sweep": ["--dry-run"], "tune": ["--dry-run"], "train": [*SMALL, "--offline"], "base": SMALL_BASE}
# These need a server, a download, a running sweep or other processes. The tests of their commands run them.
ONLY_PARSED = re.compile(
    r"://|wandb:|/shared/|smollm2_135m|--rehearse|--slurm -- |prepare paper_small$"
    r"|^minrl (?:ui|audit|reevaluate|stop)\b"
)
# These read trained trials or large archives, or draw figures. All others run in the fast tests.
SLOW_COMMANDS = "report dashboard figures explain claims literature export status logs note doctor sync evaluate"
SLOW = re.compile(rf"^minrl (?:{'|'.join(SLOW_COMMANDS.split())}|model merge|compare my_ablation)\b|prepare paper_")

CLAIMS = """
relevant: {steady_score: {difference: 0.01, because: one of a hundred problems}}
claims:
  - statement: RAFT++ ends higher than GRPO.
    tests: [{endpoint: steady_score, of: raftpp, against: grpo, test: superiority, direction: greater}]
"""


def list_help_texts(command: Any) -> Iterator[str]:
    yield from (command.help or "", command.epilog or "")
    yield from (parameter.help or "" for parameter in command.params)
    for subcommand in getattr(command, "commands", {}).values():
        yield from list_help_texts(subcommand)


def list_examples() -> list[str]:
    texts = [text for name in main.COMMANDS for text in list_help_texts(main._import_command(name))]
    found = re.findall(r"\[bold\](minrl .*?)\[/\]", "\n".join([main._EPILOG, main._SKINNY_EPILOG, *texts]), re.DOTALL)
    return list(dict.fromkeys(found))


def split_as_a_shell(example: str) -> list[str]:
    """The arguments. A shell would end the command at a line break without a backslash."""
    [line] = example.replace("\\\n", " ").splitlines()
    return shlex.split(line)[1:]


EXAMPLES = list_examples()
RUNNABLE = [example for example in EXAMPLES if not ONLY_PARSED.search(example)]


def test_every_command_has_an_example() -> None:
    assert {example.split()[1] for example in EXAMPLES} == set(main.COMMANDS)


@pytest.mark.parametrize("example", EXAMPLES)
def test_an_example_has_valid_options(example: str) -> None:
    name, *arguments = split_as_a_shell(example)
    command = main._import_command(name)
    if subcommands := getattr(command, "commands", None):
        command = subcommands[arguments.pop(0)]
    with command.make_context(name, arguments) as context:
        settings = context.params.get("overrides") or ()
    if name == "reevaluate":  # it takes a benchmark, too
        settings = [setting for setting in settings if "=" in setting]
    compose(settings)


def write_user_files(folder: Path) -> None:
    variants = {label: ["algorithm=grpo", f"rollout.n={size}"] for size, label in enumerate("abcd", 5)}
    variants |= {"grpo": ["algorithm=grpo"], "no_std": ["algorithm=grpo", "algorithm.normalize=none"]}
    variants |= {"raftpp": ["algorithm=raftpp"], "fast": ["algorithm=grpo", "rollout.n=2"]}
    sweep = {"name": "my_ablation", "overrides": SMALL, "variants": variants, "seeds": [0]}
    (folder / "my_ablation.yaml").write_text(yaml.safe_dump(sweep))
    (folder / "my.yaml").write_text(yaml.safe_dump(sweep | {"name": "my"}))
    (folder / "mine.yaml").write_text(CLAIMS)
    questions = [{"question": f"What is {number} + 1?", "answer": str(number + 1)} for number in range(200)]
    (folder / "mine.json").write_text(json.dumps(questions))
    write_rows(folder / "mine.jsonl", [{"body": f"Add {n} and 1.", "target": f"#### {n + 1}"} for n in range(8)])

    shutil.copytree(ROOT / "examples" / "logs" / "outputs", folder / "results")
    shutil.copytree(folder / "results", folder / "FOLDER")
    shutil.copytree(LOGS / "trl", folder / "outputs")
    shutil.copytree(LOGS / "wandb", folder / "wandb")
    shutil.copy(LOGS / "long.csv", folder)
    for seed in range(3):
        shutil.copy(folder / "results" / f"reinforce-s{seed}.jsonl", folder / "results" / f"old-s{seed}.jsonl")
    scores = "".join(f"{arm},{seed},0.5{seed}{len(arm)}\n" for arm in ("grpo", "raftpp") for seed in range(3))
    (folder / "scores.csv").write_text(f"arm,seed,accuracy\n{scores}")
    for name, level in (("old", 5), ("new", 7)):
        (folder / name).mkdir()
        scores = "".join(f"grpo,{seed},0.{level}0{seed * level % 4}\n" for seed in range(5))
        (folder / name / "scores.csv").write_text(f"variant,seed,accuracy\n{scores}")


def write_hub_copies(folder: Path) -> None:
    """A folder with the name of a repository takes the place of that repository."""
    copies = write_copies(folder / "copies")
    shutil.copytree(copies / "MATH-500", folder / "HuggingFaceH4" / "MATH-500")
    shutil.copytree(copies / "NuminaMath-CoT", folder / "AI-MO" / "NuminaMath-CoT")
    rows = [{"question": f"Add {n} and 1.", "answer": f"#### {n + 1}"} for n in range(4)]
    write_rows(folder / "openai" / "gsm8k" / "test.jsonl", rows)
    for name in ("MODEL", "out/checkpoint-200", "Qwen/Qwen2.5-Math-1.5B"):
        write_model(folder / name, positions=4096)


def run_successfully(arguments: Sequence[str], folder: Path) -> None:
    done = run_minrl(arguments, folder, command_environment(folder))
    only_checks = arguments[0] == "doctor" and "--fix" not in arguments
    has_found_problems = only_checks and done.returncode == 1  # the trials are not in MLflow
    assert done.returncode == 0 or has_found_problems, done.stdout + done.stderr


def run_example(example: str, original: Path, tmp_path: Path) -> None:
    folder = shutil.copytree(original, tmp_path / "user", symlinks=True)
    arguments = split_as_a_shell(example)
    if "data/math500" in arguments and not example.endswith("--out data/math500"):
        prepare_heldout_sets(folder)
    run_successfully([*arguments, *ADDED_ARGUMENTS.get(arguments[0], [])], folder)


def prepare_heldout_sets(folder: Path) -> None:
    for example in EXAMPLES:
        if example.endswith(("--out data/math500", "--out data/gsm8k_test")):
            run_successfully(split_as_a_shell(example), folder)


@pytest.fixture(autouse=True)
def without_the_hub(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("huggingface_hub.constants.HF_HUB_OFFLINE", True)


@pytest.fixture(scope="module")
def user_folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("user")
    write_user_files(folder)
    write_hub_copies(folder)
    run_successfully(["compare", "old/", "--save-baseline", "main.json"], folder)
    return folder


@pytest.fixture(scope="module")
def trained_folder(user_folder: Path, tmp_path_factory: pytest.TempPathFactory, initialised_database: Path) -> Path:
    folder = shutil.copytree(user_folder, tmp_path_factory.mktemp("trained") / "user")
    with pytest.MonkeyPatch.context() as patch:
        train_here(patch)
        run_successfully(["sweep", "my_ablation.yaml", "--offline"], folder)
        run_successfully(["sweep", "demo", *SMALL, "--seeds", "0,2", "--offline"], folder)
    lora = ["model.lora_rank=2", "model.lora_merge=false"]
    run_successfully(["train", "algorithm=grpo", *lora, *SMALL, "--offline"], folder)
    [trial] = (folder / "runs" / "single").glob("grpo-seed0-*")
    trial.rename(folder / TRIAL)
    os.symlink(TRIAL, folder / "TRIAL")
    shutil.copy(initialised_database, folder / "runs" / "mlflow.db")
    return folder


@pytest.mark.usefixtures("checked_here")
@pytest.mark.parametrize("example", [example for example in RUNNABLE if not SLOW.search(example)])
@pytest.mark.release
def test_an_example_runs(example: str, user_folder: Path, tmp_path: Path) -> None:
    run_example(example, user_folder, tmp_path)


@pytest.mark.long
@pytest.mark.release
@pytest.mark.parametrize("example", [example for example in RUNNABLE if SLOW.search(example)])
def test_an_example_on_results_runs(
    example: str, trained_folder: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("minrl.api.dashboard.serve_with_token", lambda *_: None)  # it would serve until Ctrl-C
    run_example(example, trained_folder, tmp_path)

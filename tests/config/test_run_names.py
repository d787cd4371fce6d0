"""What a run is of, said from its settings as the trainer flattens them and as MLflow gives them back."""

import pytest

from minrl.config.compose import compose, flatten_config
from minrl.config.run_names import (
    RunDescription,
    build_run_description,
    format_run_descriptions,
    short_model_name,
)
from minrl.records.tracking.contents import format_mlflow_param
from minrl.trainer.trial.forecast.shapes import read_decoder_shape

OWN = ["model.path=Qwen/Qwen2.5-Math-1.5B", "task=own", "task.name=parity:Parity"]
LISTED = ["task=own", "task.name=math", "task.params.train=x", "task.params.eval=[data/gsm8k, svamp]"]

GYM = ["scale=tiny", "task=reasoning_gym"]
MIXED = [*GYM, "task.params.mix={leg_counting: {weight: 2}, gcd: {weight: 1, config: {max_value: 9}}}"]


def of(*overrides: str) -> RunDescription:
    return build_run_description(flatten_config(compose(list(overrides))))


def test_description_has_toy_shape_and_problem_count() -> None:
    assert of("scale=tiny") == RunDescription("toy Qwen2, 0.2 M parameters", "arithmetic", 96)
    assert str(of("scale=small")) == "toy Qwen2, 34 M parameters; arithmetic, 512 held-out problems"
    assert of("model=tiny_llama").model == "toy Llama, 0.2 M parameters"


@pytest.mark.parametrize(
    "overrides",
    [
        ["model.hidden_size=512", "model.num_layers=8", "model.num_heads=8", "model.intermediate_size=2048"],
        ["model=tiny_llama", "model.hidden_size=128", "model.num_kv_heads=2", "model.tie_embeddings=false"],
        ["model.hidden_size=16", "model.num_heads=2", "model.intermediate_size=32"],
    ],
)
def test_a_toys_parameters_are_those_of_the_forecast(overrides: list[str]) -> None:
    count = read_decoder_shape(compose(overrides).model).parameters
    size, unit = (1e6, "M") if count >= 1e5 else (1e3, "k")
    assert f", {count / size:.2g} {unit} parameters" in str(of(*overrides).model)


def test_description_has_pretrained_name_and_custom_task_class() -> None:
    assert str(of(*OWN)) == "Qwen2.5-Math-1.5B; parity:Parity"
    assert (
        str(build_run_description(flatten_config(compose(OWN)), 40))
        == "Qwen2.5-Math-1.5B; parity:Parity, 40 held-out problems"
    )


def test_mathematics_comes_with_the_names_of_its_sets() -> None:
    sets = ["task.params.eval.minerva_math=data/minerva", "task.params.eval.math500=data/math500"]
    assert of("task=math", "task.params.train=x", *sets).task == "math (math500, minerva_math)"
    assert of(*LISTED).task == "math (gsm8k, svamp)"


def test_an_environment_comes_with_its_name() -> None:
    environment = "task.params.environment=reverse-text"
    assert of("task=verifiers", environment, "model.path=M/N").task == "verifiers (reverse-text)"
    assert of("task=verifiers", "model.path=M/N").task == "verifiers"


def test_reasoning_gym_comes_with_the_names_of_its_data_sets() -> None:
    assert of(*GYM, "task.params.dataset=chain_sum") == RunDescription(
        "toy Qwen2, 0.2 M parameters", "reasoning-gym (chain_sum)", 96
    )
    assert of(*MIXED, "task.params.heldout_problems=50").heldout == 50
    assert of(*MIXED).task == "reasoning-gym (gcd, leg_counting)"


def test_mlflow_params_give_the_same_description() -> None:
    for overrides in (["scale=tiny"], OWN, LISTED, MIXED):
        flat = flatten_config(compose(overrides))
        assert build_run_description(
            {key: format_mlflow_param(value) for key, value in flat.items()}
        ) == build_run_description(flat)


def test_what_is_not_known_is_left_out() -> None:
    assert str(build_run_description({"rollout.n": 4})) == ""
    assert str(build_run_description({"model.path": None, "task.name": "arithmetic"})) == "arithmetic"
    assert of("evaluation.problems=254").heldout is None  # of 256, shared out over five levels: 254 or a few less
    assert of("evaluation.problems=251").heldout == 251
    assert str(build_run_description({}, heldout=1)) == "1 held-out problem"


def test_different_runs_share_one_description() -> None:
    kinds = [RunDescription("b", "math", 10), RunDescription("a", "math", 20), RunDescription("b", "math", None)]
    assert format_run_descriptions(kinds) == "a and b; math, 10 or 20 held-out problems"
    assert format_run_descriptions([]) == ""


@pytest.mark.parametrize(
    ("path", "name"),
    [
        ("meta-llama/Llama-3.2-3B-Instruct", "Llama-3.2-3B-Instruct"),
        ("/models/qwen/", "qwen"),
        ("runs/single/grpo-seed0-1a2b/policy", "grpo-seed0-1a2b/policy"),
        ("/h/hub/models--Qwen--Qwen2.5-0.5B/snapshots/0a1b", "Qwen2.5-0.5B"),
    ],
)
def test_model_name_does_not_depend_on_its_folder(path: str, name: str) -> None:
    assert short_model_name(path) == name


@pytest.mark.parametrize(
    ("command", "name"),
    [
        ("python train.py --seed {seed}", "python train.py"),
        ("cd x && X=1 .venv/bin/python -m verl.trainer.main_ppo data.seed={seed}", "python -m verl.trainer.main_ppo"),
        ("accelerate launch train.py --seed {seed}", "accelerate launch train.py"),
        ("./train.sh {seed}", "./train.sh"),
        ("export OUT={dir}\nsource env.sh && bash run.sh {seed}", "run.sh"),
        ("LR={lr} train {seed}", "custom trainer"),
    ],
)
def test_another_trainer_is_named_without_its_options(command: str, name: str) -> None:
    assert str(build_run_description({"program.command": command})) == name

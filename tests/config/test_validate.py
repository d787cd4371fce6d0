"""What no trial can mean is refused in one line that names the key; what it might mean is not."""

from dataclasses import replace

import pytest

from minrl.config.compose import apply_overrides, compose, compose_for_seeds, config_from_dict, config_to_dict
from minrl.core.errors import ConfigError

SENSELESS = [
    ("model.intermediate_size=-1", "must be above 0"),
    ("model.max_positions=0", "must be above 0"),
    ("model.rope_theta=-1", "must be above 0"),
    ("model.initializer_range=0", "must be above 0"),
    ("model.base.direct_share=1.5", "must be between 0 and 1"),
    ("model.base_seed=-1", "must not be negative"),
    ("seed=-1", "must not be negative"),
    ("resources.cpus=-1", "must not be negative"),
    (f"rollout.n={10**30}", "at most 2,147,483,647"),
    ("engine.threads=99999", "at most 1,024"),
    ("model.base.threads=99999", "at most 1,024"),
    ("algorithm.keep_all_wrong=99999", "is true or false"),
    ("trainer.deterministic=-1", "is true or false"),
    ("optim.lr=inf", "not a finite number"),
    ("model.base_seed=${seed}", r"write the value itself \(model.base_seed=null"),
    ("task.params.system=${oc.env:HOME}", "write the value itself"),
    ("+trainer.stop_at={reward/accuracy: ${seed}}", "write the value itself"),
]


@pytest.mark.parametrize(("override", "told"), SENSELESS)
def test_invalid_settings_are_rejected_in_one_line(override: str, told: str) -> None:
    with pytest.raises(ConfigError, match=told) as refused:
        compose([override])
    assert "\n" not in str(refused.value)
    assert override.lstrip("+").partition("=")[0] in str(refused.value)


def test_a_kl_loss_without_a_gradient_is_refused_unless_it_has_no_weight() -> None:
    with pytest.raises(ConfigError, match=r"set it to k2, .* or to k3"):
        compose(["algorithm.kl_loss_type=k1"])
    assert compose(["algorithm.kl_loss_type=k1", "algorithm.kl_loss_coef=0"]).algorithm.kl_loss_coef == 0


def test_deepspeed_without_zero_trains_in_float32_alone() -> None:
    """Found before the models are loaded, and without a GPU."""
    without = ["engine=deepspeed", "engine.zero_stage=0"]
    for bf16 in (["resources.gpus=1"], ["engine.dtype=bfloat16"]):
        with pytest.raises(ConfigError, match="needs float32, and a GPU trains in bfloat16"):
            compose([*without, *bf16])
    compose(without)
    compose([*without, "resources.gpus=1", "engine.dtype=float32"])


@pytest.mark.parametrize(
    ("metric", "told"),
    [
        ("reward/acuracy", "did you mean 'reward/accuracy'"),
        ("accuracy", "did you mean 'reward/accuracy'"),
        ("val/all/average_at_8", "did you mean 'val/all/average_at_4'"),  # evaluation.k is 4
        ("val/all/acuracy", "no trial logs 'val/all/acuracy'"),
        ("x", "no trial logs 'x'"),
    ],
)
def test_stop_rule_with_an_unknown_metric_is_rejected(metric: str, told: str) -> None:
    with pytest.raises(ConfigError, match=told):
        compose([f"trainer.stop_at.{metric}=0.9"])


@pytest.mark.parametrize(
    "metric",
    [
        "reward/accuracy",
        "val/all/average_at_4",
        "val/within reach/pass_at_2",
        "val/hard/entropy",
        "timing_s/step",
        "response_length/wrong/mean",
    ],
)
def test_a_trial_may_stop_at_anything_that_it_logs(metric: str) -> None:
    assert compose([f"trainer.stop_at.{metric}=0.9"]).trainer.stop_at == {metric: 0.9}


@pytest.mark.parametrize("field", ["command", "resume", "evaluate", "metrics", "folder"])
@pytest.mark.parametrize("text", ["run ${{HOME}}", "${oc.env:HOME}", "???"])
def test_the_texts_of_a_custom_trainer_are_read_back_as_written(field, text):
    content = config_to_dict(compose([]))
    content["program"] |= {"command": "train", field: text}
    assert config_to_dict(config_from_dict(content)) == content


def test_recorded_config_cannot_interpolate_environment_variables(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("SECRET", "1234")
    content = config_to_dict(compose([]))
    content["seed"] = "${oc.env:SECRET}"
    with pytest.raises(ConfigError, match="recorded configuration") as refused:
        config_from_dict(content)
    assert "1234" not in str(refused.value)


def test_each_recorded_trial_of_a_variant_keeps_its_seeds() -> None:
    by_seed = compose_for_seeds(["algorithm=raft", "model.base_seed=null"], [3, 0, 12])
    more = [compose(["seed=3", "rollout.n=8"]), compose(["seed=3", "model.hidden_size=32"])]
    for config in (*by_seed.values(), *more):
        assert config_from_dict(config_to_dict(config)) == config
    with pytest.raises(ConfigError, match="seed"):
        config_from_dict({**config_to_dict(more[0]), "seed": True})


def test_a_base_seed_of_null_is_the_trial_s_own() -> None:
    follows = ["model.base_seed=null", "algorithm=grpo"]
    assert compose([*follows, "seed=7"]).model.base_seed == 7
    assert compose(["seed=7", *follows]).model.base_seed == 7
    assert compose([*follows, "seed=7", "model.base_seed=2"]).model.base_seed == 2, "the last one counts"
    by_seed = compose_for_seeds(follows, [3, 0])
    assert by_seed == {seed: compose([*follows, f"seed={seed}"]) for seed in (3, 0)}
    assert compose_for_seeds(["model.base_seed=2"], [3])[3].model.base_seed == 2
    assert config_to_dict(by_seed[3])["model"]["base_seed"] == 3, "what is recorded is the number"


def test_null_base_seed_uses_the_seed_of_a_recorded_trial() -> None:
    trial = replace(compose([]), seed=5)
    assert apply_overrides(trial, ["model.base_seed=null"]).model.base_seed == 5


def test_pretrained_model_depends_on_the_seed_only_with_sft() -> None:
    given = ["model=smollm2_135m", "model.base_seed=null", "seed=7"]
    assert compose(given).model.base_seed == 0
    assert compose([*given, "model.sft.steps=5"]).model.base_seed == 7

"""The advice of `minrl sweep`, `compare` and `claims` does what it promises when a user follows it."""

import re
import shlex

import pytest
import yaml

from minrl.config.compose import compose
from minrl.config.evaluation_steps import is_evaluated_after
from tests.sweeps.conftest import SECOND_LONG


@pytest.fixture
def run(minrl, store_of_runs, trained_here):
    def call(*arguments):
        code, printed = minrl(*map(str, arguments))
        assert code == 0, printed
        return " ".join(printed.split())

    return call


@pytest.mark.parametrize(
    ("settings", "steps"),
    [
        (["trainer.steps=20"], [0, 5, 10, 15, 20]),
        (["trainer.steps=18"], [0, 5, 10, 18]),
        (["trainer.steps=60"], [0, 10, 20, 30, 40, 50, 60]),
        (["trainer.steps=20", "evaluation.every=8"], [0, 8, 16, 20]),
        (["trainer.steps=20", "trainer.stop_at.reward/accuracy=0.9"], [0, 10, 20]),
    ],
)
def test_a_short_trial_has_early_evaluations(settings, steps):
    config = compose(settings)
    assert [step for step in range(config.trainer.steps + 1) if is_evaluated_after(step, config)] == steps


@pytest.mark.long
def test_the_advice_for_equal_tokens_works(run, write_spec):
    def write(*overrides):
        variants = {"grpo": ["algorithm=grpo"], "wide": ["algorithm=grpo", "rollout.n=8"]}
        return write_spec(overrides=[*SECOND_LONG, "trainer.steps=6", *overrides], variants=variants, seeds=[0, 1, 2])

    compare = "compare", "small", "--against", "grpo", "--budget", "generated_tokens"
    run("sweep", write("evaluation.every=3"))
    advice = re.search(r"set (evaluation.every=\d+), and run the sweep with (--retrain --variants \w+)", run(*compare))
    assert advice
    run("sweep", write(advice[1]), *advice[2].split())
    assert "too few evaluations" not in (printed := run(*compare))
    assert "±" in printed


@pytest.mark.long
def test_a_variant_that_is_compared_before_its_second_step_gets_a_test_by_longer_training(run, write_spec):
    def write(steps):
        variants = {"grpo": ["algorithm=grpo", f"trainer.steps={steps}"], "wide": ["algorithm=grpo", "rollout.n=16"]}
        return write_spec(overrides=[*SECOND_LONG, "evaluation.every=1"], variants=variants, seeds=[0, 1, 2])

    compare = "compare", "small", "--against", "grpo", "--budget", "generated_tokens"
    run("sweep", write(4))
    assert "train the cheaper variant for more steps" in run(*compare)
    run("sweep", write(8))
    assert "too few evaluations" not in (printed := run(*compare))
    assert "±" in printed


@pytest.mark.long
def test_the_printed_commands_lead_from_one_seed_to_a_second_look(minrl, store_of_runs, trained_here, write_spec):
    def follow(command):
        code, printed = minrl(*shlex.split(command))
        assert code == 0, printed
        return printed, re.findall(r"^  \S*minrl (.+?)(?: +#.*)?$", printed, re.MULTILINE)

    file = write_spec(variants={"grpo": ["algorithm=grpo"], "narrow": ["algorithm=grpo", "rollout.n=2"]})
    test = {
        "endpoint": "entropy_late",
        "of": "narrow",
        "against": "grpo",
        "test": "superiority",
        "direction": "greater",
    }
    relevant = {"entropy_late": {"difference": 0.003, "because": "about the interval of five seeds"}}
    claims = {"relevant": relevant, "claims": [{"statement": "Small groups explore more.", "tests": [test]}]}
    file.with_name("claims.yaml").write_text(yaml.safe_dump(claims))
    _, (add_seeds, *_) = follow(f"sweep {file.name}")
    printed, views = follow(add_seeds)
    assert "±" in printed
    assert [view.split()[0] for view in views] == ["report", "figures", "compare"]
    follow(views[-1])

    _, [train] = follow("claims small --claims claims.yaml")
    assert re.fullmatch(r"sweep \S+ --add-seeds 5-\d+", train)
    follow(train)
    assert "seeds were added after a verdict on 5 seeds" in " ".join(follow("compare small")[0].split())

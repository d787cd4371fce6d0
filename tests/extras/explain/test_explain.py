"""`minrl explain` against the trainer's own gradients, real updates, and simulated batches."""

import json
import shutil
from dataclasses import replace
from statistics import fmean

import numpy as np
import pytest
import torch

from minrl import ConfigError, open_study
from minrl.analysis.runs.explanation import ALL_RESPONSES, ENTROPY, LENGTH, UpdateSimilarity, read_explanation
from minrl.config.choices import Reward
from minrl.config.compose import compose
from minrl.core.rollout import Group, Verdict
from minrl.core.seeds import derive_seed
from minrl.extras.explain import estimates
from minrl.extras.explain.batches import BatchGradients, VariantGradients, classify_responses
from minrl.extras.explain.run import (
    ExplainRequest,
    GradientLab,
    build_explanation,
    choose_sketch_size,
    explain_sweep,
)
from minrl.extras.explain.source import SourceCheckpoint
from minrl.extras.explain.variants import list_unobservable_differences
from minrl.records.directory import TrialIdentity, TrialRecord
from minrl.trainer.algorithm.advantage import compute_advantages
from minrl.trainer.algorithm.mini_batches import split_into_mini_batches
from minrl.trainer.models.lora import trainable_parameters
from minrl.trainer.trial.run import run_trial
from tests.trainer.conftest import TINY

pytestmark = pytest.mark.long  # these tests start programs or train models

EVERY_WEIGHT = 10**9
METHODS = """
def longer(group):
    return [length - sum(group.lengths) / len(group.lengths) for length in group.lengths]

def shorter(group):
    return [-each for each in longer(group)]

def doubled(step):
    groups = step.assign(step.sample())
    for response in (each for group in groups for each in group):
        response.advantage *= 2
    step.update(groups)

def slower(step):
    step.update(step.assign(step.sample()), lr_scale=0.1)

def shifted(step):
    groups = step.assign(step.sample())
    for response in sum(groups, []):
        response.logprobs = response.logprobs - 0.3 * response.entropies
    step.state["gradient"] = step.gradient(groups)
    step.update(groups, updates=1)

def adaptive(step):
    step.state["kl"] = step.update(step.assign(step.sample())).get("actor/kl_loss", 0)

def rescored(step):
    groups = step.assign(step.sample())
    step.update(groups)
    step.update(step.score(sum(groups, [])))

def remembering(step):
    step.state["set in step 1"]

def again(step):
    step.sample()
    step.sample()
"""


@pytest.fixture(scope="module")
def shared(tmp_path_factory):
    return tmp_path_factory.mktemp("runs")


@pytest.fixture
def laboratory(shared, tmp_path, monkeypatch):
    """At step 3 of GRPO on the tiny task, where the KL terms are not 0."""
    (tmp_path / "explained.py").write_text(METHODS)
    monkeypatch.syspath_prepend(tmp_path)

    def opened(variants, *settings, weights=EVERY_WEIGHT):
        config = compose([*TINY, "algorithm=grpo", "rollout.temperature=1.3", *settings])
        trial = TrialRecord(shared / "_".join(["grpo", *settings]))
        [*run_trial(config, TrialIdentity("s", "grpo", 0, "0" * 16), trial.path, shared / ".bases", None)]
        configs = {name: compose([*TINY, *settings, *own.split()]) for name, own in variants.items()}
        return GradientLab(
            SourceCheckpoint("grpo", config, configs, trial.path / "checkpoints/step_3", trial, 3), shared, weights
        )

    return opened


def explained(lab, batches):
    return build_explanation(
        "s", "grpo", lab, [lab.measure_gradients(lab.make_batch(number)) for number in range(batches)]
    )


UPDATES = {
    **{name: f"algorithm={name}" for name in ("grpo", "reinforce", "raft", "dpo", "sapo", "cispo", "gmpo", "opo")},
    "bonus": "algorithm=grpo algorithm.entropy_coeff=0.05 algorithm.kl_loss_coef=0.3 optim.grad_clip=1000",
    "constant": "algorithm=reinforce_rej algorithm.loss_agg_mode=constant trainer.updates_per_step=4",
    "compares": "algorithm=clip_cov",
    "kl_cov": "algorithm=kl_cov algorithm.loss_params.penalty=0",  # its penalty has no slope at a ratio of 1
}


@pytest.mark.parametrize("settings", [(), ("model.lora_rank=4", "engine.gradient_checkpointing=true")], ids=len)
def test_the_parts_sum_to_the_clipped_gradients_of_the_trainer(settings, laboratory):
    lab = laboratory(UPDATES, *settings)
    batch, engine = lab.make_batch(0), lab.components.engine
    found, scores = lab.measure_gradients(batch), engine.score([it for group in batch.groups for it in group.rollouts])
    assert min(found.counts) > 0
    for name, config in lab.source.variants.items():
        credits = compute_advantages(
            batch.groups, config.algorithm, derive_seed(batch.components.config.seed, "assign", 3)
        )
        each = [
            torch.cat([it.flatten() for it in engine.gradient(mini, scores, config.algorithm).values()])
            for mini in split_into_mini_batches(batch.groups, credits, config.trainer.updates_per_step)
        ]
        expected = sum(it * min(1, config.optim.grad_clip / (it.norm() + 1e-6)) for it in each)
        assert (found.variants[name].by_kind.sum(0) - expected).norm() < 1e-5 * expected.norm(), name
    wrong, _, correct, _ = found.variants["raft"].by_kind.norm(dim=1)
    assert wrong == 0 < correct


def test_a_sample_of_the_weights_gives_the_exact_estimates_within_their_noise(laboratory):
    variants = {name: UPDATES[name] for name in ("grpo", "reinforce", "raft")}
    exact, sampled = (explained(laboratory(variants, weights=it), 6).table for it in (EVERY_WEIGHT, 5000))
    assert not exact["value"].equals(sampled["value"])
    assert ((exact["value"] - sampled["value"]).abs() <= 0.5 * exact["half_width"] + 0.01).all()


@pytest.mark.parametrize(
    ("quantity", "sign", "settings"),
    [
        (LENGTH, 1, "algorithm.advantage=explained:longer"),
        (LENGTH, -1, "algorithm.advantage=explained:shorter"),
        (ENTROPY, 1, "algorithm=grpo algorithm.entropy_coeff=10"),
        (ENTROPY, -1, "algorithm=raft"),
    ],
)
def test_a_small_real_update_has_the_predicted_effect(quantity, sign, settings, laboratory):
    lab = laboratory({"grpo": settings}, "rollout.prompts_per_step=64")
    batches = [lab.measure_gradients(lab.make_batch(number)) for number in range(6)]
    updates = estimates.AdamUpdates(batches, "grpo", lr=5e-4)
    predicted = estimates.estimate_first_order_change(
        estimates.stack_probe_gradients(batches, 1)[quantity], updates.whole
    )

    def level():
        rollouts = [
            it for group in lab.components.sampler.sample(lab.components.order.problems, 128, 0) for it in group
        ]
        entropies = [each for it in rollouts for each in it.entropies]
        return fmean(entropies) if quantity == ENTROPY else len(entropies) / len(rollouts)

    before, weights = level(), [*trainable_parameters(lab.components.engine.policy).values()]
    for weight, change in zip(weights, updates.whole.mean(0).split([it.numel() for it in weights]), strict=True):
        weight.data += change.view_as(weight)
    assert sign * predicted.value > 0
    assert 0.3 < (level() / before - 1) / predicted.value < 3


def test_only_variants_whose_differences_all_show_are_called_alike(laboratory):
    variants = {
        "grpo": "algorithm=grpo",
        "rewards": "algorithm=grpo algorithm.reward=zero_one",
        "clip": "algorithm=grpo algorithm.clip_ratio_high=0.28",
        "faster": "algorithm=grpo optim.lr_scale=3",
        "doubled": "algorithm=grpo algorithm.step=explained:doubled",
        "longer": "algorithm.advantage=explained:longer",
        "again": "algorithm.step=explained:again",
        "ppo": "algorithm=ppo",
    }
    found = explained(laboratory(variants, "rollout.prompts_per_step=64"), 7)
    assert [each["likeness"] for each in found.variants.values()] == [
        *(
            UpdateSimilarity.baseline,
            UpdateSimilarity.alike,
            *[UpdateSimilarity.not_shown] * 3,
            UpdateSimilarity.different,
        )
    ]
    assert {*found.left_out} == {"again", "ppo"}
    assert all(name in str(found) for name in variants)
    shares = found.table[found.table["quantity"] == "share"].groupby("variant")["value"].sum()
    assert shares.tolist() == pytest.approx([1] * 6)
    pushes = found.table[(found.table["variant"] == "longer") & (found.table["quantity"] == LENGTH)]
    assert pushes[pushes["kind"] != ALL_RESPONSES]["value"].sum() == pytest.approx(
        found.value("longer", LENGTH)[0], rel=1e-4
    )


@pytest.mark.parametrize(
    "setting", ["algorithm=dapo", "rollout.n=8", "rollout.refresh_every=2", "optim.optimizer=sgd", "model.lora_rank=4"]
)
def test_a_difference_beyond_the_first_update_is_named(setting):
    assert list_unobservable_differences(compose(["algorithm=grpo", setting]), compose(["algorithm=grpo"]), False)


def test_a_step_is_imitated_or_left_out(laboratory):
    left_out = ["adaptive", "rescored", "remembering"]
    variants = {name: f"algorithm=grpo algorithm.step=explained:{name}" for name in ["slower", *left_out]}
    variants |= {"grpo": "algorithm=grpo", "tis": "rollout=vllm algorithm.tis_clip=2"}
    found = explained(laboratory(variants, "rollout=transformers"), 6)
    assert {*found.left_out} == {*left_out, "tis"}
    assert found.value("slower", "size")[0] == pytest.approx(0.1)
    assert found.variants["slower"]["likeness"] == UpdateSimilarity.different


def test_changed_logprobs_give_the_gradient_of_the_trainer(laboratory):
    lab = laboratory({"shifted": "algorithm=grpo algorithm.step=explained:shifted optim.grad_clip=1000"})
    found = lab.measure_gradients(lab.make_batch(0)).variants["shifted"].by_kind.sum(0)
    expected = torch.cat([each.flatten() for each in lab._variants["shifted"].state["gradient"].values()])
    assert (found - expected).norm() < 1e-4 * expected.norm()


def test_kl_terms_are_not_shown_at_a_model_that_is_its_own_reference():
    pair = compose(["algorithm.kl_loss_coef=0.1"]), compose([])
    assert (len(list_unobservable_differences(*pair, True)), list_unobservable_differences(*pair, False)) == (1, [])


def test_graded_responses_are_split_by_the_mean_of_their_group():
    scores = [(0.1, 0.1), (0.2, 0.4), (0.9, 0.9)]
    groups = [Group(None, (None, None), (Verdict.wrong,) * 2, each) for each in scores]
    config = compose([])
    assert classify_responses(groups, replace(config, algorithm=replace(config.algorithm, reward=Reward.score))) == [
        0,
        0,
        1,
        2,
        3,
        3,
    ]


def simulated(rng, signals, batches=8):
    """Batches whose gradients are a signal plus skewed noise of very different sizes, and a probe of the first one."""
    sizes = np.geomspace(0.01, 10, len(signals["one"]))

    def noisy(signal):
        return torch.tensor(sizes * (signal + rng.lognormal(0, 0.5) * (rng.exponential(size=len(sizes)) - 1)))

    def gradients(signal):
        return VariantGradients((drawn := noisy(signal))[None], drawn.square(), 1)

    return [BatchGradients({name: gradients(it) for name, it in signals.items()}, {}, {}, ()) for _ in range(batches)]


@pytest.mark.parametrize(("strength", "turned", "least", "most"), [(0, 0, 0, 0.07), (2, 0, 0, 0.07), (0.5, 60, 0.9, 1)])
def test_the_rate_at_which_variants_on_independent_batches_are_called_different(strength, turned, least, most):
    rng, signal = np.random.default_rng(0), np.full(200, strength, float)
    signals = {"one": signal, "other": np.where(np.arange(200) < turned, -signal, signal)}
    tries = (simulated(rng, signals) for _ in range(400))
    p = [
        estimates.compute_sign_flip_p_value(*(estimates.AdamUpdates(each, name, 1) for name in signals))
        for each in tries
    ]
    assert least <= np.mean(np.array(p) <= 0.05) <= most


def test_a_gradient_that_is_only_rounding_is_no_update():
    noise = 1e-11 * torch.randn(6, 1, 50, generator=torch.Generator().manual_seed(0))
    batches = [BatchGradients({"grpo": VariantGradients(each, each[0].square(), 1)}, {}, {}, ()) for each in noise]
    assert not estimates.AdamUpdates(batches, "grpo", 1).whole.any()


def test_the_interval_of_a_first_order_change_covers_its_true_value():
    rng, signal = np.random.default_rng(0), np.full(300, 0.1)
    pairs = ((torch.tensor(signal + rng.normal(size=(8, 300))) for _ in range(2)) for _ in range(500))
    found = [estimates.estimate_first_order_change(*pair) for pair in pairs]
    assert np.mean([abs(each.value - 3) <= each.half_width for each in found]) >= 0.93


def test_memory_does_not_grow_with_the_variants():
    assert {round(choose_sketch_size(12, count) * 12 * (5 * count + 2) / 2**27, 2) for count in (2, 8, 40)} == {1}


def contents(folder):
    return {file: file.read_bytes() for file in folder.rglob("*") if file.is_file()}


def test_the_command_explains_untrained_variants_and_changes_no_trial(trained_here, write_spec, minrl, tmp_path):
    assert minrl("sweep", str(write_spec(variants={"grpo": ["algorithm=grpo"]})), "--offline")[0] == 0
    [trial] = (trained_here / "small").glob("grpo-*")
    before = contents(trial)
    write_spec(variants={"grpo": ["algorithm=grpo"], "reinforce": ["algorithm=reinforce"]})
    code, printed = minrl("explain", "small")
    assert (code, contents(trial)) == (0, before), printed
    saved = read_explanation(trained_here / "small" / "explain" / "explanation.json")
    assert str(saved) in printed
    assert (saved.step, sum(saved.responses.values())) == (4, 8 * 8 * 4)
    assert open_study("small", runs_dir=trained_here).figure("updates") is not None
    assert minrl("report", "small", "--out", "report.html")[0] == minrl("doctor", "runs")[0] == 0

    shutil.rmtree(trial / "checkpoints")  # as with trainer.keep_state=false
    code, printed = minrl("explain", "small.yaml", "--json", "--out", "again")
    assert json.JSONDecoder().raw_decode(printed)[0] == json.loads(saved.to_json())
    other = explain_sweep(
        ExplainRequest(str(tmp_path / "small.yaml"), trained_here, model=str(trial / "policy"), responses=200)
    )
    assert (other.step, other.batches) == (None, 6)
    with pytest.raises(ConfigError, match="192"):
        explain_sweep(ExplainRequest(str(tmp_path / "small.yaml"), trained_here, responses=100))


@pytest.mark.parametrize(
    ("arguments", "named"),
    [(["demo"], "--model"), (["demo", "--against", "reinforc"], "reinforce"), (["trl_parity"], "custom trainer")],
)
def test_a_mistake_is_one_line_and_writes_nothing(arguments, named, minrl, tmp_path):
    code, printed = minrl("explain", *arguments)
    assert (code, named in printed, len(printed.splitlines()), [*tmp_path.iterdir()]) == (2, True, 1, [])

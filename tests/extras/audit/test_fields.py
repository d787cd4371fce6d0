"""A change of any field of a formula fails against the stored audit, or the answer names what it has left open."""

import json
from dataclasses import asdict

import pytest

from minrl.extras.audit.checks import read_format_1_checks
from minrl.extras.audit.formula import GradientFormula
from tests.extras.audit.audits import REINFORCE, audit_change, audited

DR_GRPO = {"std": "none", "average": "constant", "kl": 0.0}
ENTROPY = {"entropy": 0.013, "temperature": 0.8}
ZEROED = REINFORCE | {"kl": 0.04, "entropy": 0.02, "zeroed": "policy kl entropy"}
OWN_AVERAGES = ZEROED | {"kl_average": "tokens", "entropy_average": "tokens"}
KL_REWARD = {"kl_reward": 0.03, "prompts": 4, "group": 8}
# For each field: the options of the stored loop, the change, and the part that must differ.
CHANGES = {
    "selection.filter": ({}, {"keep": "mixed"}, "filter"),
    "selection.sign": (REINFORCE, {"keep": "correct"}, "sign"),
    "advantage.right": (REINFORCE | {"keep": "correct"}, {"right": 2.0}, "rewards"),
    "advantage.wrong": (DR_GRPO, {"wrong": -1.0}, "rewards"),
    "advantage.baseline": ({}, {"baseline": "others"}, "baseline"),
    "advantage.normalize": ({}, {"std": "batch"}, "normalization"),
    "advantage.epsilon": ({}, {"epsilon": 0.1}, "normalization"),
    "advantage.kl_reward": (KL_REWARD, {"kl_reward": 0.04}, "KL in the reward"),
    "advantage.kl_reward_is_mean": (KL_REWARD, {"kl_reward_mean": True}, "KL in the reward"),
    "mask": ({}, {"fault": "no EOS token"}, "tokens"),
    "average.mode": ({}, {"average": "constant"}, "average"),
    "average.scope": ({"average": "tokens", "micro": 2}, {"average": "micro"}, "average"),
    "average.counts_rejected": (ZEROED, {"keep": "mixed"}, "average"),
    "average.counts": ({}, {"fault": "length with the prompt"}, "average"),
    "average.length": (DR_GRPO, {"scale": 0.5}, "average"),
    "ratio.kind": ({}, {"ratio": "sequence"}, "ratio"),
    "ratio.old": ({}, {"old": "reference"}, "ratio"),
    "ratio.positive": ({}, {"high": 0.3}, "clip"),
    "ratio.negative": ({}, {"dual": 1.5}, "clip"),
    "kl.coefficient": ({}, {"kl": 0.0011}, "KL loss"),
    "kl.form": ({}, {"kl_form": "k2"}, "KL loss"),
    "kl.reference": ({}, {"kl_to": "sampler"}, "KL loss"),
    "kl.average": ({}, {"kl_average": "tokens"}, "KL loss"),
    "kl.covers_rejected": (ZEROED, {"zeroed": "policy entropy"}, "KL loss"),
    "kl.selection": (OWN_AVERAGES, {"zeroed": "policy entropy"}, "KL loss"),
    "entropy.coefficient": (ENTROPY, {"entropy": 0.014}, "entropy bonus"),
    "entropy.average": (ENTROPY, {"entropy_average": "tokens"}, "entropy bonus"),
    "entropy.covers_rejected": (ZEROED, {"zeroed": "policy kl"}, "entropy bonus"),
    "entropy.selection": (OWN_AVERAGES, {"zeroed": "policy kl"}, "entropy bonus"),
    "scale": ({}, {"scale": 0.5}, "scale"),
    "scales_all": ({"scale": 0.5}, {"scale": 1.0, "policy_scale": 0.5}, "KL loss"),  # or twice the KL coefficient
}
ONLY_FOR_KL = {"entropy.form", "entropy.reference"}
IN_EACH_RUN = ("average.length", "advantage.wrong", "ratio.negative")


def test_each_field_has_a_change():
    names = set()
    for part, value in asdict(GradientFormula()).items():
        names |= {f"{part}.{name}" for name in value} if isinstance(value, dict) else {part}

    assert names == set(CHANGES) | ONLY_FOR_KL


@pytest.mark.long
@pytest.mark.parametrize(
    "field", [name if name in IN_EACH_RUN else pytest.param(name, marks=pytest.mark.release) for name in CHANGES]
)
def test_a_changed_field_differs_from_the_stored_audit(field, tmp_path):
    before, change, part = CHANGES[field]

    audit = audit_change(before, change, tmp_path)

    assert (audit.exit_code, audit.differences) == (3, [part]), str(audit)
    assert audit.parts[part] != audit.expected_parts[part]


@pytest.mark.long
@pytest.mark.parametrize(
    "options",
    [DR_GRPO, *(pytest.param(options, marks=pytest.mark.release) for options in (ZEROED, OWN_AVERAGES, KL_REWARD))],
    ids=str,
)
def test_another_seed_matches_the_stored_audit(options, tmp_path):
    audit = audit_change(options, {"seed": 1}, tmp_path)

    assert audit.outcome == "matches", str(audit)


@pytest.mark.long
@pytest.mark.release
@pytest.mark.parametrize(
    ("before", "change", "topic"),
    [
        ({}, {"dual": 10.0}, "dual clip"),
        ({}, {"high": 0.2001}, "upper clip"),
        ({}, {"wrong": -1.0}, "two rewards"),
        ({}, {"epsilon": 1e-4}, "epsilon"),
        ({"updates": 1}, {"updates": 2, "ratio": "none"}, "ratio has changed"),
        ({"average": "tokens"}, {"average": "micro"}, "each micro-batch"),
    ],
    ids=str,
)
def test_a_change_that_matches_is_listed(before, change, topic, tmp_path):
    audit = audit_change(before, change, tmp_path)

    assert audit.outcome == "matches"
    assert topic in str([audit.not_seen, audit.notes])


@pytest.mark.long
def test_a_preset_divides_by_the_length_limit():
    assert "average" not in audited(DR_GRPO, "dr_grpo").differences
    assert "average" in audited(DR_GRPO | {"scale": 0.5}, "dr_grpo").differences


@pytest.mark.long
@pytest.mark.parametrize("preset", ["released/grpo", "dapo"])
def test_no_value_comes_from_the_expectation(preset):
    assert audited({"high": 0.28}, preset).formula == audited({"high": 0.28}, None).formula


@pytest.mark.long
def test_the_descriptions_in_a_stored_audit_are_not_compared(tmp_path):
    stored = json.loads(audited({}, None).to_json())
    stored["parts"] = dict.fromkeys(stored["parts"], "other words")
    (tmp_path / "before.json").write_text(json.dumps(stored))

    assert audited({}, str(tmp_path / "before.json")).outcome == "matches"
    assert audited({"temperature": 0.8}, str(tmp_path / "before.json")).differences == ["temperature"]


def test_the_faults_of_the_first_format_become_fields():
    parts = {
        "temperature": "samples at 0.7, but trains at 1",
        "accumulation": "gradients of earlier updates are not cleared",
        "context": "the prompt alone",
        "prompts": "each response's own",
        "tokens": "also padding and the prompt",
    }

    checks = read_format_1_checks(parts, 1.0)

    assert {part: check for part, check in checks.items() if check != {"finding": "sound"}} == {
        "temperature": {"finding": "unequal", "sampling": 0.7, "training": 1.0},
        "accumulation": {"finding": "not_cleared"},
        "tokens": {"finding": "extra", "kinds": ["padding", "prompt"]},
    }

"""The audit checks the sampler's weights and each layer's gradient, or lists them as not seen."""

import pytest

from tests.extras.audit.audits import audit_change, audited

pytestmark = pytest.mark.long


def for_release(*values):
    return pytest.param(*values, marks=pytest.mark.release)


@pytest.mark.parametrize(
    ("options", "finding"),
    [
        ({"sampler": "copy"}, "sound"),
        ({"sampler": "copy that is never updated"}, "stale"),
        for_release({"sampler": "copy of every other step"}, "stale"),
        for_release({"sampler": "without adapter", "lora": True}, "stale"),
        for_release({"sampler": "copy with an old MLP"}, "other_weights"),
        for_release({"sampler": "one batch ahead", "updates": 1}, "delayed"),
        for_release({"sampler": "one batch ahead"}, "delayed"),
        for_release({"sampler": "one batch ahead", "scores_at_sampling": True}, "sound"),
    ],
    ids=str,
)
def test_the_sampler_must_have_the_current_weights(options, finding):
    audit = audited(options)

    assert audit.checks["sampler"] == {"finding": finding}, str(audit)
    assert audit.exit_code == (0 if finding == "sound" else 3)


def test_a_sampler_that_the_probe_cannot_follow_is_listed():
    audit = audited({"sampler": "hidden copy"})

    assert audit.parts["sampler"] is None
    assert "stale sampler" in str(audit.not_seen)
    assert "stale sampler" not in str(audited({}).not_seen)


@pytest.mark.parametrize(
    ("options", "finding", "layer"),
    [
        ({"frozen": "embed", "fault": "reentrant checkpoint"}, "no_gradient", "q_proj"),
        ({"fault": "detached input of the MLP"}, "wrong_gradient", "o_proj"),
        for_release({"no_gradient": "lm_head"}, "no_gradient", "lm_head"),
        for_release({"no_gradient": "input_layernorm"}, "no_gradient", "input_layernorm"),
        for_release({"no_gradient": "v_proj", "lora": True}, "no_gradient", "v_proj"),
        for_release({"not_optimized": "up_proj"}, "not_optimized", "up_proj"),
    ],
    ids=str,
)
def test_each_trainable_layer_must_get_its_gradient(options, finding, layer):
    audit = audited(options)

    assert "layers" in audit.differences, str(audit)
    assert audit.checks["layers"]["finding"] == finding
    assert layer in audit.checks["layers"]["layers"]


def test_a_reentrant_checkpoint_after_trained_embeddings_is_sound():
    assert audited({"fault": "reentrant checkpoint"}).outcome == "matches"


def test_frozen_layers_differ_from_a_stored_audit_but_not_from_a_preset(tmp_path):
    audit = audited({"frozen": "embed"})

    assert (audit.outcome, audit.parts["frozen layers"]) == ("matches", "embed_tokens")
    assert audit_change({}, {"frozen": "embed"}, tmp_path).differences == ["frozen layers"]


@pytest.mark.release
def test_a_policy_that_the_probe_cannot_move_shows_no_ratio_or_kl_term():
    audit = audited({"frozen": "_proj"})

    assert [audit.parts[part] for part in ("ratio", "KL loss", "sampler")] == [None, None, None], str(audit)

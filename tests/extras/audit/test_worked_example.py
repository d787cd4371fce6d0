"""The example at the top of stages.py, stage by stage. It needs no model.

One update trains two groups of two responses, each of four tokens. The first response is correct, and all others are
wrong. The advantage is the reward minus the group's mean.
"""

import numpy as np
import pytest
import torch

from minrl.extras.audit.candidates import NO_KL_REWARD, FormulaCandidates
from minrl.extras.audit.evidence import GradientEvidence
from minrl.extras.audit.fit import FormulaSearch
from minrl.extras.audit.formula import (
    AdvantageForm,
    AggregationForm,
    GradientFormula,
    RatioForm,
    RegularizerTerm,
)
from minrl.extras.audit.minrl_probe import LETTERS
from minrl.extras.audit.recording import BackwardPass, ForwardRow, ProbeRecording, RecordedResponse, ResponseUse
from minrl.extras.audit.stages import SearchStages

RATIOS = [1.0, 1.1, 0.9, 1.3]
KL_SLOPES = [0.2, -0.1, 0.3, -0.4]  # for k2: the reference's log-probability minus the policy's
WEIGHTS_TIMES_16 = [  # advantage * ratio + 0.1 * slope
    [0.52, 0.54, 0.48, -0.04],  # advantage 0.5; the last token is clipped
    [-0.48, -0.56, -0.42, -0.69],  # advantage -0.5
    [0.02, -0.01, 0.03, -0.04],  # the all-wrong group has only the KL term
    [0.02, -0.01, 0.03, -0.04],
]


def build_evidence(weights_times_16):
    unused = torch.zeros(1)
    backward = BackwardPass(rank=0, version=1, gradient=unused)
    responses = [
        RecordedResponse(group, LETTERS[:3], reward == 1, reward, batch=1, version=0, draw=None, group=group, uses=1)
        for group, reward in [(0, 1.0), (0, 0.0), (1, 0.0), (1, 0.0)]
    ]
    prompt = [4, 4, 4]
    uses = [
        ResponseUse(
            sampled, ForwardRow(backward, prompt + sampled.tokens, unused, unused), len(prompt), prompt, sampled.problem
        )
        for sampled in responses
    ]
    versions = [{"weight": torch.zeros(1)}, {"weight": torch.ones(1)}]
    current = np.full(16, -2.0)
    return GradientEvidence(
        ProbeRecording(responses, [backward], [use.row for use in uses], uses, [unused, unused], versions, {}),
        use=np.repeat(np.arange(4), 4),
        place=np.tile(np.arange(4), 4),
        weight=np.ravel(weights_times_16) / 16,
        entropy_weight=np.zeros(16),
        entropy=np.ones(16),
        logprobs={"current": current, "sampler": current - np.log(RATIOS * 4), "reference": current + KL_SLOPES * 4},
        log_ratios=np.zeros(4),
        temperature=1.0,
        sampling_temperature=1.0,
        remainder=0.0,
    )


def test_each_stage_explains_one_part():
    evidence = build_evidence(WEIGHTS_TIMES_16)
    stages = SearchStages(evidence, FormulaCandidates(evidence), mask="none")
    all_uses = np.ones(4, dtype=bool)

    # The clipped response does not show the KL term. So a term on wrong responses only also fits, until stage 2.
    unchanged, policy, wrong_only = stages.subtract_kl_terms()
    assert (policy.kl_fits[0].form, policy.kl_fits[0].coefficient) == ("k2", pytest.approx(0.1))
    assert 16 * policy.weight[:4] == pytest.approx([0.5, 0.55, 0.45, 0])

    assert not list(stages.fit_ratios(unchanged, all_uses))
    assert not list(stages.fit_ratios(wrong_only, all_uses))
    [fitted] = stages.fit_ratios(policy, all_uses)
    assert fitted.ratio == RatioForm("token")
    assert 16 * fitted.weight == pytest.approx([0.5, -0.5, 0, 0])

    terms = stages.fit_policy_terms(fitted.weight, np.full(4, 1e-7), NO_KL_REWARD)
    assert (AdvantageForm(baseline="group_mean"), AggregationForm(), 1) in [
        (term.advantage, term.average, term.scale) for term in terms
    ]

    assert stages.locate_clip(fitted.factor, fitted.weight, policy)["positive high"] == pytest.approx((1.1, 1.3))


@pytest.mark.release
def test_the_search_combines_the_stages():
    best = FormulaSearch(build_evidence(WEIGHTS_TIMES_16)).find_fits()[0]

    assert best.formula == GradientFormula(
        advantage=AdvantageForm(baseline="group_mean"),
        ratio=RatioForm(positive=(None, 1.2)),
        kl=RegularizerTerm(0.1, "k2"),
    )


def test_one_wrong_weight_leaves_no_formula():
    weights = np.array(WEIGHTS_TIMES_16)
    weights[0, 1] += 0.01

    assert FormulaSearch(build_evidence(weights)).find_fits() == []

"""At each of the paper's scales, a claim gets "yes" if it is true, and "no" if its opposite is."""

from dataclasses import replace

import numpy as np
import pandas as pd
import pytest

from benchmarks.paper_controls import plant_claim, published_curves, reverse_effect, run_control
from benchmarks.paper_runs import SCALES, config_from_init, paper_curves, simulate_runs
from minrl.analysis.claims import brief
from minrl.analysis.claims.claims_file import CLAIMS_FILE, find_claims_file, list_paper_claims_files, load_claims
from minrl.analysis.claims.evaluate import evaluate_claims
from minrl.analysis.claims.sentences import explain_verdict
from minrl.analysis.figures.paper import LLAMA, QWEN
from minrl.analysis.measures.endpoints import NATS

STATEMENTS, PAPER, ALL = (load_claims(find_claims_file(name)) for name in ("paper_small", "paper", None))
FURTHER = [claim for claim in ALL.claims if claim.id in (1, 8, 10, 16)]  # with variants that `paper` lacks
CLAIMS = [
    pytest.param(catalogue, claim, id=f"{catalogue.file.stem}-{claim.id}")
    for catalogue, claims in ((STATEMENTS, STATEMENTS.claims), (PAPER, PAPER.claims), (ALL, FURTHER))
    for claim in claims
]


@pytest.mark.long
@pytest.mark.parametrize("scale", SCALES)
@pytest.mark.parametrize(("catalogue", "claim"), CLAIMS)
def test_a_true_claim_gets_yes_and_its_opposite_gets_no(catalogue, claim, scale):
    true = plant_claim(published_curves(claim, scale), claim)
    assert run_control(true, catalogue, claim, scale)[0] == "yes"
    for test in claim.tests if catalogue is STATEMENTS else claim.tests[:1]:
        assert run_control(reverse_effect(true, catalogue, test), catalogue, claim, scale)[0] == "no"


def along_axis(axis, curves_by_value, variants, scale):
    rng, tables = np.random.default_rng(0), {"runs": [], "metrics": []}
    for value, curves in curves_by_value.items():
        runs = simulate_runs({name: curves[name] for name in variants}, config_from_init(scale), 20, rng)
        for name, parts in tables.items():
            table = getattr(runs, name)
            ids = table.filter(["run_id", "trial_id", "point"]).astype(str) + f", {axis}={value}"
            parts.append(table.assign(**ids, **{axis: value}))
    tables = {name: pd.concat(parts, ignore_index=True) for name, parts in tables.items()}
    return replace(runs, **tables, axes=(axis,), points=tuple(tables["runs"]["point"].unique()))


@pytest.mark.long
@pytest.mark.parametrize("scale", SCALES)
@pytest.mark.parametrize(
    ("number", "axis", "models"),
    [(14, "rollout.n", dict.fromkeys((4, 8, 16), LLAMA)), (17, "model.architecture", {"qwen2": QWEN, "llama": LLAMA})],
)
def test_claims_over_an_axis_have_both_controls(number, axis, models, scale):
    claim = ALL.claims[number - 1]
    true = {value: paper_curves(model) for value, model in models.items()}
    last = claim.tests[-1]
    false = true | {last.at[axis]: reverse_effect(true[last.at[axis]], ALL, last)}
    for curves, expected in ((true, "supported"), (false, "contradicted")):
        runs = along_axis(axis, curves, [ALL.roles[role] for role in claim.roles], scale)
        assert evaluate_claims([runs], ALL, only=[number])[0].status == expected


def test_a_claim_that_the_papers_own_numbers_do_not_support_says_so():
    curves = {variant: paper_curves(QWEN)[variant] for variant in PAPER.roles.values() if variant != "base"}
    runs = simulate_runs(curves, config_from_init("paper_qwen_7b"), 100, np.random.default_rng(0))
    verdicts = evaluate_claims([runs], PAPER, only=[6, 7, 10, 12])
    assert [verdict.claim.id for verdict in verdicts if verdict.status == "supported"] == [7]
    for verdict in verdicts:
        assert bool(verdict.note) == (verdict.claim.id != 7)
        assert verdict.note in "".join(brief.list_claim_caveats(verdicts))
        assert verdict.note in explain_verdict(verdict)


@pytest.mark.parametrize("file", [CLAIMS_FILE, PAPER.file, STATEMENTS.file, *list_paper_claims_files().values()])
def test_claims_for_any_model_have_no_margin_in_nats(file):
    assert NATS not in {test.measured.unit for claim in load_claims(file).claims for test in claim.tests}

"""The runs and settings of the first release still work with today's commands."""

from pathlib import Path

import pytest

from minrl import open_study
from minrl.analysis.claims.claims_file import load_claims
from minrl.config.compose import compose
from minrl.core.errors import ConfigError
from minrl.dashboards.documents.session import DashboardSession
from tests.compatibility.conftest import Stored

CLAIMS = """
roles: {RAFT: raft, GRPO: grpo}
reference: {rollout.n: 4}
relevant:
  score: {difference: 0.02, because: two points}
  kl_late: {difference: 0.01, because: one per cent}
  crossover_step: {difference: 1, because: one step}
questions: {only: Is it enough}
claims:
  - id: 1
    statement: RAFT ends close to GRPO.
    where: table 1
    question: only
    sweeps: [positive_only]
    may_differ: [algorithm.*]
    tests:
      - {endpoint: score, of: RAFT, against: GRPO, test: equivalence, margin: 0.02}
      - {endpoint: score, of: RAFT, against: GRPO, test: equivalence, margin: 0.05, at: {rollout.n: 8}}
      - {endpoint: score, of: RAFT, against: GRPO, test: superiority, direction: less}
      - {endpoint: kl_late, of: RAFT, against: GRPO, test: superiority, direction: less}
      - {endpoint: crossover_step, of: RAFT, against: GRPO, test: superiority, direction: less}
"""


def test_a_claims_file_with_only_margins_is_told_what_it_lacks(tmp_path: Path) -> None:
    file = tmp_path / "claims.yaml"
    file.write_text(CLAIMS)
    assert [test.relevant for test in load_claims(file).claims[0].tests] == [0.02, 0.05, 0.02, 0.01, 1]
    file.write_text(CLAIMS[: CLAIMS.index("relevant:")] + CLAIMS[CLAIMS.index("questions:") :])
    with pytest.raises(ConfigError, match="relevant"):
        load_claims(file)


def test_verdicts_on_runs_that_differ_in_more_than_a_claim_asks(stored: Stored, tmp_path: Path) -> None:
    """What `minrl report --accept-differences` allows."""
    claims = tmp_path / "claims.yaml"
    claims.write_text(CLAIMS.replace("raft,", "raftpp,").replace("algorithm.*", "optim.lr"))
    assert DashboardSession(["fin"], stored.folder / "runs", accept_differences=True).get_snapshot().accept_differences
    study = open_study("fin", stored.folder / "runs")
    assert "also differ in algorithm" in study.claims(claims=claims).html + study.verdicts(claims=claims)["sentence"][0]
    assert study.verdicts(claims=claims, accept_differences=True)["verdict"].tolist() == ["not tested"]


def test_the_first_release_took_huge_learning_rates() -> None:
    assert compose(["optim.lr=1e30", "optim.grad_clip=1e30"]).optim.lr == 1e30

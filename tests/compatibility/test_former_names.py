"""Claims files and settings of earlier releases are still read."""

from pathlib import Path

import pytest

from minrl import open_study
from minrl.analysis.claims.claims_file import load_claims
from minrl.config.compose import compose
from minrl.dashboards.documents.session import DashboardSession
from tests.compatibility.conftest import Stored

CLAIMS = """
roles: {RAFT: raft, GRPO: grpo}
reference: {rollout.n: 4}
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


def test_a_claims_file_with_margins(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (tmp_path / "claims.yaml").write_text(CLAIMS)
    (claim,) = load_claims(tmp_path / "claims.yaml").claims
    assert [test.relevant for test in claim.tests] == [0.02, 0.05, 0.02, 0.01, 1]
    assert "`relevant` now sets the smallest difference" in capsys.readouterr().err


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

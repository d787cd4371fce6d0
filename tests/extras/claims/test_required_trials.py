"""A claims file checked against sweep files: nothing has run."""

from collections.abc import Callable
from pathlib import Path

import pytest
import yaml

RELEVANT = {"score": {"difference": 0.01, "because": "one of a hundred problems"}}
TEST = {"endpoint": "score", "of": "raft", "against": "grpo", "test": "superiority", "direction": "greater"}

Minrl = Callable[..., tuple[int, str]]


@pytest.fixture
def write_claims(tmp_path: Path) -> Callable[..., str]:
    """Writes a claims file with one claim, of one test with the given keys changed."""

    def write(sweeps: list[str] | None = None, may_differ: list[str] | None = None, **changed: object) -> str:
        claim = {"statement": "RAFT ends above GRPO.", "tests": [TEST | changed]}
        claim |= {} if sweeps is None else {"sweeps": sweeps}
        claim |= {} if may_differ is None else {"may_differ": may_differ}
        (tmp_path / "mine.yaml").write_text(yaml.safe_dump({"relevant": RELEVANT, "claims": [claim]}))
        return "mine.yaml"

    return write


def test_it_says_which_trials_are_needed_and_what_they_cost(
    write_spec: Callable[..., Path], write_claims: Callable[..., str], minrl: Minrl
) -> None:
    write_spec(seeds=[0, 1, 2], variants={name: [f"algorithm={name}"] for name in ("grpo", "raft", "reinforce")})
    code, said = minrl("claims", "--check", write_claims(sweeps=["small.yaml"]))
    assert code == 0, said
    assert "6 different trials, 0 done; the others take about" in said
    assert "FLOP: minrl sweep small.yaml" in said
    assert minrl("claims", "small.yaml", "--check", write_claims()) == (code, said)


@pytest.mark.parametrize(
    ("changed", "said"),
    [
        ({}, "no claim names its sweeps: add `sweeps: [...]`, or name sweep files before --check"),
        (
            {"sweeps": ["small.yaml"], "of": "rafted"},
            "claim 1, rafted \N{MINUS SIGN} grpo: there is no trial of rafted (did you mean 'raft'?)",
        ),
        ({"sweeps": ["small.yaml"], "at": {"rollout.n": 8}}, "there is no trial of raft, grpo at rollout.n = 8"),
        ({"sweeps": ["small.yaml"], "may_differ": ["optim.lr"]}, "differ in more than"),
        ({"sweeps": ["smal.yaml"]}, "no sweep file 'smal.yaml'"),
    ],
)
def test_a_claim_without_planned_trials_is_rejected(
    changed: dict[str, object],
    said: str,
    write_spec: Callable[..., Path],
    write_claims: Callable[..., str],
    minrl: Minrl,
) -> None:
    write_spec()
    code, printed = minrl("claims", "--check", write_claims(**changed))
    assert code == 2
    assert said in printed

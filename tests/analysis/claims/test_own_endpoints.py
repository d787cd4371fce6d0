"""Endpoints that a claims file brings: judged as any other, and refused in one line where they are no such thing."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from minrl.analysis.claims.claims_file import load_claims
from minrl.analysis.claims.evaluate import evaluate_claims
from minrl.core import keys
from minrl.core.errors import ConfigError

if TYPE_CHECKING:
    from tests.analysis.conftest import Planted

CLAIMS = """
endpoints:
  twice: {metric: rollout/entropy, measure: "mine:twice", words: twice the last entropy, unit: nats}
relevant:
  twice: {difference: 0.01, because: less cannot be seen}
claims:
  - statement: GRPO explores more than Reinforce.
    tests:
      - {endpoint: twice, of: grpo, against: reinforce, test: superiority, direction: greater}
"""
CODE = """
def twice(curves):
    return 2 * curves.values[:, -1]

def raising(curves):
    raise ValueError("no such thing")

def one_for_all(curves):
    return curves.values[0, 0]

number = 3
"""


def written(folder: Path, claims: str = CLAIMS, code: str = CODE) -> Path:
    (folder / "mine.py").write_text(code)
    path = folder / "own.yaml"
    path.write_text(claims)
    return path


def test_a_function_beside_the_file_is_an_endpoint(tmp_path: Path, planted: Planted) -> None:
    runs = planted({"grpo": {keys.ROLLOUT_ENTROPY: 0.1}, "reinforce": {}}, noise=0.0)
    catalogue = load_claims(written(tmp_path))
    [verdict] = evaluate_claims([runs], catalogue)
    assert verdict.deciding.effect == pytest.approx(0.2)
    assert verdict.deciding.request.words == "twice the last entropy: grpo \N{MINUS SIGN} reinforce > 0"
    assert str(verdict.status) == "supported"
    assert catalogue.metrics == ("rollout/entropy",)


def test_a_metric_prefix_reads_all_matching_metrics(tmp_path: Path) -> None:
    catalogue = load_claims(written(tmp_path, CLAIMS.replace("rollout/entropy", "val/sum4/pass_at_")))
    assert catalogue.metrics == ("val/sum4/pass_at_*",)


@pytest.mark.parametrize(
    ("measure", "line"),
    [
        ("mine", "twice: measure must be module:function, e.g. mine:rises, not 'mine'"),
        ("../mine:twice", "measure must be module:function"),
        ("numpy:mean", "there is no numpy.py next to the claims file"),
        ("mine:thrice", "mine.py has no function thrice"),
        ("mine:number", "mine.py has no function number"),
        ("mine:raising", "twice: its measure raised ValueError in line 6: no such thing"),
        ("mine:one_for_all", "twice: its measure must return one number a run, 20, not ()"),
    ],
)
def test_an_invalid_endpoint_is_rejected_in_one_line(measure: str, line: str, tmp_path: Path, planted: Planted) -> None:
    with pytest.raises(ConfigError) as caught:
        evaluate_claims(
            [planted({"grpo": {}, "reinforce": {}})],
            load_claims(written(tmp_path, CLAIMS.replace("mine:twice", measure))),
        )
    assert line in str(caught.value)
    assert "\n" not in str(caught.value)


@pytest.mark.parametrize(
    ("code", "line"),
    [
        ("x = 1\ny = x / 0\n", "mine.py raised ZeroDivisionError in line 2: division by zero"),
        ("x = 1\n\ndef f(:\n", "mine.py raised SyntaxError in line 3: "),
        ("import notthere\n", "mine.py raised ModuleNotFoundError in line 1: No module named 'notthere'"),
    ],
)
def test_an_error_in_the_endpoint_file_is_reported_with_its_line(code: str, line: str, tmp_path: Path) -> None:
    with pytest.raises(ConfigError) as caught:
        load_claims(written(tmp_path, code=code))
    assert line in str(caught.value)


def test_an_unknown_metric_is_rejected_before_training(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match=r"metric: no trial logs 'rollout/entrop' \(did you mean 'rollout/entropy'"):
        load_claims(written(tmp_path, CLAIMS.replace("rollout/entropy", "rollout/entrop")))


@pytest.mark.parametrize("name", ["score", "crossover_step", "reward/accuracy"])
def test_a_custom_endpoint_cannot_have_a_built_in_name(name: str, tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match="is an endpoint or a metric already: give yours another name"):
        load_claims(written(tmp_path, CLAIMS.replace("  twice:", f"  {name}:")))

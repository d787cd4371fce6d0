"""Seeds are added at planned sizes until a claim is decided, and every later verdict knows of the looks."""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path

import pytest

from minrl.core.errors import ConfigError
from minrl.extras.claims.deciding import plan_interim_seed_counts
from minrl.sweeps.planning.ledger import read_ledger
from minrl.trainer.evaluation.size import EvaluationSize
from minrl.trainer.records.directory import MetricLine, TrialRecord
from minrl.trainer.records.reevaluation import read_final_eval_settings, write_final_evaluation

WriteSpec = Callable[..., Path]
Minrl = Callable[..., tuple[int, str]]

# What is recorded here gets nothing right, under either: equal differences have p = 2^-n, which eight seeds bring below
# what three looks leave of 5%, and six do not.
NO_MATTER = """
relevant:
  accuracy_late: {difference: 0.5, because: a test must end}
claims:
  - statement: GRPO learns more than RAFT.
    tests:
      - {endpoint: accuracy_late, of: grpo, against: raft, test: superiority, direction: greater}
"""


def test_looks_are_planned_from_the_initial_to_the_maximum_seeds() -> None:
    assert plan_interim_seed_counts(5, 10) == (5, 7, 9, 10)
    assert plan_interim_seed_counts(4, 8) == (4, 6, 8)
    with pytest.raises(ConfigError, match="--max-seeds 5 leaves nothing to add to the 5 seeds"):
        plan_interim_seed_counts(5, 5)


@pytest.fixture
def evaluations(monkeypatch: pytest.MonkeyPatch) -> list[tuple[int, int]]:
    """Chooses 8 responses to each problem, but only once. Lists every new evaluation: its responses, and the trials."""
    done: list[tuple[int, int]] = []

    def evaluate(sweep: str, size: EvaluationSize, runs_dir: Path, *_: object, **__: object) -> int:
        rows = read_ledger(runs_dir / sweep)
        left = [record for row in rows if read_final_eval_settings(record := TrialRecord(row.path)) != size.to_dict()]
        for record in left:
            write_final_evaluation(record, MetricLine(5, 0, {}), size.to_dict(), [])
        done.append((size.k, len(left)))
        return 0

    choices = iter([8])
    monkeypatch.setattr("minrl.extras.claims.deciding.choose_reevaluation_k", lambda *_: next(choices))
    monkeypatch.setattr("minrl.extras.claims.deciding.reevaluate_sweep", evaluate)
    return done


@pytest.mark.thorough
@pytest.mark.long
@pytest.mark.usefixtures("recorded_here", "store_of_runs")
@pytest.mark.parametrize("options", [(), ("--offline",)])
def test_seeds_are_added_until_the_claim_is_decided(
    options: tuple[str, ...], minrl: Minrl, write_spec: WriteSpec, evaluations: list[tuple[int, int]], tmp_path: Path
) -> None:
    spec, claims = str(write_spec(seeds=[0, 1, 2, 3, 4, 5])), tmp_path / "mine.yaml"
    claims.write_text(NO_MATTER)
    command = ("sweep", spec, "--until-decided", "1", "--max-seeds", "10", "--claims", str(claims), *options)
    code, output = minrl(*command)
    assert code == 0, output
    told = [line for line in output.splitlines() if line.startswith("with ")]
    assert [line.partition(" on ")[0] for line in told] == [
        "with 6 seeds, claim 1: Undecided",
        "with 8 seeds, claim 1: No relevant difference",
    ]
    plan = json.loads((tmp_path / "runs" / "small" / "plan.json").read_text())
    assert (plan["looks"], plan["seeds"]) == ([6, 8, 10], list(range(8)))
    assert evaluations == [(8, 12), (8, 4)]  # two variants: before the first test, and for two new seeds
    code, output = minrl(*command)  # chooses no other evaluation, because the claim has been tested
    assert (code, evaluations[2:]) == (0, [(8, 0)]), output
    code, output = minrl(*command[:5], "12", *command[6:])
    assert code == 2
    assert "error: sweep small was begun with other looks ([6, 8, 10])" in output


@pytest.mark.parametrize(
    ("options", "line"),
    [
        (("--until-decided", "4"), "--until-decided needs --max-seeds"),
        (
            ("--until-decided", "4", "--max-seeds", "9"),
            "claim 4 compares reinforce, raftpp, which is not in sweep small",
        ),
        (("--until-decided", "40", "--max-seeds", "9"), "--until-decided 40: the claims are 1, 2, 3"),
        (("--until-decided", "4", "--max-seeds", "9", "--add-seeds", "5"), "leave out --add-seeds"),
        (("--max-seeds", "9"), "--max-seeds needs --until-decided"),
    ],
)
def test_undecidable_claims_are_rejected_before_anything_runs(
    options: tuple[str, ...], line: str, minrl: Minrl, write_spec: WriteSpec, tmp_path: Path
) -> None:
    code, output = minrl("sweep", str(write_spec()), *options)
    assert code == 2
    assert line in output
    assert not (tmp_path / "runs" / "small").exists()

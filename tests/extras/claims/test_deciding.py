"""Seeds are added at planned sizes until a claim is decided, and every later verdict knows of the looks."""

import json
from collections.abc import Callable
from functools import partial
from pathlib import Path

import pytest

from minrl.core.errors import ConfigError
from minrl.extras.claims.deciding import plan_interim_seed_counts
from minrl.records.directory import MetricLine, TrialRecord
from minrl.records.reevaluation import choose_result_folder, write_final_evaluation
from minrl.sweeps.running.job import TrialJob
from minrl.trainer.evaluation.size import EvaluationSize
from tests.sweeps.without_ray import recorded, run_jobs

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
def evaluations(monkeypatch: pytest.MonkeyPatch, recorded_here: Path) -> list[str]:
    """Chooses 8 responses to each problem, but only once. Lists the first setting of every new evaluation."""
    done: list[str] = []

    def record_and_evaluate(job: TrialJob) -> None:
        record = TrialRecord(job.path)
        if not record.exists:
            recorded(job)
            (job.path / "policy").mkdir(exist_ok=True)
        for named in job.evaluations:
            size = EvaluationSize(8, request=named.describe_request())
            line = MetricLine(job.config.trainer.steps, 0, {"final/all/average_at_8": 0.0})
            write_final_evaluation(choose_result_folder(record, named.name, named.key), line, size.to_dict(), [])
            done.append(named.settings[0])

    choices = iter([8])
    monkeypatch.setattr("minrl.extras.claims.deciding.choose_reevaluation_k", lambda *_: next(choices))
    monkeypatch.setattr("minrl.sweeps.ray_tune.tuner.run_jobs", partial(run_jobs, record_and_evaluate))
    return done


@pytest.mark.release
@pytest.mark.long
@pytest.mark.usefixtures("recorded_here", "store_of_runs")
@pytest.mark.parametrize("options", [(), ("--offline",)])
def test_seeds_are_added_until_the_claim_is_decided(
    options: tuple[str, ...], minrl: Minrl, write_spec: WriteSpec, evaluations: list[str], tmp_path: Path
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
    assert evaluations == ["evaluation.final_k=8"] * 16  # two variants: six seeds before the first test, and two more
    code, output = minrl(*command)  # chooses no other evaluation, because the claim has been tested
    assert (code, len(evaluations)) == (0, 16), output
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

"""A confirmation trains new seeds of only the needed variants, as a separate sweep that records its claims."""

import json
from collections.abc import Callable
from pathlib import Path

import pytest
from rich.console import Console

from minrl.core.errors import ConfigError
from minrl.extras.claims.confirming import plan_confirmation_sweep, read_spec_from_archive
from minrl.records.plan import write_plan
from minrl.sweeps.file.spec import find_sweep_file, load_spec
from minrl.sweeps.planning.choices import PlanChoices
from minrl.sweeps.running.plan_report import PlanReport
from minrl.sweeps.running.submission import Submission, plan_sweep
from minrl.sweeps.running.submitting import build_submission_record

CLAIMS = """
relevant:
  accuracy_late: {difference: 0.5, because: a test must end}
claims:
  - statement: Another variant is better.
    tests: [{endpoint: accuracy_late, of: absent, against: raft, test: superiority, direction: greater}]
  - statement: GRPO learns more than RAFT.
    tests: [{endpoint: accuracy_late, of: grpo, against: raft, test: superiority, direction: greater}]
"""


def confirming(folder: Path, seeds: range, claims: str = "3,6") -> Submission:
    return plan_confirmation_sweep(
        Submission(load_spec(find_sweep_file("positive_only")), folder, PlanChoices(added_seeds=tuple(seeds))),
        claims,
        None,
    )


def test_only_the_new_seeds_of_the_compared_variants_are_planned(tmp_path: Path) -> None:
    found = confirming(tmp_path, range(10, 13))
    planned = {(trial.identity.variant, trial.identity.seed) for trial in plan_sweep(found).trials}
    assert planned == {(variant, seed) for variant in ("grpo", "raftpp") for seed in (10, 11, 12)}
    assert found.sweep_dir == tmp_path / "positive_only_confirm_10-12"


def test_seeds_whose_results_may_be_known_are_rejected(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match=r"seed 8-9 may be known.* --add-seeds 10-13"):
        confirming(tmp_path, range(8, 12))
    first = confirming(tmp_path, range(10, 13))
    write_plan(first.sweep_dir, build_submission_record(plan_sweep(first), first.options, PlanReport(), Console()).plan)
    assert confirming(tmp_path, range(10, 13)) == first  # it resumes
    for seeds, claims in ((range(10, 13), "3"), (range(10, 15), "3,6")):
        with pytest.raises(ConfigError, match=r"seed 10-12 may be known.* --add-seeds 13-"):
            confirming(tmp_path, seeds, claims)


@pytest.mark.parametrize(
    ("seeds", "claims", "message"),
    [(2, "3", "at least 3 new seeds"), (3, "99", "unknown claim"), (3, "x", "list of claims"), (3, "1", "ppo, dpo")],
)
def test_bad_input_is_named(tmp_path: Path, seeds: int, claims: str, message: str) -> None:
    with pytest.raises(ConfigError, match=message):
        confirming(tmp_path, range(10, 10 + seeds), claims)


def test_an_archive_stands_for_its_sweep_file(tmp_path: Path) -> None:
    spec = read_spec_from_archive("word_problems.zip", tmp_path)
    assert (spec.name, spec.seeds, spec.scale) == ("word_problems_tuned", tuple(range(10)), "smollm2_135m")
    assert spec.variants["grpo"] == ("algorithm=grpo", "optim.lr_scale=1")


@pytest.mark.long
@pytest.mark.usefixtures("recorded_here", "store_of_runs")
def test_the_runs_are_tested_for_their_claims_only(
    minrl: Callable[..., tuple[int, str]], write_spec: Callable[..., Path], tmp_path: Path
) -> None:
    file, claims = write_spec(), tmp_path / "mine.yaml"
    claims.write_text(CLAIMS)
    code, printed = minrl("sweep", str(file), "--add-seeds", "5-7", "--confirm", "2", "--claims", str(claims))
    name = f"{load_spec(file).name}_confirm_5-7"
    assert (code, f"claims {name} --claims" in printed) == (0, True), printed
    assert minrl("claims", name, "--claims", str(claims), "--out", str(tmp_path / "out"))[0] == 0
    [found] = json.loads((tmp_path / "out" / "claims.json").read_text())
    assert (found["id"], found["confirms"], [unit["seed"] for unit in found["units"]]) == (2, [2], [5, 6, 7])

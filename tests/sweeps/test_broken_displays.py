"""Commands finish and warn once if every estimate and display raises an error. Checks still stop them."""

from functools import partial

import pytest

from minrl.sweeps.planning.ledger import TrialState, read_ledger
from tests.sweeps.broken_displays import break_estimates_and_displays, raise_error
from tests.sweeps.without_ray import run_jobs

GRPO = {"grpo": ["algorithm=grpo"]}
# Only the command's process has minrl at its start. Ray's own processes need not import it.
SITECUSTOMIZE = """
import sys
if "minrl" in sys.modules:
    import pytest
    from tests.sweeps.broken_displays import break_estimates_and_displays
    break_estimates_and_displays(pytest.MonkeyPatch())
"""


@pytest.fixture
def broken(monkeypatch):
    break_estimates_and_displays(monkeypatch)


def assert_warns_once(result, exit_code=0):
    code, printed = result
    assert (code, printed.count("ZeroDivisionError"), printed.count("warning:")) == (exit_code, 1, 1), printed


@pytest.mark.long
@pytest.mark.parametrize("command", ["sweep", pytest.param("work", marks=pytest.mark.release)])
def test_ray_and_workers_finish(command, minrl_process, write_spec, runs_dir, store_of_runs, tmp_path):
    (tmp_path / "sitecustomize.py").write_text(SITECUSTOMIZE)
    assert_warns_once(minrl_process(command, str(write_spec())))
    assert [row.state for row in read_ledger(runs_dir / "small")] == [TrialState.done] * 2


def test_dry_runs_and_added_seeds(minrl, write_spec, recorded_here, broken):
    file = str(write_spec(variants=GRPO))
    for options in (
        "",
        "--add-seeds 1 --dry-run",
        "--dry-run --machine 8xH100",
        "--add-seeds 1 --dry-run --details",
        "--add-seeds 1",
    ):
        assert_warns_once(minrl("sweep", file, "--offline", *options.split()))
    assert [row.state for row in read_ledger(recorded_here / "small")] == [TrialState.done] * 2


def test_init(minrl, tmp_path, broken):
    assert_warns_once(minrl("init", "demo"))
    assert (tmp_path / "demo.yaml").is_file()


def test_train(minrl, second_long, runs_dir, broken):
    assert_warns_once(minrl("train", *second_long, "--offline"))
    assert list(runs_dir.glob("single/*/policy"))


@pytest.mark.long
def test_tune(minrl, write_spec, trained_here, store_of_runs, tmp_path, broken):
    assert_warns_once(minrl("tune", str(write_spec(variants=GRPO)), "--seeds", "1000"))
    assert (tmp_path / "small_tuned.yaml").is_file()


def test_checks_and_failed_trials_keep_their_exit_codes(minrl, write_spec, recorded_here, broken, monkeypatch):
    code, printed = minrl("sweep", str(write_spec(resources={"cpus": 4000})), "--offline")
    assert code == 2
    assert "resources.cpus" in printed
    monkeypatch.setattr("minrl.sweeps.ray_tune.tuner.run_jobs", partial(run_jobs, lambda job: "it crashed"))
    assert_warns_once(minrl("sweep", str(write_spec()), "--offline"), exit_code=1)


def test_a_bug_in_a_display_fails_other_tests(minrl, write_spec, monkeypatch):
    monkeypatch.setattr("minrl.api.dry_run.format_state_counts", raise_error)
    with pytest.raises(ZeroDivisionError):
        minrl("sweep", str(write_spec()), "--dry-run")

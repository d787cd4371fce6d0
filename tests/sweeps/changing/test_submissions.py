"""What each kind of change does to a sweep, before and while it runs."""

import subprocess

import pytest

from minrl.records.directory import TrialRecord
from minrl.records.submissions import read_submissions
from tests.sweeps.changing.cheap_trainer import Study


@pytest.fixture
def study(tmp_path, monkeypatch):
    return Study(tmp_path, monkeypatch)


@pytest.fixture
def finished(study):
    study.submit()
    study.steps_taken.clear()
    return study


def list_values(study):
    return {value for value, *_ in study.steps_taken}


def list_plan_lines(printed):
    return [line.strip() for line in printed.splitlines() if line.startswith("  ") and " trial" in line]


def test_a_submission_records_the_users_commit_and_only_the_code_of_its_trials(study, tmp_path):
    (tmp_path / "private.py").write_text("key = 1")
    git = ["git", "-C", str(tmp_path), "-c", "user.name=a", "-c", "user.email=a@example.org"]
    subprocess.run([*git, "init", "-q"], check=True)
    subprocess.run([*git, "commit", "-q", "--allow-empty", "-m", "start"], check=True)
    study.submit()
    study.submit()
    second, first = read_submissions(study.sweep_dir)
    assert (first.number, second.number, first.plan["id"]) == (1, 2, second.plan["id"])
    assert first.commit == subprocess.check_output([*git, "rev-parse", "HEAD"], text=True).strip()
    assert {file.name for file in study.sweep_dir.rglob("*.py")} == {"ideas.py"}
    assert len([*study.sweep_dir.glob("submissions/**/*.py")]) == 1
    assert study.minrl("status", "week", "--trials").count(first.commit[:8]) == 2


@pytest.mark.parametrize("text", ["def first(step): return 7", "def half_written(", None])
def test_trials_run_and_resume_from_the_copy(study, tmp_path, text):
    file = tmp_path / "ideas.py"

    def edit_and_stop_later(job):
        file.unlink(missing_ok=True) if text is None else file.write_text(text)
        if job.identity.seed == 1:
            study.between_steps = lambda job: None
            study.minrl("stop", "week")

    study.between_steps = edit_and_stop_later
    study.submit(codes=(143,))
    assert [row.state for row in study.rows()] == ["done", "done", "interrupted", "planned"]
    study.minrl("sweep", "week.yaml", "--dry-run", "--keep-code")
    study.minrl("sweep", "week.yaml", "--offline", "--keep-code")
    assert (list_values(study), len(study.steps_taken)) == ({1, 2}, 8)
    assert study.minrl("logs", "week").count("done at step 2") == 4


def test_an_edit_trains_only_the_variants_that_can_see_it(finished):
    finished.ideas |= {"second": 5, "third": 3}
    finished.variants["c"] = "third"
    dry_run = finished.submit("--dry-run")
    lines = list_plan_lines(finished.submit())
    assert lines == [line.strip() for line in dry_run.splitlines()[1:5]]
    assert [line.partition(":")[0] for line in lines] == ["keep", "add", "train again", "retire"]
    assert all(word in lines[2] for word in ("b seeds 0-1", "4 steps", "ideas.py"))
    assert "--keep-code" in dry_run
    assert list_values(finished) == {3, 5}


def test_kept_variants_stay_on_their_code_until_the_user_releases_them(finished):
    finished.ideas |= {"second": 5, "third": 3}
    finished.variants["c"] = "third"
    assert "different versions" not in finished.submit("--keep-code")
    assert list_values(finished) == {3}
    assert "--no-keep-code" in finished.submit("--add-seeds", "2")
    assert list_values(finished) == {1, 2, 3}
    finished.steps_taken.clear()
    finished.submit("--no-keep-code")
    assert list_values(finished) == {5}


def test_kept_code_lasts_through_other_edits_and_their_undoing(finished):
    finished.ideas["second"] = 5
    finished.submit("--keep-code")
    for rate in (0.2, 0.1):
        finished.settings["optim.lr"] = rate
        finished.submit()
    finished.variants["renamed"] = finished.variants.pop("b")
    finished.submit()
    assert {taken[:2] for taken in finished.steps_taken} == {(1, 0.2), (2, 0.2)}
    assert len(finished.steps_taken) == 8


def test_a_half_written_task_stays_on_its_copy(study, tmp_path):
    task = "from minrl.trainer.tasks.arithmetic import ArithmeticTask\nclass Mine(ArithmeticTask): ..."
    (tmp_path / "mine.py").write_text(task)
    study.settings["task.name"] = "mine:Mine"
    study.submit()
    (tmp_path / "mine.py").write_text("class Mine(")
    study.submit(codes=(2,))
    study.environment.pop("MINRL_STRICT")  # estimates read the present file, and are left out
    study.submit("--keep-code", "--add-seeds", "2")
    assert len(study.finished) == 6


def test_two_versions_of_one_function_get_a_warning(finished):
    finished.ideas["second"] = 5
    finished.variants["c"] = "second"
    assert "b and c run ideas:second from different versions" in finished.submit("--keep-code")
    assert list_values(finished) == {5}


def test_the_copy_of_another_user_needs_permission(finished, tmp_path):
    finished.environment["XDG_CACHE_HOME"] = str(tmp_path / "of a colleague")
    finished.ideas["second"] = 5
    assert "--allow-code ideas.py" in finished.submit("--keep-code", "--dry-run", codes=(2,))
    finished.submit("--keep-code", "--allow-code", "ideas.py", "--add-seeds", "2")
    assert list_values(finished) == {1, 2}


def test_a_changed_copy_does_not_run(finished):
    [copy] = finished.sweep_dir.glob("submissions/**/ideas.py")
    copy.write_text("raise SystemExit")
    finished.ideas["second"] = 5
    assert str(copy) in finished.submit("--keep-code", codes=(2,))
    assert copy.parent.name in finished.minrl("doctor", codes=(1,))


def test_a_runner_takes_seeds_of_another_user_but_no_code(study, tmp_path, monkeypatch):
    def submit_as_colleague():
        study.environment["XDG_CACHE_HOME"] = str(tmp_path / "of a colleague")
        monkeypatch.setattr("os.getuid", lambda: 54321)
        study.variants["c"] = "third"
        study.submit("--add-seeds", "2")

    study.ideas["third"] = 3
    study.once(submit_as_colleague)
    assert "3 trials will not run here" in study.submit()
    assert (list_values(study), len(study.finished)) == ({1, 2}, 6)


def test_a_running_sweep_gains_seeds_and_loses_a_variant_without_a_failure(study):
    def change():
        plan = (study.sweep_dir / "plan.json").read_bytes()
        study.submit("optim.lr=fast", codes=(2,))
        assert (study.sweep_dir / "plan.json").read_bytes() == plan
        del study.variants["a"]
        study.seeds.append(2)
        study.submit()

    study.once(change)
    study.submit()
    assert [(row.variant, row.state) for row in study.rows()] == [("b", "done")] * 3
    [retired] = study.sweep_dir.glob("a-*")
    assert TrialRecord(retired).status().state == "interrupted"
    study.variants["a"] = "first"
    study.submit()
    assert len(study.steps_taken) == len(set(study.steps_taken)) == 12


def test_a_selection_chooses_what_runs_and_hides_nothing(finished):
    finished.submit("--seeds", "1,7", "--variants", "b")
    assert [row.state for row in finished.rows()] == ["done"] * 4 + ["planned", "done"]
    assert not list(finished.folder.glob("*_from_command.yaml"))


def test_a_sweep_that_began_as_a_selection_resumes_as_one(study):
    for _ in range(2):
        study.submit("--seeds", "1", "--variants", "b")
        assert [row.name for row in study.rows()] == ["b, seed 1"]


def test_a_harmless_setting_lasts_beyond_the_next_submission(finished):
    finished.settings["engine.micro_batch_tokens"] = 1024
    finished.submit()
    finished.submit("--add-seeds", "2")
    assert TrialRecord(finished.rows()[-1].path).config().engine.micro_batch_tokens == 1024
    assert {seed for _, _, seed, _ in finished.steps_taken} == {2}


def test_fewer_steps_bring_the_earlier_end_back(finished):
    for steps in (3, 2, 3):
        finished.settings["trainer.steps"] = steps
        finished.submit()
        assert {(row.step, row.state) for row in finished.rows()} == {(steps, "done")}
    assert [step for *_, step in finished.steps_taken] == [3] * 4


def test_only_the_user_removes_retired_trials(finished):
    retired = [row.path for row in finished.rows() if row.variant == "a"]
    del finished.variants["a"]
    finished.submit()
    printed = finished.minrl("doctor", "--fix")
    assert all(path.exists() and path.name in printed for path in retired)
    finished.minrl("doctor", "--remove-retired", "week")
    assert not any(path.exists() for path in retired)
    assert {row.state for row in finished.rows()} == {"done"}


def test_stop_acts_on_all_that_it_is_given_or_on_nothing(study):
    def stop():
        study.minrl("stop", "week", "--variants", "b", "--trial", "a-seed9", codes=(2,))
        assert "stopped" not in {row.state for row in study.rows()}
        study.minrl("stop", "week", "--variants", "b", "--trial", "a-seed1", "--trial", "a-seed2")

    study.seeds = [0, 1, 2]
    study.once(stop)
    study.submit()
    assert [row.state for row in study.rows()] == ["done"] + ["stopped"] * 5

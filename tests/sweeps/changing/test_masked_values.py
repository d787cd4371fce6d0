"""A value that is masked by a guess counts like any other, and no output lets anyone try guesses of it."""

import json
import re
import shutil
import zipfile
from dataclasses import replace

import pytest
import yaml

from minrl.api.reevaluating import build_named_evaluation
from minrl.config.compose import compose
from minrl.core.private_hash import KEY_VARIABLE
from minrl.records.directory import TrialRecord
from minrl.records.masked_copies import mask_environment, mask_plan, read_masked_file
from minrl.records.plan import read_plan
from minrl.records.source import TrialSource, list_private_files, write_trial_source
from minrl.records.tracking.contents import list_artifact_files, read_run_params, read_run_tags
from minrl.sweeps.planning.ledger import TrialState
from minrl.trainer.recording.resuming import update_record_for_resume
from minrl.trainer.recording.trial_ids import base_model_hash
from tests.sweeps.changing.project import Project

JUDGE = "def grade(response, answer, api_key='', judge_token=''):\n    return 0.0\n"
both_trainers = pytest.mark.parametrize("has_custom_trainer", [False, True], ids=["built_in", "custom"])


class SecretProject(Project):
    """Its one variant has `values`, and `axes`. With minrl's trainer, it has `evaluations`."""

    def __init__(self, folder, monkeypatch, has_custom_trainer):
        super().__init__(folder, monkeypatch, has_custom_trainer, has_git=False)
        self.seeds, self.variants, self.axes, self.evaluations = [0], ["a"], {}, {}
        self.values = {"judge_token": "Wintersonne24", "api_key": "hunter2"}
        (self.folder / "judge.py").write_text(JUDGE)
        main = self.folder / self.main
        main.write_text(main.read_text().replace("idea(step)", "idea(step, **values)"))

    def save(self):
        super().save()
        file = self.folder / "week.yaml"
        content = yaml.safe_load(file.read_text())
        prefix = "" if self.has_custom_trainer else "algorithm.step_params."
        content["axes"] = {prefix + name: values for name, values in self.axes.items()}
        if self.has_custom_trainer:
            content["variants"]["a"] |= self.values
            content["command"] += "".join(f" {{{name}}}" for name in (*self.values, *self.axes))
            content["evaluate"] = "echo '{{\"accuracy\": 0.5}}' > {results}/scores.json; true {api_key} {judge_token}"
        else:
            content["variants"]["a"] += [f"{prefix}{name}={value}" for name, value in self.values.items()]
            content["evaluations"] = self.evaluations
        file.write_text(yaml.safe_dump({key: value for key, value in content.items() if value}))

    def add_judge(self, **params):
        self.evaluations = {
            "auth": ["task.reward=judge:grade", *(f"task.reward_params.{k}={v}" for k, v in params.items())]
        }

    def read_outputs(self):
        """All that an archive or MLflow gets."""
        self.minrl("export", "week", "../week.zip", "--code", "--force")
        with zipfile.ZipFile(self.folder.parent / "week.zip") as archive:
            outputs = [archive.namelist(), archive.read("manifest.json"), mask_plan(read_plan(self.sweep_dir))]
        for record in (TrialRecord(row.path) for row in self.rows()):
            outputs += [read_run_tags(record, None), read_run_params(record)]
            outputs += [read_masked_file(record, file) for file in list_artifact_files(record)]
        return repr(outputs)


@pytest.fixture
def project(tmp_path, monkeypatch, has_custom_trainer):
    return SecretProject(tmp_path, monkeypatch, has_custom_trainer)


@both_trainers
def test_a_guessed_secret_counts_and_an_api_key_does_not(project):
    def count_trainings(**values):
        project.values |= values
        project.submit()
        return project.count_trainings()

    assert count_trainings() == count_trainings(api_key="hunter3") == 1
    assert count_trainings(judge_token="Wintersonne25") == count_trainings(judge_token="Wintersonne24") == 2
    project.environment[KEY_VARIABLE] = "of another machine"
    assert count_trainings() == 2
    project.name = "other"
    assert count_trainings() == 2
    assert count_trainings(judge_token="Wintersonne26") == 3


@both_trainers
def test_an_archive_is_reused_only_for_the_value_that_it_was_trained_with(project):
    def is_reused(**values):
        project.values |= values
        return "0 to run" in project.submit("--dry-run", "--runs-dir", "../new", "--reuse", "../week.zip")

    project.axes = {"secret": ["apple", "pear"]}
    project.submit()
    project.minrl("export", "week", "../week.zip")
    assert is_reused(api_key="hunter3")
    assert not is_reused(judge_token="Wintersonne25")
    assert is_reused(judge_token="Wintersonne24")
    project.environment[KEY_VARIABLE] = "of another user"
    assert not is_reused()


@both_trainers
def test_without_the_key_nothing_in_the_outputs_depends_on_a_secret(project, monkeypatch):
    def list_hashes(secret, key):
        shutil.rmtree(project.folder / "runs", ignore_errors=True)
        monkeypatch.setenv(KEY_VARIABLE, key)
        project.environment[KEY_VARIABLE] = key
        project.values, project.axes = {"judge_token": secret, "api_key": secret}, {"secret": [secret]}
        project.add_judge(api_key=secret, judge_token=secret)
        project.submit()
        outputs = project.read_outputs()
        assert "hunter" not in outputs
        return set(re.findall(r"(?<=MASKED-)[0-9a-f]+|[0-9a-f]{8,}", outputs))

    first, other_secret, other_key = (
        list_hashes("hunter2", "a"),
        list_hashes("hunter3", "b"),
        list_hashes("hunter2", "c"),
    )
    assert first & other_key & other_secret
    assert (first & other_key) - other_secret == set()


@pytest.mark.parametrize("has_custom_trainer", [False])
def test_an_evaluation_is_repeated_for_a_guessed_secret_but_not_for_an_api_key(project):
    def evaluate(**params):
        project.add_judge(**params)
        return "1 to evaluate" in project.submit()

    project.submit()
    assert evaluate(api_key="hunter2", judge_token="Wintersonne24")
    project.environment[KEY_VARIABLE] = "of another machine"
    assert not evaluate(api_key="hunter3", judge_token="Wintersonne24")
    assert evaluate(api_key="hunter3", judge_token="Wintersonne25")
    project.add_judge(api_key="MASKED")
    assert "replace MASKED with your own value" in project.submit(codes=(2,))


@pytest.mark.parametrize("other", [[], ["task.reward=" + "long" * 20]])
@pytest.mark.parametrize("setting", ["api_key=%s", "judge_token=%s", "url=https://me:%s@judge.example", "x={pw: %s}"])
def test_the_name_of_an_evaluation_has_no_secret_and_tells_values_apart(setting, other):
    first, second = (
        build_named_evaluation([*other, f"task.reward_params.{setting % secret}"], 2, None, False, None)[0]
        for secret in ("hunter2", "hunter3")
    )
    assert first != second
    assert "hunter" not in first


def hide_edits(patch):
    """Matches trials as minrl 0.9 did."""
    patch.setattr("minrl.sweeps.planning.sameness.diff_settings", lambda stored, planned: {})


@both_trainers
def test_a_trial_that_was_kept_for_an_edited_value_is_trained_again(project, monkeypatch):
    project.values["token_mask"] = "high-entropy"
    project.submit()
    project.values["token_mask"] = "low-entropy"
    with monkeypatch.context() as patch:
        hide_edits(patch)
        project.submit()
    [stale] = project.rows()
    for command in (["sweep"], ["work"], ["sweep", "--dry-run"]):
        assert "another " in project.minrl(*command, "week", "--offline", "--allow-command", codes=(2,))
    project.minrl("export", "week", "../week.zip")
    assert "1 to run" in project.submit("--dry-run", "--runs-dir", "../new", "--reuse", "../week.zip")
    assert "token_mask changed from high-entropy to low-entropy" in project.submit()
    [row] = project.rows()
    assert (row.state, project.count_trainings()) == (TrialState.done, 2)
    assert row.trial_id != stale.trial_id


@both_trainers
def test_it_is_also_trained_again_if_its_record_got_the_new_value(project, monkeypatch):
    project.submit()
    project.values["judge_token"] = "Wintersonne25"
    with monkeypatch.context() as patch:
        hide_edits(patch)
        project.submit()
    record = TrialRecord(project.rows()[0].path)
    config = record.config()
    if project.has_custom_trainer:  # that release wrote the settings when it evaluated the trial again
        values = {**config.program.values, "judge_token": "Wintersonne25"}
        record.write_config(replace(config, program=replace(config.program, values=values)))
    else:
        update_record_for_resume(
            record, replace(config, algorithm=replace(config.algorithm, step_params=project.values))
        )
    assert b"Wintersonne25" in record.config_text()
    project.submit()
    assert project.count_trainings() == 2


@pytest.mark.parametrize("has_custom_trainer", [True])
def test_a_sweep_resumes_although_its_folders_would_now_get_other_names(project, monkeypatch):
    project.axes = {"secret": ["apple", "pear"]}
    with monkeypatch.context() as patch:
        patch.setattr("minrl.records.directory.drop_mask_hashes", str)
        project.submit()
    assert "0 to run" in project.minrl("sweep", "week", "--offline", "--allow-command")
    assert not re.search(r"MASKED-\w+-seed", json.dumps(mask_plan(read_plan(project.sweep_dir))))
    project.submit()
    assert ({row.state for row in project.rows()}, project.count_trainings()) == ({TrialState.done}, 2)


def test_a_base_model_has_no_hash_of_a_secret(monkeypatch):
    def hash_base(key, **params):
        monkeypatch.setenv(KEY_VARIABLE, key)
        config = compose([])
        return base_model_hash(replace(config, task=replace(config.task, params=params)))

    assert hash_base("a", api_key="hunter2") == hash_base("b", api_key="hunter3")
    assert len({hash_base("a", secret="apple"), hash_base("a", secret="pear"), hash_base("b", secret="apple")}) == 3


def test_the_command_line_of_a_single_trial_is_masked():
    assert mask_environment({"given": ["task.params.api_key=hunter2"]}) == {"given": ["task.params.api_key=MASKED"]}


def test_code_with_a_short_secret_is_not_shared_because_its_hash_is(tmp_path):
    code = {
        "/a/short.py": b"PASSWORD = 'hunter2'",
        "/a/long.py": b"API_KEY = 'inv3nted-Aq7Lm2Xr9Tb4'",
        "/a/none.py": b"",
    }
    write_trial_source(tmp_path, TrialSource("user", "week.yaml", None, None), code)
    assert [file.name for file in list_private_files(tmp_path, logs=False, code=True)] == ["long.py", "none.py"]

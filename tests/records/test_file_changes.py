"""A file counts as an output only if it changed during every run, and if one edit cannot explain that."""

from dataclasses import replace

import pytest

from minrl.config.compose import compose
from minrl.records.directory import LifecycleState, TrialIdentity, TrialRecord, TrialStatus
from minrl.records.file_changes import FileChanges, WatchedFile, WatchedFiles, record_watched_files
from minrl.trainer.recording.input_hashes import find_changed_inputs, input_hashes_entry
from tests.in_process import own_modules

CHANGED = WatchedFile("first", has_changed=True)


@pytest.mark.parametrize(
    ("name", "runs", "is_legacy", "is_output"),
    [
        ("log.txt", [CHANGED, replace(CHANGED, start="second")], False, True),
        ("log.txt", [CHANGED], False, False),
        ("log.txt", [CHANGED], True, True),
        ("log.txt", [CHANGED, CHANGED], False, False),  # one edit, while both ran
        ("log.txt", [CHANGED, replace(CHANGED, start="second"), WatchedFile("third")], False, False),
        ("grade.sh", [CHANGED, replace(CHANGED, start="second")], False, False),
    ],
)
def test_a_changed_file_in_a_parameter_is_an_output(tmp_path, monkeypatch, name, runs, is_legacy, is_output):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "idea.py").write_text("def loss(x, file):\n    return x.logprobs")
    (tmp_path / name).write_text("old")
    key = f"file algorithm.loss_params.file={name}"
    with own_modules():
        config = compose(["algorithm=grpo", "algorithm.loss=idea.py:loss", f"algorithm.loss_params={{file: {name}}}"])
        environment = input_hashes_entry(config) | ({"written_files": [key]} if is_legacy else {})
        for seed, file in enumerate(runs):
            record = TrialRecord(tmp_path / "sweep" / str(seed))
            record.create(config, TrialIdentity("sweep", "a", seed, f"{seed:016}", {}), environment)
            record.write_status(TrialStatus(LifecycleState.done, 1, 1, 0, 0, 1, "host"))
            record_watched_files(record, WatchedFiles("code", {key: file}), [])
        (tmp_path / name).write_text("new")
        changed = find_changed_inputs(record.environment(), config, FileChanges(tmp_path / "sweep"))
    assert changed == ([] if is_output else [key])

"""`minrl train` reuses a trial only if the files that it has read are unchanged."""

from minrl.config.compose import compose
from minrl.core.file_versions import read_file_version
from minrl.records.directory import TrialIdentity, TrialRecord
from minrl.records.origin import Origin, start_histories, write_origin
from minrl.trainer.custom_code.loading import SEARCH_FOLDER_ENV_VAR
from minrl.trainer.recording.stale_trials import find_current_trial

FIRST = TrialIdentity("single", "mine", 0, "0123456789abcdef")


def test_each_version_of_a_file_has_its_own_trial(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv(SEARCH_FOLDER_ENV_VAR, raising=False)  # an earlier test may have loaded a sweep file
    files = {"stale_marks.py": "def mark(response, answer):\n    return 1\n", "corpus.txt": "3", "cache.db": "a"}
    for name, text in files.items():
        (tmp_path / name).write_text(text)
    config = compose(["task.reward=stale_marks:mark"])

    def train(name="corpus.txt", text="3"):
        (tmp_path / name).write_text(text)
        identity, changed = find_current_trial(tmp_path / "runs", FIRST, config)
        record = TrialRecord(tmp_path / "runs" / identity.folder)
        if not record.path.exists():
            versions = start_histories({name: read_file_version(name) for name in files})
            write_origin(record, Origin(versions, possible_outputs=frozenset({"cache.db"})))
        return identity, changed

    assert train() == train("cache.db", "b") == (FIRST, [])
    assert train("stale_marks.py", files["stale_marks.py"] + "UNUSED = 1\n") == (FIRST, [])
    second, changed = train(text="7")
    assert (second != FIRST, changed) == (True, ["corpus.txt"])
    assert train(text="8")[0] not in (FIRST, second)
    assert [train(text=text)[0] for text in "73"] == [second, FIRST]

"""An edit also prevents a verdict if the trials have never opened the edited file."""

import json
from collections import OrderedDict

import pytest

from minrl.trainer.custom_code.loading import import_custom_object
from tests.sweeps.changing.project import Project
from tests.sweeps.changing.shell_study import ShellStudy

LOG = 'echo "{\\"step\\": 1, \\"accuracy\\": 0.$((V + $3))$2}" > "$1/log.jsonl"\n'
USES_CACHE = "mkdir -p cache; [ -f cache/tokens ] || cat raw.txt > cache/tokens; V=$(cat cache/tokens)"
STALE = "runs may have read an old cache in cache/tokens"


class DataStudy(ShellStudy):
    def train(self, reads, files, argument=""):
        self.command, self.seeds = f"bash train.sh {{dir}} {{seed}} {{level}} {argument}", [0, 1]
        self.variants = {"a": {"level": 30}, "b": {"level": 40}}
        self.write({"train.sh": f"{reads}\n{LOG}", **files})
        self.submit()
        assert self.find_failure() is None

    def find_failure(self):
        return Project.find_origin_failure(self.compare()[0])

    def read_first_score(self):
        return json.loads((self.rows()[0].path / "output/log.jsonl").read_text())["accuracy"]


@pytest.fixture
def study(tmp_path, monkeypatch):
    return DataStudy(tmp_path, monkeypatch)


@pytest.mark.parametrize("link", ["current", "data/current"])
def test_a_resolved_link_with_another_target_is_an_edit(study, link):
    study.write({"v1/d": "10", "v2/d": "20", "data/notes": ""})
    (study.folder / link).symlink_to(study.folder / "v1")
    study.train(f'V=$(cat "$(realpath {link})/d")', {})
    (study.folder / link).unlink()
    (study.folder / link).symlink_to(study.folder / "v2")
    study.submit()
    assert study.find_failure() == f"runs have not used the submitted version of {link}/d"


def test_a_new_shard_is_an_edit_and_a_note_next_to_it_is_none(study):
    study.train("V=$(cat data/*.txt | wc -c)", {"data/0.txt": "a", "data/1.txt": "b"})
    study.write({"data/notes.md": "", "other.txt": ""})
    study.submit()
    assert study.find_failure() is None
    study.write({"data/2.txt": "c"})
    study.submit()
    assert study.find_failure() == "runs have not used the submitted version of data/2.txt"
    study.submit("--accept-edit", "data/2.txt")
    assert study.find_failure() is None


def test_a_new_file_in_a_folder_that_is_not_named_is_no_edit(study):
    study.train("V=$(cat data/0.txt)", {"data/0.txt": "10"})
    study.write({"data/1.txt": "20"})
    study.submit()
    assert study.find_failure() is None


@pytest.mark.parametrize(("argument", "options"), [("", ["--retrain"]), ("raw.txt", [])], ids=["opened", "named"])
def test_training_again_on_an_outdated_cache_gives_no_verdict(study, argument, options):
    study.train(USES_CACHE, {"raw.txt": "10"}, argument)
    study.write({"raw.txt": "20"})
    assert "may read these old files as a cache: cache/tokens" in study.submit(*options)
    assert (study.read_first_score(), study.find_failure()) == (0.4, STALE)
    (study.folder / "cache/tokens").unlink()
    study.submit()
    assert study.find_failure() == STALE
    study.submit("--retrain")
    assert "warning" not in study.submit()
    assert (study.read_first_score(), study.find_failure()) == (0.5, None)


def test_an_old_cache_can_be_accepted(study):
    study.train(USES_CACHE, {"raw.txt": "10"})
    study.write({"raw.txt": "10\n"})
    study.submit("--retrain")
    study.submit("--accept-edit", "cache")
    study.seeds.append(2)
    assert "old files" not in study.submit()
    assert study.find_failure() is None


def test_the_cache_of_a_retired_trial_with_the_present_files_is_valid(study):
    study.train(USES_CACHE, {"raw.txt": "10"})
    assert "old files" not in study.submit("--retrain")
    assert (study.read_first_score(), study.find_failure()) == (0.4, None)


def test_settings_in_a_file_named_like_that_of_keys_count(study):
    study.train(". ./.env; . ./.env.train", {".env": "API_KEY=a", ".env.train": "V=10"})
    study.write({".env": "API_KEY=b", ".env.train": "V=20"})
    study.submit()
    assert study.find_failure() == "runs have not used the submitted version of .env.train"


def test_minrls_trainer_notices_links_and_shards_too(tmp_path, monkeypatch):
    project = Project(tmp_path, monkeypatch, has_custom_trainer=False)
    for name in ("v1/d.csv", "v2/d.csv", "shards/0.csv"):
        project.write(name, name)
    (project.folder / "current").symlink_to("v1")
    files = "[Path('current').resolve() / 'd.csv', *Path('shards').glob('*.csv')]"
    code = f"from pathlib import Path\ndef idea(step):\n    return tuple(file.read_text() for file in {files})\n"
    (project.folder / project.main).write_text(code)
    project.submit()
    assert project.list_lines() == []
    (project.folder / "current").unlink()
    (project.folder / "current").symlink_to("v2")
    project.write("shards/1.csv", 1)
    project.submit()
    assert project.list_lines() == ["runs have not used the submitted version of current/d.csv, shards/1.csv"]


CACHED_IDEA = """import os
def idea(step, name=""):
    if not os.path.exists(f"cache/{name}.txt"):
        with open("raw.txt") as raw, open(f"cache/{name}.txt", "w") as cache:
            cache.write(raw.read())
    with open(f"cache/{name}.txt") as cache:
        return cache.read()
"""


@pytest.mark.parametrize("is_old", [False, True])
def test_minrls_trainer_names_an_old_cache_too(tmp_path, monkeypatch, is_old):
    project = Project(tmp_path, monkeypatch, has_custom_trainer=False)
    (project.folder / project.main).write_text(CACHED_IDEA)
    (project.folder / "cache").mkdir()
    for name in ("raw.txt", *["cache/a.txt"] * is_old):
        project.write(name, name)

    def take_step(config, path, step):
        name = chr(round(config.algorithm.clip_ratio_high * 100))
        (path / "used.jsonl").write_text(import_custom_object("algorithm.step", "ideas:idea", "function")(None, name))

    def train(*arguments, train=project._train, **options):
        monkeypatch.setattr("minrl.trainer.custom_code.file_reads._written", OrderedDict())  # as in a new process
        yield from train(*arguments, **options)

    project.take_step, project._train = take_step, train
    project.submit()
    assert project.list_lines() == [STALE.replace("tokens", "a.txt")] * is_old

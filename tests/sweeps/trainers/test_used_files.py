"""A custom trainer's origin has what its processes read, and nothing else. The commands are real."""

import os
import subprocess
import sys
import time
from pathlib import Path

import pytest

from minrl.config import TrialConfig
from minrl.config.schema import ProgramConfig
from minrl.core.file_versions import read_file_version
from minrl.records.directory import TrialIdentity, TrialRecord
from minrl.records.origin import Origin, read_origin, start_histories
from minrl.records.origin_differences import TrialOrigin, find_origin_differences
from minrl.sweeps.trainers.custom.command_origin import WATCH_VARIABLE, CommandOrigin
from minrl.sweeps.trainers.custom.process import start_guarded_command
from minrl.trainer.recording import used_files

PYTHON = f"{sys.executable} -S"


class Commands:
    """Runs commands as trials in a project, in which git ignores everything."""

    def __init__(self, folder):
        self.root, self.trials = folder / "project", []
        self.write({".gitignore": "*", "notes.json": "0"})
        subprocess.run(["git", "init"], cwd=self.root, check=True, capture_output=True)

    def write(self, files):
        for name, text in files.items():
            (self.root / name).parent.mkdir(parents=True, exist_ok=True)
            (self.root / name).write_text(text)

    def run(self, command, meanwhile=lambda origin: None, **values):
        config = TrialConfig(program=ProgramConfig(command=command, folder=str(self.root), values=values))
        record = TrialRecord(self.root.parent / f"trial{len(self.trials)}")
        record.create(config, TrialIdentity("sweep", "variant", 0, "id"), {})
        variables = {name: value for name, value in os.environ.items() if name != "PYTHONDONTWRITEBYTECODE"}
        with CommandOrigin(config, record, command, step=0) as origin:
            text, lock = command.format(**values), record.path / "lock"
            with start_guarded_command(text, lock, self.root, variables, report=origin.report) as running:
                meanwhile(origin)
                assert running.wait(60) == 0
        self.trials.append(TrialOrigin(record.path.name, read_origin(record.path)))
        return self.trials[-1].origin

    def list_differences(self):
        found = find_origin_differences(self.trials, [])
        return [*found.unequal, *found.changed]

    def install(self, environment, version, code="POINTS = 1"):
        site, info = f"{environment}/lib/python3.12/site-packages", f"My_Lib-{version}.dist-info"
        subprocess.run(["rm", "-rf", self.root / site], check=True)
        self.write({f"{environment}/pyvenv.cfg": "", f"{site}/mylib/__init__.py": code})
        self.write({f"{site}/{info}/METADATA": f"Version: {version}", f"{site}/{info}/RECORD": "mylib/__init__.py,,"})
        self.write({f"{environment}/bin/python": f'#!/bin/sh\nPYTHONPATH={site} exec {PYTHON} -B "$@"'})
        (self.root / environment / "bin/python").chmod(0o755)
        return self.root / site


@pytest.fixture
def commands(tmp_path):
    return Commands(tmp_path)


@pytest.mark.parametrize(
    ("script", "name"),
    [
        ("cat data/test.csv", "data/test.csv"),
        ("cd data; sort < ../data/test.csv", "data/test.csv"),
        ("cat ../shared/'two words'", "../shared/two words"),
        ("cat results/weights.pth", "results/weights.pth"),
        ("exec 3<> lookup.db", "lookup.db"),  # as SQLite opens a file that it only reads
        (f"{PYTHON} -c 'import helper'", "helper.py"),
    ],
)
def test_only_an_edit_of_what_a_script_reads_counts(commands, script, name):
    commands.write({"train.sh": script, name: "1", "analyse.py": "1"})
    commands.run("bash train.sh")
    commands.write({"notes.json": "1", "analyse.py": "2", "plot.py": "", "data/notes.csv": ""})
    commands.run("bash train.sh")  # Python now opens only the bytecode
    assert commands.list_differences() == []
    del commands.trials[0]
    commands.write({name: "22"})
    commands.run("bash train.sh")
    assert commands.list_differences() == [os.path.normpath(commands.root / name) if name[0] == "." else name]


def test_a_new_or_removed_file_counts_if_a_trial_reads_it(commands):
    commands.write({"data/a.csv": ""})
    commands.run("cat data/*.csv")
    commands.write({"data/b.csv": ""})
    commands.run("cat data/*.csv")
    (commands.root / "data/a.csv").unlink()
    commands.run("cat data/*.csv")
    assert commands.list_differences() == ["data/a.csv", "data/b.csv"]


def test_a_file_that_only_one_variant_reads_is_no_difference(commands):
    commands.write({"train.sh": 'cat "conf/$1.yaml"', "conf/a.yaml": "1", "conf/b.yaml": "2"})
    commands.run("bash train.sh {idea}", idea="a")
    commands.write({"conf/b.yaml": "3", "conf/new.yaml": "4"})
    commands.run("bash train.sh {idea}", idea="b")
    commands.run("bash train.sh {idea}", idea="new")
    assert commands.list_differences() == []


@pytest.mark.parametrize("reads", ["cat data/test.csv", "cat $(realpath data)/test.csv"])
def test_a_link_with_another_target_is_an_edit(commands, reads):
    for version in ("1", "2"):
        commands.write({"train.sh": reads, f"../v{version}/test.csv": version})
        (commands.root / "data").unlink(missing_ok=True)
        (commands.root / "data").symlink_to(f"../v{version}")
        commands.run("bash train.sh")
    assert commands.list_differences() == ["data/test.csv"]


def test_a_large_folder_counts_as_a_whole(commands, monkeypatch):
    monkeypatch.setattr(used_files, "MAX_FILES_IN_FOLDER", 2)
    commands.write({f"data/{index}": "" for index in range(5)})
    assert set(commands.run("cat data/*").files) == {"data/0", "data/1", "data/"}
    commands.run("cat data/*")
    assert commands.list_differences() == []
    commands.write({"data/4": "1"})
    commands.run("cat data/*")
    assert commands.list_differences() == ["data/"]


def test_outputs_and_caches_are_no_edits_whatever_their_names(commands):
    script = """
    echo $$ > config.py; cat config.py
    echo $$ >> history; cat history
    [ -f prepared.csv ] || echo $$ > prepared.csv; cat prepared.csv
    [ -d tokens ] || { mkdir partial; echo $$ > partial/0.bin; mv partial tokens; }; cat tokens/0.bin
    { cat state.json || true; echo $$; } > state.tmp; mv state.tmp state.json
    """
    commands.write({"train.sh": script})
    for _ in range(3):
        commands.run("bash train.sh")
    (commands.root / "prepared.csv").unlink()
    for _ in range(2):
        commands.run("bash train.sh")
    assert commands.list_differences() == []
    commands.write({"prepared.csv": "corrected by the user"})
    commands.run("bash train.sh")
    assert commands.list_differences() == ["prepared.csv"]


def test_an_existing_file_in_the_home_folder_is_not_new(commands, monkeypatch):
    monkeypatch.setenv("HOME", str(commands.root.parent))
    commands.write({"../data/b.csv": ""})
    commands.run("true")
    assert "~/data/b.csv" in commands.run("cat $HOME/data/b.csv").files
    assert commands.list_differences() == []


def test_an_edit_that_is_undone_before_the_trial_ends_counts(commands):
    def wait_for(name):
        while not (commands.root / name).exists():
            time.sleep(0.01)

    def edit_and_undo(origin):
        for step, text in enumerate(("2", "1")):
            wait_for(f"read{step}")
            origin.read_report()
            commands.write({"level": text, f"saved{step}": ""})

    loop = "for i in 0 1; do cat level; touch read$i; until [ -f saved$i ]; do sleep 0.01; done; done"
    commands.write({"level": "1", "train.sh": loop})
    commands.run("bash train.sh", edit_and_undo)
    assert commands.list_differences() == ["level"]


@pytest.mark.parametrize("edit", ["upgrade", "patch"])
def test_the_libraries_are_those_of_the_trainers_environment(commands, edit):
    commands.write({"train.sh": "../env/bin/python -c 'import mylib'"})
    site = commands.install("../env", "1.0")
    origin = commands.run("bash train.sh")
    assert (set(origin.files), set(origin.setup)) == ({"train.sh"}, {"my-lib"})
    commands.install("../env", "1.0")
    commands.run("bash train.sh")
    assert commands.list_differences() == []
    if edit == "upgrade":
        commands.install("../env", "1.1")
    else:
        (site / "mylib/__init__.py").write_text("POINTS = 2")
        os.utime(site / "mylib/__init__.py", (time.time() + 1,) * 2)
    commands.run("bash train.sh")
    assert commands.list_differences() == ["my-lib"]


def test_variants_may_name_different_environments(commands):
    for environment, version in (("old", "1.0"), ("new", "2.0"), ("new", "2.1")):
        assert commands.list_differences() == []
        commands.install(environment, version)
        commands.run("{env}/bin/python -c 'import mylib'", env=environment)
    assert "my-lib in new" in commands.list_differences()


def test_a_record_of_the_whole_project_is_compared_in_the_names_that_both_have(commands):
    commands.install("../env", "2.0")
    commands.write({"train.sh": "cat conf.yaml data/x; ../env/bin/python -c 'import mylib'", "conf.yaml": "1"})
    commands.write({"data/x": "", "plot.py": ""})
    files = {name: read_file_version(str(commands.root / name)) for name in ("train.sh", "conf.yaml", "plot.py")}
    stored = Origin(start_histories(files), start_histories({"my-lib": "1.0", "torch": "2"}), is_whole_project=True)
    assert not stored.to_dict().keys() & {"written", "folders", "packages"}
    commands.trials.append(TrialOrigin("stored", stored))
    commands.run("bash train.sh")
    assert commands.list_differences() == []
    commands.write({"conf.yaml": "2"})
    del commands.trials[1]
    commands.run("bash train.sh")
    assert commands.list_differences() == ["conf.yaml"]


@pytest.mark.parametrize("cause", ["variable", "privileges", "launcher"])
def test_the_whole_project_counts_if_the_reads_cannot_be_seen(commands, monkeypatch, cause):
    script = {"variable": ":", "privileges": ": sudo", "launcher": "./docker run"}[cause]
    if cause == "variable":
        monkeypatch.setenv(WATCH_VARIABLE, "0")
    commands.write({"train.sh": script, "docker": "#!/bin/sh", "data/test.csv": "1", "../shared/more/a.png": "1"})
    (commands.root / "docker").chmod(0o755)
    with open(commands.root / "progress", "w") as output:
        for _ in range(2):
            print("a line", file=output, flush=True)
            commands.run("bash train.sh --images=../shared")
    assert commands.list_differences() == []
    commands.write({"data/test.csv": "2", "../shared/more/b.png": "1"})
    commands.run("bash train.sh --images=../shared")
    assert commands.list_differences() == [f"{commands.root.parent}/shared/more/", "data/test.csv"]


def test_a_nested_command_runs_although_only_one_listener_is_possible(commands):
    guard = Path(sys.modules[start_guarded_command.__module__].GUARD_SCRIPT)
    commands.write({"train.sh": f"{PYTHON} -I {guard} 'cat notes.json' lock none 7 7> report < <(sleep 60)"})
    assert "notes.json" in commands.run("bash train.sh").files
    assert '"blind"' in (commands.root / "report").read_text()

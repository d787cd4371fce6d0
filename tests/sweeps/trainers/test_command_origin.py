"""A custom trainer's origin has the project and what the command is told. The commands are real, and run unwatched."""

import json
import os
import subprocess
import sys
import time
from pathlib import Path

import pytest

from minrl.config import TrialConfig
from minrl.config.schema import ProgramConfig
from minrl.core.errors import DamagedError
from minrl.records.directory import TrialIdentity, TrialRecord
from minrl.records.origin import Origin, read_origin
from minrl.records.origin_differences import TrialOrigin, find_origin_differences
from minrl.records.possible_caches import CacheFinder
from minrl.sweeps.trainers.custom.command_origin import CommandOrigin
from minrl.sweeps.trainers.custom.process import start_guarded_command
from minrl.trainer.recording import project_listing

PYTHON = f"{sys.executable} -SB"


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

    def start(self, command, **values):
        config = TrialConfig(program=ProgramConfig(command=command, folder=str(self.root), values=values))
        record = TrialRecord(self.root.parent / f"trials/{len(self.trials)}")
        record.create(config, TrialIdentity("sweep", "variant", 0, "id"), {})
        self.trials.append(record.path)
        return CommandOrigin(config, record, step=0)

    def run(self, command, meanwhile=lambda: None, **values):
        with self.start(command, **values):
            lock = self.trials[-1] / "lock"
            with start_guarded_command(command.format(**values), lock, self.root, os.environ) as running:
                meanwhile()
                assert running.wait(60) == 0
        return read_origin(self.trials[-1])

    def record(self, command, **values):
        """Of a command that writes nothing."""
        with self.start(command, **values):
            pass
        return read_origin(self.trials[-1])

    def read_trials(self):
        return [TrialOrigin(folder.name, read_origin(folder)) for folder in self.trials]

    def list_caches(self):
        finder = CacheFinder(self.read_trials(), {}, [])
        return sorted({name for trial in self.read_trials() for name in finder.list_caches(trial)})

    def list_differences(self):
        found = find_origin_differences(self.read_trials(), [])
        return [*found.unequal, *found.changed]

    def install(self, environment, version, code="POINTS = 1"):
        site, info = f"{environment}/lib/python3.12/site-packages", f"My_Lib-{version}.dist-info"
        subprocess.run(["rm", "-rf", self.root / site], check=True)
        self.write({f"{environment}/pyvenv.cfg": "", f"{site}/mylib/__init__.py": code})
        self.write({f"{site}/{info}/METADATA": f"Version: {version}", f"{site}/{info}/RECORD": "mylib/__init__.py,,"})
        self.write({f"{environment}/bin/python": f'#!/bin/sh\nPYTHONPATH={site} exec {PYTHON} "$@"'})
        (self.root / environment / "bin/python").chmod(0o755)
        return self.root / site


@pytest.fixture
def commands(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "machine"))
    return Commands(tmp_path)


def test_a_command_runs_without_a_filter_and_may_gain_privileges(commands):
    commands.run("grep -E 'Seccomp_filters|NoNewPrivs|TracerPid' /proc/self/status > seen")
    own = Path("/proc/self/status").read_text().splitlines()
    assert set((commands.root / "seen").read_text().splitlines()) <= set(own)


@pytest.mark.parametrize(
    ("script", "text", "name"),
    [
        ("train.sh", "cat $(printf 'te%s' st).csv", "test.csv"),  # no script names it
        ("train.sh", "cd data; sort < ../data/test.csv", "data/test.csv"),
        ("train.sh", "cat results/weights.pth", "results/weights.pth"),
        ("train.sh", "cat prompts/$1.md", "prompts/long.md"),
        ("train.sh", ". ./.settings", ".settings"),
        ("train.sh", "cat 'OUTSIDE/two words'", "OUTSIDE/two words"),
        ("train.sh", 'D=OUTSIDE; cat "$D/a.txt"', "OUTSIDE/a.txt"),
        ("train.sh", "cat ${DATA:-OUTSIDE/a.txt}", "OUTSIDE/a.txt"),
        ("train.sh", 'cat "$SHARED"/sub/a.txt', "OUTSIDE/sub/a.txt"),
        ("train.sh", "cat $HOME/data/a.txt", "~/data/a.txt"),
        ("train.sh", 'cat "$(dirname "$0")/../shared/a.txt"', "OUTSIDE/a.txt"),
        ("train.sh", "python -m lab.main --data=OUTSIDE/*.csv", "OUTSIDE/a.csv"),
        ("train.py", "open(os.path.join('..', 'shared', 'a.txt'))", "OUTSIDE/a.txt"),
        ("train.py", "(Path.home() / 'data' / 'a.txt').read_text()", "~/data/a.txt"),
        ("train.py", "open(f'OUTSIDE/{split}.jsonl')", "OUTSIDE/test.jsonl"),
        ("train.py", "open(os.environ['SHARED'] + name)", "OUTSIDE/a.txt"),
        ("train.py", "sys.path.append('OUTSIDE'); from lab import marking", "OUTSIDE/lab/marking.py"),
        ("train.py", "OUT = Path('outputs'); load(OUT / 'sft' / 'm.bin')", "outputs/sft/m.bin"),
        ("train.py", "load(f'checkpoints/{BASE}/m.bin')", "checkpoints/sft/m.bin"),
        ("train.py", "from lab.main import run", "OUTSIDE/deep.txt"),
        ("train.sh", "python -m lab.main", "OUTSIDE/deep.txt"),
        ("train.sh", "cd src/lab && python main.py", "OUTSIDE/deep.txt"),
        ("train.yaml", "data:\n  path: OUTSIDE/my data.csv  # the first", "OUTSIDE/my data.csv"),
        ("train.json", '{"data": "OUTSIDE/a.csv"}', "OUTSIDE/a.csv"),
    ],
)
def test_an_edit_of_the_project_or_of_a_named_path_counts(commands, monkeypatch, script, text, name):
    outside = str(commands.root.parent / "shared")
    monkeypatch.setenv("SHARED", outside)
    name = name.replace("OUTSIDE", outside)
    path = os.path.expanduser(name)
    commands.write({script: text.replace("OUTSIDE", outside), path: "1"})
    commands.write({"src/lab/main.py": "from . import data", "src/lab/data.py": f"FILE = '{outside}/deep.txt'"})
    commands.record(f"run {script}")
    commands.write({"notes.json": "1", "ideas.md": "", "data/README.md": "", "loss.png": "", "table.tsv": ""})
    commands.write({"../elsewhere/a.txt": "1", "wandb/run.json": "", "results/table.csv": ""})
    commands.record(f"run {script}")
    assert commands.list_differences() == []
    commands.write({path: "22"})
    commands.record(f"run {script}")
    assert commands.list_differences() == [name]


@pytest.mark.parametrize(
    ("script", "text"),
    [
        ("train.sh", "# cat OUTSIDE/a.txt"),
        ("train.py", '"""Like OUTSIDE/a.txt"""  # OUTSIDE/a.txt'),
        ("train.sh", "export TRITON_CACHE_DIR=OUTSIDE"),
        ("train.py", "os.environ['HF_HOME'] = 'OUTSIDE'"),
        ("train.sh", "cat $SLURM_TMPDIR/a.txt; ls / .. /tmp ~"),
    ],
)
def test_comments_and_the_machines_folders_name_no_input(commands, monkeypatch, script, text):
    outside = str(commands.root.parent / "shared")
    monkeypatch.setenv("SLURM_TMPDIR", outside)
    commands.write({script: text.replace("OUTSIDE", outside), f"{outside}/a.txt": "1"})
    assert set(commands.record(f"run {script}").files) == {script}


@pytest.mark.parametrize(
    ("script", "text", "counts"),
    [
        ("train.sh", "echo $LEVEL", True),
        ("train.sh", 'echo "${LEVEL:-3}"', True),
        ("train.py", "os.getenv('LEVEL', 3)", True),
        ("train.py", "if 'LEVEL' in environ: pass", True),
        ("train.yaml", "level: ${oc.env:LEVEL,3}", True),
        ("train.py", "[os.getenv(name) for name in ('LEVEL', 'RATE')]", True),
        ("train.sh", "# echo $LEVEL", False),
        ("train.py", "LEVEL = 3", False),
    ],
)
@pytest.mark.parametrize("first", [None, "1"])
def test_a_named_variable_counts(commands, monkeypatch, script, text, counts, first):
    commands.write({script: text})
    for value in (first, "2"):
        monkeypatch.setenv("LEVEL", value) if value else monkeypatch.delenv("LEVEL", raising=False)
        commands.record(f"run {script}")
    assert commands.list_differences() == ["$LEVEL"] * counts


def test_keys_and_the_machines_variables_do_not_count(commands, monkeypatch):
    names = ("OPENAI_API_KEY", "HF_TOKEN", "SLURM_JOB_ID", "CUDA_VISIBLE_DEVICES", "WANDB_MODE", "OMP_NUM_THREADS")
    commands.write({"train.sh": " ".join(f"${name}" for name in names)})
    for value in ("1", "2"):
        for name in names:
            monkeypatch.setenv(name, value)
        commands.write({".env": f"# try {value}\nexport JUDGE_API_KEY=invented{value}\nMODE=strict"})
        commands.record("bash train.sh")
    assert commands.list_differences() == []
    commands.write({".env": "JUDGE_API_KEY=invented\nMODE=lenient"})
    commands.record("bash train.sh")
    assert commands.list_differences() == [".env"]


def test_a_dotenv_next_to_the_script_and_a_computed_variable_count(commands, monkeypatch):
    commands.write({"src/train.py": "import dotenv\nos.getenv(f'GRPO_{name}')"})
    commands.record("python src/train.py")
    commands.write({"src/.env": "MODE=lenient"})
    monkeypatch.setenv("GRPO_SCALE", "2")
    commands.record("python src/train.py")
    assert commands.list_differences() == ["$GRPO_SCALE", "src/.env"]


@pytest.mark.parametrize("value", ["dapo", "data/dapo.csv"])
def test_new_data_in_a_shared_folder_count_even_if_one_variant_names_them(commands, value):
    commands.write({"data/a.csv": ""})
    commands.record("train data {idea}", idea="grpo")
    commands.write({"data/dapo.csv": ""})
    commands.record("train data {idea}", idea=value)
    assert commands.list_differences() == ["data/dapo.csv"]


def test_a_tracked_table_and_a_file_of_each_trial_are_outputs(commands):
    commands.write({"train.sh": "echo $1 >> results.csv; echo > eval_$1.json", "results.csv": "", "eval_42.json": ""})
    subprocess.run(["git", "add", "--force", "results.csv"], cwd=commands.root, check=True)
    for seed in "012":
        commands.run("bash train.sh {number}", number=seed)
    assert commands.list_differences() == commands.list_caches() == []


@pytest.mark.parametrize("resumes", [False, True])
def test_an_old_checkpoint_counts_if_a_trial_has_written_none(commands, resumes):
    commands.write({"train.sh": "[ -e outputs/$1.pt ] || echo > outputs/$1.pt"})
    commands.write({f"outputs/{'a' if resumes else 'by_hand'}.pt": ""})
    for idea in "ab":
        commands.run("bash train.sh {idea}", idea=idea)
    assert commands.list_caches() == ["outputs/a.pt"] * resumes


@pytest.mark.parametrize("text", ["glob(f'{output_dir}/**/state.json')", "glob('**/state.json', recursive=True)"])
def test_a_pattern_does_not_name_the_files_of_other_trials(commands, text):
    commands.write({"train.py": text, "runs/week/submissions/0001-a.json": "", "runs/week/a/output/state.json": ""})
    assert set(commands.record("python train.py").files) == {"train.py"}


def test_a_path_in_the_settings_of_dotenv_counts(commands):
    for text in ("1", "2"):
        commands.write({".env": "DATA=../shared/a.txt", "../shared/a.txt": text})
        commands.record("true")
    assert commands.list_differences() == [f"{commands.root.parent}/shared/a.txt"]


@pytest.mark.parametrize("reads", ["cat data/*.csv", "ls data", "[ -e data/b.csv ] || cat data/a.csv"])
def test_a_new_or_removed_file_counts_if_the_scripts_lead_to_it(commands, reads):
    commands.write({"data/a.csv": "", "train.sh": reads})
    commands.record("bash train.sh")
    commands.write({"data/b.csv": "", "other/b.csv": ""})
    commands.record("bash train.sh")
    (commands.root / "data/a.csv").unlink()
    commands.record("bash train.sh")
    assert commands.list_differences() == ["data/a.csv", "data/b.csv"]


def test_a_file_that_only_one_variant_names_is_no_difference(commands):
    commands.write({"train.sh": 'cat "$CONF/$1.yaml"', "conf/a.yaml": "1", "conf/b.yaml": "2"})
    commands.record("bash train.sh {idea}", idea="a")
    commands.write({"conf/b.yaml": "3", "conf/new.yaml": "_target_: extra.loss", "extra.py": ""})
    commands.record("bash train.sh {idea}", idea="b")
    commands.record("bash train.sh {idea}", idea="new")
    assert commands.list_differences() == []
    commands.write({"conf/b.yaml": "4"})
    commands.record("bash train.sh {idea}", idea="b")
    assert commands.list_differences() == ["conf/b.yaml"]


def test_a_link_with_another_target_is_an_edit(commands):
    for version in ("1", "2"):
        commands.write({"train.sh": "true", f"../v{version}/test.csv": version})
        (commands.root / "data").unlink(missing_ok=True)
        (commands.root / "data").symlink_to(f"../v{version}")
        commands.record("bash train.sh")
    assert commands.list_differences() == ["data/test.csv"]


@pytest.mark.parametrize(("limit", "value"), [("MAX_FILES_IN_FOLDER", 2), ("MAX_GROUP_BYTES", 4)])
def test_large_data_count_as_a_whole_and_code_by_its_content(commands, monkeypatch, limit, value):
    monkeypatch.setattr(project_listing, limit, value)
    commands.write({f"data/{index}.csv": "1" for index in range(5)} | {"data/prepare.py": ""})
    assert set(commands.record("true").files) == {"data/", "data/prepare.py"}
    commands.write({"data/README.md": ""})
    commands.record("true")
    assert commands.list_differences() == []
    commands.write({"data/4.csv": "22"})
    commands.record("true")
    assert commands.list_differences() == ["data/"]


def test_outputs_and_caches_are_no_edits_whatever_their_names(commands):
    script = """
    echo $$ >> history; cat history
    [ -f prepared.csv ] || echo $$ > prepared.csv; cat prepared.csv
    [ -d tokens ] || { mkdir partial; echo $$ > partial/0.bin; mv partial tokens; }; cat tokens/0.bin
    m=$(printf '../mod%s' els)/$$; mkdir -p $m; echo > $m/model; echo "\\"$m\\"" > state.tmp; mv state.tmp state.json
    mkdir -p checkpoints/run; rm -f checkpoints/run/*; echo $$ > checkpoints/run/$$.pt; echo $$ > tried.tsv
    """
    commands.write({"train.sh": script, "checkpoints/run/by_hand.pt": "", "tried.tsv": "by hand"})
    for _ in range(3):
        commands.run("bash train.sh")
    (commands.root / "prepared.csv").unlink()
    for _ in range(2):
        commands.run("bash train.sh")
    assert commands.list_differences() == commands.list_caches() == []
    commands.write({"prepared.csv": "corrected by the user"})
    commands.run("bash train.sh")
    assert commands.list_differences() == ["prepared.csv"]


@pytest.mark.parametrize("cache", ["cache/$1", "tokens_$1.bin", "prepared_$1/all.bin", ".cache/$1", "../shared/$1.x"])
@pytest.mark.parametrize("is_old", [False, True])
def test_an_old_file_where_trials_write_may_be_a_cache(commands, cache, is_old):
    commands.write(
        {"train.sh": f"mkdir -p $(dirname {cache}); [ -e {cache} ] || cat raw.txt > {cache}", "raw.txt": "2"}
    )
    commands.write({cache.replace("$1", "a"): "1"} if is_old else {})
    for idea in "abab":
        commands.run("bash train.sh {idea}", idea=idea)
    old = cache.replace("$1", "a").replace("..", str(commands.root.parent))
    assert (commands.list_differences(), commands.list_caches()) == ([], [old] * is_old)


@pytest.mark.parametrize("is_old", [False, True])
def test_a_large_folder_may_have_old_caches(commands, monkeypatch, is_old):
    monkeypatch.setattr(project_listing, "MAX_GROUP_BYTES", 0)
    commands.write({"train.sh": "mkdir -p cache; [ -e cache/$1 ] || echo 2 > cache/$1"})
    commands.write({"cache/a": "1"} if is_old else {})
    for idea in "abab":
        commands.run("bash train.sh {idea}", idea=idea)
    assert commands.list_caches() == ["cache/", "cache/a"] * is_old
    assert is_old or not commands.list_differences()


@pytest.mark.parametrize("name", ["level.csv", "helper.py"])
def test_an_edit_while_all_trials_run_counts(commands, name):
    commands.write({name: "1"})
    with commands.start("true"), commands.start("true"):
        commands.write({name: "22"})
    assert commands.list_differences() == [name]


def test_the_user_can_say_that_no_trial_reads_a_file(commands):
    commands.write({"train.sh": "", "plot.py": "1", "paper/tables.py": "1"})
    commands.record("bash train.sh")
    commands.write({"plot.py": "2", "paper/tables.py": "2", "paper/new.py": "", ".minrlignore": "paper/\n*.sh"})
    assert set(commands.record("bash train.sh").files) == {"train.sh", "plot.py"}
    assert commands.list_differences() == ["plot.py"]


@pytest.mark.parametrize("edit", ["upgrade", "patch"])
def test_the_libraries_are_those_of_the_trainers_environment(commands, edit):
    commands.write({"train.sh": "../env/bin/python train.py", "train.py": "import mylib"})
    site, name = commands.install("../env", "1.0"), f"my-lib in {commands.root.parent}/env"
    origin = commands.run("bash train.sh")
    assert (set(origin.files), name in origin.setup) == ({"train.sh", "train.py"}, True)
    commands.install("../env", "1.0")
    commands.run("bash train.sh")
    assert commands.list_differences() == []
    if edit == "upgrade":
        commands.install("../env", "1.1")
    else:
        (site / "mylib/__init__.py").write_text("POINTS = 2")
        os.utime(site / "mylib/__init__.py", (time.time() + 1,) * 2)
    commands.run("bash train.sh")
    assert commands.list_differences() == [name]


def test_variants_may_name_different_environments(commands):
    for environment, version in (("old", "1.0"), ("new", "2.0"), ("new", "2.1")):
        assert commands.list_differences() == []
        commands.install(environment, version)
        commands.run("{env}/bin/python -c 'import mylib'", env=environment)
    assert commands.list_differences() == ["my-lib in new"]


def test_an_editable_package_counts_by_the_modules_that_are_imported(commands):
    site, clone = commands.install("env", "1.0"), commands.root.parent / "clone"
    source = {"url": clone.as_uri(), "dir_info": {"editable": True}}
    commands.write({f"{site}/My_Lib-1.0.dist-info/direct_url.json": json.dumps(source), "train.py": "import mylib"})
    for text in ("1", "2"):
        files = {"__init__.py": "from .loss import f", "loss.py": text, "unused.py": text}
        commands.write({f"{clone}/src/mylib/{name}": content for name, content in files.items()})
        commands.record("env/bin/python train.py")
    assert commands.list_differences() == [f"{clone}/src/mylib/loss.py"]


@pytest.mark.parametrize("is_whole_project", [False, True])
def test_an_older_record_does_not_show_that_trials_are_equal(commands, is_whole_project):
    commands.write({"train.sh": ""})
    present = TrialOrigin("new", commands.record("bash train.sh"))
    older = TrialOrigin("old", Origin(present.origin.files, is_whole_project=is_whole_project))
    assert not older.origin.to_dict().keys() & {"written", "format", "variables"}
    assert find_origin_differences([older, older], []).unequal == []
    assert find_origin_differences([older, present], []).unequal == ["record-format"]


def test_a_record_in_which_files_name_each_other_is_corrupted():
    with pytest.raises(DamagedError):
        Origin.from_dict(Origin(told={"a": "b", "b": "a"}).to_dict())

"""Each Python process that custom code starts runs the copy of that code, and not the edited files."""

import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from minrl.config.compose import compose
from minrl.core.code_copy import import_from_copy, take_child_accesses
from minrl.core.file_versions import read_file_version
from minrl.trainer.custom_code.file_reads import list_loaded_files
from minrl.trainer.custom_code.frozen_code import freeze_custom_code, list_modules_and_scripts
from minrl.trainer.custom_code.loading import import_custom_object
from minrl.trainer.recording.code_copies import run_from_copy
from tests.in_process import own_modules

GRADER = """
import multiprocessing, os, subprocess, sys
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path

def version():
    import marks
    return f"{marks.VERSION} VERSION_1"

def in_pool(method, function=version, *arguments):
    with ProcessPoolExecutor(1, multiprocessing.get_context(method)) as pool:
        return pool.submit(function, *arguments).result()

def in_joblib():
    import joblib
    return joblib.Parallel(2)([joblib.delayed(version)()])[0]

def run(*arguments, **options):
    return subprocess.check_output([sys.executable, *arguments], text=True, **options).strip()

WAYS = {
    "fork": lambda: in_pool("fork"),
    "spawn": lambda: in_pool("spawn"),
    "forkserver": lambda: in_pool("forkserver"),
    "grandchild": lambda: in_pool("forkserver", in_pool, "spawn"),
    "joblib": in_joblib,
    "script": lambda: run(Path(__file__).parent / "bin" / "helper.py"),
    "shell": lambda: subprocess.getoutput(f"{sys.executable} {os.path.dirname(__file__)}/bin/helper.py"),
    "module": lambda: run("-m", "runner", cwd=os.path.dirname(__file__)),
    "own environment": lambda: run("-c", "import runner", env={"PYTHONPATH": os.path.dirname(__file__)}),
}

def reward(response):
    return WAYS[response]()
"""
HELPER = """
import multiprocessing, sys
import beside

def version():
    return f"{beside.VERSION} VERSION_1"

if __name__ == "__main__":
    assert __spec__ is None and sys.argv == [__file__] and sys.path[0] + "/helper.py" == __file__
    with multiprocessing.get_context("spawn").Pool(1) as pool:
        print(pool.apply(version))
"""
FILES = {
    "marks.py": "VERSION = 'VERSION_1'",
    "runner.py": "import marks\nprint(marks.VERSION, 'VERSION_1')",
    "bin/helper.py": HELPER,
    "bin/beside.py": "VERSION = 'VERSION_1'",
}
WAYS = ("fork", "spawn", "forkserver", "grandchild", "joblib", "script", "shell", "module", "own environment")

pytestmark = pytest.mark.filterwarnings("ignore:.*use of fork.*:DeprecationWarning")


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PYTHONPATH", "")
    monkeypatch.setattr(sys.modules["__main__"], "__spec__", None)  # so that no child imports pytest
    monkeypatch.delattr(sys.modules["__main__"], "__file__", raising=False)
    server = __import__("multiprocessing.forkserver").forkserver._forkserver
    monkeypatch.setattr(server, "_preload_modules", [])  # other tests preload PyTorch
    with own_modules():
        yield


def write(files, folder="."):
    for name, text in files.items():
        Path(folder, name).parent.mkdir(parents=True, exist_ok=True)
        Path(folder, name).write_text(text)


def submit(name):
    return {str(file): file.read_bytes() for file in list_modules_and_scripts(compose([f"task.reward={name}:reward"]))}


def edit(code):
    subprocess.run(["sed", "-i", "s/VERSION_1/VERSION_22/", *code], check=True)  # as an editor: not from this process


def load(name):
    return import_custom_object("task.reward", f"{name}:reward", "function")


def python(*arguments, executable=sys.executable):
    return subprocess.run([executable, *arguments], text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT).stdout


@pytest.mark.parametrize("name", ["grader.py", "code.py"])
def test_children_run_the_submitted_code(name):
    write({name: GRADER, "unrelated.py": "", **FILES}, "lab")
    code = submit(f"lab/{name}")
    assert set(code) == {os.path.abspath(f"lab/{file}") for file in (name, *FILES)}
    edit(code)
    ways = WAYS if name == "grader.py" else ("spawn", "forkserver")
    with run_from_copy(code):
        assert {way: load(f"lab/{name}")(way) for way in ways} == dict.fromkeys(ways, "VERSION_1 VERSION_1")


def test_the_next_trial_gets_no_process_of_the_earlier_one():
    write({"grader.py": GRADER, **FILES}, "lab")
    first = submit("lab/grader.py")
    edit(first)
    second = submit("lab/grader.py")
    shutil.rmtree("lab")
    for code, expected in ((first, "VERSION_1 VERSION_1"), (second, "VERSION_22 VERSION_22")):
        with run_from_copy(code):
            assert [load("lab/grader.py")(way) for way in ("forkserver", "joblib")] == [expected] * 2


def test_children_import_files_whose_names_are_taken_without_a_copy():
    names = ["a/math.py", "a/grader.py", "b/grader.py", "b/my.grader.py"]
    write({name: GRADER.replace("import marks", f"return {name!r}") for name in names})
    rewards = [load(name) for name in names]
    assert [reward("spawn") for reward in rewards] == names


def test_code_without_a_submission_is_frozen_at_the_start():
    write({"grader.py": GRADER, **FILES}, "lab")
    reward = load("lab/grader.py")
    with freeze_custom_code(compose(["task.reward=lab/grader.py:reward"])):
        edit(submit("lab/grader.py"))
        assert reward("spawn") == "VERSION_1 VERSION_1"
    assert reward("module") == "VERSION_22 VERSION_22"


@pytest.mark.parametrize(
    "writes", ["Path('solution.py').write_text(response)", "os.system(f'echo \"{response}\" > solution.py')"]
)
def test_a_script_that_the_code_generates_runs_as_generated(writes):
    grader = GRADER.replace("return WAYS[response]()", f"{writes}\n    return run('solution.py')")
    write({"grader.py": grader, "solution.py": "print('of an earlier trial')"})
    with run_from_copy(submit("grader.py")):
        assert load("grader.py")("print(7)") == "7"


@pytest.mark.parametrize("executable", [sys.executable, "/usr/bin/python3"])
def test_another_sitecustomize_still_runs_and_the_path_is_as_before(tmp_path, monkeypatch, executable):
    if not os.path.exists(executable):
        pytest.skip("no other Python")
    write({"site/sitecustomize.py": "MINE = True", "main.py": "print('edited')"})
    monkeypatch.setenv("PYTHONPATH", str(tmp_path / "site"))
    script = b"import sys; print(sys.modules['sitecustomize'].MINE, sys.path)"
    expected = python("-c", script, executable=executable).replace("''", repr(str(tmp_path)))
    with import_from_copy({str(tmp_path / "main.py"): script}):
        assert python("main.py", executable=executable) == expected
    assert expected.startswith("True [")
    assert python("main.py", executable=executable) == "edited\n"


def test_children_report_what_the_copied_code_uses_but_not_what_other_code_does(tmp_path):
    script = "import importlib; importlib.import_module('late'); open('out.txt', 'w')"
    write({"late.py": "open('table.txt')", "table.txt": "", "other.txt": ""})
    with import_from_copy({str(tmp_path / "main.py"): script.encode()}):
        assert python("main.py") + python("-c", "open('other.txt')") == ""
        accesses = {(access.kind, os.path.relpath(access.path)) for access in take_child_accesses()}
        assert take_child_accesses() == []
    assert accesses == {("read", "main.py"), ("read", "late.py"), ("read", "table.txt"), ("write", "out.txt")}


def test_the_origin_gets_the_version_of_each_file_that_a_child_has_read():
    reads = "import marks; open('out.txt', 'w'); [open(name) for name in ('out.txt', 'same.txt', 'edited.txt')]"
    write({"grader.py": GRADER.replace("import marks", reads), "same.txt": "", "edited.txt": "VERSION_1", **FILES})
    with run_from_copy(submit("grader.py")):
        load("grader.py")("spawn")
        edit(["edited.txt"])
        versions = {os.path.relpath(path): read.version for path, read in list_loaded_files().items()}
        edit(["same.txt"])  # an edit that only a child sees, and that is undone
        load("grader.py")("spawn")
        edit(["same.txt"])
        assert list_loaded_files()[os.path.abspath("same.txt")].version != versions["same.txt"]
    versions = {name: version for name, version in versions.items() if not name.startswith("..")}  # of earlier tests
    assert versions.keys() == {"grader.py", "marks.py", "same.txt", "edited.txt"}
    assert [name for name in versions if versions[name] != read_file_version(name)] == ["edited.txt"]


def test_custom_code_can_terminate_its_children_in_a_worker_of_ray():
    worker = """
import multiprocessing, signal, subprocess, time
from minrl.trainer.custom_code import stop_signals
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
stop_signals.let_children_be_terminated()
for method in ("fork", "spawn", "forkserver"):
    child = multiprocessing.get_context(method).Process(target=time.sleep, args=(10,))
    child.start(), child.terminate(), child.join()
    print(child.exitcode)
child = subprocess.Popen(["sleep", "10"])
print(child.terminate() or child.wait())
signal.raise_signal(signal.SIGTERM)
try:
    stop_signals.raise_after_stop_signal()
except stop_signals.StopSignalInterrupt:
    print("noticed")
"""
    assert python("-c", worker).split() == ["-15"] * 4 + ["noticed"]


def test_no_copy_stays_in_the_temporary_folder(tmp_path, monkeypatch):
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    killed = "import os, minrl.core.code_copy as c\nwith c.import_from_copy({'/a.py': b''}): os._exit(0)"
    with import_from_copy({"/b.py": b""}):
        assert python("-c", killed) == ""
        assert len(os.listdir()) == 2
        with import_from_copy({"/c.py": b""}):
            assert len(os.listdir()) == 2
    assert os.listdir() == []

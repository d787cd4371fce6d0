"""DeepSpeed's operators: a build that was killed does not hold up those that come after it."""

import os
import shutil
import subprocess
import sys
import sysconfig
import time
from pathlib import Path

import pytest
from torch.utils import cpp_extension

from minrl.trainer.engines.compiled_ops import TORCH_LOCK_FILE, build_extension_under_lock, remove_stale_lock

ROOT = Path(__file__).parents[3]
SMALL = """
#include <Python.h>
static PyModuleDef module = {PyModuleDef_HEAD_INIT, "small", nullptr, -1, nullptr};
PyMODINIT_FUNC PyInit_small(void) { return PyModule_Create(&module); }
"""
BUILDS = """
import sys
from torch.utils import cpp_extension
from minrl.trainer.engines.compiled_ops import build_extension_under_lock
build_extension_under_lock("small", lambda: cpp_extension.load("small", [sys.argv[1]]))
"""
BUILDS_WITHOUT_MINRL = """
import sys
from torch.utils import cpp_extension
cpp_extension.load("small", [sys.argv[1]])
"""


def test_a_stale_lock_is_removed_and_an_open_one_stays(tmp_path: Path) -> None:
    lock = tmp_path / TORCH_LOCK_FILE
    descriptor = os.open(lock, os.O_CREAT | os.O_EXCL)  # as torch takes it
    remove_stale_lock(lock)
    assert lock.exists()
    os.close(descriptor)
    remove_stale_lock(lock)
    assert not lock.exists()
    remove_stale_lock(lock)


@pytest.mark.thorough
@pytest.mark.long
@pytest.mark.both_transformers  # only the older torch waits for a leftover file
@pytest.mark.skipif(shutil.which("g++") is None, reason="there is no compiler")
def test_a_build_that_was_killed_is_made_again_by_the_next_process(tmp_path: Path) -> None:
    """A real build, killed while it is under way; then two processes at once, of which one waits for the other."""
    source, builds = tmp_path / "small.cpp", tmp_path / "builds"
    source.write_text(SMALL)
    builds.mkdir()
    environment = {**os.environ, "PYTHONPATH": str(ROOT), "TORCH_EXTENSIONS_DIR": str(builds)}

    def start() -> subprocess.Popen[bytes]:
        command = [sys.executable, "-c", BUILDS, str(source)]
        return subprocess.Popen(command, env=environment, start_new_session=True)

    killed = start()
    while not (locks := list(builds.glob(f"*/{TORCH_LOCK_FILE}"))):
        assert killed.poll() is None
        time.sleep(0.01)
    os.killpg(killed.pid, 9)
    killed.wait()
    assert locks[0].exists(), "the killed build left its mark"

    both = [start(), start()]
    assert [process.wait() for process in both] == [0, 0]
    assert list(builds.glob("*/*.so"))
    # No lock is left that would hold up torch itself.
    subprocess.run([sys.executable, "-c", BUILDS_WITHOUT_MINRL, str(source)], env=environment, check=True, timeout=60)


@pytest.mark.long
@pytest.mark.both_transformers  # and so with both versions of torch
@pytest.mark.skipif(shutil.which("g++") is None, reason="there is no compiler")
def test_an_operator_builds_if_the_path_of_torch_has_spaces_and_brackets(tmp_path, monkeypatch):
    libraries, source = tmp_path / "My Projects (1) größe", tmp_path / "small.cpp"
    libraries.symlink_to(cpp_extension.TORCH_LIB_PATH)
    source.write_text(SMALL)
    monkeypatch.setattr(cpp_extension, "TORCH_LIB_PATH", str(libraries))
    monkeypatch.setenv("LIBRARY_PATH", "")
    monkeypatch.setenv("TORCH_EXTENSIONS_DIR", str(tmp_path))
    monkeypatch.setenv("PATH", str(Path(sys.executable).parent), prepend=os.pathsep)  # for ninja
    build_extension_under_lock("earlier", lambda: None)  # the path must not be quoted twice
    build_extension_under_lock("small", lambda: cpp_extension.load("small", [str(source)]))
    assert (tmp_path / "small/small.so").is_file()

    from torch._inductor.cpp_builder import BuildOptionsBase, CppBuilder  # what torch.compile links with

    options = BuildOptionsBase(
        compiler="g++",
        include_dirs=[sysconfig.get_path("include")],
        cflags=["shared", "fPIC"],
        libraries_dirs=cpp_extension.library_paths(),
        libraries=["c10"],
    )
    CppBuilder("compiled", str(source), options, str(tmp_path)).build()
    assert (tmp_path / "compiled.so").is_file()

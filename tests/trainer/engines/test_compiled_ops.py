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

from minrl.trainer.models.linker_path import quote_torch_library_path

ROOT = Path(__file__).parents[3]
SMALL = """
#include <Python.h>
static PyModuleDef module = {PyModuleDef_HEAD_INIT, "small", nullptr, -1, nullptr};
PyMODINIT_FUNC PyInit_small(void) { return PyModule_Create(&module); }
"""
BUILDS = """
import sys
from torch.utils import cpp_extension
cpp_extension.load("small", [sys.argv[1]])
"""


@pytest.mark.release
@pytest.mark.long
@pytest.mark.both_environments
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
    while not list(builds.glob("*/lock")):
        assert killed.poll() is None
        time.sleep(0.01)
    os.killpg(killed.pid, 9)
    killed.wait()

    both = [start(), start()]
    assert [process.wait() for process in both] == [0, 0]
    assert list(builds.glob("*/*.so"))


@pytest.mark.long
@pytest.mark.both_environments
@pytest.mark.skipif(shutil.which("g++") is None, reason="there is no compiler")
def test_an_operator_builds_if_the_path_of_torch_has_spaces_and_brackets(tmp_path, monkeypatch):
    libraries, source = tmp_path / "My Projects (1) größe", tmp_path / "small.cpp"
    libraries.symlink_to(cpp_extension.TORCH_LIB_PATH)
    source.write_text(SMALL)
    monkeypatch.setattr(cpp_extension, "TORCH_LIB_PATH", str(libraries))
    monkeypatch.setenv("LIBRARY_PATH", "")
    monkeypatch.setenv("TORCH_EXTENSIONS_DIR", str(tmp_path))
    monkeypatch.setenv("PATH", str(Path(sys.executable).parent), prepend=os.pathsep)  # for ninja
    quote_torch_library_path()
    quote_torch_library_path()  # the path must not be quoted twice
    cpp_extension.load("small", [str(source)])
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

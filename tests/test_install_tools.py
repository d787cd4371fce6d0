"""The check of `make install-gpu`, and `make flash-attn`, on mocked machines. Nothing is installed."""

import ast
import os
import shutil
import subprocess
import sys
import zipfile
from pathlib import Path

import pytest
import torch

from minrl.core import machine_check
from minrl.core.host import HostMemory
from minrl.core.machine_check import GIB
from tools import install_check, install_flash_attn, install_python

ROOT = Path(__file__).parents[1]


def write_program(path, script):
    path.write_text(f"#!/bin/sh\n{script}\n")
    path.chmod(0o755)


def write_nvidia_smi(folder, driver):
    row = f'case $1 in *=driver_version) echo {driver};; *) echo "$i, GPU-$i, 24000, 0, RTX 4090";; esac'
    write_program(folder / "nvidia-smi", f"for i in 0 1; do {row}; done")


@pytest.fixture
def machine(tmp_path, monkeypatch):
    """A suitable machine with two GPUs. The folder has its programs and headers."""
    write_nvidia_smi(tmp_path, "580.65.06")
    for name in ("gcc", "g++"):
        write_program(tmp_path / name, 'read line; [ "$line" = "#include <stdlib.h>" ]')
    (tmp_path / "Python.h").touch()
    monkeypatch.setenv("PATH", str(tmp_path))
    for name in ("CC", "CXX", "NCCL_SHM_DISABLE"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("UV_CACHE_DIR", str(tmp_path))
    monkeypatch.setattr("sysconfig.get_path", lambda *_: tmp_path)
    monkeypatch.setattr(machine_check, "DRIVER_FILE", tmp_path / "none")
    monkeypatch.setattr(machine_check, "read_free_bytes", lambda folder: 50 * GIB)
    monkeypatch.setattr(install_check, "HAS_LOCKED_CUDA", "exit(1)")
    monkeypatch.setattr(install_check, "find_spec", lambda name: object())
    monkeypatch.setattr(install_check, "read_host_memory", lambda: HostMemory(32 * GIB, GIB))
    monkeypatch.setattr(sys, "argv", ["install_check", str(tmp_path / "venv"), "--gpu"])
    return tmp_path


def fatal_by_topic(machine):
    return {finding.topic: finding.is_fatal for finding in install_check.find_gpu_environment_problems(machine)}


def test_a_suitable_machine_passes_silently(machine, capsys):
    assert install_check.main() == 0
    assert not capsys.readouterr().err


def test_all_problems_are_listed_at_once(machine, monkeypatch, capsys):
    write_nvidia_smi(machine, "550.54.15")
    write_program(machine / "gcc", "exit 1")
    (machine / "g++").unlink()
    (machine / "Python.h").unlink()
    monkeypatch.setattr(machine_check, "read_free_bytes", lambda folder: GIB / 16)
    monkeypatch.setattr(install_check, "read_host_memory", lambda: HostMemory(4 * GIB, GIB))
    errors = dict.fromkeys(["driver", "C", "C++", "headers", "disk"], True)
    assert fatal_by_topic(machine) == {**errors, "shared memory": False, "memory": False}
    assert install_check.main() == 2
    assert capsys.readouterr().err.count("\n- ") == 7


def test_a_login_node_gets_only_a_warning(machine):
    (machine / "nvidia-smi").unlink()
    assert fatal_by_topic(machine) == {"gpus": False}


def test_an_old_driver_with_a_newer_libcuda_passes(machine, monkeypatch):
    write_nvidia_smi(machine, "550.54.15")
    monkeypatch.setattr(install_check, "HAS_LOCKED_CUDA", "pass")
    assert fatal_by_topic(machine) == {}


def test_headers_may_be_wherever_the_compiler_finds_them(machine):
    (machine / "Python.h").unlink()
    assert fatal_by_topic(machine) == {"headers": True}
    write_program(machine / "gcc", "exit 0")
    assert fatal_by_topic(machine) == {}


def test_an_update_needs_no_room_for_a_second_environment(machine, monkeypatch):
    monkeypatch.setattr(machine_check, "read_free_bytes", lambda folder: GIB)
    (machine / "lib/python3.14/site-packages/vllm").mkdir(parents=True)
    assert fatal_by_topic(machine) == {}


@pytest.mark.parametrize("this_python", ["3.13", "3.15"])
@pytest.mark.parametrize(("code", "advice"), [(0, "PYTHON=python3.14"), (1, "uv python install 3.14")])
def test_only_a_python_that_works_is_suggested(machine, monkeypatch, this_python, code, advice):
    monkeypatch.setattr(install_check, "THIS_PYTHON", this_python)
    write_program(machine / "python3.13", "exit 0")
    write_program(machine / "python3.14", f"exit {code}")
    [finding] = install_check.find_python_problems(machine, needs_headers=True)
    assert advice in finding.text


@pytest.mark.parametrize(
    ("programs", "may_switch", "expected"),
    [
        (["python3.14", "uv"], True, "python3.14"),
        (["uv"], True, "uv"),
        ([], True, None),
        (["python3.14", "uv"], False, None),
    ],
)
def test_an_old_python_is_replaced_unless_the_user_chose_it(machine, monkeypatch, programs, may_switch, expected):
    monkeypatch.setattr(install_check, "THIS_PYTHON", "3.10")
    monkeypatch.setattr(install_python, "_find_python_with_pip", lambda scratch: None)
    for name in programs:
        write_program(machine / name, f'[ "$1" = -c ] || echo "$@" > "{machine}/{name}.called"')
    assert install_python.create_environment(machine / "venv", False, may_switch) is (expected is not None)
    calls = {file.stem: file.read_text().split()[-1] for file in machine.glob("*.called")}
    assert calls == ({expected: str(machine / "venv")} if expected else {})


def test_a_python_without_ensurepip_is_rejected(machine, monkeypatch):
    monkeypatch.setattr(install_check, "find_spec", lambda name: None)
    assert [finding.topic for finding in install_check.find_python_problems(machine, True)] == ["venv"]


def test_the_check_needs_no_package_and_no_recent_syntax():
    code = "import sys, tools.install_python; [print(getattr(m, '__file__', '')) for m in list(sys.modules.values())]"
    files = subprocess.check_output([sys.executable, "-S", "-c", code], cwd=ROOT, text=True).splitlines()
    own = [Path(file) for file in files if file.startswith((str(ROOT / "minrl"), str(ROOT / "tools")))]
    assert own
    for file in own:
        ast.parse(file.read_text(), feature_version=(3, 7))


def test_the_check_knows_the_locked_cuda():
    assert f"nvidia-cuda-runtime=={machine_check.LOCKED_CUDA}." in (ROOT / "constraints-gpu.txt").read_text()


@pytest.mark.release
def test_make_creates_nothing_on_an_unsuitable_machine(tmp_path):
    command = ["make", "install-gpu", f"GPU_VENV={tmp_path}/venv", f"PYTHON={sys.executable}"]
    variables = {**os.environ, "CC": "no-such-compiler", "PIP_NO_INDEX": "1"}
    result = subprocess.run(command, cwd=ROOT, env=variables, capture_output=True, text=True)
    assert result.returncode == 2
    assert "no-such-compiler" in result.stderr
    assert not list(tmp_path.iterdir())


@pytest.fixture
def ampere(monkeypatch):
    monkeypatch.setattr(torch.cuda, "is_available", lambda: True)
    monkeypatch.setattr(torch.cuda, "get_device_capability", lambda _: (8, 6))
    monkeypatch.setattr(torch.version, "cuda", "13.0")


@pytest.mark.usefixtures("ampere")
@pytest.mark.parametrize(("release", "topics"), [("13.1", []), ("12.4", ["nvcc"])])
def test_flash_attn_needs_the_nvcc_of_pytorch(machine, monkeypatch, release, topics):
    (machine / "bin").mkdir()
    write_program(machine / "bin/nvcc", f"echo Cuda compilation tools, release {release}, V{release}.88")
    monkeypatch.setattr(install_flash_attn.cpp_extension, "CUDA_HOME", str(machine))
    assert [finding.topic for finding in install_flash_attn.find_build_problems("flash-attn")] == topics


@pytest.mark.long
@pytest.mark.usefixtures("ampere")
@pytest.mark.parametrize(("source", "works"), [("", True), ("raise ImportError('undefined symbol')", False)])
def test_flash_attn_is_installed_only_after_its_test(tmp_path, monkeypatch, source, works):
    wheel = tmp_path / "flash_attn-2.8-py3-none-any.whl"
    with zipfile.ZipFile(wheel, "w") as archive:
        archive.writestr("flash_attn/__init__.py", source)
        archive.writestr("flash_attn-2.8.dist-info/METADATA", "Metadata-Version: 2.1\nName: flash-attn\nVersion: 2.8")
        archive.writestr("flash_attn-2.8.dist-info/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true")
        archive.writestr("flash_attn-2.8.dist-info/RECORD", "")
    installed = []
    monkeypatch.setenv("PIP_NO_INDEX", "1")
    monkeypatch.setattr(install_flash_attn, "KERNEL_TEST", "import flash_attn")
    monkeypatch.setattr(install_flash_attn, "install_wheel", lambda wheel: installed.append(wheel) or 0)
    assert (install_flash_attn.main(str(wheel)) == 0) == works
    assert bool(installed) == works


@pytest.mark.long
def test_flash_attn_is_built_with_the_standard_that_pytorch_needs(tmp_path, monkeypatch):
    """Its setup.py writes its compiler flags to the module that the test imports."""
    source = tmp_path / "flash_attn-2.8"
    source.mkdir()
    (source / "setup.py").write_text(
        "import pathlib, setuptools\n"
        "pathlib.Path('flash_attn.py').write_text('FLAGS = ' + repr(['-O3', '-std=c++17']))\n"
        "setuptools.setup(name='flash-attn', version='2.8', py_modules=['flash_attn'])\n"
    )
    archive = shutil.make_archive(source, "gztar", tmp_path, source.name)
    kernel_test = "import flash_attn; assert flash_attn.FLAGS == ['-O3', '-std=c++20']"
    monkeypatch.setattr(install_flash_attn, "KERNEL_TEST", kernel_test)
    wheel = install_flash_attn.build_tested_wheel(archive, tmp_path / "build", {**os.environ, "PIP_NO_INDEX": "1"})
    assert wheel.name == "flash_attn-2.8-py3-none-any.whl"


def test_the_kernel_test_rejects_a_wrong_attention():
    """On a CPU, with PyTorch's attention in flash-attn's place."""

    def run_test(is_causal):
        def attend(*arguments, causal):
            by_head = [tensor.transpose(0, 1) for tensor in arguments[:3]]
            return torch.nn.functional.scaled_dot_product_attention(*by_head, is_causal=is_causal).transpose(0, 1)

        _, _, code = install_flash_attn.KERNEL_TEST.partition("\n\n")
        exec(code.replace('"cuda"', '"cpu"'), {"torch": torch, "flash_attn_varlen_func": attend})

    run_test(is_causal=True)
    with pytest.raises(SystemExit):
        run_test(is_causal=False)

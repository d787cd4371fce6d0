"""Adds flash-attn to this environment, but only after a copy in a temporary folder has passed a test on the GPU.

python -m tools.install_flash_attn REQUIREMENT_OR_WHEEL
"""

import os
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Mapping
from pathlib import Path

import torch
from torch.utils import cpp_extension

from minrl.config.machine import MIN_CAPABILITY_BFLOAT16
from minrl.core.errors import MachineError, UnsuitableMachineError
from minrl.core.host import available_cores, read_host_memory
from minrl.core.machine_check import GIB, MachineFinding, find_compiler_problems, raise_if_fatal

JOB_BYTES = 9 * GIB  # assumed peak of one compiler job
PIP = (sys.executable, "-m", "pip", "--disable-pip-version-check")
KERNEL_TEST = """
import torch
import flash_attn.ops.triton.rotary  # vLLM imports it
from flash_attn import flash_attn_varlen_func

torch.manual_seed(0)
inputs = torch.randn(3, 64, 2, 64, device="cuda", dtype=torch.bfloat16, requires_grad=True)
bounds = torch.tensor([0, 64], device="cuda", dtype=torch.int32)
flash = flash_attn_varlen_func(*inputs, bounds, bounds, 64, 64, causal=True).float()
plain = torch.nn.functional.scaled_dot_product_attention(*inputs.float().transpose(1, 2), is_causal=True)
gradients = [torch.autograd.grad(output.square().sum(), inputs)[0].float() for output in (flash, plain)]
for actual, expected in ((flash, plain.transpose(0, 1)), gradients):
    if not (actual - expected).norm() < 0.05 * expected.norm():
        raise SystemExit("flash-attn's results differ from PyTorch's")
"""


def find_build_problems(requirement: str) -> Iterator[MachineFinding]:
    if not torch.cuda.is_available() or torch.cuda.get_device_capability(0) < MIN_CAPABILITY_BFLOAT16:
        yield MachineFinding("gpus", "flash-attn needs an Ampere GPU or a later one, and PyTorch finds none here")
    if requirement.endswith(".whl"):
        return
    yield from find_compiler_problems(cxx_for="flash-attn", headers_for="flash-attn")
    needed, installed = torch.version.cuda, _read_nvcc_version()
    if needed and (installed is None or installed.split(".")[0] != needed.split(".")[0]):
        yield MachineFinding(
            "nvcc",
            f"flash-attn needs nvcc of CUDA {needed}, and this machine has {installed or 'none'}: install that CUDA "
            "toolkit, and set CUDA_HOME to its folder",
        )


def _read_nvcc_version() -> str | None:
    home = cpp_extension.CUDA_HOME
    if home is None or not os.access(nvcc := Path(home, "bin", "nvcc"), os.X_OK):
        return None
    release = re.search(r"release (\d+\.\d+)", subprocess.run([nvcc, "-V"], capture_output=True, text=True).stdout)
    return release[1] if release else None


def choose_build_variables() -> dict[str, str]:
    """flash-attn's defaults ignore a container's memory limit, and compile for every generation of GPUs."""
    jobs = max(1, min(available_cores() // 2, read_host_memory().available // JOB_BYTES))
    generation, _ = torch.cuda.get_device_capability(0)
    path = os.pathsep.join([str(Path(sys.executable).parent), *os.get_exec_path()])  # for ninja
    return {"MAX_JOBS": str(jobs), "FLASH_ATTN_CUDA_ARCHS": f"{generation}0", **os.environ, "PATH": path}


def unpack_corrected_source(archive: Path, folder: Path) -> Path:
    """Returns the project's folder. Its setup.py asks for C++17, but PyTorch's headers need C++20."""
    shutil.unpack_archive(archive, folder)
    [setup] = folder.glob("*/setup.py")
    setup.write_bytes(setup.read_bytes().replace(b"-std=c++17", b"-std=c++20"))
    return setup.parent


def build_tested_wheel(requirement: str, folder: Path, variables: Mapping[str, str]) -> Path:
    """Writes only to `folder`. Raises `MachineError` if a step fails."""

    def run_step(name: str, *command: str | Path, **extra_env: str) -> None:
        print(f"{name} flash-attn", flush=True)
        if subprocess.run(command, env={**variables, **extra_env}).returncode:
            raise MachineError(f"{name} flash-attn failed: see the output above")

    # pip's cache may have a wheel that was built for another PyTorch.
    options = ("--no-deps", "--no-build-isolation", "--no-cache-dir")
    run_step("downloading", *PIP, "download", *options, "--dest", folder / "download", requirement)
    downloads = list(folder.glob("download/*"))
    if len(downloads) != 1:
        raise MachineError(f"FLASH_ATTN_SPEC must name a release, an archive or a wheel, and not {requirement!r}")
    [package] = downloads
    if package.suffix != ".whl":
        package = unpack_corrected_source(package, folder / "source")
    run_step("building", *PIP, "wheel", "--verbose", *options, "--wheel-dir", folder, package)
    [wheel] = folder.glob("*.whl")
    run_step("unpacking", *PIP, "install", "--quiet", "--no-deps", "--target", folder / "copy", wheel)
    run_step("testing", sys.executable, "-c", KERNEL_TEST, PYTHONPATH=str(folder / "copy"))
    return wheel


def install_wheel(wheel: Path) -> int:
    """Changes no other package. Returns pip's exit code."""
    return subprocess.run([*PIP, "install", "--no-deps", "--force-reinstall", wheel]).returncode


def main(requirement: str) -> int:
    try:
        for warning in raise_if_fatal(find_build_problems(requirement)):
            print(f"warning: {warning}", file=sys.stderr)
        with tempfile.TemporaryDirectory(prefix="minrl-flash-attn-") as folder:
            return install_wheel(build_tested_wheel(requirement, Path(folder), choose_build_variables()))
    except (UnsuitableMachineError, MachineError) as error:
        print(f"error: {error}\nThe environment is unchanged. minrl also trains without flash-attn.", file=sys.stderr)
        return 1 if isinstance(error, MachineError) else 2


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]))

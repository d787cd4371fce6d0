"""Builds minrl and minrl-skinny, installs them and uses them as a user does: ``make test-package``.

Runs with the Python of an environment that has torch and uv, and installs minrl there. It uses only the standard
library, because the wheel must bring everything else. Like `pip install`, it takes the newest versions that
pyproject.toml admits, and not those of constraints.txt. Its paths have spaces and brackets.
"""

import json
import os
import platform
import re
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import urllib.request
import zipfile
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from importlib.metadata import version
from pathlib import Path

ROOT = Path(__file__).parents[1]
PYTHON = Path(sys.executable)
UV = [sys.executable, str(ROOT / "tools" / "run_uv.py")]
INSTALL = [*UV, "pip", "install", "--quiet", "--python", sys.executable]
CONSTRAINTS = ["--constraint", (ROOT / "constraints.txt").as_uri()]  # uv splits a path at its spaces

FOLDERS = ("trainer", "sweeps", "analysis", "dashboards")  # at the top of the repository, and inside the package
NOTEBOOKS_DIR = "analysis/notebooks/"  # the wheel has them in BUNDLE, without their outputs
BUNDLE = "minrl/core/starter_files.json"
MAX_WHEEL_BYTES = 22.5e6  # bytes of the wheel; the included studies take 19 MB
MAX_SKINNY_MB = 600  # about a quarter of `make install` with PyTorch's CPU build

NEWEST_PYTHON = "3.15"  # only for minrl-skinny
SOURCES_ONLY = ("antlr4-python3-runtime", "cellpylib", "deepspeed", "pycosat", "zss")  # published without wheels
COMPATIBLE_EXTRAS = ("data", "environments", "verifiers", "notebooks", "cluster", "wandb", "s3", "dev")

FAST_OVERRIDES = [  # a base model and a trial that take seconds
    "model.hidden_size=16",
    "model.intermediate_size=32",
    "model.num_layers=1",
    "model.num_heads=2",
    "model.base.skill_steps=5",
    "model.base.habit_steps=2",
    "rollout.prompts_per_step=8",
    "trainer.steps=2",
    "evaluation.every=1",
    "evaluation.problems=8",
    "evaluation.record_problems=2",
    "evaluation.final_k=4",
    "task.params.train_problems=64",
    "task.params.heldout_problems=32",
]
SWEEP = {
    "name": "small",
    "concurrency": 1,  # a second process would spend its time on imports
    "overrides": [
        "model.path=model",
        *(override for override in FAST_OVERRIDES if not override.startswith("model.")),
    ],
    "variants": {"grpo": ["algorithm=grpo"], "raft": ["algorithm=raft"]},
    "seeds": [0, 1],
}

# A script named analysis.py, next to the user's trainer.py.
SCRIPT = """
import trainer, minrl
assert trainer.MINE and minrl.__version__[0].isdigit()
print(ascii(str(minrl.open_study("shipped").compare("raftpp", "grpo"))))
"""
ONLY_MINRL_SCRIPT = f"""
from importlib.util import find_spec
import minrl.sweeps
exposed = [name for name in {(*FOLDERS, "tools", "benchmarks", "skinny")} if find_spec(name)]
assert not exposed, exposed
"""
# As sitecustomize.py: hides what Windows lacks. asyncio, ctypes and subprocess have code for Windows, and load first.
WITHOUT_LINUX = """
import asyncio, ctypes, errno, fcntl, os, signal, subprocess, sys

def fsync(file):
    if fcntl.fcntl(file, fcntl.F_GETFL) & os.O_ACCMODE == os.O_RDONLY:  # a folder, too
        raise OSError(errno.EBADF, "not open for writing")

def without_proc(event, arguments):
    if event in ("open", "os.listdir", "os.scandir") and str(arguments[0]).startswith("/proc"):
        raise FileNotFoundError(errno.ENOENT, "hidden", arguments[0])

os.fsync = fsync
sys.addaudithook(without_proc)
sys.modules.update(dict.fromkeys(("fcntl", "resource", "pwd", "grp", "termios")))
for name in ("fork", "execv", "killpg", "getuid", "setsid", "sched_getaffinity", "sysconf"):
    delattr(os, name)
for name in ("SIGHUP", "SIGUSR1", "SIGUSR2", "SIGKILL", "pthread_sigmask"):
    delattr(signal, name)
"""
ASCII = {"LC_ALL": "C", "PYTHONUTF8": "0", "PYTHONCOERCECLOCALE": "0"}  # Python's default encoding
SCORES = "variant,seed,accuracy\n" + "".join(
    f"{name},{seed},{level + seed**power / 100}\n"
    for name, level, power in (("grpo", 0.5, 1), ("größer", 0.7, 2))
    for seed in range(4)
)


def build_wheel(folder: Path) -> Path:
    """Builds the wheel from the source distribution, and checks that the checkout builds the same wheel."""
    run_command([*UV, "build", "--quiet", "--out-dir", folder / "from_sdist", ROOT])
    run_command([*UV, "build", "--quiet", "--wheel", "--out-dir", folder / "direct", ROOT])
    [wheel], [direct] = (sorted(Path(folder, name).glob("*.whl")) for name in ("from_sdist", "direct"))
    exit_unless(
        wheel.read_bytes() == direct.read_bytes(), "the source distribution builds another wheel than the checkout"
    )
    return wheel


def check_wheel_contents(wheel: Path) -> None:
    """The wheel has every file of the packages, and nothing else."""
    actual = {name for name in zipfile.ZipFile(wheel).namelist() if ".dist-info/" not in name}
    list_command = [
        "git",
        "-C",
        ROOT,
        "ls-files",
        "--cached",
        "--others",
        "--exclude-standard",
        "--",
        "minrl",
        *FOLDERS,
    ]
    files = [
        name
        for name in run_command(list_command).splitlines()
        if not name.startswith(NOTEBOOKS_DIR) and (ROOT / name).is_file()
    ]
    expected = {f"minrl/{name.removeprefix('minrl/')}" for name in files}
    expected.add(BUNDLE)
    exit_unless(
        actual == expected, f"the wheel lacks {sorted(expected - actual)} and has {sorted(actual - expected)} too much"
    )
    size = wheel.stat().st_size
    exit_unless(size < MAX_WHEEL_BYTES, f"the wheel has {size / 1e6:.1f} MB, and may have {MAX_WHEEL_BYTES / 1e6} MB")


def check_commands(folder: Path) -> None:
    """What the commands read comes with the package: presets, sweep files, claims, archives, the dashboard's page."""
    (folder / "small.yaml").write_text(json.dumps(SWEEP))  # JSON is YAML, too
    for name in FOLDERS:  # a user's own folders may have these names
        (folder / name).mkdir()
        (folder / name / "__init__.py").write_text("raise ImportError('a package of the user hides one of minrl')")
    run_two_at_a_time(
        lambda: check_training(folder),
        lambda: run_minrl(folder, "sweep", shows="quickstart"),
        lambda: run_minrl(folder, "sweep", "quickstart", "--dry-run", shows="trials"),
        lambda: run_minrl(folder, "claims", "tiny.zip", shows="on the toy task decide"),
    )
    run_two_at_a_time(
        lambda: run_minrl(folder, "report", "small", "--out", "report.html"),
        lambda: check_starter_files(folder),
        lambda: run_minrl(folder, "status", "word_problems.zip", shows="50 done"),
        lambda: run_minrl(folder, "figures", "small", "--no-png", shows="index.html"),
        lambda: run_minrl(folder, "compare", "small", "--against", "grpo", shows="raft"),
    )
    exit_unless("raft" in (folder / "report.html").read_text(), "report.html does not show the sweep")


def check_training(folder: Path) -> None:
    """Trains a toy model. A sweep then loads it from a folder, in the same way as any pretrained model."""
    run_minrl(folder, "train", "algorithm=grpo", *FAST_OVERRIDES, "--runs-dir", "others", shows="policy")
    [policy] = folder.glob("others/single/*/policy")
    shutil.copytree(policy, folder / "model")
    run_minrl(folder, "sweep", "small.yaml", shows="4")
    exit_unless(len(list(folder.glob("runs/small/*/policy"))) == 4, "the sweep has not saved four models")


def check_starter_files(folder: Path) -> None:
    """`minrl init` writes all notebooks, the examples and the manual, and a notebook answers its question."""
    for name, source in (("notebooks", NOTEBOOKS_DIR), ("examples", "examples")):
        run_minrl(folder, "init", name, shows=f"wrote {name}")
        expected = set(run_command(["git", "-C", ROOT / source, "ls-files"]).splitlines())
        written = {str(file.relative_to(folder / name)) for file in (folder / name).rglob("*") if file.is_file()}
        exit_unless(written == expected, f"minrl init {name} differs from the checkout in {sorted(written ^ expected)}")
    run_minrl(folder, "init", "docs", shows="wrote docs")
    exit_unless(
        (folder / "docs" / "reference" / "settings.md").is_file(), "minrl init docs does not write the settings"
    )
    cells = json.loads((folder / "notebooks" / "02_filtering.ipynb").read_text(encoding="utf-8"))["cells"]
    first_cell = next("".join(cell["source"]) for cell in cells if cell["cell_type"] == "code")
    opening, _, answer = first_cell.rpartition("\n")
    script = f"{opening}\nprint(ascii({answer}))"
    output = run_command([PYTHON, "-c", script], cwd=folder / "notebooks", env=build_isolated_env(folder, {}))
    exit_unless("dropping all-wrong groups raises" in output, f"the notebook does not answer its question:\n{output}")


def check_scripts(folder: Path, python: Path, **variables: str) -> None:
    """The installation exposes only `minrl`, and a user's modules do not hide those of minrl."""
    folder.mkdir()
    run_command([python, "-c", ONLY_MINRL_SCRIPT], cwd=folder, env=build_isolated_env(folder, variables))
    (folder / "trainer.py").write_text("MINE = True")
    (folder / "analysis.py").write_text(SCRIPT)
    output = run_command([python, "analysis.py"], cwd=folder, env=build_isolated_env(folder, variables))
    exit_unless("+0.018" in output, f"analysis.py does not show the difference:\n{output}")


def check_skinny_package(scratch: Path, full_wheel: Path, runs: Path) -> None:
    """Checks that minrl-skinny has the same files, takes a quarter of the space, and needs no Linux-only API."""
    run_command([*UV, "build", "--quiet", "--wheel", "--out-dir", scratch / "skinny", ROOT / "skinny"])
    [wheel] = (scratch / "skinny").glob("*.whl")
    exit_unless(
        read_wheel_checksums(wheel) == read_wheel_checksums(full_wheel), "minrl-skinny has other files than minrl"
    )
    python = scratch / "small" / "bin" / "python"
    run_command([*UV, "venv", "--quiet", "--python", sys.executable, python.parents[1]])
    run_command([*UV, "pip", "install", "--quiet", "--python", python, wheel])
    small, full = measure_venv_mb(python.parents[1]), measure_venv_mb(Path(sys.prefix))
    print(f"minrl-skinny takes {small:.0f} MB as uv installs it, and minrl {full:.0f} MB.")
    exit_unless(small < MAX_SKINNY_MB, f"the small installation takes more than {MAX_SKINNY_MB} MB")

    folder, site_dir = scratch / "laptop", scratch / "hiding"
    site_dir.mkdir()
    (site_dir / "sitecustomize.py").write_text(WITHOUT_LINUX)
    variables = {**ASCII, "PYTHONPATH": str(site_dir)}
    shutil.copytree(runs, folder / "runs")
    (folder / "scores.csv").write_text(SCORES, encoding="utf-8")
    run_skinny = partial(run_minrl, folder, python=python, **variables)
    run_two_at_a_time(
        lambda: check_scripts(scratch / "small_scripts", python, **variables),
        lambda: run_skinny("report", "word_problems.zip", shows=".html"),
        lambda: run_skinny("compare", "scores.csv", "--against", "grpo", shows="größer"),
        lambda: run_skinny("import", "scores.csv", "--name", "mine", shows="mine"),
        lambda: run_skinny("compare", "small", "--against", "grpo", shows="raft"),
        lambda: run_skinny("compare", "small", "--tracking-uri", f"sqlite:///{folder}/runs/mlflow.db", shows="raft"),
        lambda: run_skinny("init", "notebooks", shows="jupyter lab"),
        lambda: run_skinny("status", "small", shows="done"),
        lambda: run_skinny("figures", "small", "--no-png", shows="index.html"),
        lambda: run_skinny("export", "small", "copy.zip"),
        lambda: run_skinny("claims", "tiny.zip", shows="on the toy task decide"),
        lambda: run_skinny("literature", "tiny.zip", shows="literature.html"),
        lambda: check_dashboard([python.with_name("minrl"), "dashboard", "small"], folder, variables),
        lambda: run_skinny("sweep", "--help", shows="--dry-run"),
    )

    before = sorted(folder.rglob("*"))
    for arguments in (("report", "small", "--log"), ("status", "small", "--address", "auto"), ("train",), ("ui",)):
        run_skinny(*arguments, shows="[full]", code=2)
    run_skinny("init", "paper", shows="[full]", code=2)
    advice = run_skinny("sweep", "quickstart", shows="[full]", code=2).partition(": uv ")[2]
    exit_unless(sorted(folder.rglob("*")) == before, "a command that needs the full installation has written a file")
    added = run_command([*UV, *shlex.split(advice), "--dry-run"])
    exit_unless(all(f"+ {name}==" in added for name in ("torch", "ray", "mlflow")), f"uv {advice} would add:\n{added}")

    source = f"minrl-skinny @ git+{ROOT.as_uri()}#subdirectory=skinny"
    uvx = [*UV, "tool", "run", "--quiet", "--python", sys.executable, "--from", source, "minrl"]
    advice = run_command([*uvx, "sweep"], code=2, cwd=folder)
    exit_unless("uvx --from 'minrl-skinny[full] @ git+" in advice and "#subdirectory=skinny" in advice, advice)
    check_editable_installation(scratch / "editable_scripts", python, ROOT / "skinny")
    check_newest_python(scratch / "newest", wheel, folder)


def check_newest_python(venv: Path, wheel: Path, folder: Path) -> None:
    """minrl-skinny also runs on a Python for which Ray has no build, and says what a sweep needs."""
    python = venv / "bin" / "python"
    run_command([*UV, "venv", "--quiet", "--no-project", "--python", NEWEST_PYTHON, venv])
    run_command([*UV, "pip", "install", "--quiet", "--python", python, wheel])
    run_skinny = partial(run_minrl, folder, python=python)
    run_two_at_a_time(
        lambda: run_skinny("compare", "small", "--tracking-uri", f"sqlite:///{folder}/runs/mlflow.db", shows="raft"),
        lambda: run_skinny("report", "small", "--out", "newest.html", shows="newest.html"),
        lambda: run_skinny("sweep", "quickstart", shows="python3.14 -m venv", code=2),
    )


def check_editable_installation(folder: Path, python: Path, project: Path) -> None:
    """Replaces the package in the environment of `python` by an editable installation of `project`."""
    run_command([*UV, "pip", "install", "--quiet", "--python", python, "--no-deps", "--editable", project])
    check_scripts(folder, python)


def check_dashboard(command: list[str | Path], folder: Path, variables: dict[str, str]) -> None:
    """The server answers at the address that it prints."""
    options = {
        "cwd": folder,
        "env": build_isolated_env(folder, variables),
        "encoding": "utf-8",
        "start_new_session": True,
    }
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, **options) as server:
        try:
            printed = ""
            while "http://" not in printed and (line := server.stdout.readline()):
                printed += line
            exit_unless("http://" in printed, f"minrl dashboard prints no address:\n{printed}")
            address = re.search(r"http://\S+", printed)[0]
            direct, page = urllib.request.build_opener(urllib.request.ProxyHandler({})), b""
            for _ in range(300):
                with suppress(OSError):
                    page = direct.open(address, timeout=30).read()
                    break
                time.sleep(0.1)
            exit_unless(b"<html" in page, f"minrl dashboard does not answer at {address}")
        finally:
            with suppress(ProcessLookupError):
                os.killpg(server.pid, signal.SIGTERM)


def read_wheel_checksums(wheel: Path) -> dict[str, int]:
    return {
        member.filename: member.CRC
        for member in zipfile.ZipFile(wheel).infolist()
        if ".dist-info/" not in member.filename
    }


def measure_venv_mb(folder: Path) -> float:
    return sum(file.stat().st_size for file in (folder / "lib").rglob("*") if file.is_file()) / 1e6


def check_git_url(folder: Path) -> None:
    """``pip install git+URL`` gives a command that trains, and its trials name the commit."""
    run_command([*INSTALL, "--no-deps", f"minrl @ git+{ROOT.as_uri()}"])
    run_minrl(folder, "train", "algorithm=raft", *SWEEP["overrides"], shows="policy")
    [trial] = folder.glob("runs/single/raft*")
    commit = run_command(["git", "-C", ROOT, "rev-parse", "HEAD"]).strip()
    recorded = json.loads((trial / "environment.json").read_text())["git_commit"]
    exit_unless(recorded == commit, f"the trial names the commit {recorded} instead of {commit}")
    check_scripts(folder.with_name("git_scripts"), PYTHON)


def start_dependency_resolvers() -> dict[str, subprocess.Popen[str]]:
    """Starts processes that resolve all dependencies with and without vLLM. Installs nothing."""
    command = [*UV, "pip", "compile", "--quiet", "--python-platform", "x86_64-manylinux_2_31", "--only-binary", ":all:"]
    command += [part for name in SOURCES_ONLY for part in ("--no-binary", name)]
    extras = [part for name in COMPATIBLE_EXTRAS for part in ("--extra", name)]
    options_by_label = {"all extras but gpu": [*CONSTRAINTS, *extras], "the extra gpu": ["--extra", "gpu"]}
    return {
        label: subprocess.Popen(
            [*command, "--python-version", platform.python_version(), *options, str(ROOT / "pyproject.toml")],
            stdout=subprocess.DEVNULL,
            stderr=subprocess.PIPE,
            text=True,
        )
        for label, options in options_by_label.items()
    }


def run_minrl(
    folder: Path, *arguments: str, shows: str = "", code: int = 0, python: Path = PYTHON, **variables: str
) -> str:
    """Runs the command that is installed for `python` in `folder`, and returns its output."""
    start = time.monotonic()
    output = run_command(
        [python.with_name("minrl"), *arguments], code, cwd=folder, env=build_isolated_env(folder, variables)
    )
    print(f"{time.monotonic() - start:5.1f} s  minrl {' '.join(arguments[:3])}", flush=True)
    exit_unless(shows in output, f"minrl {' '.join(arguments)} does not show {shows!r}:\n{output}")
    return output


def build_isolated_env(folder: Path, variables: dict[str, str]) -> dict[str, str]:
    """Environment variables that hide the checkout and the user's home folder."""
    hidden = ("MINRL_", "MLFLOW_", "PYTHONPATH", "PYTHONDONTWRITEBYTECODE", "USE_HUB_KERNELS")
    inherited = {name: value for name, value in os.environ.items() if not name.startswith(hidden)}
    home = folder.with_name("home")
    home.mkdir(exist_ok=True)
    inherited["RAY_worker_niceness"] = "0"  # else trials wait for the commands that run next to them
    return {**inherited, "HOME": str(home), "NO_COLOR": "1", "COLUMNS": "200", **variables}


def run_two_at_a_time(*calls: Callable[[], object]) -> None:
    with ThreadPoolExecutor(2) as pool:
        for future in [pool.submit(call) for call in calls]:
            future.result()


def run_command(command: list[str | Path], code: int = 0, **options: object) -> str:
    words = list(map(str, command))
    process = subprocess.run(words, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, encoding="utf-8", **options)
    exit_unless(process.returncode == code, f"{' '.join(words)} ends with {process.returncode}:\n{process.stdout}")
    return process.stdout


def exit_unless(condition: bool, message: str) -> None:
    if not condition:
        sys.exit(f"error: {message}")


def main() -> None:
    with tempfile.TemporaryDirectory(prefix="minrl [größe] (1) ") as scratch:
        resolving = start_dependency_resolvers()
        wheel = build_wheel(Path(scratch))
        check_wheel_contents(wheel)
        run_command([*INSTALL, "--upgrade", wheel, f"torch=={version('torch')}"])
        empty = Path(scratch, "empty")
        empty.mkdir()
        check_commands(empty)
        check_scripts(Path(scratch, "scripts"), PYTHON)
        with tempfile.TemporaryDirectory(prefix="minrl [small] (1) ") as in_ascii:  # for a Python without UTF-8
            check_skinny_package(Path(in_ascii), wheel, empty / "runs")
        check_git_url(empty)
        check_editable_installation(Path(scratch, "editable_scripts"), PYTHON, ROOT)
        for label, process in resolving.items():
            _, stderr = process.communicate()
            exit_unless(process.returncode == 0, f"no versions go together for {label}:\n{stderr}")
    print("The package works.")


if __name__ == "__main__":
    main()

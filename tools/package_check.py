"""Builds minrl, installs the wheel and uses it as a user does, in an empty folder: ``make test-package``.

Runs with the Python of an environment that has torch and uv, and installs minrl there. It uses only the standard
library, because the wheel must bring everything else.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
import tempfile
import time
import zipfile
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

ROOT = Path(__file__).parents[1]
UV = [sys.executable, str(ROOT / ".ci" / "uv.py")]
INSTALL = [*UV, "pip", "install", "--quiet", "--python", sys.executable]
CONSTRAINTS = ["--constraint", str(ROOT / "constraints.txt")]

FOLDERS = ("trainer", "sweeps", "analysis", "dashboards")  # at the top of the repository, and inside the package
LEFT_OUT = "analysis/notebooks/"  # no command reads them
LARGEST = 20e6  # bytes of the wheel

PYTHONS = ("3.11", "3.12", "3.13", "3.14")
SOURCES_ONLY = ("antlr4-python3-runtime", "cellpylib", "deepspeed", "pycosat", "zss")  # published without wheels
TOGETHER = ("data", "models", "environments", "verifiers", "notebooks", "cluster", "wandb", "s3", "dev")

SECONDS_LONG = [  # a base model and a trial that take seconds
    *("model.hidden_size=16", "model.intermediate_size=32", "model.num_layers=1", "model.num_heads=2"),
    *("model.base.skill_steps=5", "model.base.habit_steps=2", "rollout.prompts_per_step=8", "trainer.steps=2"),
    *("evaluation.every=1", "evaluation.problems=8", "evaluation.record_problems=2", "evaluation.final_k=4"),
    *("task.params.train_problems=64", "task.params.heldout_problems=32"),
]
SWEEP = {
    "name": "small",
    "overrides": SECONDS_LONG,
    "variants": {"grpo": ["algorithm=grpo"], "raft": ["algorithm=raft"]},
    "seeds": [0, 1],
}


def build(folder: Path) -> Path:
    """The wheel that the source distribution gives, which is the one that the checkout gives."""
    run([*UV, "build", "--quiet", "--out-dir", folder / "from_sdist", ROOT])
    run([*UV, "build", "--quiet", "--wheel", "--out-dir", folder / "direct", ROOT])
    [wheel], [direct] = (sorted(Path(folder, name).glob("*.whl")) for name in ("from_sdist", "direct"))
    expect(wheel.read_bytes() == direct.read_bytes(), "the source distribution builds another wheel than the checkout")
    return wheel


def check_contents(wheel: Path) -> None:
    """The wheel has every file of the packages, and nothing else."""
    there = {name for name in zipfile.ZipFile(wheel).namelist() if ".dist-info/" not in name}
    listed = ["git", "-C", ROOT, "ls-files", "--cached", "--others", "--exclude-standard", "--", "minrl", *FOLDERS]
    files = [name for name in run(listed).splitlines() if not name.startswith(LEFT_OUT) and (ROOT / name).is_file()]
    wanted = {f"minrl/{name.removeprefix('minrl/')}".removeprefix("minrl/former/") for name in files}
    expect(there == wanted, f"the wheel lacks {sorted(wanted - there)} and has {sorted(there - wanted)} too much")
    expect(wheel.stat().st_size < LARGEST, f"the wheel has {wheel.stat().st_size / 1e6:.0f} MB")


def check_commands(folder: Path) -> None:
    """What the commands read comes with the package: presets, sweep files, claims, archives, the dashboard's page."""
    (folder / "small.yaml").write_text(json.dumps(SWEEP))  # JSON is YAML, too
    for name in FOLDERS:  # a user's own folders may have these names
        (folder / name).mkdir()
        (folder / name / "__init__.py").write_text("raise ImportError('a package of the user hides one of minrl')")
    train = ("train", "algorithm=grpo", *SECONDS_LONG)
    two_at_a_time(
        lambda: minrl(folder, "sweep", "small.yaml", shows="4"),
        lambda: minrl(folder, "sweep", shows="quickstart"),
        lambda: minrl(folder, "sweep", "quickstart", "--dry-run", shows="trials"),
        lambda: minrl(folder, *train, "--runs-dir", "others", shows="policy"),  # else one waits for the other's base
        lambda: minrl(folder, "claims", "tiny.zip", shows="same direction"),
    )
    two_at_a_time(
        lambda: minrl(folder, "report", "small", "--out", "report.html"),
        lambda: minrl(folder, "status", "word_problems.zip", shows="50 done"),
        lambda: minrl(folder, "dashboard", "small", "--export", "page.html"),
        lambda: minrl(folder, "figures", "small", "--no-png", shows="index.html"),
        lambda: minrl(folder, "compare", "small", "--against", "grpo", shows="raft"),
    )
    for page in ("report.html", "page.html"):
        expect("raft" in (folder / page).read_text(), f"{page} does not show the sweep")


def check_git_url(folder: Path) -> None:
    """``pip install git+URL`` gives a command that trains, and its trials name the commit."""
    run([*INSTALL, "--no-deps", f"minrl @ git+{ROOT.as_uri()}"])
    minrl(folder, "train", "algorithm=raft", *SECONDS_LONG, shows="policy")
    [trial] = folder.glob("runs/single/raft*")
    commit = run(["git", "-C", ROOT, "rev-parse", "HEAD"]).strip()
    recorded = json.loads((trial / "environment.json").read_text())["git_commit"]
    expect(recorded == commit, f"the trial names the commit {recorded} instead of {commit}")


def resolutions() -> dict[str, subprocess.Popen[str]]:
    """For every supported version of Python: are there versions of all packages that go together? Installs nothing."""
    command = [*UV, "pip", "compile", "--quiet", "--python-platform", "x86_64-manylinux_2_31", "--only-binary", ":all:"]
    command += [part for name in SOURCES_ONLY for part in ("--no-binary", name)]
    extras = [part for name in TOGETHER for part in ("--extra", name)]
    asked = {"all extras but gpu": [*CONSTRAINTS, *extras], "the extra gpu": ["--extra", "gpu"]}
    return {
        f"{what}, Python {python}": subprocess.Popen(
            [*command, "--python-version", python, *options, str(ROOT / "pyproject.toml")],
            stdout=subprocess.DEVNULL,
            stderr=subprocess.PIPE,
            text=True,
        )
        for python in PYTHONS
        for what, options in asked.items()
    }


def minrl(folder: Path, *arguments: str, shows: str = "") -> None:
    """Runs the installed command in `folder`, without the checkout and without anything in the user's home."""
    kept = {
        name: value for name, value in os.environ.items() if not name.startswith(("MINRL_", "MLFLOW_", "PYTHONPATH"))
    }
    home = folder.with_name("home")
    home.mkdir(exist_ok=True)
    command = [Path(sys.executable).with_name("minrl"), *arguments]
    begun = time.monotonic()
    output = run(command, cwd=folder, env={**kept, "HOME": str(home), "NO_COLOR": "1", "COLUMNS": "200"})
    print(f"{time.monotonic() - begun:5.1f} s  minrl {' '.join(arguments[:3])}", flush=True)
    expect(shows in output, f"minrl {' '.join(arguments)} does not show {shows!r}:\n{output}")


def two_at_a_time(*calls: Callable[[], None]) -> None:
    with ThreadPoolExecutor(2) as pool:
        for done in [pool.submit(call) for call in calls]:
            done.result()


def run(command: list[str | Path], **options: object) -> str:
    done = subprocess.run([*map(str, command)], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, **options)
    expect(done.returncode == 0, f"{' '.join(map(str, command))} ends with {done.returncode}:\n{done.stdout}")
    return done.stdout


def expect(true: bool, otherwise: str) -> None:
    if not true:
        sys.exit(f"error: {otherwise}")


def main() -> None:
    with tempfile.TemporaryDirectory(prefix="minrl-package-") as scratch:
        resolving = resolutions()
        wheel = build(Path(scratch))
        check_contents(wheel)
        run([*INSTALL, "--compile-bytecode", *CONSTRAINTS, wheel])  # which looks at every file of the environment
        empty = Path(scratch, "empty")
        empty.mkdir()
        check_commands(empty)
        check_git_url(empty)
        for what, process in resolving.items():
            _, why = process.communicate()
            expect(process.returncode == 0, f"no versions go together for {what}:\n{why}")
    print("The package works.")


if __name__ == "__main__":
    main()

"""The job script of examples/cluster, on real Ray clusters, with stand-ins for Slurm's own commands."""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path

import psutil
import pytest
import yaml

from minrl.sweeps.planning.ledger import TrialRow, TrialState, read_ledger
from tests.sweeps.conftest import ROOT
from tests.sweeps.ray_nodes import AGENTS

SCRIPT = ROOT / "examples" / "cluster" / "sweep.slurm"
# srun runs the command behind its options on this host, where it is one more node, and as after `sbatch --export=NONE`
# passes on variables only if asked; scontrol notes what it is told.
SRUN = """#!/bin/bash
[[ " $* " == *" --export=ALL "* ]] || unset RAY_AUTH_MODE RAY_AUTH_TOKEN
while [[ "$1" == --* ]]; do shift; done
exec "$@"
"""
HOSTNAME = "#!/bin/bash\necho 127.0.0.1\n"  # under Slurm a name that all nodes know; here it may be known to none
# Where the ports of its agents are not given, Ray waits for 15 s until they have loaded, and then gives up.
PYTHON = """#!/bin/bash
if [[ "$3" == *.clusters.start ]]; then
    ports=() free=$((26000 + $$ % 1600 * 4))
    for name in {agents}; do ports+=("--$name-port=$((free++))"); done
    set -- "$@" "${{ports[@]}}"
fi
exec {python} "$@"
"""
SCONTROL = '#!/bin/bash\necho "$@" >> {told}\n'
# A custom trainer starts at once, and the script runs the same commands for it. Its name is that of a package of minrl.
TRAINER = ROOT / "tests" / "sweeps" / "other_trainers" / "trainer.py"
SWEEP = {
    "name": "small",
    "command": "python trainer.py --seed {seed} --out {dir} --end {end}",
    "resume": "python trainer.py --seed {seed} --out {dir} --resume",
    "metrics": "jsonl",
    "variants": {"grpo": {"end": "wait"}, "raft": {"end": "at once"}},
    "seeds": [0],
}


@pytest.mark.long
@pytest.mark.usefixtures("store_of_runs")
@pytest.mark.parametrize(("number", "nodes", "requeued"), [(signal.SIGUSR1, 2, 1), (signal.SIGTERM, 1, 0)])
def test_a_job_that_is_stopped_keeps_its_checkpoints(
    number: signal.Signals, nodes: int, requeued: int, tmp_path: Path
) -> None:
    """By Slurm when its time is up: then it is requeued, and resumes on one node. Or by `scancel`, which sends SIGTERM
    to all processes.
    """
    told, runs_dir = tmp_path / "told", tmp_path / "runs"
    told.touch()
    commands = tmp_path / "slurm"
    commands.mkdir()
    python = PYTHON.format(agents=" ".join(AGENTS), python=sys.executable)
    stand_ins = {"srun": SRUN, "hostname": HOSTNAME, "scontrol": SCONTROL.format(told=told), "python3": python}
    for name, text in stand_ins.items():
        (commands / name).write_text(text)
        (commands / name).chmod(0o755)
    shutil.copy(TRAINER, tmp_path)
    (tmp_path / "small.yaml").write_text(yaml.safe_dump(SWEEP))
    path = os.pathsep.join([str(commands), str(Path(sys.executable).parent), os.environ["PATH"]])
    job_id = str((os.getpid() + requeued) % 6000)  # gives the head a port between 20000 and 26000
    job = {"SLURM_JOB_ID": job_id, "PATH": path, "PYTHONPATH": str(ROOT)}

    def submit(nodes: int) -> subprocess.Popen[str]:
        command = ["bash", str(SCRIPT), "small.yaml", str(runs_dir), "--allow-command"]
        return subprocess.Popen(
            command,
            cwd=tmp_path,
            env={**os.environ, **job, "SLURM_NNODES": str(nodes)},
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )

    first = submit(nodes)
    started = psutil.Process(first.pid)
    while not any(row.variant == "grpo" and row.step > 0 for row in _rows(runs_dir)):  # or pytest ends it
        assert first.poll() is None, first.communicate()[0]
        time.sleep(0.2)
    processes = started.children(recursive=True)
    for each in processes if number == signal.SIGTERM else ():
        with suppress(psutil.NoSuchProcess):
            each.send_signal(number)
    first.send_signal(number)
    said, _ = first.communicate()
    assert (first.returncode, told.read_text()) == (128 + number, f"requeue {job_id}\n" * requeued), said
    assert {row.state for row in _rows(runs_dir) if row.variant == "grpo"} == {TrialState.interrupted}
    _, alive = psutil.wait_procs(processes, timeout=30)
    assert not alive

    if requeued:
        second = submit(nodes=1)
        said, _ = second.communicate()
        assert second.returncode == 0, said
        assert {row.state for row in _rows(runs_dir)} == {TrialState.done}
        assert told.read_text().count("requeue") == requeued


def _rows(runs_dir: Path) -> list[TrialRow]:
    return read_ledger(runs_dir / "small") if (runs_dir / "small").exists() else []

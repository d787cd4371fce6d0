"""A real Slurm for each test, and a sweep whose trainer starts at once."""

import pytest
import yaml

from tests.sweeps.slurm.cluster import start_cluster

# Takes three steps, and the last one once the file "release" exists. It notes each start, and resumes from its log.
TRAINER = """
log=$2/log.jsonl; touch "$log"; echo "$1" >> starts
for step in $(seq "$(wc -l < "$log")" 3); do
    until [ "$step" -lt 3 ] || [ -e release ]; do sleep 0.2; done
    echo "{\\"step\\": $step, \\"eval/accuracy\\": 0.$step$1}" >> "$log"
done
"""
SWEEP = {
    "name": "small",
    "command": "bash train.sh {seed} {dir}",
    "resume": "bash train.sh {seed} {dir}",
    "metrics": "jsonl",
    "resources": {"gpus": 1, "cpus": 1},
    "variants": {"only": {}},
    "seeds": [0],
}


def write_sweep(folder, **changed):
    (folder / "train.sh").write_text(TRAINER)
    (folder / "my sweep.yaml").write_text(yaml.safe_dump(SWEEP | changed))


def read_starts(folder):
    """The seed of each start of the trainer."""
    return (folder / "starts").read_text().split() if (folder / "starts").exists() else []


@pytest.fixture
def cluster():
    with start_cluster() as started:
        write_sweep(started.folder)
        yield started

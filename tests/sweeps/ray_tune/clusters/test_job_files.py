"""A job gets the files that its trials need, and no other private ones."""

from pathlib import Path

import pytest

from minrl.sweeps.file.spec import load_spec
from minrl.sweeps.ray_tune.clusters.job_files import copy_sweep_files

FILES = {
    "week.yaml": "name: week\ncommand: bash run.sh {dir} {seed}\nmetrics: jsonl\nseeds: [0]\nvariants: {a: {}}\n",
    "run.sh": "python train.py",
    "train.py": "import needed_keys, lab\n",
    **dict.fromkeys(["needed_keys.py", "lab/__init__.py", "lab/prompt.txt", "lab/.env"], ""),
    **dict.fromkeys(["other.py", "secrets.yaml", "local_keys.py"], ""),
}
NEEDED = {"week.yaml", "run.sh", "train.py", "needed_keys.py", "lab/__init__.py", "lab/prompt.txt"}


@pytest.mark.parametrize(
    ("private", "sent"),
    [({"needed_keys.py", "secrets.yaml", "local_keys.py"}, {*NEEDED, "other.py"}), (set(FILES), NEEDED)],
    ids=["some are private", "all are private"],
)
def test_private_files_are_sent_only_if_needed(private: set[str], sent: set[str], tmp_path: Path) -> None:
    project, job = tmp_path / "project", tmp_path / "job"
    (project / "lab").mkdir(parents=True)
    (project / "lab").chmod(0o755)
    for name, text in FILES.items():
        (project / name).write_text(text)
        (project / name).chmod(0o600 if name in private else 0o644)
    listed = copy_sweep_files(load_spec(project / "week.yaml"), project / "week.yaml", [], job)
    assert {file.relative_to(job).as_posix() for file in job.rglob("*") if file.is_file()} == sent
    assert set(listed) == private & sent

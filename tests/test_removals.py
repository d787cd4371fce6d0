"""minrl deletes only temporary files and caches, and what the user asks for. Work goes to `move_aside`."""

import re

from tools.sources import list_package_files, name_file

# The modules that may delete a whole folder, by what they delete.
ALLOWED = {
    "temporary folders": """
        minrl/core/files.py minrl/extras/rehearsal/run.py sweeps/trainers/custom/guard.py
        sweeps/storage/archives.py sweeps/storage/shared_folder.py
        sweeps/storage/objects/trial.py sweeps/storage/trial_reuse.py
        trainer/models/saving.py minrl/records/earlier_ends.py minrl/records/owner.py
        minrl/records/temporary_files.py trainer/trial/rehearsal/edge_cases.py
    """,
    "copies": """
        minrl/records/source.py minrl/records/tracking/background.py minrl/records/tracking/wandb_run.py
    """,
    "checkpoints that newer ones replace": "sweeps/specs/trl_train.py trainer/recording/checkpoint.py",
    "what was kept elsewhere first": """
        minrl/records/reevaluation.py trainer/trial/checkpoints.py trainer/trial/finish.py
    """,
    "what the user names": "sweeps/running/repair/disk_space.py sweeps/running/repair/retired.py",
}


def test_only_known_modules_delete_folders() -> None:
    deletes = re.compile(r"\b(rmtree|remove_folder)\b").search
    deleting = {name_file(file) for file in list_package_files() if deletes(file.read_text(encoding="utf-8"))}
    assert deleting == {name for names in ALLOWED.values() for name in names.split()}

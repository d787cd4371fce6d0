"""The folder that a trial writes to while it runs."""

from pathlib import Path

from minrl.records.owner import wait_for_remote_owner
from minrl.sweeps.storage.bases import wait_for_base_model
from minrl.sweeps.storage.stopping import STOP_ALL, read_stop_lines

BASES_DIR = ".bases"


class TrialStorage:
    """The folders of a trial and of base models, on a disk that all nodes and the driver share.

    job: the line in the stop file that stops only this trial.
    """

    scratch: str | None = None  # `path`, if readers have only a copy of it

    def __init__(self, path: Path, bases_dir: Path, stop_file: Path, job: str = STOP_ALL) -> None:
        self.path = path
        self.bases_dir = bases_dir
        self._stop_file = stop_file
        self._stop_lines = {STOP_ALL, job}

    def should_stop(self) -> bool:
        return not self._stop_lines.isdisjoint(read_stop_lines(self._stop_file))

    def wait_until_ready(self, base: str | None) -> bool:
        """Waits until the trial can start here; False if it has to stop first. `base` is a base model to wait for."""
        if base is not None and not wait_for_base_model(self.bases_dir / base, self.should_stop):
            return False
        return wait_for_remote_owner(self.path, self.should_stop)

    def save_progress(self) -> None:
        """Saves what the trial has written so far, so that it survives the node."""

    def close(self) -> None:
        """Call this when the trial writes nothing more."""

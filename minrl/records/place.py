"""Where the newest attempt of a sweep's trial runs: its host, its GPUs and its Slurm job."""

import os
import socket
from collections.abc import Mapping
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

from minrl.core.files import read_json, write_json
from minrl.core.terminal import escape_unprintable

PLACE_FILE = "place.json"  # in the trial's folder
SHORT_ID_LENGTH = 12  # CUDA_VISIBLE_DEVICES accepts the start of a UUID


@dataclass(frozen=True)
class TrialPlace:
    """gpus: their numbers in nvidia-smi. gpu_ids: their UUIDs, or these numbers if the driver reports none.

    scratch: the folder on the host in which a trial in object storage runs, and holds its lock.
    """

    host: str
    gpus: tuple[str, ...] = ()
    gpu_ids: tuple[str, ...] = ()
    slurm_job: str | None = None
    scratch: str | None = None

    @classmethod
    def from_dict(cls, values: Mapping[str, Any]) -> TrialPlace:
        gpus, gpu_ids = (tuple(map(str, values[key])) for key in ("gpus", "gpu_ids"))
        return cls(str(values["host"]), gpus, gpu_ids, values["slurm_job"], values.get("scratch"))

    def __str__(self) -> str:
        """``node7, GPU 0 (GPU-8932f937), Slurm job 4711``. Slurm may count the GPUs of each job from 0."""
        gpus = [
            f"GPU {name} ({gpu_id[:SHORT_ID_LENGTH]})" if self.slurm_job and gpu_id != name else f"GPU {name}"
            for name, gpu_id in zip(self.gpus, self.gpu_ids, strict=False)
        ]
        job = [f"Slurm job {self.slurm_job}"] if self.slurm_job else []
        return escape_unprintable(", ".join([self.host, *gpus, *job]))


def make_local_place(gpus: Mapping[str, str]) -> TrialPlace:
    """This process's host and Slurm job, with these GPUs: their names by their ids."""
    return TrialPlace(socket.gethostname(), tuple(gpus.values()), tuple(gpus), os.environ.get("SLURM_JOB_ID"))


def write_trial_place(trial: Path, place: TrialPlace) -> None:
    write_json(trial / PLACE_FILE, asdict(place))


def read_trial_place(trial: Path, host: str) -> TrialPlace:
    """The place of the attempt that `host` has run. Only that host if the file is missing, corrupted or older."""
    try:
        place = TrialPlace.from_dict(read_json(trial / PLACE_FILE))
    except OSError, ValueError, KeyError, TypeError:
        return TrialPlace(host)
    return place if place.host == host else TrialPlace(host)

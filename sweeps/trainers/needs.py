"""What trials need of a machine. `Trainer.estimate_needs` returns it."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from minrl.config import TrialConfig
from minrl.core.machine_check import MachineFinding
from minrl.trainer.trial.forecast.memory_fit import AvailableGpus
from minrl.trainer.trial.gpus import ShareEstimate
from minrl.trainer.trial.machine_needs import PromptMeasure, Workload, find_gpu_shortage


@dataclass(frozen=True)
class Needs:
    """This class knows only the `resources` that the trials reserve. A trainer that knows more has a subclass.

    why_unknown: why `trainer.trial.forecast` has no memory and time for them; empty if it has.
    """

    configs: Sequence[TrialConfig]
    why_unknown: str = ""

    def estimate_host_bytes(self) -> float | None:
        """The memory of the largest trial; None if it is unknown."""
        return None

    def make_share_estimate(self) -> ShareEstimate:
        """The share of a GPU that the first trial needs. It may start CUDA."""
        return lambda memory_gib: None

    def find_setup_problems(self) -> Iterable[MachineFinding]:
        """The GPUs and the software that this machine lacks."""
        return find_gpu_shortage(self.configs)

    def find_local_misfits(self, longest_prompt: PromptMeasure) -> Iterable[MachineFinding]:
        """Whether a single trial is too large for this machine."""
        return ()

    def find_gpu_misfits(self, gpus: AvailableGpus) -> Iterable[MachineFinding]:
        """Whether a single trial is too large for the GPUs of another machine."""
        return ()

    def find_space_problems(self, workload: Workload, on_cluster: bool) -> Iterable[MachineFinding]:
        """Whether the disk and the memory are too small for the trials together."""
        return ()

    def download(self) -> None:
        """Fetches what a job without a network would lack."""

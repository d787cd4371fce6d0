"""What trials of minrl's trainer need, by its forecast."""

from collections.abc import Iterable

from minrl.core.machine_check import MachineFinding
from minrl.sweeps.trainers.needs import Needs
from minrl.trainer.models.pretrained import download_hub_models
from minrl.trainer.trial import machine_needs
from minrl.trainer.trial.forecast.memory_fit import AvailableGpus
from minrl.trainer.trial.gpu_needs import make_share_estimate
from minrl.trainer.trial.gpus import ShareEstimate
from minrl.trainer.trial.machine_needs import PromptMeasure, Workload


class ForecastNeeds(Needs):
    def estimate_host_bytes(self) -> float | None:
        return machine_needs.estimate_largest_host_bytes(self.configs)

    def make_share_estimate(self) -> ShareEstimate:
        return make_share_estimate(self.configs[0], may_start_cuda=True)

    def find_setup_problems(self) -> Iterable[MachineFinding]:
        return machine_needs.find_setup_problems(self.configs)

    def find_local_misfits(self, longest_prompt: PromptMeasure) -> Iterable[MachineFinding]:
        return machine_needs.find_local_misfits(self.configs, longest_prompt)

    def find_gpu_misfits(self, gpus: AvailableGpus) -> Iterable[MachineFinding]:
        return machine_needs.find_gpu_misfits(self.configs, gpus)

    def find_space_problems(self, workload: Workload, on_cluster: bool) -> Iterable[MachineFinding]:
        return machine_needs.find_disk_and_memory_problems(workload, on_cluster)

    def download(self) -> None:
        download_hub_models(config.model for config in self.configs)

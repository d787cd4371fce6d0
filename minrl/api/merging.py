"""`minrl model merge`: merges saved LoRA adapters into their base model."""

from pathlib import Path

from minrl.config.machine import ADAPTER_DIR, check_adapter_merged, is_adapter_of_policy
from minrl.core.errors import ConfigError
from minrl.records.checksums import CHECKSUMS_FILE, write_checksums
from minrl.records.directory import AVERAGED_POLICY_DIR, POLICIES_DIR, TrialRecord
from minrl.trainer.recording.adapter_base import find_adapter_base_model


def merge_adapters(folder: Path, base: str | None = None) -> None:
    """Merges the adapter of a policy, or those of a trial, and prints the folders. base: if the base model has moved.

    Raises `ConfigError` if the folder has no adapter.
    """
    if is_adapter_of_policy(folder):
        folder = folder.parent
    policy = folder if (folder / ADAPTER_DIR).is_dir() else folder / "policy"
    if not (policy / ADAPTER_DIR / "adapter_config.json").is_file():
        check_adapter_merged(folder)
        raise ConfigError(f"{folder} holds no LoRA adapter: give the folder of a trial with model.lora_rank")
    policies = [
        policy_dir for policy_dir in (policy, folder / AVERAGED_POLICY_DIR) if (policy_dir / ADAPTER_DIR).is_dir()
    ]
    unmerged = [policy_dir for policy_dir in policies if not (policy_dir / "config.json").is_file()]
    if not unmerged:
        print(f"{policy} holds the merged model already")
        return
    trial = TrialRecord(policy.parent.parent if policy.parent.name == POLICIES_DIR else policy.parent)
    base = base or find_adapter_base_model(policy, trial)
    from minrl.trainer.models.lora_files import merge_saved_adapter  # only here, because it brings PyTorch

    for policy_dir in unmerged:
        merge_saved_adapter(policy_dir, base)
    if (trial.path / CHECKSUMS_FILE).is_file():
        write_checksums(trial.path, trial.permanent_files())
    print(*unmerged, sep="\n")

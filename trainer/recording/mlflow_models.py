"""Logs trained policies as MLflow models, so that users can register, compare and serve them there.

They have MLflow's transformers flavour, so `mlflow.transformers.load_model` loads them. A model has the weights that
earned its run's accuracy, and their metrics. Policies are sent only on request, because their weights are copied.

MLflow and transformers are imported when the first policy is sent, because they take seconds.
"""

from __future__ import annotations

import tempfile
from collections.abc import Iterable
from dataclasses import replace
from importlib.metadata import version
from pathlib import Path
from typing import TYPE_CHECKING

from minrl.config.machine import check_adapter_merged
from minrl.core import keys
from minrl.core.addresses import redact_credentials
from minrl.core.errors import ConfigError, make_damaged_error
from minrl.records.checksums import find_checksum_mismatches
from minrl.records.directory import AVERAGED_POLICY_DIR, LifecycleState, TrialRecord
from minrl.records.reevaluation import read_all_metric_lines
from minrl.records.tracking.contents import TrialScore, iter_metric_values, read_mirror_file, read_trial_score
from minrl.records.tracking.sending import send_metric_values
from minrl.records.tracking.store import connect_to_mlflow, wrap_file_store_errors

if TYPE_CHECKING:
    from mlflow import MlflowClient

REQUIRED_PACKAGES = ("torch", "transformers")  # to load a policy
# The tags of the run that MLflow's table of models shows.
MODEL_TABLE_TAGS = {"sweep": keys.TAG_SWEEP, "variant": keys.TAG_POINT, "seed": keys.TAG_SEED, "model": keys.TAG_MODEL}


def log_policies_to_mlflow(uri: str, records: Iterable[TrialRecord]) -> int:
    """Sends the policies of finished trials, and returns how many were new to the store.

    The trials must be in MLflow already, and no other process may send their policies at the same time. Raises
    `DamagedError` if weights have changed since they were written, `ConfigError` for an adapter without its model, and
    one of `store_error_types`.
    """
    client = connect_to_mlflow(uri)
    from mlflow.exceptions import MlflowException  # after its environment is set

    try:
        return sum(_log_policy(client, record) for record in records if has_final_policy(record))
    except MlflowException as error:
        if error.error_code != "ENDPOINT_NOT_FOUND":
            raise
        raise ConfigError(
            f"the server {redact_credentials(uri)} cannot store models: --policy needs one of MLflow 3. "
            "The runs were sent"
        ) from None


def has_final_policy(record: TrialRecord) -> bool:
    status = record.status()
    return status is not None and status.state is LifecycleState.done and (record.path / "policy").is_dir()


def _log_policy(client: MlflowClient, record: TrialRecord) -> bool:
    """Sends one policy. Returns False if the store already had it."""
    from mlflow.entities import LoggedModelStatus

    run = client.get_run(str(read_mirror_file(record.path)["run_id"]))
    experiment = run.info.experiment_id
    name = record.path.name.replace(".", "_")  # MLflow allows no dots in names
    score = read_trial_score(record)
    policy = (score.weights if score else None) or record.path / "policy"
    if policy != record.path / "policy":
        name += f"-{policy.name}"
    for model in client.search_logged_models([experiment], f"source_run_id = '{run.info.run_id}' AND name = '{name}'"):
        if model.status == LoggedModelStatus.READY:
            return False
        client.delete_logged_model(model.model_id)  # an earlier upload was interrupted
    check_adapter_merged(policy)
    if changed_files := find_checksum_mismatches(record.path, below=f"{policy.relative_to(record.path).as_posix()}/"):
        raise make_damaged_error(changed_files[0], "its content has changed")
    params = {key: run.data.tags[tag] for key, tag in MODEL_TABLE_TAGS.items() if tag in run.data.tags}
    model = client.create_logged_model(experiment, name, run.info.run_id, params=params)
    with tempfile.TemporaryDirectory() as folder:
        _save_mlflow_model(record, model.model_id, f"{folder}/model", policy)
        with wrap_file_store_errors():
            client.log_model_artifacts(model.model_id, f"{folder}/model")
    _link_metrics(client, run.info.run_id, model.model_id, record, policy, score)
    client.finalize_logged_model(model.model_id, LoggedModelStatus.READY)
    return True


def _link_metrics(
    client: MlflowClient, run_id: str, model_id: str, record: TrialRecord, policy: Path, score: TrialScore | None
) -> None:
    """Gives the model the metrics of its own weights. The run has the same points already, so it gets no new ones."""
    from mlflow.entities import LoggedModelOutput

    section = "averaged/" if policy == record.path / AVERAGED_POLICY_DIR else "final/"
    last = read_all_metric_lines(record)[-1]
    metrics = {key: value for key, value in last.metrics.items() if key.startswith(section)}
    if score is not None and score.weights is not None:
        metrics |= score.page_metrics
    send_metric_values(client, run_id, iter_metric_values([replace(last, metrics=metrics)]), model_id)
    client.log_outputs(run_id, [LoggedModelOutput(model_id, last.step)])


def _save_mlflow_model(record: TrialRecord, model_id: str, folder: str, policy: Path) -> None:
    """Writes the policy from loaded objects: given only the folder, MLflow 3.17 fails with transformers 5.23."""
    import mlflow.transformers
    from mlflow.models import Model
    from transformers import AutoTokenizer
    from transformers.utils.logging import disable_progress_bar

    from minrl.trainer.models.base_files import complete_from_base
    from minrl.trainer.models.loading import load_checked_model, load_hf_config
    from minrl.trainer.models.saving import valid_generation_settings

    disable_progress_bar()
    model = load_checked_model(policy, load_hf_config(policy).dtype)
    # MLflow records this as the model's origin and looks for a licence there, so it must not be a name on a hub.
    model.name_or_path = f"minrl/{record.path.parent.name}/{record.path.name}"
    with valid_generation_settings(model):
        mlflow.transformers.save_model(
            {"model": model, "tokenizer": AutoTokenizer.from_pretrained(policy, trust_remote_code=False)},
            folder,
            task="text-generation",
            mlflow_model=Model(model_id=model_id),
            pip_requirements=[f"{name}=={version(name).partition('+')[0]}" for name in REQUIRED_PACKAGES],
        )
    complete_from_base(policy, Path(folder, "model"))
    Path(folder, "LICENSE.txt").unlink(missing_ok=True)  # it refers the reader to a page of that name

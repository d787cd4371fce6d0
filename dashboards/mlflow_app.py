"""MLflow's own server as an application in this process, so that it opens no port of its own."""

import os
import warnings
from pathlib import Path

from starlette.types import ASGIApp

from minrl.records.tracking.store import explain_store_errors, import_mlflow


def make_mlflow_app(uri: str) -> ASGIApp:
    """What `mlflow server` serves for the store at `uri`. Raises `ConfigError` if the store cannot be opened."""
    artifact_root = os.environ.get("MLFLOW_DEFAULT_ARTIFACT_ROOT", "mlflow-artifacts:/")
    os.environ.update(
        MLFLOW_SERVER_ENABLE_JOB_EXECUTION="false",
        MLFLOW_DISABLE_TELEMETRY="true",
        MLFLOW_MODEL_CATALOG_URI="",  # otherwise its pages on model providers download a catalog
    )
    import_mlflow(uri)
    with warnings.catch_warnings(action="ignore"):  # of functions that MLflow's dependencies have deprecated
        from mlflow.server import constants, handlers
        from mlflow.server.fastapi_app import create_fastapi_app

    os.environ |= {  # `mlflow server` passes these to its workers
        constants.BACKEND_STORE_URI_ENV_VAR: uri,
        constants.REGISTRY_STORE_URI_ENV_VAR: uri,
        constants.ARTIFACT_ROOT_ENV_VAR: artifact_root,
        constants.ARTIFACTS_DESTINATION_ENV_VAR: os.environ.get("MLFLOW_ARTIFACTS_DESTINATION", "./mlartifacts"),
        constants.SERVE_ARTIFACTS_ENV_VAR: "true",
    }
    with explain_store_errors(uri):
        handlers.initialize_backend_stores(uri, uri, artifact_root)
    app: ASGIApp = create_fastapi_app()
    return app


def read_index_page() -> str:
    """The HTML that loads MLflow's pages. Call `make_mlflow_app` first."""
    from mlflow.server import app

    return Path(str(app.static_folder), "index.html").read_text("utf-8")

"""The connection to Ray: what its workers find on Python's path."""

import tempfile
from pathlib import Path

import pytest
import ray

from minrl.core.errors import MachineError
from minrl.sweeps.ray_tune import connection
from minrl.sweeps.ray_tune.connection import _prepare_init_options, connect_to_ray
from minrl.sweeps.storage.stopping import StopRequest

ROOT = Path(__file__).parents[3]


def test_only_a_checkout_comes_first_on_the_path_of_a_worker(tmp_path: Path) -> None:
    """Ray extends the path by the current directory, where a user's `analysis` would hide minrl's."""
    (tmp_path / "analysis").mkdir()
    job = _prepare_init_options()["job_config"]
    job._py_driver_sys_path.extend([str(tmp_path), str(ROOT)])
    assert list(job._get_proto_job_config().py_driver_sys_path) == [str(ROOT)]


def test_ray_may_rename_its_private_names(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(connection, "JobConfig", lambda runtime_env: "plain")
    monkeypatch.setattr(connection, "RAY_CONSTANTS_MODULE", "ray.renamed")
    monkeypatch.delattr("ray._raylet.AuthenticationTokenLoader")
    connection._reset_auth_token_cache()
    with connection._disable_ray_constant("ENABLE_RAY_CLUSTER"):
        assert _prepare_init_options()["job_config"] == "plain"


@pytest.mark.long
def test_a_temporary_folder_that_is_too_deep_for_ray_s_sockets_is_named(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Slurm often sets such a TMPDIR. A socket's path has at most 107 bytes."""
    deep = tmp_path / ("job" * 30)
    deep.mkdir()
    monkeypatch.setenv("TMPDIR", str(deep))
    monkeypatch.setattr(tempfile, "tempdir", str(deep))
    with (
        pytest.raises(MachineError, match=r"is too long for its sockets\. Set a shorter one, e\.g\. TMPDIR=/tmp"),
        connect_to_ray(None, StopRequest(tmp_path, None)),
    ):
        pass
    assert not ray.is_initialized()

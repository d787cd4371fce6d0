"""The manifest of examples/cluster: its pods against Kubernetes' schema, the rest against KubeRay's."""

import shlex
from collections.abc import Callable
from pathlib import Path
from typing import Any

import jsonschema
import kubernetes_validate
import pytest
import yaml

from tests.sweeps.conftest import ROOT

FOLDER = ROOT / "examples" / "cluster"
SCHEMA = jsonschema.Draft202012Validator(yaml.safe_load(Path(__file__).with_name("rayjob.schema.yaml").read_text()))


@pytest.fixture
def job() -> dict[str, Any]:
    content: dict[str, Any] = yaml.safe_load((FOLDER / "rayjob.yaml").read_text())
    return content


def test_kuberay_takes_the_job(job: dict[str, Any]) -> None:
    SCHEMA.validate(job)


@pytest.mark.parametrize(
    ("where", "name", "value"),
    [
        ("metadata", "name", "My_Ablation"),
        ("spec", "entryPoint", "minrl"),
        ("spec", "shutdownAfterJobFinishes", False),
        ("spec", "backoffLimit", "2"),
        ("spec.rayClusterSpec", "workerGroupSpec", []),
        ("spec.rayClusterSpec", "rayVersion", 2.6),
        ("spec.rayClusterSpec.authOptions", "mode", "none"),
        ("spec.rayClusterSpec.headGroupSpec", "template", {"spec": {"containers": []}}),
        ("spec.rayClusterSpec.headGroupSpec.rayStartParams", "num-cpus", 0),
        ("spec.rayClusterSpec.workerGroupSpecs.0", "replicas", -1),
    ],
)
def test_the_kuberay_schema_rejects_invalid_jobs(job: dict[str, Any], where: str, name: str, value: Any) -> None:
    found: Any = job
    for part in where.split("."):
        found = found[int(part) if part.isdigit() else part]
    found[name] = value
    with pytest.raises(jsonschema.ValidationError):
        SCHEMA.validate(job)


def test_its_cluster_has_a_token(job: dict[str, Any]) -> None:
    """From 2.61 on, Ray's head does not start without one."""
    assert job["spec"]["rayClusterSpec"]["authOptions"] == {"mode": "token"}


def test_the_pods_are_valid_kubernetes_pods(job: dict[str, Any]) -> None:
    cluster = job["spec"]["rayClusterSpec"]
    groups = [cluster["headGroupSpec"], *cluster["workerGroupSpecs"]]
    for group in groups:
        pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "x"}, **group["template"]}
        kubernetes_validate.validate(pod, "1.31", strict=True)
        with pytest.raises(kubernetes_validate.ValidationError):  # or it would take anything
            kubernetes_validate.validate({**pod, "spec": {**pod["spec"], "volume": []}}, "1.31", strict=True)
        (container,) = group["template"]["spec"]["containers"]
        mounted = {mount["name"]: mount["mountPath"] for mount in container["volumeMounts"]}
        assert mounted.keys() == {volume["name"] for volume in group["template"]["spec"]["volumes"]}
    assert len({group["template"]["spec"]["containers"][0]["image"] for group in groups}) == 1, "one environment on all"


def test_the_entrypoint_is_a_valid_minrl_command(
    job: dict[str, Any], minrl: Callable[..., tuple[int, str]], write_spec: Callable[..., Path]
) -> None:
    """As far as it goes without a cluster: a dry run takes all of its options."""
    program, command, file, *options = shlex.split(job["spec"]["entrypoint"])
    assert (program, command, file) == ("minrl", "sweep", "/sweeps/my_ablation.yaml")
    code, said = minrl(command, str(write_spec()), *options, "--dry-run")
    assert code == 0, said


def test_the_image_installs_what_the_manifest_needs() -> None:
    text = (FOLDER / "Dockerfile").read_text()
    assert '--constraint constraints-gpu.txt ".[gpu,data,cluster,s3]"' in text


def test_every_user_of_the_image_has_rays_opt_out() -> None:
    text = (FOLDER / "Dockerfile").read_text()
    assert "ENV HOME=/home/minrl " in text
    assert 'install -d -m 1777 "$HOME" && echo "{}" > "$HOME/ray_bootstrap_config.yaml"' in text

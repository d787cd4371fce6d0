"""`minrl sweep --address` on a real Ray cluster of two nodes: what cannot run is said before anything is written."""

import math
import os
import signal
import socket
import subprocess
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest

from minrl.core.errors import ConfigError
from minrl.sweeps.file.spec import load_spec
from minrl.sweeps.planning.trials import expand_to_trials
from minrl.sweeps.ray_tune.clusters import checks as cluster
from minrl.sweeps.ray_tune.clusters.checks import NodeResources, _check_cluster_capacity, _find_node_problem
from minrl.sweeps.storage.interface import SHARED_DISK
from tests.sweeps.object_store import BUCKET, object_store
from tests.sweeps.ray_nodes import SIGNED, head, node

Minrl = Callable[..., tuple[int, str]]

WAIT = """
import sys, time, ray
ray.init(sys.argv[1])
while sum(node["Alive"] for node in ray.nodes()) != 2:
    time.sleep(0.1)
"""


@pytest.fixture(scope="module")
def address(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """A cluster of one node, which asks for a token."""
    with head(tmp_path_factory.mktemp("head"), "--include-dashboard=false") as address:
        yield address


def refused(minrl: Minrl, folder: Path, *arguments: str) -> str:
    """The one line that is said; nothing may have been written."""
    before = sorted(folder.rglob("*"))
    code, printed = minrl("sweep", str(folder / "small.yaml"), *arguments)
    assert code == 2, printed
    assert sorted(folder.rglob("*")) == before
    (line,) = printed.strip().splitlines()
    return line


def test_an_unreachable_address_fails_before_ray_connects(
    minrl: Minrl, tmp_path: Path, write_spec: Callable[..., Path], monkeypatch: pytest.MonkeyPatch
) -> None:
    """It would try for two minutes."""
    monkeypatch.delattr(cluster, "_inspect_nodes")
    write_spec()
    with socket.socket() as taken:  # and does not listen
        taken.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{taken.getsockname()[1]}"
        assert f"no cluster answers at --address {address}" in refused(minrl, tmp_path, "--address", address)


@pytest.mark.long
def test_a_port_of_something_else_is_no_cluster(
    minrl: Minrl, tmp_path: Path, write_spec: Callable[..., Path], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(cluster, "CONNECT_TIMEOUT_S", math.inf)  # Ray's first complaint ends it, not the time
    monkeypatch.setenv("RAY_AUTH_TOKEN", SIGNED["RAY_AUTH_TOKEN"])
    write_spec()
    with socket.create_server(("127.0.0.1", 0)) as other:
        address = f"127.0.0.1:{other.getsockname()[1]}"
        assert f"no Ray cluster answers at --address {address}, though" in refused(
            minrl, tmp_path, "--address", address
        )


@pytest.mark.long
def test_another_token_or_none_is_named_as_the_cause(
    minrl: Minrl, tmp_path: Path, write_spec: Callable[..., Path], address: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(cluster, "CONNECT_TIMEOUT_S", math.inf)
    write_spec()
    monkeypatch.setenv("RAY_AUTH_MODE", "token")
    monkeypatch.setenv("RAY_AUTH_TOKEN", SIGNED["RAY_AUTH_TOKEN"][::-1])
    assert "this machine lacks the token" in refused(minrl, tmp_path, "--address", address)
    monkeypatch.delenv("RAY_AUTH_MODE")
    monkeypatch.delenv("RAY_AUTH_TOKEN")
    monkeypatch.setenv("HOME", str(tmp_path))
    assert "this machine lacks the token" in refused(minrl, tmp_path, "--address", address)


@pytest.mark.long
def test_a_node_without_keys_to_the_storage_is_named(
    minrl: Minrl, tmp_path: Path, write_spec: Callable[..., Path], address: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    write_spec()
    with object_store() as store:
        for name, value in {**SIGNED, **store.surroundings}.items():
            monkeypatch.setenv(name, value)
        line = refused(minrl, tmp_path, "--address", address, "--storage", f"{BUCKET}/x")
        assert f"cannot read --storage {BUCKET}/x" in line
        assert store.names() == [], "nothing is left there either"


@pytest.mark.long
def test_a_node_with_other_code_is_named(
    minrl: Minrl, tmp_path: Path, write_spec: Callable[..., Path], address: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name, value in SIGNED.items():
        monkeypatch.setenv(name, value)
    write_spec()
    other = tmp_path / "other" / "minrl"
    other.parent.mkdir()
    with node(tmp_path, f"--address={address}", PYTHONPATH=str(other.parent), PYTHONDONTWRITEBYTECODE="1"):
        subprocess.run([sys.executable, "-c", WAIT, address], check=True, capture_output=True)
        other.mkdir()  # only now, because minrl itself starts the node
        (other / "__init__.py").touch()
        assert "cannot import minrl (it lacks minrl.core)" in refused(minrl, tmp_path, "--address", address)


@pytest.mark.long
def test_a_node_that_has_just_died_does_not_count(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Ray still lists it as alive, here for about 30 s."""
    for name, value in SIGNED.items():
        monkeypatch.setenv(name, value)
    with (
        head(tmp_path, "--include-dashboard=false", RAY_health_check_failure_threshold="10") as address,
        node(tmp_path, f"--address={address}") as second,
    ):
        subprocess.run([sys.executable, "-c", WAIT, address], check=True, capture_output=True)
        assert len(cluster._inspect_nodes(address, __file__)) == 2
        os.killpg(second.pid, signal.SIGKILL)
        [remaining] = cluster._inspect_nodes(address, __file__)
    assert remaining["seen"]["sees"]


HERE = {"python": "3.11.7", "code_hash": "a", "versions": {"torch": "2.13.0+cpu", "transformers": "5.23.0"}}


@pytest.mark.parametrize(
    ("changed", "fault"),
    [
        ({}, None),
        ({"versions": {"torch": "2.13.0+cu130", "transformers": "5.23.0"}}, None),  # another build of the same
        ({"python": "3.12.1"}, "runs Python 3.12.1, this machine 3.11.7"),
        ({"versions": {"torch": "2.12.0", "transformers": "5.23.0"}}, "has torch 2.12.0, this machine 2.13.0"),
        ({"versions": {"torch": "2.13.0"}}, "has transformers none, this machine 5.23.0"),
        ({"code_hash": "b"}, "has another version of minrl"),
        ({"sees": False}, "does not see the runs folder /shared/runs"),
    ],
)
def test_node_problems_are_described(changed: Mapping[str, Any], fault: str | None) -> None:
    told = _find_node_problem({**HERE, "sees": True, **changed}, HERE, Path("/shared/runs"), SHARED_DISK)
    assert told is None if fault is None else fault in str(told)


@pytest.mark.parametrize(
    ("ranks", "nodes", "fits"),
    [
        (1, [(2, 0), (8, 1)], True),
        (2, [(8, 1), (8, 1)], True),
        (2, [(8, 1), (1, 1)], False),  # the second node's GPU without cores for a rank
        (1, [(2, 0.5), (2, 0.5)], False),  # a GPU of two halves is none
    ],
)
def test_a_rank_needs_one_node_that_has_all_of_its_resources(
    write_spec: Callable[..., Path], ranks: int, nodes: Sequence[tuple[float, float]], fits: bool
) -> None:
    engine = [f"engine.ranks={ranks}", "engine=deepspeed"] if ranks > 1 else []
    spec = load_spec(write_spec(resources={"cpus": 2, "gpus": 1}, variants={"grpo": ["algorithm=grpo", *engine]}))
    with ExitStack() as stack:
        if not fits:
            stack.enter_context(pytest.raises(ConfigError, match="its nodes are"))
        _check_cluster_capacity(
            [NodeResources(f"10.0.0.{number}", *has) for number, has in enumerate(nodes)],
            expand_to_trials(spec, (0,), []),
        )


@pytest.mark.parametrize(("gpus", "advice"), [(0, "does not wait for an autoscaler"), (1, "set resources")])
def test_a_cluster_without_gpus_gets_its_own_advice(write_spec: Callable[..., Path], gpus: int, advice: str) -> None:
    trials = expand_to_trials(load_spec(write_spec(resources={"cpus": 2, "gpus": 1})), (0,), [])
    with pytest.raises(ConfigError, match=advice):
        _check_cluster_capacity([NodeResources("10.0.0.1", 1, gpus)], trials)

"""The cache saves reading and never an old truth."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

import pandas as pd
import pytest

from minrl.analysis.runs import Runs
from minrl.analysis.runs.load import load_sweep_runs
from minrl.analysis.runs.stores import StoredRun
from minrl.analysis.runs.stores.cache import CACHE_FOLDER
from minrl.analysis.runs.stores.client import ClientStore
from minrl.core import keys

if TYPE_CHECKING:
    from tests.analysis.conftest import Store


@pytest.fixture
def read(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """The ids of the runs whose points were read from the store, as they are read."""
    run_ids: list[str] = []
    history = ClientStore._read_history

    def noted(self: ClientStore, run: StoredRun, patterns: object) -> object:
        run_ids.append(run.run_id)
        return history(self, run, patterns)

    monkeypatch.setattr(ClientStore, "_read_history", noted)
    return run_ids


def same(one: Runs, other: Runs) -> bool:
    pd.testing.assert_frame_equal(one.runs, other.runs)
    pd.testing.assert_frame_equal(one.metrics, other.metrics)
    return True


def test_second_load_reads_no_values_from_the_store(store: Store, read: list[str], tmp_path: Path) -> None:
    first = load_sweep_runs(store.uri, "pair", cache=tmp_path)
    assert len(read) == 4
    assert same(load_sweep_runs(store.uri, "pair", cache=tmp_path), first)
    assert len(read) == 4
    assert same(load_sweep_runs(store.uri, "pair"), first)


def test_cache_includes_metrics_that_were_not_requested(store: Store, tmp_path: Path, read: list[str]) -> None:
    few = load_sweep_runs(store.uri, "pair", [keys.REWARD_ACCURACY], cache=tmp_path)
    assert list(few.metrics["key"].unique()) == [keys.REWARD_ACCURACY]
    assert same(load_sweep_runs(store.uri, "pair", cache=tmp_path), load_sweep_runs(store.uri, "pair"))
    assert len(read) == 8  # once for the cache, once without it


def test_only_changed_runs_are_read_again(empty_store: Store, tmp_path: Path, read: list[str]) -> None:
    empty_store.trial("s", "grpo", 0, {keys.REWARD_MEAN: {1: 0.1, 2: 0.2}})
    running = empty_store.trial("s", "grpo", 1, {keys.REWARD_MEAN: {1: 0.3}}, **{keys.TAG_STATE: "running"})
    load_sweep_runs(empty_store.uri, "s", cache=tmp_path)
    empty_store.client.log_metric(running, keys.REWARD_MEAN, 0.4, step=2)
    empty_store.client.log_metric(running, keys.REWARD_ACCURACY, 0.7, step=2)
    begun = empty_store.trial("s", "grpo", 2, {keys.REWARD_MEAN: {1: 0.5}})
    read.clear()
    again = load_sweep_runs(empty_store.uri, "s", cache=tmp_path)
    assert set(read) == {running, begun}
    assert same(again, load_sweep_runs(empty_store.uri, "s"))
    assert again.metrics[again.metrics["run_id"] == running]["value"].tolist() == [0.7, 0.3, 0.4]


def test_states_and_superseded_runs_are_never_cached(empty_store: Store, tmp_path: Path) -> None:
    first = empty_store.trial("s", "grpo", 0, {keys.REWARD_MEAN: {1: 0.1}}, **{keys.TAG_STATE: "running"})
    second = empty_store.trial("s", "grpo", 1, {keys.REWARD_MEAN: {1: 0.2}})
    load_sweep_runs(empty_store.uri, "s", cache=tmp_path)
    empty_store.client.set_tag(first, keys.TAG_STATE, "done")
    empty_store.client.set_tag(second, keys.TAG_SUPERSEDED, "true")
    again = load_sweep_runs(empty_store.uri, "s", cache=tmp_path)
    assert again.runs["state"].tolist() == ["done"]
    assert again.metrics["value"].tolist() == [0.1]


def test_corrupted_cache_is_rebuilt(store: Store, tmp_path: Path, read: list[str]) -> None:
    first = load_sweep_runs(store.uri, "pair", cache=tmp_path)
    (file,) = (tmp_path / CACHE_FOLDER).iterdir()
    content = bytearray(file.read_bytes())
    content[len(content) // 3] ^= 0xFF
    for damaged in (bytes(content), b"", content[: len(content) // 2]):
        file.write_bytes(damaged)
        read.clear()
        assert same(load_sweep_runs(store.uri, "pair", cache=tmp_path), first)
        assert len(read) == 4


def test_loading_works_with_an_unwritable_cache_folder(store: Store, tmp_path: Path) -> None:
    (tmp_path / CACHE_FOLDER).write_text("a file in the folder's place")
    assert same(load_sweep_runs(store.uri, "pair", cache=tmp_path), load_sweep_runs(store.uri, "pair"))


def test_two_stores_have_separate_caches(store: Store, empty_store: Store, tmp_path: Path) -> None:
    empty_store.trial("pair", "grpo", 0, {keys.REWARD_MEAN: {1: 0.1}})
    folder = tmp_path / "runs"
    assert len(load_sweep_runs(store.uri, "pair", cache=folder).runs) == 4
    assert len(load_sweep_runs(empty_store.uri, "pair", cache=folder).runs) == 1

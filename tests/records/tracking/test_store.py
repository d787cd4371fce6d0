"""What is asked of an MLflow store."""

import logging

import pytest
from sqlalchemy.engine.default import DefaultDialect

from minrl.core import keys
from minrl.records.tracking import store


def test_runs_are_read_in_pages(store_uri: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """A thousand runs with all their metrics would be one answer of many megabytes."""
    client = store.connect_to_mlflow(store_uri)
    experiment = store.get_or_create_experiment(client, store_uri)
    made = [client.create_run(experiment, start_time=start, tags={keys.TAG_SWEEP: "demo"}) for start in range(1, 6)]
    search, sizes = type(client).search_runs, []

    def counted(*given: object, **named: object) -> object:
        page = search(*given, **named)
        sizes.append(len(page))
        return page

    monkeypatch.setattr(type(client), "search_runs", counted)
    monkeypatch.setattr(store, "RUNS_PER_PAGE", 2)
    found = store.search_runs_by_tags(client, experiment, {keys.TAG_SWEEP: "demo"})
    assert [run.info.run_id for run in found] == [run.info.run_id for run in reversed(made)]
    assert sizes == [2, 2, 1]


def list_experiments(uri):
    store.connect_to_mlflow(uri).search_experiments()


@pytest.mark.parametrize("use_store", [store.check_store_reachable, list_experiments])
def test_an_interrupt_while_a_connection_closes_logs_no_traceback(use_store, store_uri, monkeypatch, caplog):
    def interrupt(*_):
        raise KeyboardInterrupt

    list_experiments(store_uri)
    caplog.set_level(logging.NOTSET, "sqlalchemy.pool")  # as in a new process
    monkeypatch.setattr(DefaultDialect, "do_close", interrupt)
    with pytest.raises(KeyboardInterrupt):
        use_store(store_uri)
    assert [record for record in caplog.records if record.exc_info] == []

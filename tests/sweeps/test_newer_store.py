"""A store that a newer MLflow has used is named, stays unchanged, and stops no training."""

from importlib.metadata import version

import pytest

from minrl.records.tracking.database import LATEST_REVISIONS, read_schema_revision, sqlite_transaction
from minrl.sweeps.planning.ledger import read_ledger
from tests.sweeps.conftest import SECOND_LONG

CAUSE = "newer MLflow"


@pytest.fixture
def newer_store(trained_here, store_of_runs, write_spec, minrl):
    code, output = minrl("sweep", str(write_spec(variants={"grpo": ["algorithm=grpo"]})))
    assert (code, CAUSE in output) == (0, False)
    file = trained_here / "mlflow.db"
    with sqlite_transaction(file) as database:
        database.execute("UPDATE alembic_version SET version_num = '0123456789ab'")
    return file


def test_the_revision_of_the_installed_mlflow_is_known(initialised_database):
    assert LATEST_REVISIONS[version("mlflow")] == read_schema_revision(initialised_database)


@pytest.mark.long
def test_trials_train_without_the_store_and_the_advice_works(newer_store, minrl, caplog):
    before = newer_store.read_bytes()
    for arguments, expected in (
        (["sweep", "small.yaml", "--add-seeds", "1"], 0),
        (["train", *SECOND_LONG], 0),
        (["note", "small", "a remark"], 0),
        (["sync"], 2),
        (["ui"], 2),
        (["doctor", "--fix"], 2),
        (["report", "small", "--log"], 2),
    ):
        caplog.clear()
        code, output = minrl(*arguments)
        assert (code, CAUSE in output + caplog.text) == (expected, True), (arguments, output)
    assert [row.state for row in read_ledger(newer_store.parent / "small")] == ["done", "done"]
    assert minrl("figures", "small", "--no-png")[0] == 0
    assert newer_store.read_bytes() == before
    newer_store.rename(newer_store.with_name("newer.db"))
    assert minrl("sync", "small")[0] == 0
    with sqlite_transaction(newer_store) as database:
        assert {("grpo-seed0",), ("grpo-seed1",)} <= set(database.execute("SELECT name FROM runs"))

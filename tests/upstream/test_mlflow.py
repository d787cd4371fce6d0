"""What minrl assumes of MLflow's database."""

import sqlite3
from contextlib import closing
from pathlib import Path

import pytest

pytestmark = pytest.mark.upstream


def test_locations_of_artifacts(initialised_database: Path) -> None:
    """User: minrl/records/tracking/database.py corrects these columns after a runs folder was moved."""
    from minrl.records.tracking.database import _LOCATION_COLUMNS

    columns = "SELECT t.name, c.name FROM sqlite_master t, pragma_table_info(t.name) c WHERE t.type = 'table'"
    with closing(sqlite3.connect(initialised_database)) as database:
        found = {each for each in database.execute(columns) if each[1] in ("artifact_uri", "artifact_location")}
    assert found == {*_LOCATION_COLUMNS.items(), ("experiments", "artifact_location")}

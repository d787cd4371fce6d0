"""No name of an earlier release is gone: `names_<commit>.json` hold them, and `surface.py` makes such a record."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from tests.compatibility.conftest import HERE, Stored
from tests.compatibility.surface import Names, columns, surface

WITHDRAWN = {  # with the corrected result that stands behind it
    "claims.csv: p_sign_flip": "p is exact where differences have no spread, and the t test's elsewhere",
    "claims.csv: seeds_needed_alone": "seeds_needed is for the verdict, which all tests of a claim decide together",
    "claims.csv: seeds_needed_to": "as many seeds support a claim as contradict it",
    "claims.json: seeds_needed_to": "as above",
}


def recorded(release: str) -> Names:
    found: Names = json.loads((HERE / f"names_{release}.json").read_text())
    return found


def check(kind: str, release: str, now: list[str]) -> None:
    gone = sorted(set(recorded(release)[kind]) - set(now) - set(WITHDRAWN))
    assert not gone, (
        f"{kind} of {release} no longer work: {', '.join(gone)}. Keep each old name as an alias of the new one "
        "(minrl/core/former.py lists where); do not remove it from the record"
    )


@pytest.fixture(scope="module")
def names() -> Names:
    return surface()


@pytest.mark.parametrize("release", sorted(file.stem.removeprefix("names_") for file in HERE.glob("names_*.json")))
def test_no_name_is_gone(names: Names, release: str) -> None:
    for kind, now in names.items():
        check(kind, release, now)


@pytest.mark.long
def test_no_column_is_gone(stored: Stored, tmp_path: Path) -> None:
    check("columns", stored.release, columns(stored.minrl, tmp_path))

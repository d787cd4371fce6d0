"""Every public name is recorded in a `names_<release>.json`, and no recorded name is gone."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.compatibility.conftest import Stored
from tests.compatibility.surface import Names, columns, keys_of_outputs, records, surface, unrecorded

WITH_OWN_RUNS = ("6d0a0c2", "1564c43", "5708152a")  # the columns of other releases are those for the runs of 1564c43
WITHDRAWN = {  # with the corrected result that stands behind it
    "claims.csv: p_sign_flip": "p is exact where differences have no spread, and the t test's elsewhere",
    "claims.csv: seeds_needed_alone": "seeds_needed is for the verdict, which all tests of a claim decide together",
    "claims.csv: seeds_needed_to": "as many seeds support a claim as contradict it",
    "claims.json: seeds_needed_to": "as above",
}


def check(kind: str, release: str, now: list[str]) -> None:
    gone = sorted(set(records()[release].get(kind, ())) - set(now) - set(WITHDRAWN))
    assert not gone, (
        f"{kind} of {release} no longer work: {', '.join(gone)}. Keep each old name as an alias of the new one "
        "(minrl/core/former.py lists where); do not remove it from the record"
    )


@pytest.fixture(scope="module")
def names() -> Names:
    return surface()


@pytest.mark.parametrize("release", records())
def test_no_name_is_gone(names: Names, release: str) -> None:
    for kind, now in names.items():
        check(kind, release, now)


def test_every_name_is_recorded(names: Names) -> None:
    assert unrecorded(names) == {}, "these names are public from now on: run `make names`"


@pytest.mark.long
@pytest.mark.parametrize("stored", WITH_OWN_RUNS, indirect=True)
def test_no_column_is_gone(stored: Stored, tmp_path: Path) -> None:
    now = columns(stored.minrl, tmp_path)
    for release in records():
        if stored.release == (release if release in WITH_OWN_RUNS else "1564c43"):
            check("columns", release, now)


@pytest.mark.parametrize("stored", ["1564c43"], indirect=True)
def test_the_keys_of_outputs_are_recorded_and_none_is_gone(stored: Stored, tmp_path: Path) -> None:
    now = keys_of_outputs(stored.minrl, tmp_path)
    for release in records():
        check("keys of outputs", release, now)
    assert unrecorded({"keys of outputs": now}) == {}, "these keys are public from now on: run `make names`"

"""An archive beyond a limit is rejected before its tables are loaded."""

import pyarrow.parquet as pq
import pytest

from minrl.analysis.runs import archive
from minrl.analysis.runs.archive import BUILT_IN_ARCHIVES_DIR, read_archive
from minrl.core import limits
from minrl.core.limits import LimitError

TINY = BUILT_IN_ARCHIVES_DIR / "tiny.zip"


def test_the_unpacked_size_is_checked_before_a_member_is_read(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "MAX_UNPACKED_BYTES", 1000)
    monkeypatch.setattr(archive, "read_member", None)
    with pytest.raises(LimitError, match=TINY.name):
        read_archive(TINY)


@pytest.mark.parametrize(
    "lowered", [{"MAX_VALUES": 10_000}, {"ALWAYS_ALLOWED_VALUES": 10_000, "MAX_VALUES_PER_BYTE": 0}]
)
def test_values_are_counted_before_they_are_read(monkeypatch: pytest.MonkeyPatch, lowered: dict[str, int]) -> None:
    read, rows = pq.read_table, []
    monkeypatch.setattr(pq, "read_table", lambda source: rows.append(len(table := read(source))) or table)
    for name, value in lowered.items():
        monkeypatch.setattr(limits, name, value)
    with pytest.raises(LimitError):
        read_archive(TINY)
    assert sum(rows) < 10_000


def test_the_values_of_all_sweeps_add_up(monkeypatch: pytest.MonkeyPatch) -> None:
    sweeps = read_archive(TINY)
    monkeypatch.setattr(limits, "MAX_VALUES", sum(len(runs.metrics) for runs in sweeps) - 1)
    assert all(read_archive(TINY, runs.sweep) for runs in sweeps)
    with pytest.raises(LimitError):
        read_archive(TINY)

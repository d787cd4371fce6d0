"""`minrl tune` as a user runs it: it is killed, resumes, and writes a sweep file that runs."""

import time
from collections.abc import Callable
from pathlib import Path

import pytest

from minrl.sweeps.file.spec import load_spec
from minrl.sweeps.planning.ledger import TrialState, read_ledger
from tests.command import Started

pytestmark = pytest.mark.long

TIMEOUT_S = 300.0


@pytest.mark.usefixtures("store_of_runs")
def test_a_killed_search_resumes_and_its_file_runs_unchanged(
    tmp_path: Path,
    trained_here: Path,
    write_spec: Callable[..., Path],
    minrl: Callable[..., tuple[int, str]],
    start: Callable[..., Started],
) -> None:
    """The first trials run with Ray, and the others in this process."""
    command, tuning = ("tune", str(write_spec()), "--seeds", "1000"), trained_here / "small_tuned"
    process, begun = start(*command), time.monotonic()
    while not (tuning / "plan.json").exists() or all(row.state is not TrialState.done for row in read_ledger(tuning)):
        assert process.poll() is None, process.communicate()[0]
        assert time.monotonic() - begun < TIMEOUT_S
        time.sleep(0.1)
    process.kill()
    process.communicate(timeout=TIMEOUT_S)
    done = sum(row.state is TrialState.done for row in read_ledger(tuning))
    assert 1 <= done < len(read_ledger(tuning))

    code, printed = minrl(*command)
    assert code == 0, printed
    assert f"{done} done before" in printed
    assert load_spec(tmp_path / "small_tuned.yaml").seeds[0] == 1000
    finished = {row.trial_id: row.updated_at for row in read_ledger(tuning)}

    code, printed = minrl("sweep", "small_tuned.yaml")
    assert (code, {row.trial_id: row.updated_at for row in read_ledger(tuning)}) == (0, finished), printed
    code, printed = minrl("compare", "small_tuned", "--against", "grpo")
    assert code == 0, printed

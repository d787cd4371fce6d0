"""The file by which a sweep asks its trials to stop, on other hosts, too."""

from pathlib import Path

from minrl.sweeps.storage.stopping import STOP_FILE, StopRequest, is_sweep_stop_requested


def test_trials_find_the_file_from_the_start_and_the_request_in_it(tmp_path: Path) -> None:
    """NFS shows new content of a file at once, but a new file only after up to a minute."""
    file = tmp_path / STOP_FILE
    file.write_text("stop\n")  # of a submission that was killed
    stop = StopRequest(tmp_path, budget_s=0.0)
    with stop.fresh_stop_file():
        assert file.exists()
        assert not is_sweep_stop_requested(file)
        inode = file.stat().st_ino
        assert stop.is_requested()  # the budget is used up
        assert is_sweep_stop_requested(file)
        assert file.stat().st_ino == inode
    assert not is_sweep_stop_requested(file)


def test_trials_continue_without_the_file(tmp_path: Path) -> None:
    assert not is_sweep_stop_requested(tmp_path / STOP_FILE)

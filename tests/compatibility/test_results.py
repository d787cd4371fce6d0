"""Results that are stored under keys: each trial of the sample has two, of which its plan shows the second.

`week` has the evaluation `other` at the temperatures 0.1 and 2, and `cmd` has two commands `evaluate`. The weights
were removed, so a release that makes other keys loses these numbers.
"""

import tarfile

import pytest

from minrl import open_study
from tests.compatibility.conftest import HERE
from tests.in_process import run_minrl


@pytest.mark.parametrize(
    ("sweep", "metric", "undo", "scores"),
    [
        ("week", "evaluations/other/final/all/average_at_8", ("temperature=2", "temperature=0.10"), [18 / 64, 62 / 64]),
        ("cmd", "final/all/average_at_1", ("0.75", "0.25"), [0.75, 0.25]),
    ],
)
def test_an_undo_shows_the_first_result_again(tmp_path, sweep, metric, undo, scores):
    with tarfile.open(HERE / "results_under_keys.tar.xz") as archive:
        archive.extractall(tmp_path, filter="data")

    def read_score():
        metrics = open_study(sweep, tmp_path / "runs").metrics
        [score] = metrics.loc[metrics["key"] == metric, "value"]
        return score

    before, file = read_score(), tmp_path / f"{sweep}.yaml"
    file.write_text(file.read_text().replace(*undo))
    done = run_minrl(["work", file.name, "--offline", "--allow-command"], tmp_path, {"HOME": str(tmp_path)})
    assert (done.returncode, "to evaluate" in done.stdout) == (0, False), done.stdout + done.stderr
    assert [before, read_score()] == scores

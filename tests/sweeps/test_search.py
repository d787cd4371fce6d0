"""A search from its file to its verdict. The trainer is a shell command that logs a score from a table."""

import os
from pathlib import Path

import pytest
import yaml

from tests.in_process import run_minrl

RATES = (0.25, 0.5, 1, 2, 4, 8, 16)
SCRIPT = """echo "$2 $3 $4" >> "$TRAINED"
score=$(grep "^$2 $3 $4 " "$SCORES" | cut -d' ' -f4)
[ "$score" = crash ] && exit 1
for step in 1 2; do echo "{\\"step\\": $step, \\"accuracy\\": $score}" >> "$1/log.jsonl"; done
"""


class Study:
    """`old` is best at the rate 2, and `new` at 8, which the file does not list. Each halving costs 10 points."""

    def __init__(self, folder, monkeypatch):
        self.folder, self.sweep_dir = folder, folder / "runs" / "idea"
        monkeypatch.setenv("SCORES", str(folder / "runs" / "scores.txt"))
        monkeypatch.setenv("TRAINED", str(folder / "runs" / "trained.txt"))
        monkeypatch.chdir(folder)
        (folder / "runs").mkdir()
        (folder / "train.sh").write_text(SCRIPT)
        self.scores = {
            (method, rate, seed): top
            - abs(index - RATES.index(best)) / 10
            + (seed * 7 + index * 3 + len(str(top))) % 5 / 1000
            for method, best, top in (("old", 2, 0.7), ("new", 8, 0.75))
            for index, rate in enumerate(RATES)
            for seed in range(6)
        }
        self.content = {
            "name": "idea",
            "command": "bash train.sh {dir} {method} {lr} {seed}",
            "metrics": "jsonl",
            "variants": {"old": {"method": "old"}, "new": {"method": "new"}},
            "search": {"lr": [1, 2, 4]},
            "seeds": [0, 1, 2, 3],
        }

    def minrl(self, *arguments, code=0):
        lines = (f"{method} {rate} {seed} {score}\n" for (method, rate, seed), score in self.scores.items())
        Path("runs/scores.txt").write_text("".join(lines))
        Path("idea.yaml").write_text(yaml.safe_dump(self.content, sort_keys=False))
        result = run_minrl(arguments, self.folder, dict(os.environ))
        assert result.returncode == code, result.stdout + result.stderr
        return " ".join((result.stdout + result.stderr).split())

    def work(self, *arguments, code=0):
        return self.minrl("work", "idea.yaml", "--offline", "--allow-command", *arguments, code=code)

    def take_trained(self):
        """The seeds that each method and rate were trained with since the last call."""
        file, seeds = Path("runs/trained.txt"), {}
        for method, rate, seed in map(str.split, file.read_text().splitlines() if file.exists() else ()):
            seeds.setdefault(f"{method} {rate}", []).append(int(seed))
        file.unlink(missing_ok=True)
        return seeds


@pytest.fixture
def study(tmp_path, monkeypatch):
    return Study(tmp_path, monkeypatch)


def test_losing_values_get_two_seeds_and_added_seeds_go_to_the_best(study):
    output = study.work()
    assert study.take_trained() == {
        **{f"old {rate}": [0, 1] for rate in (1, 4)},
        **{f"new {rate}": [0, 1] for rate in (1, 2, 4, 16)},
        "old 2": [0, 1, 2, 3],
        "new 8": [0, 1, 2, 3],
    }
    assert "new is better than old" in output
    status = study.minrl("status", "idea")
    assert "20 done" in status
    assert "old, lr=1 after 2 seeds: 10." in status
    study.content["seeds"].append(4)
    study.work()
    assert study.take_trained() == {"old 2": [4], "new 8": [4]}

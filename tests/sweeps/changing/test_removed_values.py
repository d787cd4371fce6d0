"""Values that were tried count as searched, however the sweep file is edited afterwards."""

import json
import shutil

import pytest
import yaml

from minrl import open_study
from tests.analysis.compare.test_best_values import check_lead
from tests.sweeps.changing.cheap_trainer import Study

# At their best rates, mine leads in every seed. But it is as good at both rates, and was lucky at the rate 2.
TRAIN = """case "$4 $3" in
  "base 2") scores=(410 385 390 405 400);;
  "base 4") scores=(510 480 490 500 495);;
  "mine 2") scores=(535 486 520 515 500);;
  "mine 4") scores=(490 530 485 525 510);;
  *) scores=(600 600 600 600 600);;
esac
echo "{\\"step\\": 1, \\"accuracy\\": 0.${scores[$2]}}" > "$1/log.jsonl"
"""
VARIANTS = {"base": {"who": "base"}, "mine": {"who": "mine"}}
WHOLE = {"variants": VARIANTS, "axes": {"lr": [2, 4]}}
OWN_AXES = {"variants": VARIANTS, "axes": {"base": {"lr": [4]}, "mine": {"lr": [2]}}}
IN_VARIANTS = {"variants": {"base": {"who": "base", "lr": 4}, "mine": {"who": "mine", "lr": 2}}}
RENAMED = {"variants": {"base": {"who": "base", "lr": 4}, "ours": {"who": "mine", "lr": 2}}}
CORRECTED = "earlier tries, for which p is corrected"


class Grid(Study):
    def submit_file(self, content, *options, name="week", num_seeds=4):
        (self.folder / "train.sh").write_text(TRAIN)
        common = {"name": name, "command": "bash train.sh {dir} {seed} {lr} {who}", "metrics": "jsonl"}
        (self.folder / "week.yaml").write_text(yaml.safe_dump(common | {"seeds": list(range(num_seeds))} | content))
        self.minrl("sweep", "week.yaml", "--offline", "--allow-command", *options)

    def read_result(self, source="week", *options):
        printed = self.minrl("compare", source, "--against", "base", "--json", "--no-png", *options, codes=(0, 1, 3, 4))
        return json.loads(printed)["comparisons"][0]

    def read_numbers(self, source="week", *options):
        result = self.read_result(source, *options)
        return [result["difference"], *result["interval"], result["p"]]


@pytest.fixture
def grid(tmp_path, monkeypatch):
    grid = Grid(tmp_path, monkeypatch)
    grid.submit_file(WHOLE)
    grid.numbers = pytest.approx(grid.read_numbers())
    assert grid.read_result()["verdict"] == "undecided"
    return grid


def test_no_edit_without_a_new_run_changes_the_verdict(grid):
    for content in (OWN_AXES, IN_VARIANTS, RENAMED, WHOLE, RENAMED):
        grid.submit_file(content)
        assert grid.read_numbers() == grid.numbers, content
    methods = open_study("week", grid.folder / "runs").publication("base").methods()
    assert "For ours, we tuned lr over 2 and 4, and report lr = 2." in methods
    assert "No tuning" not in methods


def test_archives_mlflow_and_other_sweeps_remember_without_the_folders(grid):
    grid.minrl("export", "week", "whole.zip")
    grid.submit_file(RENAMED, name="month")
    assert grid.read_numbers("month") == grid.numbers
    grid.submit_file(IN_VARIANTS)
    grid.minrl("doctor", "--remove-retired", "week")
    grid.minrl("export", "week", "week.zip")
    grid.minrl("sync", "week")
    for name in ("week", "month"):
        shutil.rmtree(grid.folder / "runs" / name)
    assert grid.read_numbers("week.zip") == grid.numbers
    assert grid.read_numbers("week") == grid.numbers
    for archive in ("whole", "week"):
        grid.submit_file(IN_VARIANTS, "--reuse", f"{archive}.zip", name="year")
        grid.minrl("export", "year", f"from_{archive}.zip")
        assert grid.read_numbers(f"from_{archive}.zip") == grid.numbers
        shutil.rmtree(grid.folder / "runs" / "year")


def test_claims_and_the_gate_remember(grid):
    grid.submit_file(IN_VARIANTS)
    gate = grid.read_result("week", "--of", "mine", "--require", "accuracy >= 0")
    assert gate["verdict"] == "undecided"
    assert gate["luck"] == pytest.approx(0.019 - gate["difference"])
    assert gate["luck"] > 0.005
    [finding] = check_lead(open_study("week", grid.folder / "runs")._pooled, of="mine", against="base").findings
    assert [finding.effect, *finding.interval, finding.p_two_sided] == grid.numbers


def test_the_baseline_does_not_lose_because_its_best_value_was_removed(grid):
    grid.submit_file({"variants": VARIANTS, "overrides": {"lr": 2}})
    result = grid.read_result()
    assert result["interval"][0] > 0.05
    assert result["verdict"] == "undecided"
    assert "tried earlier, so the luck in this choice is subtracted: lr=4 (better) for base" in result["notes"]
    held = grid.read_result("week", "--at", "program.values.lr=2")
    assert (held["verdict"], held["luck"]) == ("above", 0)


def test_new_seeds_have_had_no_luck(grid):
    luck = grid.read_result()["luck"]
    grid.submit_file(IN_VARIANTS, num_seeds=5)
    assert grid.read_result()["luck"] == pytest.approx(luck * 4 / 5, rel=0.2)
    assert grid.read_result("week", "--only-seeds", "4")["luck"] == 0


def test_a_removed_method_is_no_value_of_another(tmp_path, monkeypatch):
    grid = Grid(tmp_path, monkeypatch)
    grid.submit_file({"variants": IN_VARIANTS["variants"] | {"other": {"who": "other", "lr": 4}}})
    grid.submit_file(IN_VARIANTS)
    result = grid.read_result()
    assert (result["verdict"], result["luck"], result["notes"]) == ("undecided", 0, [f"{CORRECTED}: other"])


def test_a_rate_of_minrls_trainer_counts_also_after_longer_training(tmp_path, monkeypatch):
    study = Study(tmp_path, monkeypatch)
    study.seeds = [0, 1, 2]
    for rate, steps in ((0.1, 2), (0.3, 2), (0.3, 3)):
        study.settings |= {"optim.lr": rate, "trainer.steps": steps}
        study.submit()
        main = study.compare()[0]
        assert main["luck"] == 0  # each rate has had a row of its own
        assert (f"{CORRECTED}: 1 earlier version of b" in main["notes"]) == (rate == 0.3)

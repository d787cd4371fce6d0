"""No variant loses because its best value is not compared. Both are best at the rate 2, with equal accuracy."""

import json

import pytest
import yaml

from tests.sweeps.changing.cheap_trainer import Study

TRAIN = """noise=(3 -4 1 -2 4 0); [ "$4" = mine ] && noise=(-3 2 4 -1 -4 1)
score=$((700 - 25 * ($3 - 2) + ${noise[$2]}))
best=2; [ "$4" = base ] && best=4
loss=$((1 + ($3 - best) * ($3 - best))).00$2
FAULT
echo "{\\"step\\": 1, \\"accuracy\\": 0.$score, \\"loss\\": 9}" > "$1/log.jsonl"
echo "{\\"step\\": 2, \\"accuracy\\": 0.$score, \\"loss\\": $loss}" >> "$1/log.jsonl"
"""
VARIANTS = {"base": {"who": "base"}, "mine": {"who": "mine"}}
SEARCH = {"variants": VARIANTS, "search": {"lr": [2, 4]}, "search_beyond": 0, "seeds": [0, 1, 2]}


class Search(Study):
    def submit_file(self, content, fault="", codes=(0,)):
        (self.folder / "train.sh").write_text(TRAIN.replace("FAULT", fault))
        common = {"name": "week", "command": "bash train.sh {dir} {seed} {lr} {who}", "metrics": "jsonl"}
        (self.folder / "week.yaml").write_text(yaml.safe_dump(common | content))
        self.minrl("sweep", "week.yaml", "--offline", "--allow-command", codes=codes)

    def print_result(self, *options):
        return self.minrl("compare", "week", "--against", "base", "--no-png", *options, codes=(0, 1, 3, 4))

    def read_result(self, *options):
        return json.loads(self.print_result("--json", *options))["comparisons"][0]

    def check_no_winner(self, reason, *options):
        result = self.read_result(*options)
        assert result["interval"][0] > 0.02
        assert result["verdict"] == "undecided"
        printed = " ".join(self.print_result(*options).split())
        assert reason in printed
        return printed


@pytest.fixture
def search(tmp_path, monkeypatch):
    return Search(tmp_path, monkeypatch)


def test_a_search_by_the_loss_has_dropped_the_best_accuracy(search):
    search.submit_file(SEARCH | {"search_by": "loss"})
    printed = search.check_no_winner("a better value that the search has dropped", "--metric", "score")
    assert "among those that the search by" in printed
    assert "instead of axes" not in printed


@pytest.mark.parametrize(("seeds", "options"), [([0, 1, 2, 3, 4, 5], ("--only-seeds", "3-5")), ([3, 4, 5], ())])
def test_a_removed_value_was_better_in_other_seeds(search, seeds, options):
    search.submit_file(SEARCH)
    variants = {"base": {"who": "base", "lr": 4}, "mine": {"who": "mine", "lr": 2}}
    search.submit_file({"variants": variants, "seeds": seeds})
    search.check_no_winner("a better value that was removed", *options)


@pytest.mark.parametrize("seed", [0, 1])
def test_the_best_value_has_crashed(search, seed):
    search.submit_file(SEARCH, f'[ "$4 $3 $2" = "base 2 {seed}" ] && exit 1', codes=(1,))
    search.check_no_winner("a value whose trials have failed")
    assert search.read_result("--of", "mine", "--require", "score >= 0.02")["verdict"] == "undecided"


@pytest.mark.parametrize("key", ["search", "axes"])
def test_a_value_that_has_diverged_is_no_lucky_rival(search, key):
    fault = '[ "$4" = mine ] && score=$((score + 40 * ($3 - 1)))\n[ "$4 $3 $2" = "mine 4 3" ] && loss=NaN'
    seeds = {"seeds": [0, 1, 2, 3, 4]}
    content = SEARCH if key == "search" else {"variants": VARIANTS, "axes": {"lr": [2, 4]}}
    search.submit_file(content | seeds, fault, codes=(0, 1))
    result = search.read_result()
    assert (result["verdict"], result["luck"]) == ("above", 0)
    assert "! marks a mean in which a diverged" in search.print_result()
    search.submit_file({"variants": VARIANTS, "axes": {"lr": [2]}} | seeds, fault)
    result = search.read_result()
    assert (result["verdict"], result["luck"]) == ("above", 0)


def test_a_sweep_is_pooled_with_one_that_holds_its_axis_at_a_value(search):
    search.submit_file({"variants": VARIANTS, "axes": {"lr": [2, 4]}, "seeds": [0, 1, 2]})
    held = {name: values | {"lr": 2} for name, values in VARIANTS.items()}
    search.submit_file({"name": "held", "variants": held, "seeds": [3, 4]})
    result = search.read_result("held")
    assert (result["n_of"], result["n_against"]) == (5, 5)


def test_a_search_by_a_metric_that_no_trial_has_is_an_error(search):
    search.submit_file(SEARCH | {"search_by": "los", "seeds": [0]}, codes=(2,))
    search.submit_file(SEARCH | {"search_by": "loss", "seeds": [0]})


@pytest.mark.parametrize("key", ["search", "axes"])
def test_the_best_value_has_logged_no_result(search, key):
    content = SEARCH if key == "search" else {"variants": VARIANTS, "axes": {"lr": [2, 4]}, "seeds": [0, 1, 2]}
    fault = """[ "$4 $3 $2" = "base 2 0" ] && echo '{"step": 2, "loss": 1}' > "$1/log.jsonl" && exit 0"""
    search.submit_file(content, fault, codes=(0, 1))
    search.check_no_winner("a value whose trials have failed")


def test_a_value_whose_trials_are_shorter_does_not_win(search):
    fault = """[ "$4 $3" = "mine 4" ] && echo '{"step": 1, "accuracy": 0.99}' > "$1/log.jsonl" && exit 0"""
    search.submit_file(SEARCH, fault)
    printed = " ".join(search.print_result().split())
    assert "2 for both base and mine" in printed
    assert "seed 0 ended earlier than the others" in printed

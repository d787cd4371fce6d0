"""Each result that the user could have seen counts once, whether it differs by a value, by its code or by its label."""

import json

import numpy as np
import pytest
import yaml
from scipy.stats import ttest_rel

from benchmarks.tries import simulate_users
from minrl import open_study
from tests.sweeps.changing.cheap_trainer import Study

SCORES = {
    "a": [300, 303, 306, 301, 298, 304],
    "b": [322, 317, 337, 330, 325, 329],
    "c": [290, 313, 306, 300, 300, 300],  # it ties with a in one seed
    "d": [305, 288, 305, 300, 300, 300],
    "e": [310, 280, 305, 300, 300, 300],
}
CASES = "\n".join(f"  {idea}) scores=({' '.join(map(str, scores))});;" for idea, scores in SCORES.items())
LOG = f'case $3 in\n{CASES}\nesac\necho "{{\\"step\\": 1, \\"accuracy\\": 0.${{scores[$2]}}}}" > "$1/log.jsonl"\n'
PLAIN_P = ttest_rel(SCORES["b"][:3], SCORES["a"][:3]).pvalue  # 0.045
OLD = {"old": {"script": "old.sh", "idea": "a"}}


def idea(name):
    return {"script": "mine.sh", "idea": name}


class Ideas(Study):
    def submit_file(self, variants, *options, mine="bash log.sh $1 $2 $3", name="week", codes=(0,), **keys):
        for file, text in {"log.sh": LOG, "old.sh": "bash log.sh $1 $2 $3", "mine.sh": mine}.items():
            (self.folder / file).write_text(text)
        content = {"name": name, "command": "bash {script} {dir} {seed} {idea}", "metrics": "jsonl", "seeds": [0, 1, 2]}
        (self.folder / "week.yaml").write_text(yaml.safe_dump(content | {"variants": OLD | variants} | keys))
        self.minrl("sweep", "week.yaml", "--offline", "--allow-command", *options, codes=codes)

    def read_result(self, *options, source="week"):
        printed = self.minrl("compare", source, "--against", "old", "--json", "--no-png", *options, codes=(0, 1, 3, 4))
        return json.loads(printed)["comparisons"][0]

    def count_tests(self, *options, source="week"):
        """The factor by which p is corrected."""
        result = self.read_result(*options, source=source)
        assert result["difference"] == pytest.approx(0.067 / 3)
        return round(result["p_corrected"] / PLAIN_P, 6)

    def write_methods(self):
        return open_study("week", self.folder / "runs").publication("old").methods()


@pytest.fixture
def ideas(tmp_path, monkeypatch):
    return Ideas(tmp_path, monkeypatch)


def test_removed_variants_count_as_before_however_the_result_is_asked_for(ideas):
    ideas.submit_file({name: idea(name) for name in "bcd"})
    assert ideas.count_tests() == ideas.count_tests("--of", "b") == 3
    ideas.submit_file({"ours": idea("b")})
    assert ideas.count_tests() == 3
    assert ideas.read_result("--of", "ours", "--require", "accuracy >= 0")["verdict"] == "undecided"
    assert "We also tried c, which is not reported (seeds 0" in ideas.write_methods()
    ideas.minrl("export", "week", "week.zip")
    assert ideas.count_tests(source="week.zip") == 3
    ideas.submit_file({"ours": idea("b"), "new": idea("e")}, name="month")
    assert ideas.count_tests("--of", "ours", source="month") == 4
    assert ideas.read_result("--of", "new", source="month")["notes"] == []

    assert "--add-seeds 3-" in (advice := ideas.read_result()["next_step"]["text"])
    assert "--only-seeds 3-" in advice
    ideas.submit_file({"ours": idea("b")}, "--add-seeds", "3-5")
    fresh = ideas.read_result("--only-seeds", "3-5")
    assert fresh["p_corrected"] == pytest.approx(ttest_rel(SCORES["b"][3:], SCORES["a"][3:]).pvalue)
    assert fresh["verdict"] == "above"


def test_edits_of_code_and_values_count_and_an_undo_does_not(ideas):
    ideas.submit_file({"mine": idea("b")})
    assert ideas.count_tests() == 1
    ideas.submit_file({"mine": idea("b")}, mine="bash log.sh $1 $2 $3  # changes no result")
    assert ideas.count_tests() == 1
    ideas.submit_file({"mine": idea("b")}, mine="bash log.sh $1 $2 c")
    ideas.submit_file({"mine": idea("d")})
    ideas.submit_file({"mine": idea("b")})
    assert ideas.count_tests() == 3
    methods = ideas.write_methods()
    assert "An earlier version of mine was trained with other code or data (seeds 0" in methods
    assert "An earlier version of mine was trained with idea at d (seeds 0" in methods
    assert "No tuning of hyperparameters is recorded for old." in methods


def test_narrowing_an_axis_and_undoing_it_changes_no_test_of_one_value(ideas):
    def submit(*values):
        ideas.submit_file({"mine": {"script": "mine.sh"}}, axes={"mine": {"idea": list(values)}})

    submit("b", "c")
    before = ideas.count_tests("--of", "mine, idea=b")
    submit("b")
    submit("b", "c")
    assert ideas.count_tests("--of", "mine, idea=b") == before == 2
    ideas.read_result("--of", "mine, idea=b", "--methods", "methods.txt")
    assert "We trained several values of idea" in (ideas.folder / "methods.txt").read_text()


def test_a_removed_value_whose_trials_ended_early_was_never_tried(ideas):
    longer = 'bash log.sh $1 $2 b; [ $3 = 1 ] && sed -i "p; s/: 1,/: 9,/" $1/log.jsonl; true'
    for values in ([1, 4], [1]):
        keys = {"search": {"mine": {"idea": values}}, "search_beyond": 0}
        ideas.submit_file({"mine": {"script": "mine.sh"}}, mine=longer, **keys)
    assert "1 and 4" not in ideas.write_methods()


def test_a_repair_is_no_try(ideas):
    ideas.submit_file({"mine": idea("b")}, mine="[ $2 = 0 ] && exit 1; bash log.sh $1 $2 $3", codes=(1,))
    ideas.submit_file({"mine": idea("b")})
    assert ideas.count_tests() == 1


@pytest.mark.release
def test_the_methods_give_a_search_to_the_version_that_ran_it(ideas):
    first = "[ $3 = 1 ] && bash log.sh $1 $2 d || bash log.sh $1 $2 c"
    ideas.submit_file({"mine": {"script": "mine.sh"}}, mine=first, search={"mine": {"idea": [1, 4]}}, search_beyond=0)
    ideas.submit_file({"mine": idea(4)}, mine="bash log.sh $1 $2 b")
    methods = ideas.write_methods()
    assert "we tuned" not in methods
    assert "was trained with other code or data; idea at 1 and 4" in methods


@pytest.mark.release
def test_an_edit_of_a_function_of_minrls_trainer_is_one_try_for_all_variants(tmp_path, monkeypatch):
    study = Study(tmp_path, monkeypatch)
    study.seeds = [0, 1, 2]
    study.submit()
    study.ideas = {"first": 3, "second": 4}
    study.submit()
    assert "earlier tries, for which p is corrected: 1 earlier version of b" in study.compare()[0]["notes"]


@pytest.mark.parametrize("num_ideas", [1, 2, 8])
def test_a_user_who_keeps_the_best_of_useless_ideas_is_rarely_wrong(num_ideas):
    rates = simulate_users(np.random.default_rng(0), 10_000, 5, num_ideas, gain=0.0)
    assert max(rates.corrected, rates.fresh) < 0.06
    assert (rates.uncorrected > 0.1) == (num_ideas == 8)

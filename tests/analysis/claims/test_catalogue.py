"""The claims file is understood whole or refused with one line."""

import copy
from pathlib import Path
from typing import Any

import pytest
import yaml

from minrl.analysis.claims.catalogue import HypothesisKind
from minrl.analysis.claims.claims_file import (
    CLAIMS_FILE,
    PAPERS_DIR,
    find_claims_file,
    list_sweep_claims_files,
    load_claims,
)
from minrl.analysis.measures.endpoints import KEY_PATTERNS
from minrl.analysis.runs.stores.history import matches_any_glob
from minrl.analysis.runs.untrained import UNTRAINED_VARIANT
from minrl.config.preset_files import list_presets
from minrl.core.errors import ConfigError
from minrl.sweeps.file.spec import find_sweep_file, load_spec

CONTENT = yaml.safe_load(CLAIMS_FILE.read_text())


def changed(path: Path, change: dict[str, Any], test: bool) -> Path:
    """The third claim, or its first test, with this change; and the fourth as it is."""
    third, fourth = (copy.deepcopy(claim) for claim in CONTENT["claims"] if claim["id"] in (3, 4))
    (third["tests"][0] if test else third).update(change)
    path.write_text(yaml.safe_dump({**CONTENT, "claims": [third, fourth]}))
    return path


def test_all_claims_are_there_in_the_questions_of_the_protocol() -> None:
    ids = {name: [claim.id for claim in claims] for name, claims in load_claims().by_question.items()}
    assert ids == {
        "positive_only": [1, 2, 3, 4, 5, 6, 7, 8, 9],
        "filtering": [10, 11, 12, 15, 16],
        "normalization": [13, 14],
        "families": [17],
    }


def test_an_endpoint_has_one_margin_for_all_kinds_of_test() -> None:
    tests = [test for claim in load_claims().claims for test in (*claim.tests, *claim.beside)]
    tested = [test for test in tests if test.test is not HypothesisKind.description]
    assert len({(test.endpoint, test.relevant) for test in tested}) == len({test.endpoint for test in tested})


def test_roles_are_the_presets_that_there_are_and_four_that_come_later() -> None:
    later = {"ppo", "dpo", "raftpp_entropy_bonus"}
    assert set(load_claims().roles.values()) - later <= set(list_presets("algorithm"))


def test_both_halves_of_the_contradicted_claims_are_written_down() -> None:
    by_id = {claim.id: claim for claim in load_claims().claims}
    assert [sum(test.picture for test in by_id[number].beside) for number in (10, 13)] == [1, 2]


@pytest.mark.parametrize(
    ("change", "in_test", "line"),
    [
        ({"question": "filterin"}, False, "question 'filterin' is not known: did you mean 'filtering'?"),
        ({"statment": "x"}, False, "unknown key 'statment' (did you mean 'statement'?)"),
        ({"tests": []}, False, "tests needs at least one test"),
        ({"id": "three"}, False, "id must be a whole number, not 'three'"),
        ({"id": 4}, False, "claim 4 occurs twice"),
        ({"endpoint": "scor"}, True, "claim 3, test 1: endpoint 'scor' is not known: did you mean 'score'?"),
        ({"of": "RAFT+"}, True, "of 'RAFT+' is not known: did you mean 'RAFT++'?"),
        ({"test": "equal"}, True, "not 'equal' (did you mean 'equivalence'?)"),
        ({"margin": 0}, True, "margin must be a number above 0, not 0"),
        ({"of": "GRPO"}, True, "claim 3, test 1: GRPO is compared with itself: name another role in against"),
        ({"of": ["RAFT", "RAFT"]}, True, "of must name each role once"),
        ({"at": {"rollout.m": 4}}, True, "at: key 'rollout.m' is not known: did you mean 'rollout.n'?"),
        ({"endpoint": "reward/accuracy"}, True, "reward/accuracy has no smallest difference that matters: add"),
        ({"direction": "greater"}, True, "equivalence takes no direction"),
        ({"test": "superiority"}, True, "superiority needs `direction: greater` or `direction: less`"),
        ({"endpoint": "rollout/entropi"}, True, "no trial logs 'rollout/entropi' (did you mean 'rollout/entropy'?)"),
        (
            {"endpoint": "val/all/pass_at_k"},
            True,
            "no trial logs 'val/all/pass_at_k' (did you mean 'val/all/pass_at_2'?)",
        ),
        ({"budget": "token"}, True, "test 1: budget 'token' must be one of step, generated_tokens"),
        ({"budget": "time", "endpoint": "final_score", "margin": 1}, True, "budget: final_score has no value"),
        ({"endpoint": "crossover_step", "of": ["RAFT", "GRPO"]}, True, "compares one role with one"),
    ],
)
def test_an_invalid_claims_file_gives_a_one_line_error(
    change: dict[str, Any], in_test: bool, line: str, tmp_path: Path
) -> None:
    with pytest.raises(ConfigError) as caught:
        load_claims(changed(tmp_path / "claims.yaml", change, in_test))
    assert line in str(caught.value)
    assert "\n" not in str(caught.value)
    assert "claims.yaml" in str(caught.value)


OWN = """
relevant:
  score: {difference: 0.01, because: one of a hundred problems}
claims:
  - statement: A wider clip ends higher.
    tests:
      - {endpoint: score, of: wide, against: grpo, test: superiority, direction: greater}
"""


def test_ten_lines_are_enough_for_two_custom_variants(tmp_path: Path) -> None:
    path = tmp_path / "mine.yaml"
    path.write_text(OWN)
    loaded = load_claims(path)
    assert (loaded.title, loaded.roles) == ("mine", {"wide": "wide", "grpo": "grpo"})
    [claim] = loaded.by_question[""]
    assert (claim.id, claim.may_differ, claim.tests[0].relevant) == (1, None, 0.01)
    path.write_text(OWN.replace("test:", "budget: samples, test:"))
    assert load_claims(path).claims[0].tests[0].words.startswith("late held-out accuracy at equal sampled responses:")


@pytest.mark.parametrize(
    ("content", "line"),
    [
        ("[", "own.yaml: not YAML: line 1: "),
        (OWN.replace("greater}", "greater"), "own.yaml: not YAML: line 8: "),
        ("claims: []", "relevant is missing: add a mapping, e.g. relevant:"),
        (OWN.replace("against", "agianst"), "claim 1, test 1: unknown key 'agianst' (did you mean 'against'?)"),
        (OWN.partition("claims:")[0] + "claims: []", "claims is empty: write at least one"),
        (OWN.replace("score: {", "score: 0.01 # {"), "relevant: score must be a mapping with keys such as difference"),
        (OWN.replace(", because: one of a hundred problems", ""), "relevant: score: because is missing"),
        (OWN.replace("0.01", "-0.01"), "relevant: score: difference must be a number above 0, not -0.01"),
        (OWN.replace("0.01", ".nan"), "relevant: score: difference must be a number above 0, not nan"),
        (OWN.replace("score: {", "scores: {"), "relevant: endpoint 'scores' is not known: did you mean 'score'?"),
        (OWN + "roles: {A: grpo, B: grpo}", "roles A and B are both grpo: give each its own label"),
        (OWN + "rolls: {}", "unknown key 'rolls' (did you mean 'roles'?)"),
        (OWN + "reference: {rollout.k: 4}", "reference: key 'rollout.k' is not known"),
    ],
)
def test_an_invalid_custom_file_is_rejected_in_one_line(content: str, line: str, tmp_path: Path) -> None:
    path = tmp_path / "own.yaml"
    path.write_text(content)
    with pytest.raises(ConfigError) as caught:
        load_claims(path)
    assert line in str(caught.value)
    assert "\n" not in str(caught.value)


def test_a_missing_claims_file_is_rejected(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match="cannot be read: No such file"):
        load_claims(tmp_path / "none.yaml")


@pytest.mark.parametrize("path", list_sweep_claims_files().values(), ids=lambda path: path.stem)
def test_built_in_claims_are_of_variants_that_their_sweep_has(path: Path) -> None:
    catalogue, variants = load_claims(path), load_spec(find_sweep_file(path.stem)).variants
    assert {claim.sweeps for claim in catalogue.claims} == {(path.stem,)}
    required = {variant for role, variant in catalogue.roles.items() if role != catalogue.control}
    assert required <= {*variants, UNTRAINED_VARIANT}


def test_a_claims_file_is_found_by_path_by_name_and_by_its_sweep(tmp_path: Path) -> None:
    custom_file = tmp_path / "mine.yaml"
    custom_file.write_text(OWN)
    assert find_claims_file(str(custom_file)) == custom_file
    assert (
        find_claims_file("negative_samples")
        == find_claims_file(None, ["negative_samples"])
        == PAPERS_DIR / "negative_samples.yaml"
    )
    assert find_claims_file(None, ["negative_samples_tuned"]) == PAPERS_DIR / "negative_samples.yaml"
    assert (
        find_claims_file(None, ["paper_ablation"]) == find_claims_file(None, ["a", "negative_samples"]) == CLAIMS_FILE
    )
    with pytest.raises(ConfigError, match=r"no claims file negative \(did you mean 'negative_samples'"):
        find_claims_file("negative")


@pytest.mark.parametrize("file", [CLAIMS_FILE, *list_sweep_claims_files().values()], ids=lambda file: file.stem)
def test_built_in_claims_need_only_metrics_that_commands_read_before_they_know_the_file(file: Path) -> None:
    assert [key for key in load_claims(file).metrics if not matches_any_glob(key, KEY_PATTERNS)] == []

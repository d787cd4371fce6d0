"""What `test_anything.py` has found: sweep files that were planned or ended in a traceback, and what is said now."""

import sys
from pathlib import Path

import pytest

import minrl
from minrl.core.errors import ConfigError
from minrl.core.seeds import parse_seeds
from minrl.sweeps.file.spec import load_spec
from minrl.sweeps.planning.trials import expand_to_trials

GOOD = "name: s\nvariants: {grpo: [algorithm=grpo]}\nseeds: [0, 1]\n"
HUGE = "1" + "0" * 400  # more than a float holds

FOUND = {  # a file, and a part of what is said
    "a name that commands take for an archive": (GOOD.replace("name: s", "name: s.zip"), "leave out the extension"),
    "a stop that no float holds": (f"{GOOD}stop: {{reward/accuracy: {HUGE}}}", "reward/accuracy must be a number"),
    "a budget that no float holds": (f"{GOOD}budget: {{hours: {HUGE}}}", "budget.hours must be a number"),
    "more trials at a time than atoms": (f"{GOOD}concurrency: {HUGE}", "concurrency must be a whole number"),
    "a tag that its value contradicts": (f"{GOOD}concurrency: !!int x", "leave the tag out"),
    "a tag without a value": (f"{GOOD}concurrency: !!int ''", "leave the tag out"),
    "a key that nobody can see": (f'{GOOD}"stop\\u202e": 1', "remove invisible characters"),
    "more trials than a sweep has": (
        f"{GOOD}axes: {{optim.lr: [{', '.join(f'{n}e-9' for n in range(1, 5002))}]}}",
        "these are 10,002 trials",
    ),
    "more trials than a search may add": (
        GOOD.replace("[0, 1]", str(list(range(4000)))) + "search: {optim.lr: [1e-5, 1e-4, 1e-3]}",
        "lower search_beyond",
    ),
    "more evaluations than a sweep has": (
        f"{GOOD}evaluations: {{{', '.join(f'k{n}: [evaluation.final_k={n}]' for n in range(1, 102))}}}",
        "evaluations has 101, and a sweep has 100 at most",
    ),
}
OVERRIDES = {
    "rollout.n=1" + "0" * 30: "is too large",
    "algorithm.kl_loss_coef=1e300": "is too large",
    "evaluation.score_problems=1" + "0" * 30: "is too large",
    "task.params.levels=3": "task.params",
    "task.params.levels.sum2.operands=1" + "0" * 30: "a level's operands",
    "task.params.levels.sum2.high=-1": "a level's high=-1",
    "task.params.levels.sum2.share=.nan": "a level's share",
    "task.params.heldout_problems=1" + "0" * 30: "at most 1,000,000",
    "task.params.heldout_problems=900000": "fewer than",  # to look for them took for ever
}


def plan(folder: Path, text: str) -> None:
    (folder / "s.yaml").write_text(text)
    expand_to_trials(load_spec(folder / "s.yaml"), missing=[])


@pytest.mark.parametrize("name", FOUND)
def test_a_file_is_rejected(name: str, tmp_path: Path) -> None:
    text, said = FOUND[name]
    plan(tmp_path, GOOD)
    with pytest.raises(ConfigError, match=said):
        plan(tmp_path, text)


@pytest.mark.parametrize("override", OVERRIDES)
def test_an_override_is_rejected(override: str, tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match=OVERRIDES[override]):
        plan(tmp_path, f"{GOOD}overrides: ['{override}']")


@pytest.mark.parametrize("seeds", ["0-99999999999", f"{HUGE}-{HUGE}", "18446744073709551616", "9-5"])
def test_seeds_on_the_command_line_are_few_and_can_be_drawn(seeds: str) -> None:
    with pytest.raises(ConfigError, match="write for example"):
        parse_seeds(seeds)


def test_a_very_long_value_does_not_hide_the_error_message(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.chdir(tmp_path)
    Path("s.yaml").write_text(GOOD.replace("name: s", f"name: '{'[' * 3000}'"))
    monkeypatch.setattr(sys, "argv", ["minrl", "sweep", "s.yaml", "--dry-run"])
    with pytest.raises(SystemExit) as ended:
        minrl.main()
    error = capsys.readouterr().err
    assert ended.value.code == 2
    assert error.startswith("error: s.yaml: name '[[[")
    assert error.endswith("e.g. raftpp_clip-0.1\n")
    assert len(error) < 1500
